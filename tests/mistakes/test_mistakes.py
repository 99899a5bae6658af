"""Draws sequences of people's mistakes, plays them with real processes, and checks that no image is lost. See README.md.

The clusters have the shape in tests/shape, or in HELIO_SHAPE. A seed with time travel draws what HELIO_SHAPE leaves open.
MODULES names another folder with `python` and `typescript`.

The test must find the known faults of commit 981ba18. To check that, name its program in HELIO and its directory `net`
in MODULES, set HELIO_SHAPE='cores=1 keys=off drives=1 nodes=1', and add `--time-travel none`. That program has no ordered
pools, so set TRACKING=off, too. These seeds find them:

    68, 76    the watcher removes files that only a trial cluster got
    48, 62    the watcher removes the file of a stalled writer behind a share
    128, 190  Python's `receive` acknowledges without running an `async def`
    49, 63    a handler that is a generator never runs
    3, 41     a result that goes through a child process or `/dev/stdout` is cut short
    16, 27    an upload with the bucket in the host gets 200 and is dropped
    46, 65    two cameras move equal names with rclone (a race)
    3, 55     a mistyped `--ttl` empties the inbox
    46, 47    `helio inbox` fills a bare mount point
    103       `--move-to` fills a bare mount point
"""

import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

import pytest

from harness.checks import INTERRUPTED, ROOT, SLOWDOWN, TIMEOUT, until
from harness.requirements import require_programs, require_success
from shape import chosen, parse

JOBS = 4
MODULES = Path(os.environ.get("MODULES", ROOT / "net"))
SHAPE = chosen()
HERE = Path(__file__).resolve().parent
# The seed is process 1 of its namespaces, so its processes, mounts and ports end with it.
ISOLATED = ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
SEED_TIMEOUT = 15 * TIMEOUT
# A seed with time travel draws its shape from these, so one in eight has five nodes.
TRAVEL_SHAPES = {
    "cores": (1, 1, 2),
    "keys": (True, False),
    "drives": (1, 2),
    "history": (True, True, False),
    "nodes": (1, 1, 1, 1, 3, 3, 3, 5),
}


def check_machine(work):
    require_programs("bindfs", "ip", "node", "npm", "rclone", "rsync", "setpriv", "unshare")
    require_success("root, for namespaces and mounts", *ISOLATED, "mount", "-t", "tmpfs", "probe", work / "world")
    require_success("a file /etc/fstab", "test", "-f", "/etc/fstab")
    require_success("FUSE", *ISOLATED, "bindfs", HERE, work / "world")


def install(work):
    """Puts the users' programs into `work`, and both modules where these find them."""
    shutil.copytree(HERE / "users", work, dirs_exist_ok=True)
    shutil.copytree(MODULES / "python/heliograph", work / "heliograph")
    require_success("npm with its registry", "npm", "install", "--prefix", work, "--prefer-offline", "--no-audit", "typescript@5.9")
    package = work / "node_modules/heliograph"
    shutil.copytree(MODULES / "typescript", package, ignore=shutil.ignore_patterns("node_modules", "dist"))
    compiler = work / "node_modules/.bin/tsc"
    subprocess.run([compiler, "--project", package, "--noCheck", "--declaration", "false"], check=True)


def travel_shape(seed):
    random = Random(f"{seed} shape")
    drawn = {name: random.choice(values) for name, values in TRAVEL_SHAPES.items()}
    return SHAPE.pinned(**{**drawn, **parse(os.environ.get("HELIO_SHAPE", ""), "HELIO_SHAPE")})


def play(helio, work, seed, time_travel):
    """Returns the exit code of the seed. Its steps and logs are in `work/logs-SEED`."""
    travels = {"all": True, "even": seed % 2 == 0, "none": False}[time_travel]
    shape = travel_shape(seed) if travels else SHAPE
    logs = work / f"logs-{seed}"
    logs.mkdir()
    command = [*ISOLATED, sys.executable, "-Bu", HERE / "seed.py", "travel" if travels else "plain", str(seed), helio, work, logs]
    # No key, proxy or credential of the caller reaches the programs.
    environment = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "HELIO_SHAPE": str(shape), "HELIO_SLOWDOWN": str(SLOWDOWN)}
    environment["TRACKING"] = os.environ.get("TRACKING", "on")
    with open(logs / "steps", "a") as steps:
        print(f"seed {seed}{' with time travel' if travels else ''} ({shape})", file=steps, flush=True)
        with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=steps, stderr=steps) as process:
            try:
                until(f"the end of seed {seed}", lambda: process.poll() is not None, SEED_TIMEOUT)
            finally:
                process.kill()
    return process.returncode


def pytest_generate_tests(metafunc):
    options = metafunc.config.option
    metafunc.parametrize("seed", range(options.first_seed, options.first_seed + options.seeds), ids="seed-{}".format)


@pytest.fixture(scope="module")
def work():
    with tempfile.TemporaryDirectory(prefix="mistakes-") as folder:
        work = Path(folder)
        (work / "world").mkdir()
        check_machine(work)
        install(work)
        yield work


@pytest.fixture(scope="module")
def playing(request, helio, work):
    """Plays the selected seeds side by side, since they mostly wait. Gives the future of each."""
    options = request.config.option
    seeds = [item.callspec.params["seed"] for item in request.session.items if item.path == request.path]
    threads = ThreadPoolExecutor(options.jobs or JOBS)
    yield {seed: threads.submit(play, helio, work, seed, options.time_travel) for seed in seeds}
    # Seeds are left only after an interrupt, or a failure with --exitfirst.
    INTERRUPTED.set()
    threads.shutdown(cancel_futures=True)
    INTERRUPTED.clear()


def test_no_image_is_lost(seed, playing, work, pytestconfig):
    error = playing[seed].exception()
    logs = work / f"logs-{seed}"
    print((logs / "steps").read_text())
    if error or playing[seed].result() != 0 or pytestconfig.option.keep:
        kept = shutil.copytree(logs, tempfile.mkdtemp(prefix=f"mistakes-{seed}-"), dirs_exist_ok=True)
        print(f"The logs are in {kept}")
    assert playing[seed].result() == 0, f"seed {seed} has failed"
