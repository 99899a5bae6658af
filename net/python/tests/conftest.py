"""Real nodes for the tests. HELIO names the program; the default is the debug build."""

import sys

import pytest

sys.dont_write_bytecode = True

from harness.checks import HELIO  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from shape import chosen  # noqa: E402


def pytest_xdist_auto_num_workers(config):
    """The tests mostly wait. But some slow ones need an idle machine, and a few tests start sooner in one process."""
    return 3 if config.option.markexpr == "not slow" and not config.option.keyword else 0


@pytest.fixture(scope="session", autouse=True)
def known_folders(tmp_path_factory):
    """The module's notes do not go to the user's home."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HELIO_KNOWN_FOLDERS", str(tmp_path_factory.mktemp("known-folders")))
        yield


@pytest.fixture(scope="session")
def helio():
    assert HELIO.is_file(), f"{HELIO} is no program: run `cargo build`, or put the program's path into HELIO"
    return HELIO


@pytest.fixture(scope="session")
def cluster(helio, tmp_path_factory):
    """One node with keys, which the tests share."""
    with Cluster(helio, tmp_path_factory.mktemp("node") / "cluster", chosen().pinned(keys=True, nodes=1)) as cluster:
        yield cluster
