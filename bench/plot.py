"""Draws throughput against p99 from the output of `bench images --json`, with one line for each file. Needs matplotlib.

    python3 bench/plot.py OUT.svg RESULT.json...
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from matplotlib import pyplot  # type: ignore[import-not-found]


def draw(axes: Any, result: dict[str, Any]) -> None:
    steps = result["steps"]
    rates = [step["images_per_second"] for step in steps]
    p99s_ms = [step["accepted"]["p99_us"] / 1000 for step in steps]
    shape = result["shape"]
    is_plain = not shape["keys"] and not shape["history"]
    words = " and ".join(word for word in ("keys", "history") if shape[word]) or "no keys, no history"
    axes.plot(rates, p99s_ms, "o--" if is_plain else "o-", label=f"{result['mean_bytes'] >> 10} KiB, {words}")
    for step, point in zip(steps, zip(rates, p99s_ms)):
        axes.annotate(step["in_flight"], point, xytext=(5, -9), textcoords="offset points", fontsize=8)


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "bench"})
    figure, axes = pyplot.subplots(figsize=(7.5, 4.2), layout="constrained")
    for path in sys.argv[2:]:
        draw(axes, json.loads(Path(path).read_text()))
    axes.set(xscale="log", yscale="log", xlabel="images a second", ylabel="p99 until accepted, ms")
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter("{x:,.0f}")
    axes.grid(which="both", alpha=0.25)
    axes.legend(title="numbers: images in flight", fontsize=9, title_fontsize=9)
    figure.savefig(sys.argv[1], metadata={"Date": None})


if __name__ == "__main__":
    main()
