"""A waiting request leaves a gateway that is not ready, if another one of its cluster is.

All machines lead to one node, and pretend to be cut off. These scenarios need `unshare`, so all of them count as slow.
"""

from concurrent.futures import ThreadPoolExecutor

from clients.slow_nodes import PROBE, SENDING
from clients.stage import PROMPT_SECONDS, through_a_gateway_too
from harness.checks import equal, until

OWN_PROBE = b"GET /readyz HTTP"


@through_a_gateway_too
def test_sender_leaves_an_isolated_node_for_a_ready_one_of_its_cluster(stage):
    first, foreign, unready, ready = machines = stage.machines(stage.own, stage.twin, stage.own, stage.own)
    client = stage.settled(machines, first)
    unready.cut_off()
    first.cut_off()
    client.sends()
    assert SENDING in ready.heard and b"POST" not in foreign.heard + unready.heard
    stage.is_all_at_home()


def test_new_stream_leaves_an_isolated_node_and_keeps_its_order(stage):
    """The client has no cluster yet, and the twin would accept its images."""
    stage.clusters.twin.run("register", stage.receiver)
    first, foreign, _ = machines = stage.machines(stage.own, stage.twin, stage.own)
    first.cut_off()
    stage.client(machines).sends(30, do="stream")
    assert b"POST" in first.heard and b"POST" not in foreign.heard
    stage.is_all_at_home()


def test_request_stays_while_its_node_is_ready_or_no_other_is(stage):
    first, second = machines = stage.machines(stage.own, stage.own)
    client = stage.settled(machines, first)
    first.heard = second.heard = b""
    first.hold_answers()
    with ThreadPoolExecutor() as background:
        sending = background.submit(client.order, "send", names=["held"])
        try:
            until("three checks", lambda: first.heard.count(OWN_PROBE) >= 3)
            assert PROBE not in second.heard
            second.cut_off()
            first.cut_off()
            until("three searches", lambda: second.heard.count(PROBE) >= 3)
        finally:
            first.recover()
        equal(sending.result()["status"], 200)
    equal((first.heard + second.heard).count(SENDING), 1)
    equal(stage.arrived(stage.clusters.own), [*stage.sent, "held"])


def test_receiver_and_worker_leave_an_isolated_node(stage):
    own = stage.clusters.own
    pool = f"{stage.receiver}-pool"
    own.run("register", pool, "--pool")
    for do, name in ("receive", stage.receiver), ("work", pool):
        first, _ = machines = stage.machines(stage.own, stage.own)
        client = stage.client(machines)
        client.order(do, to=name)
        for job in "before", "after":
            own.request("POST", "images", b"job", to=name, name=job, **{"from": "camera"})
            until(f"the image {job} the cut", lambda client=client, job=job, name=name: job in client.handled and not own.images(name), PROMPT_SECONDS)
            first.cut_off()
        equal(client.handled, ["before", "after"])
