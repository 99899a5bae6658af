"""Scenarios for the TypeScript client alone."""

from clients.ground import User
from clients.lies import answer_is_lost, route_is_unknown
from clients.stage import URL
from harness.checks import equal


def test_typescript_sends_a_blob_without_holding_it(ground):
    found = User(ground, "send_weighed", path=ground.picture(63_000_000)).result()
    # Garbage takes up to 60 MB, whatever the length. Holding the picture takes three times its length.
    assert found["bytes"] == 63_000_000 and found["growth"] < 100_000_000, found


def test_typescript_sends_many_pictures_under_one_key(ground):
    lies = [answer_is_lost, route_is_unknown, None, None, route_is_unknown, None]
    proxy = ground.proxy(lambda exchange: "/after/" in exchange.route and (lie := lies.pop(0)) and lie(exchange))
    assert User(ground, "send_in_turn", proxy, texts="abcde").result() == "12312"
    assert b"".join(image.read() for image in ground.helio.waiting(ground.name)) == b"abcde"


def test_typescript_serializes_no_token(ground):
    texts = User(ground, "serialized", token=ground.site.admin_token).result()
    assert all(ground.name in text and ground.site.admin_token not in text for text in texts), texts


def test_typescript_ends_what_hangs(ground):
    User(ground, "work_hung", name=ground.pool(), to=ground.name).result()


def test_proxy_of_fetch_gets_the_name(stage):
    absent, proxy = stage.machines(None, stage.own)
    stage.point(absent)
    client = stage.client([URL], proxy=proxy.url)
    client.sends()
    equal(set(client.handled), {URL})
