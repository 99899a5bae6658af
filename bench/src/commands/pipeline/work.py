"""One worker drains a pool, with small results: work.py POOL RESULT_TO URL...

It says "ready", and begins after a line on standard input, so that the interpreter's start is not measured.
"""

import sys

from heliograph import Heliograph


def main(pool: str, result_to: str, *addresses: str) -> None:
    helio = Heliograph(addresses)
    print("ready", flush=True)
    sys.stdin.readline()
    helio.work(pool, lambda image: image.read()[:16], result_to=result_to, forever=False)


main(*sys.argv[1:])
