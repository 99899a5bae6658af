"""The targets, the rule by which a case meets one, and the tables. `python3 -B -m doctest results.py` checks the rule."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median
from typing import Any, NamedTuple

FAULTS = ("lost", "duplicates", "out_of_order")


class Case(NamedTuple):
    image_bytes: int
    in_flight: int

    def __str__(self) -> str:
        for unit, name in ((1 << 20, "MiB"), (1 << 10, "KiB")):
            if self.image_bytes % unit == 0:
                return f"{self.image_bytes // unit} {name} × {self.in_flight}"
        return f"{self.image_bytes} B × {self.in_flight}"


class Target(NamedTuple):
    """Heliograph's rate as a share of the ceiling, and divided by that of the peer. 0 is none."""

    share: float = 0
    ratio: float = 0

    def __str__(self) -> str:
        return f"{self.share * 100:.0f} %" if self.share else f"{self.ratio:g} times" if self.ratio else ""


# The default cases of each comparison, by the flags that choose it. Cases without a target are only measured.
TARGETS = {
    "--against rabbit": {
        Case(4 << 10, 64): Target(share=0.30),
        Case(64 << 10, 1): Target(share=0.33),
        Case(64 << 10, 16): Target(),
        Case(64 << 10, 64): Target(share=0.62),
        Case(256 << 10, 1): Target(),
        Case(256 << 10, 64): Target(share=0.74),
        Case(1 << 20, 1): Target(share=0.75),
        Case(1 << 20, 64): Target(share=0.76),
    },
    "--against rabbit --workers 16": {Case(256 << 10, 64): Target(ratio=3)},
    "--against rabbit --pools 3": {Case(256 << 10, 64): Target(ratio=6)},
    "--against nats": {Case(4 << 10, 64): Target(ratio=2), Case(256 << 10, 64): Target()},
    "--against s3 --door": {Case(64 << 10, 16): Target(ratio=5), Case(1 << 20, 16): Target(ratio=2.5)},
    # etcd's values have 150 bytes by default. Building its load generator needs `protoc`, from libprotobuf.
    "--against etcd": {Case(150, count): Target() for count in (1, 16, 64, 256)},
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
    """All turns of one case. `ceilings` are images a second, and empty if they were not measured."""

    case: Case
    ours: list[Turn]
    theirs: list[Turn]
    ceilings: list[float]

    def ratio(self) -> float:
        return rate(self.ours) / rate(self.theirs)

    def share(self) -> float:
        return rate(self.ours) / median(self.ceilings)

    def meets(self, target: Target) -> bool:
        """The median turn counts, and no image may be wrong.

        >>> case, share = Case(1 << 20, 64), Target(share=0.85)
        >>> Result(case, [Turn(850)], [], [1000]).meets(share)
        True
        >>> Result(case, [Turn(849), Turn(849), Turn(999)], [], [1000]).meets(share)
        False
        >>> Result(case, [Turn(900), Turn(900), Turn(900, lost=1)], [], [1000]).meets(share)
        False
        >>> [Result(case, [Turn(900)], [Turn(peer)], []).meets(Target(ratio=2)) for peer in (450, 451)]
        [True, False]
        """
        is_fast = self.share() >= target.share if target.share else self.ratio() >= target.ratio
        return is_fast and not any(faults(self.ours))


def rate(turns: list[Turn]) -> float:
    return median(turn.rate for turn in turns)


def faults(turns: list[Turn]) -> tuple[int, int, int]:
    return (
        sum(turn.lost for turn in turns),
        sum(turn.duplicates for turn in turns),
        sum(turn.out_of_order for turn in turns),
    )


def turns_json(turns: list[Turn]) -> dict[str, Any]:
    """The medians, the worst share of other programs, and the sums of the faults."""
    return {
        "images_per_second": rate(turns),
        "turns_per_second": [turn.rate for turn in turns],
        "p50_ms": median(turn.p50_ms for turn in turns),
        "cpu_us_per_image": median(turn.cpu_us_per_image for turn in turns),
        "others_share": max(turn.others_share for turn in turns),
        **dict(zip(FAULTS, faults(turns))),
    }


def result_json(result: Result) -> dict[str, Any]:
    return {
        **result.case._asdict(),
        "ours": turns_json(result.ours),
        "theirs": turns_json(result.theirs),
        "ratio": result.ratio(),
        "ceiling_per_second": median(result.ceilings) if result.ceilings else None,
    }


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


def summary(results: list[Result], bars: dict[Case, Target]) -> str:
    """A Markdown table with a column for each case."""
    rows = [
        ["", *(str(result.case) for result in results)],
        ["---"] * (1 + len(results)),
        ["ratio", *(f"{result.ratio():.2f}" for result in results)],
    ]
    if all(result.ceilings for result in results):
        rows.append(["ceiling, images/s", *(f"{median(result.ceilings):,.0f}" for result in results)])
        rows.append(["share of the ceiling", *(f"{result.share() * 100:.0f} %" for result in results)])
    if bars:
        targets = [(str(bars[result.case]), result.meets(bars[result.case])) for result in results]
        rows.append(["target", *(target for target, _ in targets)])
        rows.append(["met", *(("yes" if is_met else "no") if target else "" for target, is_met in targets)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
