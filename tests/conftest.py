"""Options, fixtures and reports for all Python suites. HELIO names the program to test; the default is the debug build."""

import argparse
import inspect
import signal
import sys
import tempfile
from pathlib import Path

import pytest

sys.dont_write_bytecode = True

from harness.checks import HELIO, log_tails  # noqa: E402
from harness.isolation import Isolated  # noqa: E402
from harness.requirements import require_programs  # noqa: E402
from shape import chosen  # noqa: E402


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def pytest_addoption(parser):
    add = parser.getgroup("heliograph").addoption
    add("--jobs", type=positive, metavar="N", help="workers, mistakes: tests that run side by side (default: 28 and 4)")
    add("--batch", type=positive, metavar="N", help="workers: handlers take batches of N images; leaves out the command")
    add("--seeds", type=positive, default=4, metavar="N", help="mistakes: how many seeds (default: %(default)s)")
    add("--first-seed", type=int, default=1, metavar="N", help="mistakes: the first seed (default: %(default)s)")
    add("--time-travel", choices=["all", "even", "none"], default="even",
        help="mistakes: which seeds restore backups and start clones (default: %(default)s)")
    add("--keep", action="store_true", help="mistakes: keep the logs of passing seeds, too; -rP shows where")
    add("--images", type=positive, default=20_000, metavar="N", help="endurance: images of all five customers (default: %(default)s)")
    add("--minutes", type=float, default=60, help="endurance: how long short connections are opened (default: %(default)s)")
    add("--pause", type=float, default=0.2, help="endurance: seconds between two connections of a kind (default: %(default)s)")
    add("--connections", metavar="KIND,...", help="endurance: only these kinds of short connections")


def pytest_configure():
    # Fixtures clean up after each of these. With a handler here, children hear SIGINT even if a shell has started us in the background.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)


def pytest_report_header():
    return f"program: {HELIO}; shape: {chosen()}"


@pytest.fixture(scope="session")
def helio():
    require_programs(HELIO)
    return HELIO


@pytest.fixture
def folder():
    """Like `tmp_path`, but short enough for the paths of Unix sockets. A failure shows the ends of the logs in it."""
    with tempfile.TemporaryDirectory(prefix="helio-") as path:
        yield Path(path)


def pytest_pyfunc_call(pyfuncitem):
    """Runs a test that takes an `Isolated` fixture in that fixture's namespaces."""
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.function).parameters}
    for name, value in arguments.items():
        if isinstance(value, Isolated):
            del arguments[name]
            value.call(pyfuncitem.function, name, arguments)
            return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed and (logs := (item.funcargs or {}).get("folder")):
        report.sections.append(("Ends of the logs", log_tails(logs)))
    return report


def pytest_terminal_summary(terminalreporter):
    """.ci/run counts these lines as skipped checks."""
    for reason in sorted({report.longrepr[2] for report in terminalreporter.stats.get("skipped", [])}):
        terminalreporter.write_line(f"not run: {reason.removeprefix('Skipped: ')}")
