"""Searching, replaying, deleting and erasing."""

from clients.ground import User
from clients.lies import PAGE


def test_history_is_found_traced_and_deleted(ground):
    for number in range(1, 6):
        details = {"path": f"{ground.name}/{number}.png", "modified": number * 1000, "labels": {"odd": str(number % 2)}}
        ground.helio.send(b"image %d" % number, sender="camera", to=ground.name, **details)
    ground.helio.acknowledge(ground.helio.waiting(ground.name)[3])

    def shorten_pages(exchange):
        if exchange.command == "GET" and exchange.route.endswith("/history"):
            exchange.path += "&limit=2"

    User(ground, "history", ground.proxy(shorten_pages), to=ground.register(), token=ground.site.admin_token).result()


def test_history_key_without_managing_deletes_waiting_images(ground):
    ground.send(2)
    for name in ground.name, ground.pool(b"first", b"second"):
        User(ground, "delete_first", name=name, token=ground.site.no_manage_token).result()
        assert [image.place for image in ground.helio.find(name)] == [2]


def test_history_replay_loses_every_answer_once_and_reports_the_gap(ground):
    data = ground.send(4)
    ground.helio.acknowledge(ground.helio.waiting(ground.name)[-1])
    asked = set()

    def lose_first_answer(exchange):
        if exchange.route.endswith("/replay") and exchange.read() not in asked:
            asked.add(exchange.read())
            exchange.fetch()
            exchange.answer(502, {}, PAGE % b"Bad Gateway")

    assert User(ground, "replay_with_gap", ground.proxy(lose_first_answer)).result() == [4, 3, [2]]
    assert [(image.read(), image.origin) for image in ground.helio.waiting(ground.name)] == [(data, "camera")] * 3


def test_history_erased_images_do_not_stop_a_receiver(ground):
    data = ground.send(6)
    images = ground.helio.waiting(ground.name)
    for image in images[1], images[5]:
        ground.admin.erase(image)

    def erase_listed_image(exchange):
        if exchange.is_download and exchange.route.endswith("/1"):
            ground.admin.erase(images[3])

    user = User(ground, "receive", ground.proxy(erase_listed_image))
    assert (user.result(), user.files(), ground.waiting()) == (3, [data] * 3, [])
