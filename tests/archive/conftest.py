"""Each test gets a new store. MINIO and WEED name the servers; by default they are where `.ci/run archive` installs them."""

import os
from pathlib import Path

import pytest

from archive.system import SystemUnderTest
from harness.checks import TARGET
from harness.isolation import Isolated
from harness.requirements import require_modules, require_programs, require_release

SERVERS = {
    "minio": Path(os.environ.get("MINIO") or TARGET / "conda/minio/bin/minio").resolve(),
    "seaweedfs": Path(os.environ.get("WEED") or TARGET / "conda/seaweedfs/bin/weed").resolve(),
}


def pytest_generate_tests(metafunc):
    metafunc.parametrize("store", SERVERS if metafunc.definition.get_closest_marker("every_store") else ["minio"])


@pytest.fixture
def system(helio, store, folder):
    """It is isolated because the store has a fixed port, and Ray listens on every address."""
    require_programs(SERVERS[store], "curl", "jq", "nginx", "openssl", "tc")
    with Isolated(SystemUnderTest, helio, SERVERS[store], folder / "system") as system:
        yield system


@pytest.fixture(scope="session")
def analysis_packages():
    require_modules("duckdb", "fsspec", "PIL", "ray")


@pytest.fixture(scope="session")
def released():
    """The program of 0.7.0."""
    return require_release("910be940")
