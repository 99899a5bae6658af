"""A client leaves a gateway whose node is marked as slow, if another one of its cluster is ready.

All machines lead to one node, and pretend to be slow. These scenarios need `unshare`, so all of them count as slow.
"""

from harness.checks import equal, until

PROBE = b"GET /readyz?strict=true"
SENDING = b"POST /v1/images"


def test_sender_leaves_a_slow_node_and_returns_when_it_has_recovered(stage):
    first, second, third = machines = stage.machines(stage.own, stage.own, stage.own)
    client = stage.settled(machines, first)
    first.is_slow = second.is_slow = True
    client.sends_until("the move", lambda: SENDING in third.heard)
    first.heard = b""
    client.sends_until("an attempt to return", lambda: PROBE in first.heard)
    client.sends(20, do="stream")
    assert b"POST" not in first.heard + second.heard
    first.is_slow = False
    client.sends_until("the return", lambda: SENDING in first.heard)
    stage.is_all_at_home()


def test_stream_keeps_its_order_while_it_leaves_a_slow_node(stage):
    for more in [{}, {"spool": str(stage.folder / "spool")}] if stage.has_spool else [{}]:
        first, second = machines = stage.machines(stage.own, stage.own)
        first.is_slow = True
        client = stage.client(machines)
        until("the move", lambda client=client, more=more, second=second: client.sends(30, do="stream", **more) and b"POST" in second.heard)
        assert b"POST" in first.heard
    stage.is_all_at_home()


def test_client_stays_at_a_slow_node_until_another_is_ready(stage):
    first, foreign, silent, late = machines = stage.machines(stage.own, stage.twin, None, None)
    silent.hang()
    first.is_slow = True
    stage.client([first]).sends(3, do="stream")
    client = stage.settled(machines, first)
    client.sends_until("a second search", lambda: foreign.heard.count(PROBE) >= 2)
    assert b"POST" not in foreign.heard + silent.heard
    assert foreign.heard.count(PROBE) < 5, "it searches without a pause"
    late.serve(stage.own)
    client.sends_until("the move", lambda: SENDING in late.heard)
    stage.is_all_at_home()


def test_receiver_and_worker_leave_a_slow_node(stage):
    own = stage.clusters.own
    pool = f"{stage.receiver}-pool"
    own.run("register", pool, "--pool")
    for do, name, request in ("receive", stage.receiver, b"/claim"), ("work", pool, b"/lease"):
        first, second = machines = stage.machines(stage.own, stage.own)
        client = stage.client(machines)
        client.order(do, to=name)
        sent = []

        def handles_one_more(client=client, name=name, sent=sent):
            sent.append(f"job-{len(sent)}")
            own.request("POST", "images", b"job", to=name, name=sent[-1], **{"from": "camera"})
            return until("the image is handled", lambda: sent[-1] in client.handled and not own.images(name), every=0.05)

        handles_one_more()
        assert request in first.heard and request not in second.heard
        first.is_slow = True
        until("the move", lambda step=handles_one_more, request=request, second=second: step() and request in second.heard)
        first.hang()
        handles_one_more()
        assert b"/v1/" not in first.heard
        equal(client.handled, sent)
