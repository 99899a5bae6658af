"""Plays the scenarios side by side. They mostly wait, and share their clusters, so they run in threads and not under pytest-xdist.

The fixture `playing` starts all selected scenarios. pytest's call of a test then only waits for the outcome of that one.
"""

import contextlib
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from harness.checks import INTERRUPTED, log_tails, pause
from harness.cluster import Cluster
from shape import chosen
from workers.installation import install
from workers.scenario import BATCHING, KINDS, MIXED, Scenario

JOBS = 28
#: Interpreters that all start at once would starve those that have leases to renew.
START_GAP_SECONDS = 0.25
STARTING = threading.Lock()


class Needs(NamedTuple):
    """The arguments of the marker `workers`."""

    kinds: tuple = KINDS
    has_own_cluster: bool = False
    #: Of its own cluster.
    nodes: int = 1
    #: For scenarios about keys: their cluster has keys in any shape.
    needs_keys: bool = False


def needs_of(node):
    marker = node.get_closest_marker("workers")
    return Needs(*marker.args, **marker.kwargs) if marker else Needs()


def is_scenario(test):
    return "scenario" in getattr(test, "fixturenames", ())


def kind_of(item):
    return item.callspec.params["scenario"]


def pytest_generate_tests(metafunc):
    if is_scenario(metafunc):
        metafunc.parametrize("scenario", needs_of(metafunc.definition).kinds, indirect=True)


def pytest_collection_modifyitems(config, items):
    if config.option.batch:
        items[:] = [item for item in items if not is_scenario(item) or kind_of(item) in BATCHING]


def play(item, shared, folder):
    with STARTING:
        pause(START_GAP_SECONDS)
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        cluster = shared
        if needs_of(item).has_own_cluster:
            # Two dozen such clusters run at once, and most only fail as a whole.
            cluster = stack.enter_context(Cluster(shared.helio, folder / "cluster", shared.shape.pinned(nodes=needs_of(item).nodes)))
        item.function(stack.enter_context(Scenario(cluster, folder, kind_of(item), item.config.option.batch)))


@pytest.fixture(scope="package")
def playing(request, helio):
    """The folder and the future of each selected scenario."""
    items = [item for item in request.session.items if is_scenario(item)]
    shape = chosen()
    has_keys = {item: shape.keys or needs_of(item).needs_keys for item in items}
    with tempfile.TemporaryDirectory(prefix="workers-") as temporary, contextlib.ExitStack() as stack:
        prefix = Path(temporary)
        kinds = set(map(kind_of, items))
        install(prefix, helio, KINDS if MIXED in kinds else kinds)
        clusters = {}
        for keys in set(has_keys.values()):
            clusters[keys] = stack.enter_context(Cluster(helio, prefix / f"cluster-{len(clusters)}", shape.pinned(keys=keys)))
        threads = ThreadPoolExecutor(request.config.option.jobs or JOBS)
        started = {}
        for number, item in enumerate(items):
            folder = prefix / str(number)
            started[item] = (folder, threads.submit(play, item, clusters[has_keys[item]], folder))
        yield started
        # Scenarios are left only after an interrupt, or a failure with --exitfirst.
        INTERRUPTED.set()
        threads.shutdown(cancel_futures=True)
        INTERRUPTED.clear()


@pytest.fixture
def scenario(request, playing):
    """Stands for the `Scenario` that `play` gives to the test."""
    return playing[request.node]


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if not is_scenario(pyfuncitem):
        return None
    folder, future = pyfuncitem.funcargs["scenario"]
    if future.exception():
        pyfuncitem.add_report_section("call", "ends of the logs", log_tails(folder))
    future.result()
    return True
