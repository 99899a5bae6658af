"""Both clients send streams of images in bundles."""

import json

from clients.context import DETAILS, User
from clients.lies import PAGE, answer_is_lost, route_is_unknown


def check_stream(context, parcels, proxy=None, refused=None):
    """`parcels` have a length and options. `refused` has the statuses of those that must fail."""
    name = context.register()
    statuses = User(context, "send_stream", proxy, name=name, parcels=parcels).result()
    assert statuses == [(refused or {}).get(number, 201) for number in range(len(parcels))], statuses
    expected = [bytes([number]) * length for number, (length, _) in enumerate(parcels) if statuses[number] == 201]
    assert [image.read() for image in context.helio.waiting(name)] == expected


def test_python_stream_keeps_its_order_and_hides_no_refusal(context):
    small = [(100, {})] * 4
    odd = [(9, {"to": "nobody"}), (9, {"key": context.name}), (9, {"labels": {"no key": ""}}), (9, DETAILS), (1_500_000, {})]
    check_stream(context, [*small, *odd, *small], refused={4: 404, 6: 400})
    User(context, "send_stream", parcels=[odd[2], *small, odd[0], *small], looks=1).fails(404, "nobody")
    assert len(context.waiting()) == 8


def test_python_stream_outlasts_a_proxy_that_limits_and_loses_bundles(context):
    def shorten(exchange):
        exchange.answer(200, {}, json.dumps({"answers": json.loads(exchange.fetch()[2])["answers"][:1]}).encode())

    def lie(exchange):
        if exchange.length > 1 << 20:
            too_large.append(exchange.length)
            exchange.answer(413, {}, PAGE % b"Request Entity Too Large")
        elif "/batch/" in exchange.route and too_large:
            lies.pop(0)(exchange)

    too_large = []
    lies = [answer_is_lost, shorten, answer_is_lost, route_is_unknown]
    check_stream(context, [(200_000, {})] * 30, context.proxy(lie))
    assert len(too_large) == 1 and not lies, (too_large, lies)


def test_python_stream_ends_at_a_receiver_that_stays_full(context):
    pool = context.pool(b"picture")
    context.helio.register_pool(pool, max_images=1)
    assert User(context, "send_stream", name=pool, parcels=[(1, {})] * 3, patience=0.5).result() == [507, 0, 0]
