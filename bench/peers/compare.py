"""Puts the same load on Heliograph and on another system, turn by turn on this machine, and prints their ratio.

The exit code is 1 if Heliograph delivered an image wrongly or missed a target, and 2 if the comparison could not run.
With --against helio, both builds get their load from this checkout's client, so the ratio shows only changes to the nodes.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import bandwidth
import network
import results
import servers
import versions
from machine import CpuTimes, ceiling
from results import TARGETS, Case, Result, Turn
from servers import Failure, Servers

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()
HELIO = TARGET / "release" / "helio"
GENERATOR_TARGET = TARGET / "peers"

WARM_UP_CASE = Case(4 << 10, 16)
# A turn is repeated if others took more of the CPUs than this.
OTHERS_SHARE_MAX = 0.25
ATTEMPTS_MAX = 3
# Work that a system puts off until after its turn gets this long, and counts as its CPU time.
SETTLE_SECONDS = 1
# Beyond its sending time, a turn may take this long to connect and to receive its backlog.
TURN_EXTRA_SECONDS_MAX = 300
NODES_MAX = 24
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
WRONG_DELIVERY = "Heliograph lost, duplicated or reordered images"


def parse_cases(text: str) -> list[Case]:
    cases = []
    for part in text.split(","):
        found = re.fullmatch(r"([1-9]\d*)([KM]?)x([1-9]\d*)", part)
        if not found:
            raise argparse.ArgumentTypeError(f"{part!r} is not SIZExIN_FLIGHT, such as 150x1, 64Kx16 or 1Mx64")
        cases.append(Case(int(found[1]) << {"": 0, "K": 10, "M": 20}[found[2]], int(found[3])))
    return cases


def parse_program(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return Path(text).absolute()


def parse_bandwidth(text: str) -> int:
    found = re.fullmatch(r"(\d+(?:\.\d+)?)([kKMG]?)(?:bit)?", text)
    bits = float(found[1]) * {"": 1, "K": 1e3, "M": 1e6, "G": 1e9}[found[2].upper()] if found else 0
    if not 1e3 <= bits <= 100e9:
        raise argparse.ArgumentTypeError(f"{text!r} is not bits a second from 1k to 100G, such as 20M or 20Mbit")
    return round(bits)


def parse_nodes(text: str) -> list[int]:
    if not all(part.isdecimal() and 3 <= int(part) <= NODES_MAX for part in text.split(",")):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of numbers from 3 to {NODES_MAX}, such as 3,6")
    return sorted({int(part) for part in text.split(",")})


def plan_bandwidth(parser: argparse.ArgumentParser, arguments: argparse.Namespace) -> bandwidth.Plan:
    for flag in ("bars", "other", "workers", "pools", "door", "sync"):
        if getattr(arguments, flag):
            parser.error(f"--bandwidth and --{flag} do not go together")
    if arguments.against not in (None, *bandwidth.PEERS):
        parser.error("--bandwidth compares with rabbit or nats")
    case, *further_cases = arguments.cases or [bandwidth.CASE]
    if further_cases or not 1 << 10 <= case.image_bytes <= 4 << 20:
        parser.error("--bandwidth takes one case, with images from 1K to 4M")
    peers = [arguments.against] if arguments.against else list(bandwidth.PEERS)
    plan = bandwidth.Plan(arguments.bandwidth, arguments.nodes or [3, 6], peers, case, arguments.seconds, arguments.rounds)
    queueing = plan.queueing_seconds(max(plan.node_counts))
    if queueing > bandwidth.QUEUEING_SECONDS_MAX:
        parser.error(
            f"images would queue for {queueing:.0f} s, and at most {bandwidth.QUEUEING_SECONDS_MAX} s are allowed: "
            "give more --bandwidth, fewer --nodes, or smaller --cases"
        )
    return plan


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="compare", description=__doc__)
    add = parser.add_argument
    add("--against", choices=list(servers.PROGRAMS), help="the other system (default: rabbit; with --bandwidth, nats too)")
    add("--bars", action="store_true", help="hold each case to its target")
    add("--helio", type=parse_program, metavar="FILE", help="measure this program instead of building one")
    add("--generator", type=parse_program, metavar="FILE", help="use this load generator instead of building one")
    add("--other", type=parse_program, metavar="FILE", help="the second program, for --against helio")
    add("--cases", type=parse_cases, metavar="LIST", help="sizes and images in flight, such as 4Kx64,1Mx1")
    add("--workers", type=int, default=0, metavar="N", help="a pool with N workers, against N consumers of a queue")
    add("--pools", type=int, default=0, metavar="N", help="first N pools or queues, which label each image and pass it on")
    add("--door", action="store_true", help="with --against s3: Heliograph gets the same requests, at its S3 door")
    add("--sync", action="store_true", help="with --against nats: NATS syncs each write (sync_interval: always)")
    add("--bandwidth", type=parse_bandwidth, metavar="RATE", help="limit each node to these bits a second each way, such as 20M")
    add("--nodes", type=parse_nodes, metavar="LIST", help="with --bandwidth: the sizes of the clusters (default: 3,6)")
    add("--rounds", type=int, metavar="N", help="turns of each system in each case (default: 3; with --bandwidth, 1)")
    add("--seconds", type=float, metavar="S", help="sending time of a turn (default: 3; with --bandwidth, 30 after a warm-up)")
    add("--dir", type=Path, default=TARGET, help="a directory on the disk to measure (default: cargo's target directory)")
    add("--no-ceiling", action="store_true", help="do not measure the machine's ceiling before each round")
    add("--check", action="store_true", help="only check that this machine has what the comparison needs")
    add("--json", action="store_true", help="print the result as JSON, and the tables on standard error")
    arguments = parser.parse_args()
    if arguments.rounds is None:
        arguments.rounds = 1 if arguments.bandwidth else 3
    if arguments.seconds is None:
        arguments.seconds = 30 if arguments.bandwidth else 3
    if arguments.rounds < 1 or not 0 < arguments.seconds <= 3600:
        parser.error("--rounds must be at least 1, and --seconds above 0 and at most 3600")
    if arguments.bandwidth:
        arguments.plan = plan_bandwidth(parser, arguments)
        return arguments
    if arguments.nodes:
        parser.error("--nodes needs --bandwidth")
    arguments.against = arguments.against or "rabbit"
    if (arguments.against == "helio") != (arguments.other is not None):
        parser.error("--against helio and --other FILE go together")
    if not 0 <= arguments.pools <= 16 or (arguments.pools and arguments.against != "rabbit"):
        parser.error("--pools takes at most 16, against RabbitMQ")
    if not 0 <= arguments.workers <= 256 or (arguments.workers and arguments.against != "rabbit"):
        parser.error("--workers takes at most 256, against RabbitMQ")
    if arguments.door and arguments.against != "s3":
        parser.error("--door needs --against s3")
    if arguments.sync and arguments.against != "nats":
        parser.error("--sync needs --against nats")
    if arguments.bars and arguments.no_ceiling:
        parser.error("--bars and --no-ceiling do not go together")
    flags = f"--against {arguments.against}" + " --door" * arguments.door
    for flag, count in (("workers", arguments.workers), ("pools", arguments.pools)):
        flags += f" --{flag} {count}" if count else ""
    if arguments.bars and flags not in TARGETS and (arguments.workers or arguments.pools):
        parser.error("with --bars, give --workers 16 or --pools 3: only these have a target")
    # The shares of the ceiling do not depend on the peer.
    targets = TARGETS.get(flags, TARGETS["--against rabbit"])
    arguments.cases = arguments.cases or list(targets)
    if arguments.bars and not set(arguments.cases) <= set(targets):
        parser.error(f"only these cases have a target: {', '.join(map(str, targets))}")
    arguments.bars = targets if arguments.bars else {}
    # With workers a turn lasts until the last image is taken, and order does not count.
    arguments.workers = arguments.workers or int(arguments.door or arguments.pools > 0)
    return arguments


def check_machine(arguments: argparse.Namespace) -> None:
    for peer in arguments.plan.peers if arguments.bandwidth else [arguments.against]:
        versions.check_programs(peer)
    if arguments.bandwidth:
        for tool in network.PACKAGES:
            network.find_tool(tool)
        # A real run does this after its build, which may need the network.
        if arguments.check:
            network.isolate()
            with contextlib.ExitStack() as stack:
                network.add_host(1, stack).limit(arguments.bandwidth)


def build(folder: Path, target: Path, *flags: str) -> None:
    command = [str(servers.find("cargo")), "build", "--release", "--locked", f"--target-dir={target}", *flags]
    subprocess.run(command, cwd=folder, check=True)


def build_programs(arguments: argparse.Namespace) -> None:
    """Sets `helio`, `bench` and `generator`, and builds those that the user has not named."""
    if arguments.helio is None:
        build(ROOT, TARGET, "-p", "tools", "-p", "bench")
        arguments.helio = HELIO
    arguments.bench = arguments.helio.with_name("bench")
    if arguments.bars and not arguments.bench.is_file():
        build(ROOT, TARGET, "-p", "bench")
        arguments.bench = HELIO.with_name("bench")
    if arguments.generator is None:
        build(HERE, GENERATOR_TARGET, *(["--features", "etcd"] if arguments.against == "etcd" else []))
        arguments.generator = GENERATOR_TARGET / "release" / "peers"


def run_turn(system: Servers, case: Case, seconds: float, arguments: argparse.Namespace) -> Turn:
    pids = [process.pid for process in system.processes]
    stages = (arguments.workers, arguments.pools)
    before = CpuTimes.now(pids)
    ended = subprocess.run(
        [str(part) for part in (arguments.generator, system.system, system.addresses(), *case, seconds, *stages)],
        env=servers.environment(),
        capture_output=True,
        text=True,
        timeout=seconds + TURN_EXTRA_SECONDS_MAX,
    )
    if ended.returncode != 0:
        raise system.failure(f"{case} failed: {ended.stderr.strip()}")
    time.sleep(SETTLE_SECONDS)
    system.check_alive()
    used = CpuTimes.now(pids).since(before)
    # What this system left in the page cache must not slow the next measurement.
    os.sync()
    report = json.loads(ended.stdout)
    return Turn(
        rate=report["images"] / report["seconds"],
        p50_ms=report["p50_ms"],
        cpu_us_per_image=used.servers / report["images"] * 1e6,
        others_share=used.others_share(),
        lost=report["lost"],
        duplicates=report["duplicates"],
        out_of_order=report["out_of_order"],
    )


def run_quiet_turn(system: Servers, case: Case, seconds: float, arguments: argparse.Namespace) -> Turn:
    for _ in range(ATTEMPTS_MAX):
        turn = run_turn(system, case, seconds, arguments)
        # Repeating a turn must not hide that Heliograph delivered wrongly.
        if turn.others_share <= OTHERS_SHARE_MAX or (system.system == "helio" and any(results.faults([turn]))):
            break
    return turn


def run_case(case: Case, ours: Servers, theirs: Servers, folder: Path, arguments: argparse.Namespace) -> Result:
    result = Result(case, [], [], [])
    order = [(ours, result.ours), (theirs, result.theirs)]
    for _ in range(arguments.rounds):
        # The ceiling needs the program `bench` beside `helio`.
        if arguments.bench.is_file() and not arguments.workers and not arguments.no_ceiling:
            result.ceilings.append(ceiling(arguments.bench, folder, *case))
            time.sleep(SETTLE_SECONDS)
        for system, turns in order:
            turns.append(run_quiet_turn(system, case, arguments.seconds, arguments))
        order.reverse()
    return result


def compare(arguments: argparse.Namespace, stack: contextlib.ExitStack) -> tuple[list[Result], dict[str, Any]]:
    """Returns the results, and what `--json` prints."""
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="peers-", dir=arguments.dir.absolute())))
    ours = Servers("s3" if arguments.door else "helio", folder / "ours")
    theirs = Servers(arguments.against, folder / "theirs")
    stack.callback(ours.stop)
    stack.callback(theirs.stop)
    cores = servers.start_helio(ours, arguments.helio)
    if arguments.against == "helio":
        servers.start_helio(theirs, arguments.other)
    elif arguments.sync:
        servers.start_nats(theirs, syncs_always=True)
    else:
        servers.STARTS[arguments.against](theirs)
    version = versions.reported(theirs, "127.0.0.1", theirs.ports[0])
    for system in (ours, theirs):
        turn = run_turn(system, WARM_UP_CASE, 1, arguments)
        if system.system == "helio" and any(results.faults([turn])):
            raise system.failure(f"lost, duplicated, out of order while warming up: {results.faults([turn])}")

    print(results.DETAIL_HEAD, flush=True)
    found = []
    for case in arguments.cases:
        result = run_case(case, ours, theirs, folder, arguments)
        print(results.detail(case, "helio", result.ours))
        print(results.detail(case, "other" if arguments.other else arguments.against, result.theirs), flush=True)
        found.append(result)
    return found, {
        "shape": {"nodes": len(servers.MEMBERS), "cores": cores, "keys": False, "history": False, "drives": 1},
        "versions": {arguments.against: version},
        "others_share_max": OTHERS_SHARE_MAX,
        "cases": [results.result_json(result) for result in found],
    }


def judge_bandwidth(report: dict[str, Any]) -> int:
    if any(setup[fault] for setup in report["setups"] if setup["system"] == "helio" for fault in results.FAULTS):
        print(f"\n{WRONG_DELIVERY}")
        return 1
    return 0


def judge(found: list[Result], arguments: argparse.Namespace) -> int:
    print(f"\n{results.summary(found, arguments.bars)}")
    if any(any(results.faults(result.ours)) for result in found):
        print(f"\n{WRONG_DELIVERY}")
        return 1
    if arguments.bars:
        met = [result.meets(arguments.bars[result.case]) for result in found if any(arguments.bars[result.case])]
        print(f"\n{sum(met)} of {len(met)} targets met")
        return 0 if all(met) else 1
    return 0


def on_signal(received: int, _: object) -> None:
    # A second signal must not interrupt the cleanup.
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    sys.exit(128 + received)


def main() -> int:
    arguments = parse_arguments()
    # The servers have sessions of their own, so no signal reaches them: this process must live to end them.
    for number in SIGNALS:
        signal.signal(number, on_signal)
    check_machine(arguments)
    if arguments.check:
        return 0
    build_programs(arguments)
    with contextlib.redirect_stdout(sys.stderr if arguments.json else sys.stdout):
        if arguments.bandwidth:
            programs = bandwidth.Programs(arguments.helio, arguments.generator)
            report = bandwidth.compare(arguments.plan, programs, arguments.dir.absolute())
            code = judge_bandwidth(report)
        else:
            with contextlib.ExitStack() as stack:
                found, report = compare(arguments, stack)
            code = judge(found, arguments)
    if arguments.json:
        print(json.dumps(report, indent=2))
    return code


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, OSError, subprocess.SubprocessError) as failure:
        print(f"compare: {failure}", file=sys.stderr)
        sys.exit(2)
