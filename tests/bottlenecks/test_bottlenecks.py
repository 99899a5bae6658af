"""Limits one thing at a time. The status must name it, and the self-test must predict the rate that `bench` measures.

It needs an otherwise idle machine, or the cores wait for CPUs, and are rightly named instead.
"""

import os
import time
from pathlib import Path

import pytest

from bottlenecks.site import NUMBERS
from harness.checks import equal, pause, until

PORT = 24_000_000
DRIVE_BYTES_PER_SECOND = 4_000_000
#: With so many receivers, every node is the home of about a third.
MANY_INBOXES = "--size=64K --senders=12 --receivers=60 --in-flight=4"
ONE_INBOX = "--size=128K --in-flight=16"
LOADS = {"one_inbox": ONE_INBOX, "many_inboxes": MANY_INBOXES}
#: The status judges the last five seconds.
SETTLING_SECONDS = 7
SAMPLES = 3


def verdicts(site):
    """Those of some seconds in a row, once the load has settled."""
    until("an accepted image", lambda: any(node["accepted"]["images"] for node in site.status()["nodes"]))
    pause(SETTLING_SECONDS)
    found = []
    for _ in range(SAMPLES):
        found.append(site.status()["health"])
        pause(1)
    return found


def expect(site, kind, nodes=None, is_healthy=True):
    for health in verdicts(site):
        bottleneck = health["bottleneck"]
        assert bottleneck and bottleneck["kind"] == kind and nodes in (None, bottleneck["nodes"]), health
        assert health["state"] == "healthy" or not is_healthy, health
    print(bottleneck["reason"])
    return bottleneck


def use_all_nodes(site):
    """With two copies, the cluster would avoid a node that is much slower than the others."""
    site.cluster.run("cluster", "set", "--copies=3")


def test_idle_cluster_has_no_bottleneck(site):
    site.limit_port(1, PORT)
    for _ in range(SAMPLES):
        equal(site.status()["health"]["bottleneck"], None)
        pause(1)
    assert "limited" not in site.cluster.run("status")


def test_light_load_has_no_bottleneck(site):
    with site.load("--size=16K --in-flight=64 --rate=20"):
        equal([health["bottleneck"] for health in verdicts(site)], [None] * SAMPLES)


@pytest.mark.parametrize("number", [1, 3])
def test_one_port_is_named(site, number):
    use_all_nodes(site)
    site.limit_port(number, PORT)
    with site.load(ONE_INBOX):
        expect(site, "port", [number], is_healthy=False)


def test_full_ports_are_named_and_the_cluster_is_healthy(site):
    for number in NUMBERS:
        site.limit_port(number, PORT)
    with site.load(MANY_INBOXES):
        expect(site, "port")
        *_, sentence, _, verdict = site.cluster.run("status").splitlines()
    assert sentence.startswith("the rate is limited by the network port") and "use faster ports" in sentence, sentence
    equal(verdict, "healthy")


def test_uplink_of_a_sender_is_not_taken_for_a_port(site):
    site.limit_uplink_of_clients(8_000_000)
    with site.load(ONE_INBOX):
        assert "from a sender" in expect(site, "network")["reason"]


def test_one_drive_is_named(site):
    use_all_nodes(site)
    site.limit_drive(2, DRIVE_BYTES_PER_SECOND)
    with site.load(ONE_INBOX):
        assert "data-2" in expect(site, "drive", [2], is_healthy=False)["reason"]


def test_one_core_is_named(site):
    use_all_nodes(site)
    follower = min(set(NUMBERS) - {site.status()["leader"]})
    site.limit_cpu(site.thread_of(follower, 1), 0.02)
    # Without a rate, the senders at the other core would fill this machine.
    with site.load("--size=128K --senders=12 --receivers=60 --in-flight=4 --rate=300"):
        assert f"core 1 of n{follower}" in expect(site, "core", [follower], is_healthy=False)["reason"]


def test_core_of_the_leader_is_named(site):
    # A leader that is slower than its followers would hand over.
    for number in NUMBERS:
        site.limit_cpu(site.thread_of(number, 0), 0.2)
    # The home of a single inbox would be as busy as the leader.
    with site.load("--size=1K --senders=12 --receivers=60 --in-flight=2"):
        equal(expect(site, "leader", is_healthy=False)["nodes"], [site.status()["leader"]])


def test_slow_receiver_is_named(site):
    cluster = site.cluster
    cluster.run("register", "gallery")
    (cluster.folder / "images").mkdir()
    for number in range(1000):
        (cluster.folder / f"images/{number}.bin").write_bytes(os.urandom(256 << 10))
    cluster.run("send", "-r", "images", "--from=camera", "--to=gallery")
    receiver = cluster.spawn("receiver", "inbox", "gallery", "--out=received")
    try:
        site.limit_cpu(receiver.pid, 0.02, "cgroup.procs")
        assert "a receiver at" in expect(site, "receiver")["reason"]
    finally:
        receiver.kill()


def test_window_of_a_sender_is_named(site):
    with site.load("--size=16K --in-flight=1"):
        assert "--in-flight" in expect(site, "senders")["remedy"]


def check_forecast(site, shape, limited_by):
    expected = site.self_test()["expected"][shape]
    (step,) = site.bench(f"{LOADS[shape]} --seconds=8")["steps"]
    measured = step["mb_per_second"] * 1e6
    print(f"{shape}: expected {expected}, measured {measured:.0f}, {step['bottleneck']}")
    equal(expected["limited_by"], limited_by)
    assert abs(expected["bytes_per_second"] - measured) <= 0.3 * measured
    equal(step["bottleneck"]["kind"], limited_by.removesuffix("s"))


@pytest.mark.parametrize("shape", LOADS)
def test_self_test_predicts_the_rate_of_full_ports(site, shape):
    for number in NUMBERS:
        site.limit_port(number, PORT)
    check_forecast(site, shape, "port")


@pytest.mark.parametrize("shape", LOADS)
def test_self_test_predicts_the_rate_of_full_drives(site, shape):
    for number in NUMBERS:
        site.limit_drive(number, DRIVE_BYTES_PER_SECOND)
    check_forecast(site, shape, "drives")


def test_self_test_marks_the_odd_nodes_and_disturbs_nobody(site):
    site.limit_port(1, PORT)
    site.limit_drive(2, DRIVE_BYTES_PER_SECOND)
    term = site.status()["term"]
    began = time.monotonic()
    odd = {node["node"]: " ".join(node["odd"]) for node in site.self_test()["nodes"]}
    print(f"{time.monotonic() - began:.0f} s: {odd}")
    assert "port sends" in odd[1] and "port receives" in odd[1] and "drive" not in odd[1], odd
    assert "drive" in odd[2] and "port" not in odd[2], odd
    assert "drive" not in odd[3] and "port" not in odd[3], odd
    equal((site.status()["term"], site.status()["health"]["state"]), (term, "healthy"))
    equal(list(Path(site.cluster.folder).rglob("self-test*")), [])
