"""Receiving loses and alters nothing, and a name has one receiver at a time."""

import json
import os
import signal
import stat
from datetime import timedelta

from clients.context import PATIENCE, User, until
from clients.lies import answering


def test_filter_goes_on_after_an_empty_page(context):
    for line in "3", "4", "3":
        context.helio.send(b"picture", sender="camera", to=context.name, name=line, labels={"line": line})

    def lie(exchange):
        if "after=" not in exchange.path:
            page = json.loads(exchange.fetch()[2])
            exchange.answer(200, {}, json.dumps({**page, "images": [], "next_after": 1}).encode())

    assert [image["name"] for image in User(context, "waiting", context.proxy(lie), labels={"line": "3"}).result()] == ["3"]


def test_names_and_permissions_are_those_of_helio_inbox(context):
    codes = [*range(1, 0x3100), *range(0xFE00, 0x10000), *range(0x1F600, 0x1F640), 0x20000, 0xE0001, 0x10FFFF]
    letters = [chr(code) for code in codes if chr(code) not in "/\\"]
    names = {f"a{''.join(letters[at : at + 60])}z" for at in range(0, len(letters), 60)}
    names |= {f"{blank}.{blank}b{blank}" for blank in letters if blank.isspace() or blank in "\u180e\u200b\ufeff"}
    names |= {"...", " ", ".hidden", "a\\b.png", "a\\", "-rf", "x" * 199 + " " + "y" * 30, "x" * 190 + "." * 20 + "y" * 30}
    for letter in "xü写😀":
        for ending in "", ".jpg", "." + "e" * 15, "." + "e" * 16, ".tar.写真":
            for length in 200, 204, 255:
                names.add("n" + letter * ((length - 1 - len(ending.encode())) // len(letter.encode())) + ending)
    paths = [context.folder / name for name in sorted(names)]
    for path in paths:
        path.write_bytes(b"picture")
    other = context.register()
    context.run_native("send", *paths, "--to", f"{context.name},{other}")
    mask = os.umask(0o027)
    try:
        user = User(context, "receive", way="save")
        context.run_native("inbox", other, "--out", context.folder / "native")
    finally:
        os.umask(mask)
    assert user.result() == len(names)

    def listed(folder):
        files = [(path.name.lstrip("0"), stat.S_IMODE(path.stat().st_mode)) for path in folder.iterdir()]
        return {file for file in files if not file[0].startswith(".")}

    ours, native = listed(user.folder), listed(context.folder / "native")
    assert len(native) == len(names) and ours == native, ours ^ native


def test_no_part_of_a_safe_path_is_hidden(context):
    safe_paths = {
        ".profile": "_profile",
        ".config/viewer/.settings": "_config/viewer/_settings",
        " .ssh/..keys/\u3000.id": "ssh/_.keys/id",
        ".../\u200b.a": "_/_.a",
        "a\\.git/.b\\.c": "a_.git/_b_.c",
    }
    for path in safe_paths:
        context.helio.send(b"picture", sender="camera", to=context.name, path=path)
    user = User(context, "receive")
    assert user.result() == len(safe_paths)
    assert [image["details"]["safe_path"] for image in user.images] == list(safe_paths.values()), user.images
    assert [image["safe_name"] for image in user.images] == ["profile", "settings", "id", "_.a", "c"], user.images


def test_claim_leaves_one_of_four_receivers(context):
    context.send(count=20)
    shifted = [context.cluster.addresses[n:] + context.cluster.addresses[:n] for n in range(4)]
    users = [User(context, "receive", forever=True, pause=0.02, addresses=addresses) for addresses in shifted]
    until(lambda: sum(user.process.poll() is None for user in users) == 1 and not context.waiting())
    places = [place for user in users for place in user.places()]
    # The image in a handler may come again, if the handler is slower than its successor.
    assert set(places) == set(range(1, 21)) and len(places) <= 23, places
    (last,) = [user for user in users if user.process.poll() is None]
    context.send(count=3)
    until(lambda: last.places()[-3:] == [21, 22, 23])
    for user in set(users) - {last}:
        user.is_superseded()


def test_claim_ends_helio_inbox_and_is_ended_by_it(context):
    native = context.native("inbox", context.name, "--follow", "--out", context.folder / "first")
    context.send()
    until(lambda: not context.waiting())
    user = User(context, "receive", forever=True)
    assert "newer" in native.communicate(timeout=PATIENCE)[1] and native.returncode != 0
    context.send()
    until(lambda: not context.waiting())
    context.run_native("inbox", context.name, "--out", context.folder / "second")
    user.is_superseded()
    assert user.places() == [2]


def test_claim_of_a_frozen_or_dead_receiver_keeps_nobody_out(context):
    context.send()
    frozen = User(context, "receive", forever=True)
    until(lambda: not context.waiting())
    frozen.process.send_signal(signal.SIGSTOP)
    context.send()
    dead = User(context, "receive", forever=True)
    until(lambda: not context.waiting())
    frozen.process.send_signal(signal.SIGCONT)
    frozen.is_superseded()
    context.send()
    until(lambda: not context.waiting())
    dead.process.kill()
    context.send()
    assert User(context, "receive").result() == 1
    assert (frozen.places(), dead.places()) == ([1], [2, 3])


def test_claim_of_a_slow_handler_is_taken_over(context):
    context.send(count=4)
    slow = User(context, "receive", holds=2, way="none")
    until(lambda: slow.places() == [1, 2] and context.waiting() == [2, 3, 4])
    newer = User(context, "receive", holds=2)
    until(newer.places)
    slow.go_on()
    slow.is_superseded()
    # The image is gone now, so the newer receiver cannot read it.
    newer.go_on()
    assert newer.result() == 2 and slow.places() == [1, 2] and not context.waiting()


def test_proxy_breaks_the_claim_while_a_handler_runs(context):
    context.send(count=2)
    claims = []
    proxy = context.proxy(lambda exchange: exchange.route.endswith("/claim") and claims.append(exchange))
    slow = User(context, "receive", proxy, holds=1, way="none")
    until(slow.places)
    proxy.cut_streams()
    until(lambda: len(claims) == 2 and claims[1].is_answered)
    newer = User(context, "receive", forever=True)
    until(lambda: not context.waiting())
    slow.go_on()
    slow.is_superseded()
    assert slow.places() == [1] and newer.process.poll() is None


def test_proxy_knows_no_claims_or_holds_them_back(context):
    def refuse(exchange):
        if exchange.route.endswith("/claim"):
            exchange.answer(405, {}, b"Method Not Allowed")

    for lie in refuse, lambda exchange: exchange.answer(*exchange.fetch()):
        user = User(context, "receive", context.proxy(lie), forever=True)
        for _ in range(2):
            context.send()
            until(lambda: not context.waiting())
        assert len(user.places()) == 2
        user.process.kill()


def test_proxy_breaks_a_download_and_mishandles_ranges(context):
    def ignored(exchange):
        exchange.answer(*exchange.fetch(without=["range"]))

    def earlier(exchange):
        _, _, body = exchange.fetch(without=["range"])
        exchange.answer(206, {"Content-Range": f"bytes 7-{len(body) - 1}/{len(body)}"}, body[7:])

    def mislabelled(exchange):
        status, headers, _ = exchange.fetch()
        exchange.answer(status, headers, exchange.fetch(without=["range"])[2])

    for then in ignored, earlier, mislabelled, lambda _exchange: None:
        data, cuts = context.send(length=100_000), [True]

        def lie(exchange, then=then, cuts=cuts):
            if exchange.is_download and cuts and cuts.pop():
                status, headers, body = exchange.fetch()
                exchange.answer(status, headers, body[:50_000], len(body))
            elif exchange.is_download:
                then(exchange)

        user = User(context, "receive", context.proxy(lie), way="pieces")
        assert user.result() == 1 and user.files() == [data], then


def test_proxy_alters_a_download(context):
    """`receive` acknowledges an image only if its download had the right length and checksum."""
    context.send(length=100_000)
    changes = {
        "save": lambda body: body[:-1] + bytes([body[-1] ^ 1]),
        "pieces": lambda body: body[::-1],
        "whole": lambda body: body + b"more",
        "careless": lambda body: body[:-1],
    }
    for way, change in changes.items():

        def lie(exchange, change=change):
            if exchange.is_download:
                exchange.answer(200, {}, change(exchange.fetch(without=["range"])[2]))

        user = User(context, "receive", context.proxy(lie), way=way, patience=0.5)
        user.fails(0, "proxy")
        assert user.files() == [] and context.waiting() == [1], way


def test_handler_of_any_kind_runs_to_its_end_or_its_image_stays(context):
    """`receive` acknowledges only when the handler's coroutine, generator, future or promise has ended."""
    User(context, "receive_kinds").result()


def test_handler_that_leaves_its_work_undone_is_refused(context):
    """`receive` acknowledges only if the handler leaves no task, stream or returned process unfinished."""
    context.send()
    User(context, "receive_undone", patience=0.5).result()
    assert context.waiting() == [1]


def test_late_read_gets_the_bytes_from_the_history(context):
    contents = [os.urandom(100) for _ in range(4)]
    for call, name in ("receive", context.name), ("work", context.pool()):
        for data in contents:
            context.helio.send(data, sender="camera", to=name)
        # The program reads each image when the next one has come, and all of them again at the end.
        found = User(context, "read_late", call=call, name=name).result()
        assert found == [data.hex() for data in contents[:-1] + contents * 2] and not context.helio.waiting(name), found


def test_late_read_without_a_history_ends_the_call(context):
    """Once an image could not be read after its handler had returned, `receive` acknowledges no further one."""
    for call, name in ("receive", context.name), ("work", context.pool()):
        context.helio.retain(name, time=timedelta(0))
        context.helio.send(b"picture", sender="camera", to=name)
        user = User(context, "read_too_late", call=call, name=name)
        until(lambda name=name: not context.helio.waiting(name))
        user.go_on()
        user.fails(404, "retain its images")

        # The read comes after the call's end, so the next call reports it, and takes no image.
        context.helio.send(b"picture", sender="camera", to=name)
        User(context, "read_between_calls", call=call, name=name).fails(404, "retain its images")
        assert [(image.read(), image.attempt) for image in context.helio.waiting(name)] == [(b"next", 0)]


def test_proxy_says_200_in_place_of_the_gateway(context):
    """A module reports success only if the answer has the fields of a gateway's."""
    context.send()
    for ending, do, job in [
        (context.name, "register", {}),
        (context.name, "receive", {}),
        ("/ack", "receive", {}),
        ("/done", "work", {"name": context.pool(b"nothing"), "to": []}),
        ("/result", "work", {"name": context.pool(b"picture"), "to": context.name}),
    ]:
        User(context, do, answering(context, ending, 200, {"ok": True}), patience=0, **job).fails(0, "answered 200")


def test_proxy_says_that_a_waiting_image_is_gone(context):
    """A module skips an unread image only if its own inbox says that the image is gone or damaged."""
    context.send()
    # Another cluster, and a web framework.
    for status, body in (404, {"status": 404, "detail": "unknown receiver", "reason": "unknown_receiver"}), (410, {"detail": "Gone"}):
        proxy = answering(context, "/1", status, body)
        User(context, "receive", proxy, way="careless").fails(status, "not acknowledged")
        pool = context.pool(b"picture")
        User(context, "work_carelessly", proxy, name=pool, to=context.name).fails(status, "not acknowledged")
        assert context.waiting() == [1] and len(context.helio.waiting(pool)) == 1


def test_proxy_fails_an_image_before_the_acknowledged_one(context):
    """`acknowledge` refuses if an earlier image of the list could not be read."""
    context.send(count=3)
    User(context, "acknowledge_readable", answering(context, "/2", 502, {}), patience=0).fails(502, "place 2")
    assert context.waiting() == [2, 3]


def test_name_that_gets_another_inbox_loses_no_image(context):
    """`receive` acknowledges only under the inbox's id, which also names the cluster."""
    context.send()
    user = User(context, "receive", holds=1, way="none")
    until(user.places)
    context.run_native("unregister", context.name, "--yes")
    context.helio.register(context.name)
    context.send()
    user.go_on()
    user.fails(409, "another inbox")
    assert context.waiting() == [1]
