#!/usr/bin/env python3
"""Draws sequences of people's mistakes, plays them with real processes, and checks that no picture is lost.

The clusters have the shape in tests/shape, or in HELIO_SHAPE. A seed with time travel draws what HELIO_SHAPE leaves
open. The exit code is 1 if a seed failed, and 77 if the test cannot run here.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from random import Random

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import HELIO, ROOT, check, require_programs, require_success, summary  # noqa: E402
from shape import chosen, parse  # noqa: E402

SHAPE = chosen()
HERE = Path(__file__).resolve().parent
# The seed is process 1 of its namespaces, so its processes, mounts and ports end with it.
ISOLATED = ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
SEED_SECONDS_MAX = 1200
TRAVEL_SHAPES = {
    "cores": (1, 1, 2),
    "keys": (True, False),
    "drives": (1, 2),
    "history": (True, True, False),
    "nodes": (1, 1, 1, 1, 3, 3, 3, 5),
}


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=positive, default=4, metavar="N", help="how many seeds (default: 4)")
    parser.add_argument("--from", type=int, default=1, dest="first", metavar="S", help="the first seed (default: 1)")
    parser.add_argument("--jobs", type=positive, default=4, metavar="J", help="seeds at a time (default: 4)")
    parser.add_argument("--helio", type=Path, default=HELIO, metavar="FILE",
                        help="the program (default: $HELIO, or the debug build)")
    parser.add_argument("--modules", type=Path, default=os.environ.get("MODULES", ROOT / "net"), metavar="DIR",
                        help="the folder with python and typescript (default: $MODULES, or net)")
    parser.add_argument("--time-travel", choices=["all", "even", "none"], default="even",
                        help="which seeds restore backups and start clones (default: even)")
    parser.add_argument("--keep", action="store_true", help="print the steps and keep the logs of passing seeds, too")
    arguments = parser.parse_args()
    if not all((arguments.modules / language).is_dir() for language in ("python", "typescript")):
        parser.error(f"{arguments.modules} needs the folders python and typescript")
    return arguments


def check_machine(helio, work):
    require_programs(helio, "bindfs", "ip", "node", "npm", "rclone", "rsync", "setpriv", "unshare")
    require_success("root, for namespaces and mounts", *ISOLATED, "mount", "-t", "tmpfs", "probe", work / "world")
    require_success("a file /etc/fstab", "test", "-f", "/etc/fstab")
    require_success("FUSE", *ISOLATED, "bindfs", HERE, work / "world")


def install(modules, work):
    """Puts the users' programs into `work`, and both modules where these find them."""
    shutil.copytree(HERE / "users", work, dirs_exist_ok=True)
    shutil.copytree(modules / "python/heliograph", work / "heliograph")
    require_success("npm with its registry", "npm", "install", "--prefix", work, "--prefer-offline", "--no-audit", "typescript@5.9")
    package = work / "node_modules/heliograph"
    shutil.copytree(modules / "typescript", package, ignore=shutil.ignore_patterns("node_modules", "dist"))
    compiler = work / "node_modules/.bin/tsc"
    subprocess.run([compiler, "--project", package, "--noCheck", "--declaration", "false"], check=True)


def travel_shape(seed):
    random = Random(f"{seed} shape")
    drawn = {name: random.choice(values) for name, values in TRAVEL_SHAPES.items()}
    return SHAPE.pinned(**{**drawn, **parse(os.environ.get("HELIO_SHAPE", ""), "HELIO_SHAPE")})


def play(helio, work, arguments, seed):
    travels = {"all": True, "even": seed % 2 == 0, "none": False}[arguments.time_travel]
    kind = "travel" if travels else "plain"
    shape = travel_shape(seed) if travels else SHAPE
    logs = work / f"logs-{seed}"
    logs.mkdir()
    command = [*ISOLATED, sys.executable, "-Bu", HERE / "seed.py", kind, str(seed), helio, work, logs]
    # No key, proxy or credential of the caller reaches the programs.
    environment = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "HELIO_SHAPE": str(shape)}
    with check(f"seed {seed}{' with time travel' if travels else ''} ({shape})"), open(logs / "steps", "a") as steps:
        keeps_logs = True
        try:
            subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, stdout=steps, stderr=steps,
                           timeout=SEED_SECONDS_MAX, check=True)
            keeps_logs = arguments.keep
        finally:
            report = (logs / "steps").read_text()
            if keeps_logs:
                kept = shutil.copytree(logs, tempfile.mkdtemp(prefix=f"mistakes-{seed}-"), dirs_exist_ok=True)
                print(f"seed {seed}: logs are in {kept}\n{report}")
            else:
                print(f"seed {seed}: {report.splitlines()[-1]}")


def main():
    arguments = parse_arguments()
    helio = arguments.helio.resolve()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    if arguments.time_travel != "all":
        print(f"shape: {SHAPE}", flush=True)
    with tempfile.TemporaryDirectory(prefix="mistakes-") as folder:
        work = Path(folder)

        def interrupt(number, _frame):
            shutil.rmtree(work, ignore_errors=True)
            os._exit(128 + number)  # An ordinary exit would wait for the seeds; this one kills them.

        signal.signal(signal.SIGINT, interrupt)
        signal.signal(signal.SIGTERM, interrupt)
        (work / "world").mkdir()
        check_machine(helio, work)
        install(arguments.modules, work)
        with ThreadPoolExecutor(arguments.jobs) as pool:
            list(pool.map(partial(play, helio, work, arguments), seeds))
    return summary()


if __name__ == "__main__":
    sys.exit(main())
