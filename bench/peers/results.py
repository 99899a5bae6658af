"""The bars, the rule by which a case counts, and the tables. `python3 -B -m doctest results.py` checks the rule."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

COPIES = 2
DISK_SHARE_ENOUGH = 0.9


class Case(NamedTuple):
    image_bytes: int
    in_flight: int

    def __str__(self) -> str:
        for unit, name in ((1 << 20, "MiB"), (1 << 10, "KiB")):
            if self.image_bytes % unit == 0:
                return f"{self.image_bytes // unit} {name} × {self.in_flight}"
        return f"{self.image_bytes} B × {self.in_flight}"


# Heliograph's rate as a multiple of that of RabbitMQ 4.2.
BARS = {
    Case(4 << 10, 64): 4.5,
    Case(64 << 10, 1): 2.0,
    Case(64 << 10, 16): 3.2,
    Case(64 << 10, 64): 3.5,
    Case(256 << 10, 1): 2.8,
    Case(256 << 10, 64): 3.8,
    Case(1 << 20, 1): 3.3,
    Case(1 << 20, 64): 3.8,
}


class Turn(NamedTuple):
    rate: float
    p50_ms: float = 0
    cpu_us_per_image: float = 0
    others_share: float = 0
    lost: int = 0
    duplicates: int = 0
    out_of_order: int = 0


class Result(NamedTuple):
    """All turns of one case. `disk_rates` are bytes a second, and empty if the disk could not be measured."""

    case: Case
    ours: list[Turn]
    theirs: list[Turn]
    disk_rates: list[float]

    def ratio(self) -> float:
        return rate(self.ours) / rate(self.theirs)

    def disk_share(self) -> float | None:
        return COPIES * self.case.image_bytes * rate(self.ours) / median(self.disk_rates) if self.disk_rates else None

    def counts_by(self) -> str | None:
        """Why the case meets its bar, if it does.

        >>> case, disk = Case(1 << 20, 64), [1000 << 20]
        >>> Result(case, [Turn(380)], [Turn(100)], disk).counts_by()
        'ratio'
        >>> Result(case, [Turn(450)], [Turn(200)], disk).counts_by()
        'disk'
        >>> Result(case, [Turn(449), Turn(449), Turn(900)], [Turn(200)], disk).counts_by()
        >>> Result(case, [Turn(450)], [Turn(200)], []).counts_by()
        >>> Result(case, [Turn(900), Turn(900), Turn(900, lost=1)], [Turn(100)], disk).counts_by()
        """
        if any(faults(self.ours)):
            return None
        if self.ratio() >= BARS[self.case]:
            return "ratio"
        return "disk" if (self.disk_share() or 0) >= DISK_SHARE_ENOUGH else None


def rate(turns: list[Turn]) -> float:
    return median(turn.rate for turn in turns)


def faults(turns: list[Turn]) -> tuple[int, int, int]:
    return (
        sum(turn.lost for turn in turns),
        sum(turn.duplicates for turn in turns),
        sum(turn.out_of_order for turn in turns),
    )


def detail_line(cells: Sequence[str]) -> str:
    return "{:<13} {:<7} {:>9} {:>17} {:>8} {:>8} {:>15} {:>7}".format(*cells)


DETAIL_HEAD = detail_line(["case", "system", "images/s", "range", "p50 ms", "CPU µs", "lost/dup/order", "others"])


def detail(case: Case, name: str, turns: list[Turn]) -> str:
    rates = [turn.rate for turn in turns]
    return detail_line(
        [
            str(case),
            name,
            f"{rate(turns):,.0f}",
            f"{min(rates):,.0f} to {max(rates):,.0f}",
            f"{median(turn.p50_ms for turn in turns):.2f}",
            f"{median(turn.cpu_us_per_image for turn in turns):,.0f}",
            "/".join(map(str, faults(turns))),
            f"{max(turn.others_share for turn in turns):.0%}",
        ]
    )


def summary(results: list[Result], with_bars: bool) -> str:
    """A Markdown table with a column for each case."""
    rows = [
        ["", *(str(result.case) for result in results)],
        ["---"] * (1 + len(results)),
        ["ratio", *(f"{result.ratio():.2f}" for result in results)],
    ]
    if all(result.disk_rates for result in results):
        rows.append(["disk's limit, MB/s", *(f"{median(result.disk_rates) / 1e6:,.0f}" for result in results)])
        rows.append(["share of the disk", *(f"{(result.disk_share() or 0) * 100:.1f} %" for result in results)])
    if with_bars:
        rows.append(["bar", *(f"{BARS[result.case]:g}" for result in results)])
        rows.append(["counts by", *(result.counts_by() or "missed" for result in results)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
