"""Measures what a backlog and a half-broken network cost, each beside its control in the same run.

Three nodes with keys run in network namespaces behind one bridge. It needs root, `ip`, `tc` and `ss`. The exit code is 1 if a
figure misses its bound.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from backlog import ENTRANCES, backlog
from drawn import drawn_fault
from faults import firewall, flapping, slow_port, wrong_mtu
from recovery import catch_up, stall
from testbed import Result, Site, shell

SITUATIONS: dict[str, Callable[[Site], Result]] = {
    "backlog": backlog,
    "mtu": wrong_mtu,
    "slow-port": slow_port,
    "flaps": flapping,
    "firewall": lambda site: firewall(site, False, 6),
    "firewall-data": lambda site: firewall(site, True, 20),
    "stall": stall,
    "catch-up": catch_up,
    "drawn": drawn_fault,
}


def isolated(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs this program again, in namespaces of its own."""
    with tempfile.TemporaryDirectory() as folder:
        isolation = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        command = [*isolation, sys.executable, "-B", *sys.argv, *arguments]
        done = subprocess.run(command, env={"PATH": os.environ["PATH"], "HOME": folder}, stdout=subprocess.PIPE, text=True)
    print(done.stdout, end="", flush=True)
    return done


def draw_faults(options: argparse.Namespace) -> int:
    seeds = range(options.seed, options.seed + options.draws)
    with ThreadPoolExecutor(options.jobs) as pool:
        runs = list(pool.map(lambda seed: isolated("--seed", str(seed)), seeds))
    # The share has a fixed width, so the worst sorts first. So does a run that printed nothing.
    worst = min(run.stdout.rstrip().rpartition("drawn: ")[2] for run in runs)
    print(f"the worst of {len(runs)}: {worst.strip() or 'a run failed'}")
    return int(any(run.returncode for run in runs))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("situation", choices=SITUATIONS)
    parser.add_argument("--helio", type=os.path.abspath, default="target/release/helio")
    parser.add_argument("--sender", type=os.path.abspath, help="the cameras' helio, if it is an older one")
    parser.add_argument("--at", choices=["follower", "leader"], default="follower", help="whose port is at fault")
    parser.add_argument("--from-start", action="store_true", help="the slow port was never fast")
    parser.add_argument("--cores", type=int, default=4)
    parser.add_argument("--cameras", type=int, default=12, help="of a backlog")
    parser.add_argument("--in-flight", type=int, default=256, help="for each camera of a backlog")
    parser.add_argument("--entrance", choices=ENTRANCES, default="send", help="of a backlog")
    parser.add_argument("--draws", type=int, default=20, help="of drawn faults")
    parser.add_argument("--seed", type=int, default=1, help="of the first drawn fault")
    parser.add_argument("--jobs", type=int, default=1, help="drawn faults at a time")
    parser.add_argument("--log", metavar="FILTER", help="what the nodes log; it is printed at the end")
    options = parser.parse_args()
    if os.getpid() != 1:
        return draw_faults(options) if options.situation == "drawn" else isolated().returncode
    shell("mount -t tmpfs -o size=6G gray $HOME && mount -t tmpfs gray /run")
    os.environ["HELIO_VOLATILE_DATA"] = "1"
    os.chdir(os.environ["HOME"])
    try:
        result = SITUATIONS[options.situation](Site(options))
    finally:
        if options.log:
            print(shell("tail -n 300 *.log"))
    print(f"{options.situation}: {result.figure}")
    return int(not result.holds)


if __name__ == "__main__":
    sys.exit(main())
