"""Installs both modules into a folder as their READMEs say, beside the programs that use them."""

import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from harness.checks import ROOT, equal
from harness.requirements import require_programs, require_success
from workers.scenario import rust_worker

#: What the examples of the README import besides the module.
PYTHON_PACKAGES = ("fastapi", "uvicorn")


def readme(prefix, module):
    return (prefix / "net" / module / "README.md").read_text()


def blocks(prefix, module):
    """The language and the code of each block of a README. Those without a language install the module."""
    text = readme(prefix, module)
    found = re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)
    equal(2 * len(found), len(re.findall("```|~~~", text)))
    return found


def follow_readme(prefix, module):
    script = "".join(code for language, code in blocks(prefix, module) if not language)
    environment = {**os.environ, "PIP_COMPILE": "false", "PATH": f"{prefix}/python/bin:{os.environ['PATH']}"}
    ended = subprocess.run(["bash", "-ec", script], cwd=prefix, env=environment, capture_output=True, text=True)
    assert ended.returncode == 0, f"{script}\n{ended.stdout}{ended.stderr}"


def install_python(prefix):
    require_success("python3 with venv", sys.executable, "-m", "venv", prefix / "python")
    require_success("PyPI", prefix / "python/bin/pip", "install", "--no-compile", *PYTHON_PACKAGES)
    follow_readme(prefix, "python")


def install_typescript(prefix):
    require_success("npm with its registry", "npm", "view", "typescript", "version")
    (prefix / "package.json").write_text("{}")
    follow_readme(prefix, "typescript")


def install(prefix, helio, kinds):
    """Installs what these kinds of workers need. `cargo test --workspace` builds the one for Rust beside `helio`."""
    if "rust" in kinds:
        require_programs(rust_worker(helio))
    shutil.copytree(ROOT / "tests/workers/programs", prefix / "programs")
    shutil.copy(ROOT / "tools/images/chelsea.png", prefix / "cat.png")
    for module in ("python", "typescript"):
        shutil.copytree(ROOT / "net" / module, prefix / "net" / module, ignore=shutil.ignore_patterns("node_modules", "dist", "build"))
    installers = {"python": install_python, "asyncio": install_python, "typescript": install_typescript}
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda installer: installer(prefix), {installers[kind] for kind in kinds if kind in installers}))
