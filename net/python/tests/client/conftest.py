"""A test that takes `context` or `stage` runs once with the blocking client, and once with that for asyncio."""

import contextlib
import os
import sys
from pathlib import Path

import pytest

pytest.register_assert_rewrite("clients")

from clients.context import ScenarioContext  # noqa: E402
from clients.machines import PORT  # noqa: E402
from clients.shared_cluster import running as running_cluster  # noqa: E402
from clients.stage import GATEWAY_PORT, Stage  # noqa: E402
from clients.stage import running as running_clusters  # noqa: E402
from harness.checks import ROOT  # noqa: E402

PROGRAMS = Path(__file__).with_name("programs")


def pytest_generate_tests(metafunc):
    if hasattr(metafunc.function, "runs_through_a_gateway"):
        metafunc.parametrize("port", [PORT, GATEWAY_PORT], ids=["direct", "through_a_gateway"])


def pytest_itemcollected(item):
    if hasattr(item.function, "is_slow") or "stage" in item.fixturenames:
        item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="session")
def shared_cluster(helio, tmp_path_factory):
    with running_cluster(helio, tmp_path_factory.mktemp("clients") / "cluster") as shared_cluster:
        yield shared_cluster


@pytest.fixture(scope="session")
def clusters(helio, tmp_path_factory):
    with running_clusters(helio, tmp_path_factory.mktemp("addresses")) as clusters:
        yield clusters


@pytest.fixture
def port():
    return PORT


@pytest.fixture(params=["blocking", "asyncio"])
def client(request):
    return request.param


@pytest.fixture
def python(monkeypatch, tmp_path_factory):
    """The interpreter for programs that use the module in this tree."""
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "net/python"), prepend=os.pathsep)
    # Python starts hundreds of times. It compiles each file once, and not into the tree.
    monkeypatch.setenv("PYTHONPYCACHEPREFIX", str(tmp_path_factory.getbasetemp() / "pycache"))
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    return sys.executable


@pytest.fixture
def context(shared_cluster, client, python):
    program = "user.py" if client == "blocking" else "user_asyncio.py"
    with contextlib.ExitStack() as stack:
        yield ScenarioContext(stack, shared_cluster, [python, PROGRAMS / program])


@pytest.fixture
def stage(clusters, client, port, python):
    with contextlib.ExitStack() as stack:
        yield Stage(stack, clusters, [python, PROGRAMS / "camera.py", client], port)
