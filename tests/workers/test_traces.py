"""Holds the workers of Python and TypeScript to the decisions in the file `traces`. It needs no cluster."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.checks import ROOT, equal
from harness.requirements import require_success
from heliograph._worker.session import WorkerSession, renew_after, runs_of

HERE = Path(__file__).resolve().parent
#: By line number.
LINES = {number: line for number, line in enumerate((HERE / "traces").read_text().splitlines(), 1) if line and line[0] != "#"}

Event = tuple[str, list[int]]
Decisions = dict[str, object]


def python_decisions(events: list[Event]) -> Iterator[Decisions]:
    now = 0.0
    for event, numbers in events:
        decided: Decisions = {}
        if event == "worker":
            prefetch, batch = numbers
            session = WorkerSession(prefetch, batch or None, 0, lambda _: None)
        elif event == "calls":
            count, images, ms = numbers
            now += count * ms / 1000
            for _ in range(count):
                session.on_returned(images, ms / 1000)
        elif event == "done":
            session.on_finished()
        elif event == "failed":
            count, attempt = numbers
            for _ in range(count):
                session.on_failed(attempt, now)
        elif event == "rested":
            now += session.pause(now)
        elif event == "waiting":
            images, ms = numbers
            decided["back"] = images if session.holds_too_long(images, ms / 1000) else 0
        elif event == "leased":
            decided["renew"] = round(1000 * renew_after(numbers[0] / 1000))
        else:
            equal(event, "untouched")
            decided["requests"] = ",".join(f"{run[0]}+{len(run)}" for run in runs_of(numbers, int))
        yield dict(decided, ask=session.ask(), ahead=session.ahead(), failures=session.failures, pause=round(1000 * session.pause(now)))


def typescript_decisions(events: list[Event], prefix: Path) -> Iterator[Decisions]:
    (prefix / "package.json").write_text('{"type": "module"}')
    require_success("npm with its registry", "npm", "install", "--prefix", prefix, "--no-audit", "typescript@5.9")
    subprocess.check_call([f"{prefix}/node_modules/.bin/tsc", "--project", ROOT / "net/typescript", "--noCheck", "--outDir", prefix])
    printed = subprocess.check_output(["node", HERE / "traces.mjs", f"{prefix}/worker_session.js", json.dumps(events)])
    return iter(json.loads(printed))


def read_events() -> list[Event]:
    words = [line.partition("=>")[0].split() for line in LINES.values()]
    return [(event, list(map(int, numbers))) for event, *numbers in words]


def check(decisions: Iterator[Decisions]) -> None:
    for number, line in LINES.items():
        decided = {f"{name}={value}" for name, value in next(decisions).items()}
        assert decided.issuperset(line.partition("=>")[2].split()), f"{sorted(decided)} in line {number}: {line}"


def test_python_follows_the_traces() -> None:
    check(python_decisions(read_events()))


def test_typescript_follows_the_traces(folder: Path) -> None:
    check(typescript_decisions(read_events(), folder))
