"""Sends one image from several threads, again and again. Prints how many each had accepted, and the seconds that it took."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from heliograph import Heliograph


def main(address: str, receiver: str, threads: str, seconds: str, path: str) -> None:
    helio, image, start = Heliograph(address), Path(path).read_bytes(), time.monotonic()

    def send(number: int) -> int:
        count = 0
        while time.monotonic() - start < float(seconds):
            helio.send(image, sender="bench-python", to=receiver, name=f"{number}.{count}")
            count += 1
        return count

    with ThreadPoolExecutor(int(threads)) as pool:
        counts = list(pool.map(send, range(int(threads))))
    print(json.dumps([counts, time.monotonic() - start]))


main(*sys.argv[1:])
