"""What the remedies must not slow down: the return from a stall, and catching up over a thin line."""

from __future__ import annotations

import signal
import subprocess
import threading
import time

from faults import png
from testbed import Result, Site, shell

CATCH_UP_SECONDS_MAX = 300


def stall(site: Site) -> Result:
    """All nodes stand still for 6 s, with 1,024 images in flight."""
    camera = subprocess.Popen(site.sender("1", 1, "- --frames --to detect --in-flight 1024"), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)

    def film(frames: bytes) -> None:
        while camera.stdin:
            camera.stdin.write(frames)

    threading.Thread(target=film, args=(16 * png(4096),), daemon=True).start()
    time.sleep(3)
    usual = site.rate(8)
    for sent, seconds in (signal.SIGSTOP, 6), (signal.SIGCONT, 2):
        for node in site.nodes.values():
            node.send_signal(sent)
        time.sleep(seconds)
    share = site.rate(8) / usual
    return Result(f"{share:.0%} of {usual:.0f} images/s, from 2 s after the stall", share >= 0.8)


def catch_up(site: Site) -> Result:
    """A node has missed about 3 MB of records, and returns behind a port of 256 kbit/s."""
    site.nodes[site.victim].kill()
    shell("mkdir card && head -c 200000 /dev/urandom | split -b 100 -a 4 - card/ && touch -d '1 hour ago' card/*")
    site.helio("send card --to detect --in-flight 256 " + " ".join(f"--label k{number}={'v' * 120}" for number in range(12)))
    time.sleep(6)
    site.limit(site.victim, 0.256)
    site.run(site.victim)
    began = time.monotonic()
    while (verdict := site.verdict()) != "healthy" and time.monotonic() < began + CATCH_UP_SECONDS_MAX:
        time.sleep(2)
    return Result(f"{verdict} after {time.monotonic() - began:.0f} s", verdict == "healthy")
