"""Runs every code block of the modules' READMEs, with the keys that they prescribe, and checks its effect.

A block without a language installs the module. Any other is a program: it gets the imports of the blocks before it, the cluster's
address, the key, and `helio` and `model` unless it defines them. A block whose language or effect is not known here fails the test.
"""

import os
import re
import shutil
import signal
import subprocess

from harness.checks import equal
from scenarios import Scenario

#: What the examples import besides the module.
PACKAGES = ("fastapi", "uvicorn")
CONSTRUCTOR = re.compile(r"Heliograph\((?:[^()]|\([^()]*\))*\)")


def readme(site, module):
    return (site / "net" / module / "README.md").read_text()


def blocks(site, module):
    text = readme(site, module)
    found = re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)
    equal(2 * len(found), len(re.findall("```|~~~", text)))
    return found


def install(site, module):
    script = "".join(code for language, code in blocks(site, module) if not language)
    environment = {**os.environ, "PIP_COMPILE": "false", "PATH": f"{site}/python/bin:{os.environ['PATH']}"}
    ended = subprocess.run(["bash", "-ec", script], cwd=site, env=environment, capture_output=True, text=True)
    assert ended.returncode == 0, f"{script}\n{ended.stdout}{ended.stderr}"


def python_program(stage, imports, code, address, key):
    head = ["model = lambda picture: b'seen ' + picture", "helio = Heliograph()"]
    text = "\n".join([*imports, *head, code])
    (stage.folder / "example.py").write_text(CONSTRUCTOR.sub(f'Heliograph("{address}", key_file="{key}")', text))
    python = stage.folder.parent / "python/bin/python"
    if "FastAPI(" in code:
        return [python, "-m", "uvicorn", "example:app", "--host", stage.cluster.hosts[0], "--port", "8000"]
    return [python, "example.py"]


def typescript_program(stage, imports, code, address, key):
    head = ["globalThis.model = (picture) => Buffer.concat([Buffer.from('seen '), picture]);", "globalThis.helio = new Heliograph();"]
    text = "\n".join([*(line for line in imports if line not in code), *head, code])
    (stage.folder / "example.mjs").write_text(CONSTRUCTOR.sub(f'Heliograph("{address}", {{ keyFile: "{key}" }})', text))
    return ["node", "example.mjs"]


PROGRAMS = {"python": python_program, "py": python_program, "js": typescript_program, "ts": typescript_program}


def arrivals(stage, name):
    page = stage.cluster.page(name)
    return page["received_upto"] + page["waiting"]


def check_worker(stage, command, code, picture):
    place = arrivals(stage, "review") + 1
    process = stage.spawn(command)
    stage.until("the pool", lambda: b'"detect"' in stage.cluster.request("GET", "inboxes"))
    stage.send("cat.png", to="detect", picture=picture)
    stage.until("the result", lambda: arrivals(stage, "review") == place + code.count("Output("))
    assert stage.cluster.request("GET", f"inboxes/review/{place}") == b"seen " + picture
    if "PassOn(" in code:
        assert stage.cluster.request("GET", f"inboxes/review/{place + 1}") == picture
        equal(stage.cluster.images("review")[-1]["labels"]["score"], "0.9")
    process.send_signal(signal.SIGINT)
    assert process.exit_code() in (0, -signal.SIGINT)


def check_client(stage, command, code, picture):
    sent = code.count(".send(") + code.count(".replay(")
    assert sent or ".receive(" in code, f"what should this example do?\n{code}"
    shutil.rmtree(stage.folder / "pictures", ignore_errors=True)
    before = arrivals(stage, "gallery")
    process = stage.spawn(command)
    equal(process.exit_code(), 0)
    equal(arrivals(stage, "gallery"), before + sent)
    if ".waiting(" in code:
        process.says("trip/cat.png")
    if ".where(" in code:
        process.says("waiting")
    if ".receive(" in code:
        equal(stage.cluster.images("gallery"), [])
        assert {path.read_bytes() for path in stage.folder.glob("pictures/*cat.png")} == {picture}


def readme_examples_run(stage):
    site = stage.folder.parent
    picture = (site / "cat.png").read_bytes()
    (stage.folder / "cat.png").write_bytes(picture)
    stage.cluster.run("register", "gallery", "review")
    for name, rights in re.findall(r"`helio keys client (\S+) (.*?)`", readme(site, stage.kind)):
        stage.cluster.run("keys", "client", name, *rights.split(), "--more-rights", "--out", stage.folder / f"{name}.pem")
    imports = {}
    examples = [(language, code) for language, code in blocks(site, stage.kind) if language]
    assert examples
    for language, code in examples:
        assert language in PROGRAMS, f"nothing runs this block of {language}:\n{code}"
        imports.update(dict.fromkeys(re.findall(r"^(?:import|from) .*", code, re.M)))
        key, check = ("gpu-1.pem", check_worker) if ".work(" in code else ("gallery.pem", check_client)
        command = PROGRAMS[language](stage, imports, code, stage.cluster.urls[0], key)
        check(stage, command, code, picture)


# The READMEs prescribe keys, and the examples must work with exactly those rights.
EXAMPLES = [Scenario(readme_examples_run, ("python", "typescript"), has_own_cluster=True, needs_keys=True)]
