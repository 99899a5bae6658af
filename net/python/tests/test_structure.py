"""The module's packages import each other in one direction, and a wheel has them all."""

import ast
import graphlib
import importlib.util
import shutil
import subprocess
import sys

import pytest
from harness.checks import ROOT

MODULE = ROOT / "net/python/heliograph"
#: Each may import only those before it.
PACKAGES = ["_shared", "_files", "_transport", "_sending", "_spool", "_receiving", "_worker", "_administration", "ftp"]


def name_of(file):
    return ".".join(file.relative_to(MODULE.parent).with_suffix("").parts)


def imports():
    """For each file, the files of the module that it imports."""
    files = {name_of(file): file for file in MODULE.rglob("*.py")}
    found = {name: set() for name in files}
    for name, file in files.items():
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.ImportFrom):
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), name.rpartition(".")[0])
                found[name] |= {base, *(f"{base}.{each.name}" for each in node.names)} & files.keys()
    return found


def test_files_import_each_other_in_no_circle():
    found = imports()
    assert len(found) > 70 and "heliograph._transport.transport" in found["heliograph._sending.upload"]
    graphlib.TopologicalSorter(found).prepare()


def test_packages_import_only_earlier_ones():
    def rank(name):
        package = name.split(".")[1]
        return PACKAGES.index(package) if name.count(".") > 1 else len(PACKAGES)

    assert [(name, other) for name, others in imports().items() for other in others if rank(other) > rank(name)] == []


def test_top_level_is_short_and_each_package_says_its_job():
    assert len([entry for entry in MODULE.iterdir() if entry.name != "__pycache__"]) <= 15
    for package in PACKAGES:
        assert ast.get_docstring(ast.parse((MODULE / package / "__init__.py").read_text()))


@pytest.mark.slow
def test_wheel_has_the_public_imports_and_commands(tmp_path):
    def run(*command):
        return subprocess.run(command, cwd=tmp_path, env={}, check=True, stdout=subprocess.PIPE, text=True).stdout

    shutil.copytree(MODULE.parent, tmp_path / "source")
    pip = [sys.executable, "-m", "pip", "--quiet"]
    subprocess.run([*pip, "wheel", "--no-deps", "./source"], cwd=tmp_path, check=True)
    [wheel] = tmp_path.glob("*.whl")
    subprocess.run([*pip, "install", "--target", "installed", f"{wheel}[asyncio,ftp]"], cwd=tmp_path, check=True)
    installed = tmp_path / "installed"
    for pattern in ("*.py", "py.typed"):
        own, packed = ({file.relative_to(top) for file in top.rglob(pattern)} for top in (MODULE, installed / "heliograph"))
        assert own == packed
    python = ["env", f"PYTHONPATH={installed}", sys.executable, "-S"]
    run(*python, "-c", "from heliograph import *; from heliograph.aio import *; import heliograph.ftp._server")
    for command in ("spool", "ftp", "ftp.check"):
        assert f"python3 -m heliograph.{command}" in run(*python, "-m", f"heliograph.{command}", "--help")
