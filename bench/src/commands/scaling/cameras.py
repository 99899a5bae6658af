"""Each camera is a process, with a thread for each image in flight. The argument is the plan, as JSON.

Prints how many images each thread had accepted, and the seconds that it took.
"""

from __future__ import annotations

import json
import multiprocessing
import sys
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

from heliograph import Heliograph

PLAN = json.loads(sys.argv[1])
IMAGE = Path(PLAN["image"]).read_bytes()


def camera(number: int) -> list[int]:
    helio = Heliograph(PLAN["gateways"], key_file=PLAN["keys"][number])
    threads = PLAN["in_flight"]
    end = time.monotonic() + PLAN["seconds"]

    def send(thread: int) -> int:
        count = 0
        while count == 0 or (time.monotonic() < end and count < PLAN["images_max"] // threads):
            helio.send(IMAGE, sender=f"camera-{number}", to=PLAN["to"], name=f"{number * threads + thread}.{count}")
            count += 1
        return count

    with ThreadPoolExecutor(threads) as pool:
        try:
            return list(pool.map(send, range(threads)))
        except Exception as error:
            # Not every error can be pickled for the parent.
            raise RuntimeError(str(error)) from None


def main() -> None:
    cameras = len(PLAN["keys"])
    start = time.monotonic()
    with ProcessPoolExecutor(cameras, multiprocessing.get_context("fork")) as pool:
        counts = [count for threads in pool.map(camera, range(cameras)) for count in threads]
    print(json.dumps([counts, time.monotonic() - start]))


main()
