"""Skips a test of pytest if the machine lacks something that it needs."""

from __future__ import annotations

import importlib.util
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.checks import ROOT, TIMEOUT


def require(condition: object, need: str) -> None:
    if not condition:
        pytest.skip(f"it needs {need}")


def require_programs(*programs: str | Path) -> None:
    for program in programs:
        require(shutil.which(program), f"the program {program}; see tests/README.md")


def require_modules(*modules: str) -> None:
    for module in modules:
        require(importlib.util.find_spec(module), f"the module {module}; see the suite's requirements.txt")


def require_success(need: str, *command: str | Path) -> None:
    require_programs(command[0])
    ended = subprocess.run(command, capture_output=True, text=True, timeout=10 * TIMEOUT)
    require(ended.returncode == 0, f"{need}: {ended.stderr[-1000:]}")


def require_typescript(prefix: Path, modules: Path = ROOT / "net") -> None:
    """Compiles the TypeScript module into `prefix/node_modules`, where the programs in and below `prefix` find it."""
    require_success("npm with its registry", "npm", "install", "--prefix", prefix, "--no-audit", "typescript@5.9", "@types/node@20")
    module = prefix / "node_modules/heliograph"
    shutil.copytree(modules / "typescript", module, ignore=shutil.ignore_patterns("node_modules", "dist"))
    subprocess.run([prefix / "node_modules/.bin/tsc", "--project", module], check=True)


def require_release(commit: str) -> Path:
    """The program in HELIO_RELEASED, or else that of this release, which is built from the git history."""
    if program := os.environ.get("HELIO_RELEASED"):
        return Path(program).resolve()
    built = subprocess.run([ROOT / "tests/compat/released", commit], stdout=subprocess.PIPE, text=True)
    require(built.returncode != 77, f"the commit {commit}; get the history with git fetch --unshallow")
    built.check_returncode()
    return Path(built.stdout.strip())
