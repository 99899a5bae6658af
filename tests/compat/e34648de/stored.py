"""Finishes the spool that e34648de left in stored/make, at the node that it left: stored.py, in an empty folder, with `helio` in HELIO."""

import os
import socket
import subprocess
from datetime import datetime, timezone
from pathlib import Path

from heliograph import Heliograph, spool


def free_addresses(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]
    for one in sockets:
        one.close()
    return addresses


def finish(helio):
    frames = [file.read_bytes() for file in sorted(Path("frames").iterdir())]
    (refused,) = spool.refused("spool")
    assert (spool.waiting("spool"), refused.read(), refused.may_have_arrived) == (4, frames[4], False)

    # Frame 2 was accepted before, and does not arrive again. A new frame comes last.
    helio.register("unknown")
    with helio.sending(spool="spool") as stream:
        stream.send(frames[4], sender="door", to="spooled")
    images = helio.waiting("spooled")
    assert [image.read() for image in images] == frames
    assert (spool.waiting("spool"), spool.refused("spool")) == (0, [refused])

    # The frames keep their details, and the user's idempotency key.
    three, four = images[2:4]
    labels = {"defect": "true", "place": "Süd & Nord"}
    assert (three.sender, three.path, three.labels) == ("door", "day/three.jpg", labels)
    assert three.modified == datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc).timestamp()
    assert (four.name, four.content_type) == ("image.png", "image/png")
    assert helio.send(frames[2], sender="door", to="spooled", path=three.path, labels=labels, key="three").image == three.image_id

    refused.resend()
    with helio.sending(spool="spool"):
        pass
    resent = [(image.name, image.labels, image.read()) for image in helio.waiting("unknown")]
    assert resent == [(name, {"line": "3"}, frames[4]) for name in ["again.jpg", "refused.jpg"]]


for name in ["jobs", "files"]:
    archive = Path(__file__).with_name("stored") / f"{name}.tar.gz"
    subprocess.run(["tar", "--extract", "--gzip", "--no-same-owner", "--file", archive], check=True)

# This node has no keys.
for name in ["HELIO_KEY", "HELIO_NODES"]:
    os.environ.pop(name, None)
client, peer, http = free_addresses(3)
flags = f"--id 1 --data data --cores 1 --segment-bytes 1M --client {client} --peer {peer} --http {http}"
with subprocess.Popen([os.environ["HELIO"], "node", *flags.split()]) as node:
    try:
        finish(Heliograph(f"http://{http}"))
    finally:
        node.kill()
