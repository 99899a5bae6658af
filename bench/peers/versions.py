"""Asks running servers for their versions, since a program on PATH may be a wrapper of another one."""

from __future__ import annotations

import json
import re
import socket
import subprocess

import servers
from servers import Failure, Servers

ANSWER_SECONDS_MAX = 30
# Older servers cannot sync each write.
NATS_VERSION_MIN = (2, 10)


def check_programs(system: str) -> None:
    """Fails unless the system's programs are installed, and new enough."""
    for program in servers.PROGRAMS[system]:
        servers.find(program)
    if system == "rabbit":
        servers.find_rabbit()
    if system == "nats":
        check_nats()


def check_nats() -> None:
    program = servers.find("nats-server")
    text = subprocess.check_output([program, "--version"], text=True, timeout=ANSWER_SECONDS_MAX).strip()
    found = re.search(r"(\d+)\.(\d+)\.\d+", text)
    if found is None or (int(found[1]), int(found[2])) < NATS_VERSION_MIN:
        needed = ".".join(map(str, NATS_VERSION_MIN))
        raise Failure(
            f"{program} reports {text!r}, but the comparison needs NATS {needed} or newer. Put a newer one first on "
            "PATH: Debian has one from version 13 on, and so has https://github.com/nats-io/nats-server/releases"
        )


def reported(system: Servers, address: str, port: int) -> str | None:
    """The version of the peer whose clients connect there. etcd and Heliograph are not asked."""
    if system.system == "s3":
        command = [str(servers.find("mc")), "admin", "info", "--json", "store"]
        info = subprocess.check_output(command, env=system.environment, timeout=ANSWER_SECONDS_MAX)
        return str(json.loads(info)["info"]["servers"][0]["version"])
    if system.system not in ("nats", "rabbit"):
        return None
    with socket.create_connection((address, port), ANSWER_SECONDS_MAX) as connection:
        with connection.makefile("rb") as answer:
            if system.system == "nats":
                return str(json.loads(answer.readline().removeprefix(b"INFO "))["version"])
            connection.sendall(b"AMQP\x00\x00\x09\x01")
            # The frame `connection.start` has a type, a channel and a length, and then the server's properties.
            properties = answer.read(int.from_bytes(answer.read(7)[3:], "big"))
    found = re.search(rb"\x07versionS(.{4})", properties, re.DOTALL)
    if found is None:
        raise system.failure("the server does not report its version")
    return properties[found.end() :][: int.from_bytes(found[1], "big")].decode()
