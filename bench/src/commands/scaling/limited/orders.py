"""Sends an image for each line `CAMERA NUMBER RECEIVER`, and then prints `CAMERA.NUMBER`, with the error if there was one.

The argument is the plan, as JSON.
"""

from __future__ import annotations

import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from heliograph import Heliograph

PLAN = json.loads(sys.argv[1])
IMAGE = Path(PLAN["image"]).read_bytes()
CLIENTS = [Heliograph(PLAN["gateways"], key_file=key) for key in PLAN["keys"]]


def send(camera: str, number: str, to: str) -> None:
    line = f"{camera}.{number}"
    try:
        CLIENTS[int(camera)].send(IMAGE, sender=f"camera-{camera}", to=to, name=line)
    except Exception as error:
        line += f" {error!r}"
    # One short write, so that the lines of threads do not mix.
    os.write(1, f"{line[:1000]}\n".encode())


with ThreadPoolExecutor(PLAN["threads"]) as pool:
    for order in sys.stdin:
        pool.submit(send, *order.split())
