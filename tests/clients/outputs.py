"""A job's outputs travel together, and arrive once, in order, and before its result."""

import contextlib
import json
import socket

from clients.context import ScenarioContext, User, until
from clients.lies import answer_is_lost, refusing
from clients.proxy import Exchange

MIB = 1 << 20


def pool_with(context: ScenarioContext, *jobs: list[int]) -> str:
    """Each job is the lengths of its outputs."""
    return context.pool(*(json.dumps(lengths).encode() for lengths in jobs))


def made_of(lengths: list[int]) -> list[str]:
    """The outputs and the result of a job, as `drained` returns them."""
    return [*(f"{number % 256:02x}" * length for number, length in enumerate(lengths, 1)), b"end".hex()]


def drained(context: ScenarioContext) -> list[str]:
    contents = []
    context.helio.receive(context.name, lambda image: contents.append(image.read().hex()), forever=False)
    return contents


def is_bundle(exchange: Exchange) -> bool:
    return exchange.route.endswith("/outputs")


def count_of(exchange: Exchange) -> int:
    """How many outputs a request has."""
    return len(json.loads(exchange.read().partition(b"\n")[0])) if is_bundle(exchange) else 1


def test_small_outputs_share_requests_and_large_ones_keep_their_turn(context):
    def note(exchange: Exchange) -> None:
        if "/outputs" in exchange.route:
            counts.append(count_of(exchange))

    lengths = [*[4096] * 200, MIB + 1, 7, MIB + 1, *[MIB] * 9]
    counts = []
    assert User(context, "work_crops", context.proxy(note), name=pool_with(context, lengths), to=context.name).result() == 1
    assert drained(context) == made_of(lengths)
    assert counts == [128, 72, 1, 1, 1, 7, 2], counts


def test_refused_output_fails_its_attempt_and_the_next_one_goes_on_there(context):
    lengths = [10] * 40
    pool = pool_with(context, lengths)
    assert User(context, "work_crops", name=pool, to=context.name, astray=30).result() == 0
    assert drained(context) == made_of(lengths)[:29]
    context.run_native("retry", pool, "--all")
    assert User(context, "work_crops", name=pool, to=context.name).result() == 1
    assert drained(context) == made_of(lengths)[29:]


def test_outputs_wait_in_order_for_a_full_receiver_and_do_not_flood_it(context):
    def drain_when_full(exchange: Exchange) -> None:
        if "/outputs" not in exchange.route and not exchange.route.endswith("/result"):
            return
        status, headers, body = exchange.fetch()
        if is_bundle(exchange):
            offered.append(count_of(exchange))
            accepted.append(sum(answer["status"] == 201 for answer in json.loads(body)["answers"]))
        elif status == 507:
            contents.extend(drained(context))
        exchange.answer(status, headers, body)

    lengths = [10] * 200
    offered, accepted, contents = [], [], []
    context.run_native("register", context.name, "--max-images=30")
    assert User(context, "work_crops", context.proxy(drain_when_full), name=pool_with(context, lengths), to=context.name).result() == 1
    assert contents and contents + drained(context) == made_of(lengths)
    assert all(count <= max(2 * before, 2) for before, count in zip(accepted, offered[1:])), (offered, accepted)


def test_outputs_arrive_once_although_their_gateway_is_lost_in_the_middle(context):
    def request_is_cut(exchange: Exchange) -> None:
        """The gateway gets the first outputs, and then both connections break."""
        whole = exchange.read()
        before = len(context.waiting())
        with contextlib.closing(exchange.pass_on(whole[: len(whole) // 2], length=len(whole))):
            until(lambda: len(context.waiting()) > before)
        exchange.is_answered = True
        exchange.connection.shutdown(socket.SHUT_RDWR)

    def lie(exchange: Exchange) -> None:
        if is_bundle(exchange) and lies:
            lies.pop(0)(exchange)

    lengths = [4096] * 200
    for lies in [request_is_cut], [answer_is_lost] * 3:
        assert User(context, "work_crops", context.proxy(lie), name=pool_with(context, lengths), to=context.name).result() == 1
        assert not lies and drained(context) == made_of(lengths)


def test_outputs_go_one_by_one_through_a_proxy_that_passes_no_more(context):
    def lie(exchange: Exchange) -> None:
        if is_bundle(exchange):
            refused.append(exchange.route)
            refusing(exchange, 404, "there is nothing here", reason="no_such_route")

    lengths = [10] * 5
    refused = []
    assert User(context, "work_crops", context.proxy(lie), name=pool_with(context, lengths, lengths), to=context.name).result() == 2
    assert drained(context) == made_of(lengths) * 2
    assert len(refused) == 1, refused


def test_receipt_for_another_output_ends_the_worker_and_its_image_stays(context):
    def lie(exchange: Exchange) -> None:
        if is_bundle(exchange):
            status, headers, body = exchange.fetch()
            document = json.loads(body)
            document["answers"][1]["bytes"] += 1
            exchange.answer(status, headers, json.dumps(document).encode())

    pool = pool_with(context, [10] * 3)
    User(context, "work_crops", context.proxy(lie), name=pool, to=context.name).fails(0, "receipt")
    assert len(context.helio.waiting(pool)) == 1 and b"end".hex() not in drained(context)
