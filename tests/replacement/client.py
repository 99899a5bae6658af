"""A camera, worker or receiver in Python: client.py URL ROLE NAME... Any error ends it."""

import hashlib
import os
import sys
import time
from pathlib import Path


def image_bytes(camera, number):
    """Every 25th has several chunks. client.mjs makes the same."""
    digest = hashlib.sha256(f"{camera}-{number}".encode()).digest()
    return b"\xff\xd8\xff\xe0" + digest * (1000 if number % 25 else 70_000)


def main(url, role, name, target=None):
    from heliograph import Heliograph

    helio = Heliograph([url], key_file=os.environ["HELIO_KEY"])
    if role == "worker":
        helio.work(name, lambda image: image.read(), result_to=target)
    elif role == "receiver":
        helio.receive(name, lambda image: image.save(f"{target}/{image.place}-{image.safe_name}"))
    else:
        count = 0
        while not Path("stop").exists():
            helio.send(image_bytes("python", count), sender="camera-python", to=name, name=f"python-{count}.jpg")
            count += 1
            with open("sent-python", "a") as tally:
                tally.write(".")
            time.sleep(0.1)


if __name__ == "__main__":
    main(*sys.argv[1:])
