#!/usr/bin/env python3
"""Holds the workers of Python and TypeScript to the file `traces`. Exit code 1 if one differs, 77 without npm."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
NET = HERE.parents[1] / "net"
sys.dont_write_bytecode = True
sys.path[:0] = [str(NET / "python"), str(HERE.parent)]

from harness.checks import check, equal, require_success, summary, workspace  # noqa: E402
from heliograph._worker.session import WorkerSession, renew_after, runs_of  # noqa: E402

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
            decided["back"] = images if session.is_hoarding(images, ms / 1000) else 0
        elif event == "leased":
            decided["renew"] = round(1000 * renew_after(numbers[0] / 1000))
        else:
            equal(event, "untouched")
            decided["requests"] = ",".join(f"{run[0]}+{len(run)}" for run in runs_of(numbers, int))
        yield dict(decided, ask=session.ask(), ahead=session.ahead(), failures=session.failures, pause=round(1000 * session.pause(now)))


def typescript_decisions(events: list[Event]) -> Iterator[Decisions]:
    with workspace("traces") as site:
        Path(site, "package.json").write_text('{"type": "module"}')
        require_success("npm with its registry", "npm", "install", "--prefix", site, "--no-audit", "typescript@5.9")
        subprocess.check_call([f"{site}/node_modules/.bin/tsc", "--project", NET / "typescript", "--noCheck", "--outDir", site])
        printed = subprocess.check_output(["node", HERE / "traces.mjs", f"{site}/worker_session.js", json.dumps(events)])
    return iter(json.loads(printed))


def main() -> int:
    lines = {number: line for number, line in enumerate((HERE / "traces").read_text().splitlines(), 1) if line and line[0] != "#"}
    words = [line.partition("=>")[0].split() for line in lines.values()]
    events = [(event, list(map(int, numbers))) for event, *numbers in words]
    for language, decide in {"Python": python_decisions, "TypeScript": typescript_decisions}.items():
        with check(f"{language} follows {len(events)} events"):
            decisions = decide(events)
            for number, line in lines.items():
                decided = {f"{name}={value}" for name, value in next(decisions).items()}
                assert decided.issuperset(line.partition("=>")[2].split()), f"{sorted(decided)} in line {number}: {line}"
    return summary()


sys.exit(main())
