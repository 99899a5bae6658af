"""One thread sends images that begin with their number: stream.py TO COUNT SIZE URL...

It says "ready", and begins after a line on standard input, so that the interpreter's start is not measured.
"""

import os
import sys

from heliograph import Heliograph


def main(to: str, count: str, size: str, *addresses: str) -> None:
    helio = Heliograph(addresses)
    rest = os.urandom(int(size) - 8)
    print("ready", flush=True)
    sys.stdin.readline()
    with helio.sending() as stream:
        for number in range(int(count)):
            stream.send(number.to_bytes(8, "little") + rest, sender="bench", to=to)


main(*sys.argv[1:])
