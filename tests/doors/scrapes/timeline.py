"""Stretches real scrapes in time: what changed between two scrapes goes on changing in each minute of the second."""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness.checks import TIMEOUT

RULES = Path(__file__).resolve().parents[3] / "docs/alerts.yml"
#: Names that end like this are times since 1970. The clock of promtool begins at 0.
MOMENTS = ("_last_seconds", "_timestamp_seconds", "_mtime_seconds", "_expires_seconds")
#: A node reports a refusal for a little over five minutes.
REFUSAL_MINUTES = 6


@dataclass
class Scrape:
    time: float
    values: dict[str, float]

    def sum(self, name: str, label: str = "") -> float:
        return sum(value for key, value in self.values.items() if key.startswith(f"heliograph_{name}{{") and label in key)


class Timeline:
    """One value a minute for each series that the rules use."""

    def __init__(self, first: Scrape) -> None:
        self.last = first
        self.minutes: list[dict[str, float]] = []
        self.refused_at: dict[str, int] = {}

    def add(self, scrape: Scrape, minutes: int) -> None:
        used = set(re.findall(r"\w+", RULES.read_text()))
        keys = [key for key in scrape.values if key.partition("{")[0] in used]
        for _ in range(minutes):
            self.minutes.append({key: self.next_value(key, scrape) for key in keys})
        self.last = scrape

    def next_value(self, key: str, scrape: Scrape) -> float:
        name = key.partition("{")[0]
        minute = len(self.minutes)
        value = scrape.values[key]
        growth = value - self.last.values.get(key, 0)
        before = self.minutes[-1].get(key) if self.minutes else None
        if name == "heliograph_recent_refusals":
            if growth > 0:
                self.refused_at[key] = minute
            return value if minute < self.refused_at.get(key, -REFUSAL_MINUTES) + REFUSAL_MINUTES else 0
        if name.endswith(MOMENTS) and value:
            return 60 * minute + value - scrape.time if growth or before is None else before
        if before is None or growth < 0 or key not in self.last.values:
            return value
        if name.endswith(("_total", "_backlog_files")):
            return before + growth
        return before + 60 if name.endswith("_oldest_seconds") and growth else value

    def check(self, expression: str, alerts: list[str]) -> None:
        """In the last minute, the expression has exactly these alerts."""
        keys = {key for minute in self.minutes for key in minute}
        series = [{"series": key, "values": " ".join(str(minute.get(key, "stale")) for minute in self.minutes)} for key in keys]
        expected = {
            "expr": f"group by (alertname) ({expression})",
            "eval_time": f"{len(self.minutes) - 1}m",
            "exp_samples": [{"labels": f'{{alertname="Heliograph{alert}"}}', "value": 1} for alert in alerts],
        }
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [expected]}
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
            json.dump({"rule_files": [str(RULES)], "tests": [test]}, file)
            file.flush()
            ran = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True, timeout=4 * TIMEOUT)
        assert ran.returncode == 0, ran.stdout + ran.stderr

    def never_fired(self) -> None:
        self.check(f'max_over_time(ALERTS{{alertstate="firing"}}[{len(self.minutes)}m])', [])

    def fires(self, alerts: list[str], label: str = "") -> None:
        self.check(f'ALERTS{{alertstate="firing",alertname=~"Heliograph({"|".join(alerts)})",{label}}}', alerts)
