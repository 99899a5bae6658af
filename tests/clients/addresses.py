"""A client stays with its cluster, and follows a host name through all its addresses.

These scenarios take minutes and need `unshare`, so all of them count as slow.
"""

import signal
import threading

from clients.machines import PORT, Machine
from clients.stage import FLAGS, NAME, NAMELESS_PORT, SHORT_PATIENCE, URL, sibling, through_a_gateway_too
from harness.checks import TIMEOUT, equal, pause, until
from harness.cluster import Cluster, token_of


@through_a_gateway_too
def test_no_return_to_another_cluster(stage):
    for foreign_cluster in stage.twin, stage.empty:
        first, second = stage.machines(stage.own, stage.own)
        client = stage.settled([first, second], first)
        first.switch_off()
        client.sends()
        first.serve(foreign_cluster)
        client.sends_until("a warning", lambda client=client: client.has_said("stays with cluster"))
        client.sends()
        assert b"POST" not in first.heard
    first.serve(stage.own)
    client.sends_until("the return to its own cluster", lambda: b"POST" in first.heard)
    stage.is_all_at_home()


@through_a_gateway_too
def test_outage_is_no_rebuild(stage):
    first, second, third = machines = stage.machines(stage.own, stage.twin, None)
    client = stage.settled(machines, first, patience=SHORT_PATIENCE)
    first.switch_off()
    client.fails(0)
    third.serve(stage.empty)
    client.fails(0, key="own key")
    first.hang()
    client.fails(0)
    first.be_busy()
    client.fails(503)
    first.serve(stage.own)
    client.sends(20, do="stream")
    stage.is_all_at_home()


@through_a_gateway_too
def test_swap_between_two_requests(stage):
    for foreign_cluster in stage.twin, stage.empty:
        first, second = stage.machines(stage.own, stage.own)
        client = stage.settled([first, second], first)
        first.serve(foreign_cluster)
        pause(1)  # Node.js would take a connection that has just been closed for a failure.
        client.sends()
    stage.is_all_at_home()


def test_swap_is_refused_by_the_node(stage):
    """With a key of its own, or in a bundle, nothing else in the request is foreign to the twin."""
    for order in {"key": stage.receiver}, {"do": "stream", "count": 20}:
        first, second = stage.machines(stage.own, stage.own)
        client = stage.settled([first, second], first)
        first.serve(stage.twin)
        pause(1)
        client.sends(**order)
    stage.is_all_at_home()


def test_rebuilt_cluster_is_used(stage):
    machines = stage.machines(stage.own, stage.own)
    client = stage.settled(machines, machines[0], patience=SHORT_PATIENCE)
    for machine in machines:
        machine.serve(stage.empty)
    client.fails(403)
    for machine in machines:
        machine.serve(stage.twin)
    stage.sent.clear()
    client.sends()
    assert client.has_said("no address belongs to cluster")
    # It now stays with that one.
    machines[0].serve(stage.own)
    machines[1].switch_off()
    client.fails(0)
    machines[1].serve(stage.twin)
    client.sends()
    equal(stage.arrived(stage.clusters.twin), stage.sent)


def test_new_client_finds_the_cluster_that_knows_it(stage):
    # The twin knows the key, but not the receiver.
    machines = stage.machines(stage.empty, stage.twin, None, stage.own)
    spooled = [{"do": "stream", "count": 20, "spool": str(stage.folder / "spool")}] if stage.has_spool else []
    for order in [{}, {"do": "stream", "count": 20}, *spooled]:
        client = stage.client(machines, patience=SHORT_PATIENCE * 5)
        client.sends(**order)
        assert client.has_said("lead to different clusters")
    equal(stage.arrived(stage.clusters.own), stage.sent)
    client = stage.client(machines)
    client.order("receive")
    until("all images", lambda: client.handled == stage.sent)
    pool = f"{stage.receiver}-pool"
    stage.clusters.own.run("register", pool, "--pool")
    stage.clusters.own.request("POST", "images", b"job", to=pool, name="job", **{"from": "camera"})
    client = stage.client(machines)
    client.order("work", to=pool)
    until("the job", lambda: client.handled == ["job"])


def test_unknown_receiver_is_still_refused(stage):
    machines = stage.machines(stage.empty, stage.own, None, stage.own)
    client = stage.client(machines, patience=10 * TIMEOUT)
    client.fails(404, to="nobody")
    client.sends()
    client.fails(404, to="nobody")
    stage.is_all_at_home()


@through_a_gateway_too
def test_workers_and_spools_wait_for_their_cluster(stage):
    pool = f"{stage.receiver}-pool"
    first, second = machines = stage.machines(stage.own, stage.twin)
    for cluster, name in (stage.clusters.own, "own"), (stage.clusters.twin, "foreign"):
        cluster.run("register", pool, "--pool")
        cluster.request("POST", "images", b"job", to=pool, name=name, **{"from": "camera"})
    client = stage.settled(machines, first)
    client.order("work", to=pool)
    client.order("receive")
    until("the first images", lambda: sorted(client.handled) == sorted(["own", *stage.sent]))
    until("their acknowledgements", lambda: not stage.arrived(stage.clusters.own) and not stage.clusters.own.images(pool))
    first.switch_off()
    threading.Timer(4, first.serve, [stage.own]).start()
    client.sends(20, do="stream", **({"spool": str(stage.folder / "spool")} if stage.has_spool else {}))
    stage.clusters.own.request("POST", "images", b"job", to=pool, name="later", **{"from": "camera"})
    until("the later images", lambda: sorted(client.handled) == sorted(["own", "later", *stage.sent]))
    assert client.has_said("stays with cluster")
    equal((stage.arrived(stage.clusters.twin), len(stage.clusters.twin.images(pool))), ([], 1))


def test_each_address_of_a_name_is_tried(stage):
    for fault in Machine.switch_off, Machine.hang, Machine.be_busy, lambda machine: machine.serve(stage.empty):
        machines = stage.machines(None, None, None)
        for machine in machines:
            fault(machine)
        stage.point(*machines)
        client = stage.client([URL])
        # The resolver sorts the addresses, so each takes its turn as the only good one.
        for good in machines:
            good.serve(stage.own)
            client.sends()
            assert f"host: {NAME}:{PORT}\r\n".encode() in good.heard.lower()
            fault(good)
    stage.is_all_at_home()


def test_gateway_that_refuses_the_name_is_skipped(stage):
    machines = stage.machines(None, None)
    stage.point(*machines)
    client = stage.client([URL])
    for good, misnamed in machines, machines[::-1], machines:
        good.serve(stage.own)
        misnamed.serve((stage.clusters.own.hosts[0], NAMELESS_PORT))
        client.sends()
    assert client.has_said("the client skips")
    good.serve((stage.clusters.own.hosts[0], NAMELESS_PORT))
    assert "--http-names" in client.fails(403)["error"]
    stage.is_all_at_home()


def test_name_is_looked_up_again(stage):
    old, new, newer, newest = stage.machines(*[stage.own] * 4)
    stage.point(old)
    client = stage.settled([URL], old)
    # The machine still works, hangs, or is off.
    stage.point(new)
    client.sends_until("a request at the new address", lambda: b"POST" in new.heard)
    stage.point(newer)
    new.hang()
    client.sends()
    stage.point(newest)
    newer.switch_off()
    client.sends()
    # All addresses that the client knows belong to another cluster, but the name has moved on.
    stage.point(old)
    newest.serve(stage.twin)
    pause(1.5)
    client.sends()
    stage.is_all_at_home()


def test_failing_resolver_keeps_the_addresses(stage):
    first, second = machines = stage.machines(stage.own, stage.own)
    client = stage.client([URL], patience=SHORT_PATIENCE)
    assert NAME in client.fails(0)["error"]
    stage.point(*machines)
    pause(1.2)
    client.sends()

    def alternate():
        for off, on in (first, second), (second, first), (first, second):
            off.switch_off()
            on.serve(stage.own)
            pause(1.2)  # The next failure starts a lookup.
            assert client.sends().get("stall", 0) < 2

    stage.point()
    alternate()
    with stage.resolver.hanging():
        alternate()
    stage.is_all_at_home()


def test_unused_version_of_ip_is_no_outage(stage):
    [machine] = stage.machines(stage.own)
    # It stands for an address at which no node listens, and is refused without leaving this machine.
    stage.resolver.point(NAME, "::ffff:" + Machine().ip, machine.ip)
    client = stage.settled([URL], machine, patience=0)
    machine.serve(stage.twin)
    pause(1)
    stage.sent.clear()
    client.sends()
    equal(stage.arrived(stage.clusters.twin), stage.sent)


def test_certificate_must_have_the_name(stage):
    machines = stage.machines(None, stage.own)
    stage.resolver.point(f"{NAME} wrong.heliograph", *(machine.ip for machine in machines))
    trust = dict.fromkeys(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"], stage.key)
    public = {"key_file": None, "token": token_of(stage.key), "environment": trust}
    stage.client([f"https://{NAME}:{PORT}"]).sends()
    stage.client([f"https://{NAME}:{PORT}"], **public).sends()
    assert "is not trusted" in stage.client([f"https://wrong.heliograph:{PORT}"], **public).fails(0)["error"]
    stage.is_all_at_home()


def test_node_comes_back_empty(stage):
    """With three real nodes, over HTTPS."""
    with Cluster(stage.clusters.own.helio, stage.folder / "three", stage.clusters.own.shape.pinned(nodes=3), FLAGS) as cluster:
        cluster.run("register", stage.receiver)
        client = stage.client(cluster.urls, key_file=str(cluster.folder / "tester.pem"))
        client.sends()
        cluster.stop([1], signal.SIGKILL)
        client.sends()
        with sibling(cluster, stage.folder / "alone", cluster.hosts[:1]):
            client.sends_until("a warning", lambda: client.has_said("stays with cluster"))
            client.sends()
        cluster.start_node(1)
        equal(stage.arrived(cluster), stage.sent)
