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
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Callable, NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()
COMPARE = HERE / "peers" / "compare"
PAGE = HERE / "README.md"

#: The file that `--build` puts beside the programs. It names their build, and has their checksums.
RECORD = "build.json"
#: Every file counts as code, except the documents and what this script writes.
CODE = [".", ":!*.md", ":!bench/*.svg"]
#: `bench` takes these from the checkout, not from the build.
MODULES = ["net/python", "net/typescript", ":!*.md"]
# Cargo's configuration files outside the repository are not checked.
#: With these variables, `--release` would not mean the profile of Cargo.toml, or would write to another folder.
BUILD_SETTINGS = (
    "RUSTFLAGS",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_BUILD_RUSTFLAGS",
    "CARGO_BUILD_TARGET",
    "CARGO_PROFILE_RELEASE_",
)

#: One stall of the disk decides the tail of a run, so commits get several short ones, each with a new cluster.
COMMIT_RUNS = 5
COMMIT_PERCENTILES = ("p50", "p99", "p99.9")
#: An interface counts as slow below this share of the Rust client's rate.
SLOW_PERCENT = 50
#: The size of an image, and how many are in flight.
IMAGES = [("4K", 64), ("256K", 64), ("5M", 8)]
SYSTEMS = {"helio": "Heliograph", "rabbit": "RabbitMQ", "nats": "NATS", "s3": "MinIO"}
FAULTS = ("lost", "duplicates", "out_of_order")


class Comparison(NamedTuple):
    """One run of `compare`. In `title`, {} stands for the peer."""

    title: str
    flags: str


#: Each broker also gets the loads that suit Heliograph least: tiny images, and one image in flight.
BROKER_CASES = "--cases 150x64,4Kx1,4Kx64,256Kx64"
COMPARISONS = [
    Comparison("{}", f"--against rabbit {BROKER_CASES},1Mx1"),
    Comparison("{}, no sync", f"--against nats {BROKER_CASES} --no-ceiling"),
    Comparison("{}, sync", f"--against nats --sync {BROKER_CASES} --no-ceiling"),
    Comparison("{}, 16 workers", "--workers 16 --cases 256Kx64"),
    Comparison("{}, 3 stages", "--pools 3 --cases 256Kx64"),
    Comparison("{}", "--against s3 --door --cases 64Kx16,1Mx16"),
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
        changes = " with uncommitted changes" if record["has_changes"] else ""
        return f"{record['version']} (commit {record['commit']}{changes}, profile `{record['profile']}`)"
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
    """Runs the programs of one build for one part, and keeps the commands and the shapes that they report."""

    def __init__(self, programs: Path, build_name: str, folder: str, paths: dict[str, Path]) -> None:
        #: The real path for each word that stands for one in the published commands.
        self.paths = paths
        self.programs = programs
        self.build_name = build_name
        self.folder = folder
        self.commands: list[str] = []
        self.shapes: list[Any] = []

    def announce(self, command: str) -> None:
        print(command, flush=True)
        self.commands.append(command)

    def run(self, command: str) -> Any:
        self.announce(f"bench {command}")
        return self.run_unannounced(command)

    def repeat(self, command: str, runs: int) -> list[Any]:
        self.announce(f"bench {command}    # {runs} times")
        return [self.run_unannounced(command) for _ in range(runs)]

    def run_unannounced(self, command: str) -> Any:
        words = [self.paths.get(word, word) for word in command.split()]
        result = self.result_of([self.programs / "bench", *words, "--local"])
        self.shapes += [each["shape"] for each in result.get("points", [result])]
        return result

    def compare(self, flags: str) -> Any:
        self.announce(f"bench/peers/compare {flags}")
        programs = [f"--helio={self.programs / 'helio'}", f"--generator={self.programs / 'peers'}"]
        result = self.result_of([COMPARE, *flags.split(), *programs])
        self.shapes += [{**result["shape"], **setup} for setup in result.get("setups", [{}])]
        return result

    def result_of(self, words: list[str | Path]) -> Any:
        return json.loads(output_of([*words, "--dir", self.folder, "--json"], self.folder))

    def origin(self, results: Sequence[Any] = ()) -> str:
        """The build, the machine and the commands. `results` are those of `compare`, which name the peers."""
        text = f"Measured with {self.build_name} on {name_machine()}, in the shape {name_shapes(self.shapes)}."
        peers = {f"{SYSTEMS[peer]} {version}": None for result in results for peer, version in result["versions"].items()}
        if peers:
            text += f" Peers: {', '.join(peers)}."
        return "\n".join([text, "", "```sh", *self.commands, "```"])


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def incidents(*results: Any) -> str:
    counts: Counter[str] = Counter()
    for result in results:
        counts.update({kind: sum(each["count"] for each in found) for kind, found in result["incidents"].items()})
    found = ", ".join(f"{kind}: {count:,}" for kind, count in counts.items() if count)
    return f" ({found})" if found else ""


def percentiles(latency: Any) -> list[str]:
    return [f"{latency[name] / 1000:.1f}" for name in ("p50_us", "p99_us")]


def with_range(spread: Any, decimals: int, unit: str = "") -> str:
    median, lowest, highest = (f"{spread[name]:,.{decimals}f}" for name in ("median", "min", "max"))
    return f"{median}{unit} ({lowest}–{highest})"


def percentiles_of_runs(latencies: list[Any]) -> list[str]:
    cells = []
    for name in COMMIT_PERCENTILES:
        values = [latency[f"{name}_us"] / 1000 for latency in latencies]
        cells.append(with_range({"median": statistics.median(values), "min": min(values), "max": max(values)}, 1))
    return cells


def commits(bench: Bench) -> str:
    rows = []
    results = bench.repeat("commit --rate 1000,10000 --seconds 3", COMMIT_RUNS)
    for steps in zip(*(result["steps"] for result in results)):
        overloaded = sum(bool(step["unsent"]) for step in steps)
        load = f"{steps[0]['rate']:,.0f}" + (f", overloaded in {overloaded}" if overloaded else "") + incidents(*results)
        cluster = percentiles_of_runs([step["latency"] for step in steps])
        baseline = percentiles_of_runs([step["baseline"]["latency"] for step in steps])
        rows.append([load, *cluster, *baseline])
    head = ["commits/s", *(f"{name}, ms" for name in COMMIT_PERCENTILES), *(f"baseline {name}" for name in COMMIT_PERCENTILES)]
    return f"The latencies of commits are medians of {COMMIT_RUNS} runs, with their range.\n\n{table(head, rows)}"


def images(bench: Bench) -> str:
    rows = []
    for size, in_flight in IMAGES:
        result = bench.run(f"images --size {size} --in-flight {in_flight} --seconds 20")
        step = result["steps"][0]
        load = f"{size[:-1]} {size[-1]}iB × {in_flight}" + incidents(result)
        rate = step["images_per_second"]
        share = f"{100 * rate / step['fresh_ceiling_per_second']:.0f} %"
        rows.append([load, f"{rate:,.0f}", *percentiles(step["accepted"]), share])
    return table(["image × in flight", "images/s", "p50, ms", "p99, ms", "of the ceiling"], rows)


def failover(bench: Bench) -> str:
    rows = []
    for fault, flags in [("killed", "--kills 5"), ("frozen", "--silent --kills 3")]:
        # A third series follows if Python can import the module.
        series = bench.run(f"failover {flags}")["series"][:2]
        rows.append([fault, *(f"{each['median_ms']:,.0f} ({each['max_ms']:,.0f})" for each in series)])
    return table(["failover, ms: median (longest)", "the leader", "the node that delivers"], rows)


def own_figures(bench: Bench) -> str:
    tables = [commits(bench), images(bench), failover(bench)]
    return "\n\n".join([*tables, bench.origin()])


def scaling(bench: Bench) -> str:
    result = bench.run("scaling --bandwidth 20Mbit --nodes 3,6,12 --rounds 3 --svg rates.svg")
    shutil.copyfile(Path(bench.folder, "rates.svg"), HERE / "rates.svg")
    points = sorted(result["points"], key=lambda point: point["shape"]["nodes"])
    pool = [point for point in points if point["to"] == "pool"]
    inboxes = [point for point in points if point["to"] != "pool"]
    rows = [["what the bandwidth allows", *(f"{point['allowed_per_second']:.0f}" for point in pool)]]
    for load, own in [("an inbox for each camera, delivered", inboxes), ("one pool, accepted", pool)]:
        rows.append([load, *(f"{point['this']['images_per_second']:.0f}" for point in own)])
    head = ["images/s" + incidents(result), *(f"{point['shape']['nodes']} nodes" for point in pool)]
    plot = "![The rates of the table, by the number of nodes.](rates.svg)"
    return "\n\n".join([table(head, rows), plot, bench.origin()])


def name_size(size: int) -> str:
    for unit, name in ((1 << 20, "MiB"), (1 << 10, "KiB")):
        if size % unit == 0:
            return f"{size // unit} {name}"
    return f"{size} bytes"


def bold_if(is_loss: bool, text: str) -> str:
    return f"**{text}**" if is_loss else text


def rate_with_range(turns: Any) -> str:
    rates = turns["turns_per_second"]
    return with_range({"median": turns["images_per_second"], "min": min(rates), "max": max(rates)}, 0)


def doubts(case: Any, others_share_max: float) -> str:
    found = [f"theirs {fault.replace('_', ' ')}: {case['theirs'][fault]:,}" for fault in FAULTS if case["theirs"][fault]]
    others_share = max(case[side]["others_share"] for side in ("ours", "theirs"))
    if others_share > others_share_max:
        found.append(f"others took {100 * others_share:.0f} % of the CPUs")
    return "".join(f"; {doubt}" for doubt in found)


def is_slower(case: Any) -> bool:
    return bool(round(case["ratio"], 2) < 1)


def case_row(case: Any, others_share_max: float) -> list[str]:
    sides = [case["ours"], case["theirs"]]
    ceiling = case["ceiling_per_second"]
    return [
        f"{name_size(case['image_bytes'])} × {case['in_flight']}",
        bold_if(is_slower(case), f"{case['ratio']:.2f}") + doubts(case, others_share_max),
        *map(rate_with_range, sides),
        " / ".join(f"{side['p50_ms']:,.1f}" for side in sides),
        " / ".join(f"{side['cpu_us_per_image']:,.0f}" for side in sides),
        f"{100 * case['ours']['images_per_second'] / ceiling:.0f} %" if ceiling else "",
    ]


def peers(bench: Bench) -> str:
    results = [bench.compare(f"{comparison.flags} {PEERS_TURNS}") for comparison in COMPARISONS]
    rows = []
    for comparison, result in zip(COMPARISONS, results):
        title = comparison.title.format(*(SYSTEMS[peer] for peer in result["versions"]))
        rows += [[title, *case_row(case, result["others_share_max"])] for case in result["cases"]]
    losses = sum(is_slower(case) for result in results for case in result["cases"])
    verdict = f"Heliograph is slower in {losses or 'none'} of these {len(rows)} cases" + (", shown in bold." if losses else ".")
    head = ["peer", "image × in flight", "ours ÷ theirs", "our images/s", "their images/s", "p50, ms", "CPU, µs", "of the ceiling"]
    return "\n\n".join([verdict, table(head, rows), bench.origin(results)])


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
        row = [queues, SYSTEMS[system], str(copies)]
        for setup in setups:
            rate = setup["images_per_second"]
            row.append(bold_if(system == "helio" and rate < best[queues, setup["nodes"]], f"{rate:.1f}"))
        rows.append([*row, ", ".join(f"{setup['enters_nodes']:.1f}" if setup["enters_nodes"] else "-" for setup in setups)])
    nodes = sorted({setup["nodes"] for setup in result["setups"]})
    head = ["queues", "system", "copies", *(f"images/s, {count} nodes" for count in nodes), "traffic"]
    faults = [
        f"{SYSTEMS[setup['system']]} on {setup['nodes']} nodes, {fault.replace('_', ' ')}: {setup[fault]:,}."
        for setup in result["setups"]
        for fault in FAULTS
        if setup[fault]
    ]
    notes = " ".join(faults) or "No image was lost, duplicated or reordered."
    notes += f" TCP's congestion control was `{result['congestion_control']}`."
    return "\n\n".join([table(head, rows), f"{notes} {bench.origin([result])}"])


def remarks(bench: Bench, result: Any) -> str:
    """What a reader must know about a run of `interfaces` or `builds`, followed by a space."""
    text = f"Each figure is the median of {result['turns']} turns, with their range{incidents(result)}. "
    for each in result["not_run"]:
        # A reason names this machine's paths, so the page does not get it.
        print(f"not run: {each['row']}: {each['reason']}", file=sys.stderr)
        text += f"`{each['row']}` was not run. "
    commit = json.loads((bench.programs / RECORD).read_text())["commit"]
    if output_of(["git", "diff", "--name-only", commit, "--", *MODULES], ROOT):
        text += "The modules differ from those of the commit below. "
    return text


def is_slow(share: Any) -> bool:
    return bool(round(share["median"]) < SLOW_PERCENT)


def interfaces(bench: Bench) -> str:
    result = bench.run("interfaces --size 4K,256K,5M --source . --python venv/bin/python")
    lines: dict[str, list[Any]] = {}
    for cell in result["rows"]:
        lines.setdefault(cell["row"], []).append(cell)
    rust = lines.pop("rust")
    rows = [["`rust`, images/s", *(with_range(cell["images_per_second"], 0) for cell in rust)]]
    all_shares = []
    for name, cells in lines.items():
        shares = [cell["percent_of_rust"] for cell in cells]
        rows.append([f"`{name}`", *(bold_if(is_slow(share), with_range(share, 0, " %")) for share in shares)])
        all_shares += shares
    slow = sum(map(is_slow, all_shares))
    verdict = f"The rate is below {SLOW_PERCENT} % of the Rust client's in {slow or 'none'} of these {len(all_shares)} cases"
    verdict += ", shown in bold." if slow else "."
    head = ["interface", *(name_size(cell["image_bytes"]) for cell in rust)]
    return "\n\n".join([verdict, table(head, rows), remarks(bench, result) + bench.origin()])


def builds(bench: Bench) -> str:
    other = output_of([bench.paths["old/helio"], "--version"], ROOT).strip()
    result = bench.run("builds --beside old/helio --source . --beside-source old --python venv/bin/python --turns 18 --seconds 0.7")
    rows = []
    losses = 0
    for row in result["rows"]:
        is_loss = round(row["ratio"]["median"], 2) < 1
        losses += is_loss
        rates = [with_range(row[side], 0) for side in ("per_second", "beside_per_second")]
        rows.append([f"`{row['row']}`", bold_if(is_loss, with_range(row["ratio"], 2)), *rates])
    verdict = f"This build is slower than {other} in {losses or 'none'} of these {len(rows)} cases"
    verdict += ", shown in bold." if losses else "."
    head = ["load", f"factor over {other}", "this build, per second", f"{other}, per second"]
    return "\n\n".join([verdict, table(head, rows), remarks(bench, result) + bench.origin()])


class Part(NamedTuple):
    measure: Callable[[Bench], str]
    #: The flags of each `compare` that it runs.
    comparisons: list[str]


PARTS = {
    "own": Part(own_figures, []),
    "interfaces": Part(interfaces, []),
    "peers": Part(peers, [comparison.flags for comparison in COMPARISONS]),
    "scaling": Part(scaling, []),
    "bandwidth": Part(bandwidth, [BANDWIDTH_FLAGS]),
    "builds": Part(builds, []),
}


def around_section(name: str) -> tuple[str, str]:
    """The page up to the generated section of a part, and from the end of that."""
    start = f"<!-- `figures.py --only {name}` writes this section. -->"
    end = "<!-- End of the generated section. -->"
    before, _, rest = PAGE.read_text().partition(start)
    if end not in rest:
        sys.exit(f"{PAGE} needs the line {start}, and after it {end}")
    return before + start, rest[rest.index(end) :]


def parse_parts(text: str) -> list[str]:
    if not set(text.split(",")) <= set(PARTS):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of {', '.join(PARTS)}")
    return list(dict.fromkeys(text.split(",")))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parts = f"the parts to renew (default: {','.join(PARTS)})"
    parser.add_argument("--only", type=parse_parts, default=list(PARTS), metavar="LIST", help=parts)
    parser.add_argument("--dir", type=Path, help="a directory on the disk to measure (default: cargo's target directory)")
    python = "for `interfaces` and `builds`: a Python with the module's extras `asyncio` and `ftp` (default: this one)"
    parser.add_argument("--python", default=sys.executable, metavar="PROGRAM", help=python)
    parser.add_argument("--beside", metavar="PROGRAM", help="for `builds`: the last release's `helio`")
    parser.add_argument("--beside-source", type=Path, metavar="DIR", help="for `builds`: that release's checkout")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--build", type=Path, metavar="DIR", help="only build the programs, and keep them in DIR with their name")
    add("--programs", type=Path, metavar="DIR", help="measure the programs that --build has put there")
    options = parser.parse_args()
    if options.dir and not options.dir.is_dir():
        parser.error(f"{options.dir} is not a directory")
    if "builds" in options.only and not options.build and not (options.beside and options.beside_source):
        parser.error("the part `builds` needs --beside and --beside-source; give them, or choose other parts with --only")
    return options


def find_program(name: str) -> Path:
    """Keeps a symbolic link, since a virtual environment's Python is one."""
    return Path(shutil.which(name) or sys.exit(f"{name} is not a program")).absolute()


def checked_paths(options: argparse.Namespace) -> dict[str, Path]:
    """The paths of `Bench`. Ends this script now if rows of the chosen parts would be missing after a long run."""
    if not {"interfaces", "builds"} & set(options.only):
        return {}
    python = find_program(options.python)
    find_program("node")
    paths = {".": ROOT, "venv/bin/python": python}
    checkouts = [ROOT]
    if "builds" in options.only:
        paths.update({"old/helio": find_program(options.beside), "old": options.beside_source.resolve()})
        checkouts.append(paths["old"])
    modules = "awscrt, aiohttp, pyftpdlib, PIL" if "interfaces" in options.only else "awscrt"
    if subprocess.run([python, "-c", f"import {modules}"], stderr=subprocess.DEVNULL).returncode != 0:
        sys.exit(f"{python} cannot import {modules}: pip install './net/python[asyncio,ftp]', or name another with --python")
    for checkout in checkouts:
        if not (checkout / "net/typescript/dist/index.js").is_file():
            sys.exit(f"TypeScript is not compiled in {checkout}: run `npm install --prefix net/typescript` there")
    return paths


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
    paths = checked_paths(options)
    for flags in comparisons:
        output_of([COMPARE, *flags.split(), "--check"], ROOT)
    TARGET.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="figures-", dir=(options.dir or TARGET).resolve()) as folder:
        programs = (options.programs or Path(folder, "programs")).resolve()
        if not options.programs:
            build(programs, bool(comparisons))
        for name in options.only:
            started = time.monotonic()
            section = PARTS[name].measure(Bench(programs, name_build(programs, bool(comparisons)), folder, paths))
            # First on the screen: somebody may have changed the page meanwhile.
            print(f"\n{section}\n", flush=True)
            before, after = around_section(name)
            PAGE.write_text(f"{before}\n\n{section}\n\n{after}")
            print(f"Wrote `{name}` to {PAGE} after {time.monotonic() - started:.0f} s.", flush=True)
    print("The project's README.md repeats some of these figures; compare them.")


if __name__ == "__main__":
    main()
