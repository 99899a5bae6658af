"""Renews the published figures from one release build on this machine. Run it while the machine is idle."""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import platform
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Callable, NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()
COMPARE = HERE / "peers" / "compare"

#: The file that `--build` puts beside the programs. It names their build, and has their checksums.
RECORD = "build.json"
#: Every file counts as code, except the documents and what this script writes.
CODE = [".", ":!*.md", ":!bench/*.svg"]
#: With these variables, `--release` would not mean the profile of Cargo.toml, or would write to another folder.
BUILD_SETTINGS = (
    "RUSTFLAGS",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_BUILD_RUSTFLAGS",
    "CARGO_BUILD_TARGET",
    "CARGO_PROFILE_RELEASE_",
)

#: The size of an image, and how many are in flight.
IMAGES = [("4K", 64), ("256K", 64), ("5M", 8)]
SYSTEMS = {"helio": "Heliograph", "rabbit": "RabbitMQ", "nats": "NATS", "s3": "MinIO"}
FAULTS = ("lost", "duplicates", "out_of_order")


class Comparison(NamedTuple):
    """One run of `compare`. In `title`, {} stands for the peer and its version."""

    title: str
    flags: str


#: Each broker also gets the loads that suit Heliograph least: tiny images, and one image in flight.
BROKER_CASES = "--cases 150x64,4Kx1,4Kx64,256Kx64"
COMPARISONS = [
    Comparison("{}", f"--against rabbit {BROKER_CASES},1Mx1"),
    Comparison("{} with its default, no sync", f"--against nats {BROKER_CASES} --no-ceiling"),
    Comparison("{} with a sync for each write", f"--against nats --sync {BROKER_CASES} --no-ceiling"),
    Comparison("{} with 16 workers", "--workers 16 --cases 256Kx64"),
    Comparison("{} through three pools", "--pools 3 --cases 256Kx64"),
    Comparison("{} beside the S3 endpoint", "--against s3 --door --cases 64Kx16,1Mx16"),
]
PEERS_TURNS = "--rounds 3 --seconds 2"
BANDWIDTH_FLAGS = "--bandwidth 20M --nodes 3,6 --rounds 1 --seconds 12"


def output_of(words: Sequence[str | Path], folder: str | Path) -> str:
    """Ends this script if the command fails."""
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, cwd=folder) as process:
        try:
            output = process.communicate()[0]
        finally:
            # Not SIGKILL: the command must live to end its servers.
            process.terminate()
            process.wait()
    if process.returncode != 0:
        sys.exit(f"{output}`{' '.join(map(str, words))}` has failed, so the remaining figures stay as they were")
    return output


def checksum(program: Path) -> str:
    return hashlib.sha256(program.read_bytes()).hexdigest()


def differs_from(commit: str) -> bool:
    changed = output_of(["git", "diff", "--name-only", commit, "--", *CODE], ROOT)
    added = output_of(["git", "ls-files", "--others", "--exclude-standard", "--", *CODE], ROOT)
    return bool(changed or added)


def build(folder: Path, with_generator: bool) -> None:
    """Builds the programs, and copies them into `folder` with their record. Later builds cannot replace them there."""
    for name, value in os.environ.items():
        if value and name.startswith(BUILD_SETTINGS):
            sys.exit(f"{name} changes the build, so its figures would not be those of the profile `release`; unset it")
    commit = output_of(["git", "rev-parse", "--short=8", "HEAD"], ROOT).strip()
    is_changed = differs_from(commit)
    cargo = ["cargo", "build", "--release", "--locked"]
    output_of([*cargo, f"--target-dir={TARGET}", "-p", "tools", "-p", "bench"], ROOT)
    folder.mkdir(parents=True, exist_ok=True)
    programs = [Path(shutil.copy(TARGET / "release" / name, folder)) for name in ("helio", "bench")]
    if with_generator:
        output_of([*cargo, f"--target-dir={TARGET / 'peers'}"], HERE / "peers")
        programs.append(Path(shutil.copy(TARGET / "peers" / "release" / "peers", folder)))
    record = {
        "version": output_of([folder / "helio", "--version"], ROOT).strip(),
        "commit": commit,
        # The code may also change while cargo reads it.
        "has_changes": is_changed or differs_from(commit),
        "profile": "release",
        "sha256": {program.name: checksum(program) for program in programs},
    }
    (folder / RECORD).write_text(json.dumps(record, indent=2) + "\n")


def name_build(folder: Path, with_generator: bool) -> str:
    """The name comes from the record, never from today's tree, and holds only for the very programs that it lists."""
    remedy = f"make the programs with `--build {folder}`"
    try:
        record = json.loads((folder / RECORD).read_text())
        for name in ("helio", "bench", "peers") if with_generator else ("helio", "bench"):
            if record["sha256"].get(name) != checksum(folder / name):
                sys.exit(f"{folder / name} is not the program that {RECORD} names; {remedy}")
        changes = "with" if record["has_changes"] else "without"
        source = f"commit {record['commit']} {changes} uncommitted changes of code"
        return f"{record['version']}, {source}, profile `{record['profile']}`"
    except (OSError, ValueError, KeyError) as error:
        sys.exit(f"cannot name the build in {folder}: {error}; {remedy}")


def name_machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return f"{len(os.sched_getaffinity(0))} CPUs ({model[1] if model else platform.machine()}) and one disk"


def name_shapes(shapes: list[Any]) -> str:
    """As `bench` prints them. Shapes that differ only in their nodes share a name."""
    nodes: dict[str, set[int]] = {}
    for shape in shapes:
        keys = "on" if shape["keys"] else "off"
        history = "on" if shape["history"] else "off"
        name = f"cores={shape['cores']} keys={keys} drives={shape['drives']} history={history}"
        nodes.setdefault(name, set()).add(shape["nodes"])
    return " and ".join(f"`{name} nodes={','.join(map(str, sorted(counts)))}`" for name, counts in nodes.items())


class Bench:
    """Runs the programs of one build for one part, and keeps the shapes that they report."""

    def __init__(self, programs: Path, build_name: str, folder: str) -> None:
        self.programs = programs
        self.build_name = build_name
        self.folder = folder
        self.shapes: list[Any] = []

    def run(self, command: str) -> Any:
        print(f"bench {command}", flush=True)
        result = self.result_of([self.programs / "bench", *command.split()])
        self.shapes += [each["shape"] for each in result.get("points", [result])]
        return result

    def compare(self, flags: str) -> Any:
        print(f"bench/peers/compare {flags}", flush=True)
        programs = [f"--helio={self.programs / 'helio'}", f"--generator={self.programs / 'peers'}"]
        result = self.result_of([COMPARE, *flags.split(), *programs])
        self.shapes += [{**result["shape"], **setup} for setup in result.get("setups", [{}])]
        return result

    def result_of(self, words: list[str | Path]) -> Any:
        return json.loads(output_of([*words, "--dir", self.folder, "--json"], self.folder))

    def origin(self) -> str:
        shapes = name_shapes(self.shapes)
        return f"- **Build:** {self.build_name}.\n- **Machine:** {name_machine()}.\n- **Shape:** {shapes}."


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def incidents(result: Any) -> str:
    counts = {kind: sum(each["count"] for each in found) for kind, found in result["incidents"].items()}
    return "".join(f"; {kind}: {count:,}" for kind, count in counts.items() if count)


def milliseconds(latency: Any, percentile: str) -> str:
    return f"{latency[percentile + '_us'] / 1000:.1f} ms"


def latencies(bench: Bench) -> str:
    rows = []
    result = bench.run("commit --as-deployed --rate 1000,10000 --seconds 20")
    for step in result["steps"]:
        load = "commits at a fixed rate" + ("; overloaded" if step["unsent"] else "") + incidents(result)
        own = [milliseconds(step["latency"], name) for name in ("p50", "p99")]
        baseline = " and ".join(milliseconds(step["baseline"]["latency"], name) for name in ("p50", "p99"))
        rows.append([load, f"{step['rate']:,.0f}", *own, f"baseline: {baseline}"])
    for size, in_flight in IMAGES:
        result = bench.run(f"images --as-deployed --size {size} --in-flight {in_flight} --seconds 20")
        step = result["steps"][0]
        load = f"images of {size[:-1]} {size[-1]}iB, {in_flight} in flight" + incidents(result)
        rate = step["images_per_second"]
        own = [milliseconds(step["accepted"], name) for name in ("p50", "p99")]
        rows.append([load, f"{rate:,.0f}", *own, f"{100 * rate / step['fresh_ceiling_per_second']:.0f} % of the ceiling"])
    return table(["load", "a second", "p50", "p99", "beside the machine's limit"], rows)


def failover(bench: Bench) -> str:
    rows = []
    for fault, flags in [("killed", "--kills 5"), ("frozen", "--silent --kills 3")]:
        series = bench.run(f"failover --as-deployed {flags}")["series"]
        rows.append([fault, *(f"{each['median_ms']:,.0f} ms, at most {each['max_ms']:,.0f}" for each in series)])
    return table(["failover", "the leader", "the node that delivers"], rows)


def scaling(bench: Bench) -> str:
    result = bench.run("scaling --bandwidth 20Mbit --nodes 3,6,12 --rounds 3 --svg rates.svg")
    points = sorted(result["points"], key=lambda point: point["shape"]["nodes"])
    pool = [point for point in points if point["to"] == "pool"]
    inboxes = [point for point in points if point["to"] != "pool"]
    rows = [["what the bandwidth allows", *(f"{point['allowed_per_second']:.0f}" for point in pool)]]
    for load, own in [("an inbox for each camera, delivered", inboxes), ("one pool, accepted", pool)]:
        rows.append([load, *(f"{point['this']['images_per_second']:.0f}" for point in own)])
    head = ["images a second at 20 Mbit/s for each node" + incidents(result), *(f"{point['shape']['nodes']} nodes" for point in pool)]
    return table(head, rows) + "\n\n![The rates of the last table, by the number of nodes.](rates.svg)"


def own_figures(bench: Bench) -> str:
    tables = [latencies(bench), failover(bench), scaling(bench)]
    shutil.copyfile(Path(bench.folder, "rates.svg"), HERE / "rates.svg")
    return "\n\n".join([bench.origin(), *tables])


def name_peers(result: Any) -> str:
    return " and ".join(f"{SYSTEMS[peer]} {version}" for peer, version in result["versions"].items())


def name_size(size: int) -> str:
    for unit, name in ((1 << 20, "MiB"), (1 << 10, "KiB")):
        if size % unit == 0:
            return f"{size // unit} {name}"
    return f"{size} bytes"


def quotient(dividend: float, divisor: float) -> str:
    return f"{dividend / divisor:.2f}" if divisor else "-"


def rate_with_range(turns: Any) -> str:
    rates = turns["turns_per_second"]
    return f"{turns['images_per_second']:,.0f} ({min(rates):,.0f} to {max(rates):,.0f})"


def doubts(case: Any, others_share_max: float) -> str:
    found = [f"theirs {fault.replace('_', ' ')}: {case['theirs'][fault]:,}" for fault in FAULTS if case["theirs"][fault]]
    others_share = max(case[side]["others_share"] for side in ("ours", "theirs"))
    if others_share > others_share_max:
        found.append(f"others took {100 * others_share:.0f} % of the CPUs")
    return "".join(f"; {doubt}" for doubt in found)


def cases_table(result: Any) -> str:
    head = ["image", "in flight", "ours ÷ theirs", "our images/s", "their images/s"]
    head += ["p50 ms, ours and theirs", "CPU µs, ours and theirs"]
    has_ceilings = all(case["ceiling_per_second"] for case in result["cases"])
    rows = []
    for case in result["cases"]:
        sides = [case["ours"], case["theirs"]]
        row = [name_size(case["image_bytes"]), str(case["in_flight"])]
        row.append(f"{case['ratio']:.2f}" + doubts(case, result["others_share_max"]))
        row += map(rate_with_range, sides)
        row.append(" and ".join(f"{side['p50_ms']:,.1f}" for side in sides))
        row.append(" and ".join(f"{side['cpu_us_per_image']:,.0f}" for side in sides))
        if has_ceilings:
            row.append(f"{100 * case['ours']['images_per_second'] / case['ceiling_per_second']:.0f} %")
        rows.append(row)
    return table(head + ["our share of the ceiling"] * has_ceilings, rows)


def peers(bench: Bench) -> str:
    sections = []
    losses = []
    count = 0
    for comparison in COMPARISONS:
        flags = f"{comparison.flags} {PEERS_TURNS}"
        result = bench.compare(flags)
        title = comparison.title.format(name_peers(result))
        sections.append(f"### {title}\n\n`bench/peers/compare {flags}`\n\n{cases_table(result)}")
        count += len(result["cases"])
        for case in result["cases"]:
            if round(case["ratio"], 2) < 1:
                losses.append(f"- {title}: {name_size(case['image_bytes'])}, {case['in_flight']} in flight.")
    verdict = f"Heliograph has the lower median in {len(losses) or 'none'} of these {count} cases"
    verdict += ":\n\n" + "\n".join(losses) if losses else "."
    return "\n\n".join([bench.origin(), verdict, *sections])


def bandwidth(bench: Bench) -> str:
    result = bench.compare(BANDWIDTH_FLAGS)
    lines: dict[tuple[str, str, int], list[Any]] = {}
    best: dict[tuple[str, int], float] = {}
    for setup in sorted(result["setups"], key=lambda setup: (setup["queues"], setup["nodes"])):
        lines.setdefault((setup["queues"], setup["system"], setup["copies"]), []).append(setup)
        if setup["system"] != "helio":
            load = (setup["queues"], setup["nodes"])
            best[load] = max(best.get(load, 0), setup["images_per_second"])
    rows = []
    for (queues, system, copies), setups in lines.items():
        rates = [setup["images_per_second"] for setup in setups]
        row = [queues, SYSTEMS[system], str(copies), *(f"{rate:.1f}" for rate in rates), quotient(rates[-1], rates[0])]
        ratios = [quotient(setup["images_per_second"], best[queues, setup["nodes"]]) for setup in setups]
        row.append(", ".join(ratios) if system == "helio" else "")
        row.append(", ".join(f"{setup['enters_nodes']:.1f}" if setup["enters_nodes"] else "-" for setup in setups))
        rows.append([*row, "/".join(str(sum(setup[fault] for setup in setups)) for fault in FAULTS)])
    nodes = sorted({setup["nodes"] for setup in result["setups"]})
    head = ["queues", "system", "copies", *(f"images/s, {count} nodes" for count in nodes)]
    head += [f"{nodes[-1]} ÷ {nodes[0]}", "÷ the faster peer", "enters nodes", "lost/dup/order"]
    origin = f"{bench.origin()}\n- **Peers:** {name_peers(result)}."
    origin += f"\n- **TCP's congestion control:** `{result['congestion_control']}`."
    return "\n\n".join([origin, f"`bench/peers/compare {BANDWIDTH_FLAGS}`", table(head, rows)])


class Part(NamedTuple):
    page: Path
    measure: Callable[[Bench], str]
    #: The flags of each `compare` that it runs.
    comparisons: list[str]


PARTS = {
    "own": Part(HERE / "README.md", own_figures, []),
    "peers": Part(HERE / "peers" / "README.md", peers, [comparison.flags for comparison in COMPARISONS]),
    "bandwidth": Part(HERE / "peers" / "README.md", bandwidth, [BANDWIDTH_FLAGS]),
}


def around_section(name: str) -> tuple[str, str]:
    """The page of a part, up to its generated section and from the end of that."""
    page = PARTS[name].page
    start = f"<!-- `figures.py --only {name}` writes this section. -->"
    end = "<!-- End of the generated section. -->"
    before, _, rest = page.read_text().partition(start)
    if end not in rest:
        sys.exit(f"{page} needs the line {start}, and after it {end}")
    return before + start, rest[rest.index(end) :]


def parse_parts(text: str) -> list[str]:
    if not set(text.split(",")) <= set(PARTS):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of {', '.join(PARTS)}")
    return list(dict.fromkeys(text.split(",")))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parts = f"the parts to renew (default: {','.join(PARTS)})"
    parser.add_argument("--only", type=parse_parts, default=list(PARTS), metavar="LIST", help=parts)
    parser.add_argument("--dir", type=Path, help="a folder on the disk to measure (default: cargo's target folder)")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--build", type=Path, metavar="DIR", help="only build the programs, and keep them in DIR with their name")
    add("--programs", type=Path, metavar="DIR", help="measure the programs that --build has put there")
    options = parser.parse_args()
    if options.dir and not options.dir.is_dir():
        parser.error(f"{options.dir} is no folder")
    return options


def main() -> None:
    options = parse_arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    comparisons = [flags for name in options.only for flags in PARTS[name].comparisons]
    if options.build:
        build(options.build.resolve(), bool(comparisons))
        print(name_build(options.build.resolve(), bool(comparisons)))
        return
    for name in options.only:
        around_section(name)
    for flags in comparisons:
        output_of([COMPARE, *flags.split(), "--check"], ROOT)
    TARGET.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="figures-", dir=(options.dir or TARGET).resolve()) as folder:
        programs = (options.programs or Path(folder, "programs")).resolve()
        if not options.programs:
            build(programs, bool(comparisons))
        for name in options.only:
            started = time.monotonic()
            section = PARTS[name].measure(Bench(programs, name_build(programs, bool(comparisons)), folder))
            # First on the screen: somebody may have changed the page meanwhile.
            print(f"\n{section}\n", flush=True)
            before, after = around_section(name)
            PARTS[name].page.write_text(f"{before}\n\n{section}\n\n{after}")
            print(f"Wrote `{name}` to {PARTS[name].page} after {time.monotonic() - started:.0f} s.", flush=True)
    print("The project's README.md repeats some of these figures; compare them.")


if __name__ == "__main__":
    main()
