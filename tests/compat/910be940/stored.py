"""Finishes the spool and the FTP server's folder that 910be940 left in stored/make, at the node that it left."""

import ftplib
import io
import os
import socket
import subprocess
import sys
import time
from datetime import datetime, timezone
from pathlib import Path

from heliograph import Heliograph, spool


def free_addresses(count: int) -> list[str]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]
    for one in sockets:
        one.close()
    return addresses


def finish_spool(helio: Heliograph) -> None:
    (refused,) = spool.refused("spool")
    assert (spool.waiting("spool"), refused.read()) == (2, b"refused")

    # Frame 2 was accepted before, and does not arrive again. A new frame comes last.
    helio.register("unknown")
    refused.resend()
    with helio.sending(spool="spool") as stream:
        stream.send(b"frame 4", sender="door", to="spooled")
    images = helio.waiting("spooled")
    assert [image.read() for image in images] == [b"frame 1", b"frame 2", b"frame 3", b"frame 4"]
    assert [(image.name, image.labels, image.read()) for image in helio.waiting("unknown")] == [("refused.jpg", {"line": "3"}, b"refused")]
    assert (spool.waiting("spool"), spool.refused("spool")) == (0, [])

    third = images[2]
    assert (third.sender, third.path, third.labels) == ("door", "day/3.jpg", {"place": "Süd & Nord"})
    assert third.modified == datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc).timestamp()


def finish_ftp(helio: Heliograph, address: str) -> None:
    host, port = address.split(":")
    with ftplib.FTP() as ftp:
        while True:
            try:
                ftp.connect(host, int(port))
                break
            except ConnectionRefusedError:
                time.sleep(0.1)
        ftp.login("gate", "secret")
        # The retry of the upload in doubt makes no duplicate, and the held one gets its name.
        ftp.storbinary("STOR doubt.bin", io.BytesIO(b"in doubt"))
        ftp.rename("held.bin.tmp", "held.bin")
        ftp.storbinary("STOR new.bin", io.BytesIO(b"new"))
    arrived = [(image.path, image.read()) for image in helio.waiting("gate")]
    assert arrived == [("doubt.bin", b"in doubt"), ("held.bin", b"held"), ("new.bin", b"new")], arrived

    while spool.waiting("ftp/yard/spool"):
        time.sleep(0.1)
    arrived = [(image.path, image.read()) for image in helio.waiting("yard")]
    assert arrived == [("day/1.bin", b"yard 1"), ("day/2.bin", b"yard 2")], arrived
    assert [file.read_bytes()[:4] for file in Path("ftp/gate/unfinished").iterdir()] == [b"\x89PNG"]


subprocess.run(["tar", "--extract", "--gzip", "--no-same-owner", "--file", Path(__file__).with_name("stored") / "module.tar.gz"], check=True)

# This node has no keys.
for name in ["HELIO_KEY", "HELIO_NODES"]:
    os.environ.pop(name, None)
client, peer, http, listen = free_addresses(4)
settings = f"[server]\nnodes = http://{http}\nfolder = ftp\nlisten = {listen}\nrename_wait = 1h\n"
Path("ftp.conf").write_text(settings + Path("cameras.conf").read_text())
flags = f"--id 1 --data data --cores 2 --segment-bytes 1M --client {client} --peer {peer} --http {http} --log error"
with subprocess.Popen([os.environ["HELIO"], "node", *flags.split()]) as node:
    try:
        finish_spool(Heliograph(f"http://{http}"))
        with subprocess.Popen([sys.executable, "-B", "-m", "heliograph.ftp", "--config", "ftp.conf"]) as server:
            try:
                finish_ftp(Heliograph(f"http://{http}"), listen)
            finally:
                server.kill()
    finally:
        node.kill()
