"""Sends one image after the other, and freezes the node to which it sends. The argument is the plan, as JSON.

Prints how many images were accepted, and the longest time without one after the freeze.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from pathlib import Path
from unittest import mock

from heliograph import Heliograph

PLAN = json.loads(sys.argv[1])
IMAGE = Path(PLAN["image"]).read_bytes()
#: Before the freeze, and again after it.
IMAGES = 50


def main() -> None:
    # The module would begin at a random address.
    with mock.patch("random.SystemRandom.choice", side_effect=lambda gateways: gateways[PLAN["first"]]) as choice:
        helio = Heliograph(PLAN["gateways"], key_file=PLAN["key"])
    if not choice.called:
        sys.exit("cannot choose the camera's node: install the module of this version")

    def send(number: int) -> float:
        start = time.monotonic()
        helio.send(IMAGE, sender="camera-0", to=PLAN["to"], name=f"0.{number}")
        return time.monotonic() - start

    for number in range(IMAGES):
        send(number)
    os.kill(PLAN["process"], signal.SIGSTOP)
    print(json.dumps([[2 * IMAGES], max(map(send, range(IMAGES, 2 * IMAGES)))]))


main()
