"""What a backlog of small images costs on thin lines, beside a modest load."""

from __future__ import annotations

import configparser
import hashlib
import hmac
import http.client
import os
import re
import ssl
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from testbed import CLIENT_PORT, HTTP_PORT, NODES, S3_PORT, Result, Site, host, shell

#: The images that all cameras of the control have in flight.
MODEST = 192
#: Each camera has so many images of 4 KiB.
CARD = 2000
MODULE = Path(__file__).resolve().parents[2] / "net/python"
SPOOLER = """
import glob, sys, heliograph
with heliograph.Heliograph(sys.argv[1], key_file="cameras.pem", patience=600).sending(spool=sys.argv[2]) as stream:
    for file in glob.glob("card/*"):
        stream.send(file, sender=sys.argv[2], to="detect")
"""

#: One camera, while it sends: its name, its node, and its images in flight.
Entrance = Callable[[Site, str, int, int], AbstractContextManager[object]]
#: The method, address and headers of an upload.
Request = tuple[str, str, dict[str, str]]


@contextmanager
def running(command: list[str], **environment: str) -> Iterator[None]:
    with open("cameras.log", "ab") as log, subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=log, env=os.environ | environment) as process:
        try:
            yield
        finally:
            process.kill()


@contextmanager
def uploading(node: int, port: int, connections: int, request: Callable[[], Request]) -> Iterator[None]:
    context = ssl.create_default_context(cafile="cameras.pem")
    context.check_hostname = False
    stop = threading.Event()

    def upload() -> None:
        connection = http.client.HTTPSConnection(host(node), port, timeout=60, context=context)
        while not stop.is_set():
            method, address, headers = request()
            try:
                connection.request(method, address, os.urandom(4096), headers)
                connection.getresponse().read()
            except (OSError, http.client.HTTPException):
                connection.close()
                stop.wait(1)
        connection.close()

    for _ in range(connections):
        threading.Thread(target=upload, daemon=True).start()
    try:
        yield
    finally:
        stop.set()


def by_send(site: Site, name: str, node: int, in_flight: int) -> AbstractContextManager[object]:
    return running(site.sender(name, node, f"card --to detect --in-flight {in_flight}"))


def by_watch(site: Site, name: str, node: int, in_flight: int) -> AbstractContextManager[object]:
    shell(f"cp -al card card-{name}")
    return running(site.sender(name, node, f"card-{name} --watch --to detect --in-flight {in_flight}"))


def by_http(_: Site, name: str, node: int, in_flight: int) -> AbstractContextManager[object]:
    bearer = "Bearer " + re.findall(r"^Token: (.*)", Path("cameras.pem").read_text(), re.M)[0]
    address = f"/v1/images?from=camera-{name}&to=detect"
    return uploading(node, HTTP_PORT, in_flight, lambda: ("POST", address, {"Authorization": bearer, "Idempotency-Key": uuid.uuid4().hex}))


def by_s3(_: Site, name: str, node: int, in_flight: int) -> AbstractContextManager[object]:
    credentials = configparser.ConfigParser()
    credentials.read("cameras.s3")
    key_id, secret = (credentials["default"][field] for field in ("aws_access_key_id", "aws_secret_access_key"))

    def signed() -> Request:
        address, moment = f"/detect/{name}/{uuid.uuid4().hex}", time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {"host": f"{host(node)}:{S3_PORT}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": moment}
        scope, names = f"{moment[:8]}/any/s3/aws4_request", ";".join(headers)
        canonical = "\n".join(["PUT", address, "", *(f"{field}:{value}" for field, value in headers.items()), "", names, "UNSIGNED-PAYLOAD"])
        signature = f"AWS4{secret}".encode()
        for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{moment}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"):
            signature = hmac.digest(signature, text.encode(), "sha256")
        return "PUT", address, headers | {"Authorization": f"AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"}

    return uploading(node, S3_PORT, in_flight, signed)


def by_spool(_: Site, name: str, node: int, _in_flight: int) -> AbstractContextManager[object]:
    return running([sys.executable, "-B", "-c", SPOOLER, f"https://{host(node)}:{HTTP_PORT}", f"camera-{name}"], PYTHONPATH=str(MODULE))


def by_replay(site: Site, name: str, node: int, _in_flight: int) -> AbstractContextManager[object]:
    arguments = f"replay stock --to detect --from camera-{name} --timeout never --nodes {host(node)}:{CLIENT_PORT}"
    return running([site.options.helio, *arguments.split()], HOME=os.path.abspath(f"home-{name}"))


@contextmanager
def by_link(site: Site, name: str, node: int, _in_flight: int) -> Iterator[None]:
    """The camera is a cluster of one node, beside the switch."""
    at = f"127.0.{node}.{int(name.rpartition('-')[2]) + 1}"
    own = f"env -u HELIO_KEY HELIO_NODES={at}:{CLIENT_PORT} {site.options.helio}"
    with running(f"{own} node --id 1 --data data-{name} --cores 1 --segment-bytes 4M --http off --client {at}:{CLIENT_PORT} --peer {at}:{CLIENT_PORT + 1}".split()):
        site.helio(f"keys client plant-{name} --link")
        shell(f"{own} link add east {host(node)}:{CLIENT_PORT} --access plant-{name}.pem && {own} register detect@east")
        with running(f"{own} send card --to detect@east".split()):
            yield


ENTRANCES: dict[str, Entrance] = {
    "send": by_send,
    "watch": by_watch,
    "http": by_http,
    "s3": by_s3,
    "spool": by_spool,
    "replay": by_replay,
    "link": by_link,
}
#: They choose themselves how many images are in flight. So their control is `helio send`.
UNTUNED = (by_spool, by_replay, by_link)


def rate(site: Site, entrance: Entrance, in_flight: int, warm_up: int, seconds: int) -> float:
    with ExitStack() as cameras:
        for number in range(site.options.cameras):
            cameras.enter_context(entrance(site, f"{in_flight}-{number}", NODES[number % len(NODES)], in_flight))
        time.sleep(warm_up)
        return site.rate(seconds)


def backlog(site: Site) -> Result:
    shell(f"mkdir card && head -c {CARD * 4096} /dev/urandom | split -b 4096 -a 4 - card/ && touch -d '1 hour ago' card/*")
    entrance = ENTRANCES[site.options.entrance]
    if entrance is by_replay:
        site.helio("register stock")
        site.helio("send card --to stock")
    for node in NODES:
        site.limit(node, 4)
    term = site.term()
    usual = rate(site, by_send if entrance in UNTUNED else entrance, max(1, MODEST // site.options.cameras), 8, 15)
    crowded = rate(site, entrance, site.options.in_flight, 25, 30)
    elections = site.term() - term
    verdict = site.verdict()
    figure = f"{crowded / usual:.0%} of {usual:.0f} images/s, {elections} elections; status: {verdict}"
    is_calm = elections == 0 and "slower" not in verdict
    return Result(figure, crowded >= 0.5 * usual if site.options.sender else crowded >= 0.8 * usual and is_calm)
