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


def readme(site, module):
    return (site / "net" / module / "README.md").read_text()


def blocks(site, module):
    """The language and the code of each block of a README. Those without a language install the module."""
    text = readme(site, module)
    found = re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)
    equal(2 * len(found), len(re.findall("```|~~~", text)))
    return found


def follow_readme(site, module):
    script = "".join(code for language, code in blocks(site, module) if not language)
    environment = {**os.environ, "PIP_COMPILE": "false", "PATH": f"{site}/python/bin:{os.environ['PATH']}"}
    ended = subprocess.run(["bash", "-ec", script], cwd=site, env=environment, capture_output=True, text=True)
    assert ended.returncode == 0, f"{script}\n{ended.stdout}{ended.stderr}"


def install_python(site):
    require_success("python3 with venv", sys.executable, "-m", "venv", site / "python")
    require_success("PyPI", site / "python/bin/pip", "install", "--no-compile", *PYTHON_PACKAGES)
    follow_readme(site, "python")


def install_typescript(site):
    require_success("npm with its registry", "npm", "view", "typescript", "version")
    (site / "package.json").write_text("{}")
    follow_readme(site, "typescript")


def install(site, helio, kinds):
    """Installs what these kinds of workers need. `cargo test --workspace` builds the one for Rust beside `helio`."""
    if "rust" in kinds:
        require_programs(rust_worker(helio))
    shutil.copytree(ROOT / "tests/workers/programs", site / "programs")
    shutil.copy(ROOT / "tools/images/chelsea.png", site / "cat.png")
    for module in ("python", "typescript"):
        shutil.copytree(ROOT / "net" / module, site / "net" / module, ignore=shutil.ignore_patterns("node_modules", "dist", "build"))
    installers = {"python": install_python, "asyncio": install_python, "typescript": install_typescript}
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda installer: installer(site), {installers[kind] for kind in kinds if kind in installers}))
