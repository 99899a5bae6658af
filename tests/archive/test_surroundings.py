"""Tests the archiver behind slow networks and proxies, and beside other releases."""

import contextlib
import re
import socket
import time

import pytest

from archive.system import ADDRESS, ARCHIVE
from archive.test_outages import drain
from harness.checks import equal, until

UPLINK_BYTES = 250_000
PROXY = ("127.0.0.1", 9100)
#: It takes 1 MiB, as by default. Of the other requests, it fails one in eight.
NGINX = """
daemon off; master_process off; user root; pid nginx.pid; error_log stderr crit;
events {}
http {
    access_log requests;
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path other; uwsgi_temp_path other; scgi_temp_path other;
    split_clients $request_id $fault { 4% 502; 4% 503; 4% cut; * none; }
    server {
        listen 127.0.0.1:9100;
        location / {
            client_max_body_size LIMIT;
            if (-f FOLDER/redeploying$request_method) { return 404; }
            if ($fault = 502) { return 502; }
            if ($fault = 503) { return 503; }
            if ($fault = cut) { return 444; }
            proxy_set_header Host $http_host;
            proxy_http_version 1.1;
            proxy_pass http://STORE;
        }
    }
}
"""


@contextlib.contextmanager
def slow_uplink(system):
    """2 Mbit/s to the store, and as much from it. Gives a call for the bytes that were sent to it."""
    commands = ["ip link set lo mtu 1500 gso_max_size 1500", "tc qdisc add dev lo root handle 1: htb"]
    for number, side in enumerate(("dport", "sport"), 1):
        commands += [
            f"tc class add dev lo parent 1: classid 1:{number} htb rate {UPLINK_BYTES}bps",
            f"tc qdisc add dev lo parent 1:{number} pfifo limit 100",
            f"tc filter add dev lo parent 1: protocol ip u32 match ip {side} {ADDRESS.split(':')[1]} 0xffff flowid 1:{number}",
        ]
    try:
        system.execute("sh", "-ec", "\n".join(commands))
        yield lambda: int(re.search(r"Sent (\d+)", system.execute(*"tc -s class show dev lo classid 1:1".split()).stdout)[1])
    finally:
        system.execute("sh", "-c", "tc qdisc del dev lo root; ip link set lo mtu 65536 gso_max_size 65536")


def test_slow_uplink_carries_each_image_once(system):
    """One image alone takes longer than the timeout, in both directions."""
    system.start_cluster()
    system.run("archive", "--create", ARCHIVE)
    sent = system.fill(30, "--attempts=1", size=lambda serial: 3 << 20 if serial == 4 else 256 << 10)
    size = sum(image["bytes"] for image in sent)
    with slow_uplink(system) as carried:
        began = time.monotonic()
        said = system.run("archive", "records", "--to", ARCHIVE, "--timeout=10").stderr
        print(f"  images took {size / (time.monotonic() - began) / UPLINK_BYTES:.0%} of the uplink", flush=True)
        assert "trying again" not in said and size < carried() < size * 1.15, f"{carried()} bytes for {size}: {said}"
        system.run("archive", "--verify", ARCHIVE, "--timeout=10")
    system.check_archive(sent)


def start_nginx(system, limit):
    (system.folder / "nginx.conf").write_text(NGINX.replace("LIMIT", limit).replace("STORE", ADDRESS).replace("FOLDER", str(system.folder)))
    nginx = system.spawn("nginx", ["nginx", "-e", "stderr", "-p", system.folder, "-c", "nginx.conf"])
    until("nginx", lambda: socket.create_connection(PROXY).close() or True, despite=OSError)
    system.environment["AWS_ENDPOINT_URL"] = "http://{}:{}".format(*PROXY)
    return nginx


@pytest.mark.every_store
def test_failing_proxy_costs_only_the_image_that_it_refuses(system):
    system.start_cluster()
    system.run("archive", "--create", ARCHIVE)
    sent = system.fill(200, "--attempts=1", size=lambda serial: 2 << 20 if serial == 0 else 5000)
    nginx = start_nginx(system, "1m")
    said = system.run("archive", "records", "--to", ARCHIVE, code=16).stderr
    assert "413" in said and "client_max_body_size" in said, said
    equal([image["labels"]["serial"] for image in system.find("records", "--state=failed")], ["0"])
    system.run("archive", "--verify", ARCHIVE)

    nginx.kill()
    start_nginx(system, "0")
    system.run("retry", "records", "--all")
    system.run("archive", "records", "--to", ARCHIVE)
    equal(len(re.findall(r'"PUT /plant/images/images/\S+ \S+ 200', (system.folder / "requests").read_text())), len(sent))

    (system.folder / "redeployingHEAD").touch()
    equal({image["state"] for image in system.find("--archive", ARCHIVE)}, {"archived"})
    system.run("erase", "--everywhere", "--archive", ARCHIVE, "--label=camera=camera-1", "--yes")
    system.check_archive([image for image in sent if image["labels"]["camera"] != "camera-1"])
    (system.folder / "redeployingGET").touch()
    said = system.run("archive", "--verify", ARCHIVE, code=3).stderr
    assert "404" in said and "missing" not in said, said


def test_archive_is_shared_with_the_released_program(system, released):
    """An archiver of 0.7.0 shares pool and archive, and each program erases what the other has written."""
    system.start_cluster(history=True)
    system.run("archive", "--create", ARCHIVE)
    system.run("register", "detect", "--pool")
    sent = system.fill(300, to="records,detect")
    system.run("archive", "records", "--to", ARCHIVE)
    system.run("work", "detect", "--pass-on", "--result-to=records", "--jobs=4", "--", "echo", "verdict=pass")
    archivers = [system.spawn("archiver", [released, "archive", "records", "--to", ARCHIVE, "--follow"]), system.archiver()]
    drain(system)
    for archiver in archivers:
        archiver.kill()
    system.execute(released, "erase", "--archive-only", "--archive", ARCHIVE, "--label=camera=camera-3", "--yes")
    kept = [image["path"] for image in sent if image["labels"]["camera"] != "camera-3"]
    equal({image["original"] is None for image in system.find("--archive", ARCHIVE)}, {False})
    latest = system.find("--archive", ARCHIVE, "--latest")
    equal(sorted((image["path"], image["labels"].get("verdict")) for image in latest), sorted((path, "pass") for path in kept))

    system.run("erase", "--archive-only", "--archive", ARCHIVE, "--label=camera=camera-2", "--label=verdict=pass", "--yes")
    for program in (released, system.helio):
        assert "300 images intact" in system.execute(program, "archive", "--verify", ARCHIVE).stdout
