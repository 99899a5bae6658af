"""Sending loses and alters nothing, whatever a proxy does."""

import json
import os
import subprocess
import threading
import uuid
from pathlib import Path

from clients.context import DETAILS, PATIENCE, UPGRADE, User, slow
from clients.lies import PAGE, drops_details, refusing


def test_send_takes_every_kind_of_source_whole(context):
    path = context.image_file(200_001)
    receipts = User(context, "sources", path=path).result()
    assert [image.read() for image in context.helio.waiting(context.name)] == [path.read_bytes()] * len(receipts)


def test_send_to_the_native_port_names_the_http_port(context):
    for scheme in "http", "https":
        user = User(context, "send", addresses=[f"{scheme}://{context.cluster.nodes}"], patience=0, path=context.image_file(100))
        user.fails(0, "needs its HTTP port")


def test_send_of_a_large_image_arrives_once(context):
    path = context.image_file(3_000_001)
    receipts = [User(context, "send", path=path, key=context.name).result() for _ in range(2)]
    assert receipts[0]["image"] == receipts[1]["image"]
    user = User(context, "receive", way="pieces")
    assert user.result() == 1 and user.files() == [path.read_bytes()]


def test_send_reports_refusals(context):
    path = context.image_file(2_000_000)
    User(context, "send", path=path, name="nobody-has-this-name").fails(404, "regist")
    os.truncate(path, 70 << 20)
    User(context, "send", path=path, patience=0).fails(413, "bytes")


def test_send_from_many_threads(context):
    User(context, "many", count=32).result()


def test_send_and_receive_keep_the_details(context):
    """Also, `acknowledge` refuses an image of a list from which a filter has left images out."""
    # A proxy may refuse so large a body.
    path = context.image_file(1_500_000)
    os.utime(path, (0, 1_000_000_000.25))
    User(context, "send", path=path, details=DETAILS).result()
    User(context, "send", path=path, details={"name": "b.jpg", "labels": {"line": "4"}}).result()
    User(context, "send_open", path=path).result()
    User(context, "send", path=path, details={"labels": {"no key": ""}}).fails(400, "label")
    whole = {**DETAILS, "name": "a&b +%41.tif", "safe_path": "写真/C__.._x_/a&b +%41.tif", "is_known": True}
    assert User(context, "waiting", labels={"line": "3", "text": DETAILS["labels"]["text"]}).result() == [whole]
    context.helio.waiting(context.name)[0].save(path, keep_time=True)
    assert path.stat().st_mtime == DETAILS["modified"]
    user = User(context, "receive")
    assert user.result() == 3
    first, second, third = (image["details"] for image in user.images)
    assert (first, second["content_type"], third["modified"]) == (whole, "image/jpeg", 1_000_000_000.25), user.images


def test_name_in_another_encoding_is_sent_with_a_note(context):
    receipt = User(context, "send", path=context.image_file(100), details={"name": os.fsdecode(b"M\xfcller.jpg")}).result()
    assert "not UTF-8" in str(receipt["notes"]) and context.helio.waiting(context.name)[0].name == "M\ufffdller.jpg", receipt


def test_key_file_may_have_been_saved_on_windows(context):
    text = Path(context.cluster.key_file).read_text().replace("\n", "\r\n")
    marked = ["\ufeff" + text, "\ufeff" + text[text.index("Token:") :]]
    saved = context.folder / "saved.pem"
    for encoding, starts in ("utf-8", [text, *marked]), ("utf-16-le", marked), ("utf-16-be", marked):
        for start in starts:
            saved.write_bytes(start.encode(encoding))
            assert User(context, "waiting", key_file=saved, patience=0).result() == [], encoding


def test_key_file_in_utf16_without_a_mark_is_refused(context):
    saved = context.folder / "saved.pem"
    job = {"do": "waiting", "name": context.name, "addresses": context.cluster.addresses, "key_file": saved, "patience": 0, "folder": context.folder}
    for encoding in "utf-16-le", "utf-16-be":
        saved.write_bytes(Path(context.cluster.key_file).read_text().encode(encoding))
        ended = subprocess.run([*context.user_command, json.dumps(job, default=str)], capture_output=True, text=True, timeout=PATIENCE)
        assert ended.returncode and f"{saved} has zero bytes, like UTF-16 without a byte order mark: save it as UTF-8" in ended.stderr, ended


def test_gateway_that_would_drop_details_is_refused(context):
    path, proxy = context.image_file(100), context.proxy(drops_details)
    for details in {"path": "a/b.jpg"}, {"labels": {"line": "3"}}:
        User(context, "send", proxy, path=path, details=details).fails(404, UPGRADE)
    assert not context.waiting()
    context.send()
    User(context, "waiting", proxy, labels={"line": "3"}).fails(501, UPGRADE)
    User(context, "receive", proxy).fails(501, UPGRADE)
    assert context.waiting() == [1]


def test_upload_in_pieces_needs_a_receipt(context):
    def lie(exchange):
        if exchange.length > 1 << 20:
            return exchange.answer(413, {}, PAGE % b"413 Request Entity Too Large")
        status, headers, body = exchange.fetch()
        exchange.answer(status, {name: value for name, value in headers.items() if name.lower() != "heliograph-receipt"}, body)

    User(context, "send", context.proxy(lie), path=context.image_file(1_500_000), details=DETAILS).fails(413, UPGRADE)
    assert not context.waiting()


def test_proxy_refusal_of_a_route_is_not_retried_under_a_new_key(context):
    def refuse_second(exchange):
        if "/after/" in exchange.route:
            refusing(exchange, 422, "no rule matches", reason="unrouted")

    User(context, "send_in_turn", context.proxy(refuse_second), texts="ab").fails(422, "no rule matches")
    assert context.waiting() == [1]


def test_new_client_passes_a_refusal_by_its_code_alone(context):
    def send(status, detail, **members):
        """The first of two gateways that gets the image refuses it."""
        refusals = [status]

        def lie(exchange):
            if exchange.command == "POST" and refusals:
                refusing(exchange, refusals.pop(), detail, **members)

        return User(context, "send", path=context.image_file(100), addresses=[context.proxy(lie).address for _ in range(2)])

    for status, reason, text in (403, "unknown_key", "this cluster does not know the key"), (404, "unknown_receiver", "unknown receiver"):
        send(status, "other words", reason=reason).result()
        send(status, text).fails(status, text)
        send(status, text, reason="another_code").fails(status, text)
    assert context.waiting() == [1, 2]


def test_proxy_alters_an_upload(context):
    """`send` returns only with a receipt for this length and checksum."""
    path = context.image_file(100_000)

    def altered(exchange, without=()):
        exchange.body = exchange.read()[::-1]
        exchange.answer(*exchange.fetch(without))

    User(context, "send", context.proxy(altered), path=path).fails(400, "")
    assert not context.waiting()
    unchecked = context.proxy(lambda exchange: altered(exchange, ["x-amz-checksum-crc64nvme"]))
    User(context, "send", unchecked, path=path).fails(0, "receipt")
    portal = context.proxy(lambda exchange: exchange.read() and exchange.answer(200, {}, PAGE % b"Please log in"))
    User(context, "send", portal, path=path, patience=0).fails(0, "Please log in")


def test_proxy_answers_before_it_has_the_body(context):
    path, over = context.image_file(20 << 20), threading.Event()
    context.stack.callback(over.set)

    def closes(exchange):
        exchange.answer(403, {}, b'{"detail": "not this one"}')

    def stalls(exchange):
        closes(exchange)
        over.wait(PATIENCE)

    for lie in closes, stalls:
        User(context, "send", context.proxy(lie), path=path, patience=0).fails(403, "not this one")
    bad = context.proxy(lambda exchange: exchange.answer(502, {}, PAGE % b"502 Bad Gateway"))
    User(context, "send", bad, path=path, patience=0).fails(502, "Bad Gateway")


def test_proxy_limits_bodies_and_loses_pieces(context):
    path, pieces = context.image_file(2_500_000), []

    def lie(exchange):
        if exchange.length > 1 << 20:
            exchange.answer(413, {}, PAGE % b"413 Request Entity Too Large")
        elif exchange.command == "PATCH":
            pieces.append(exchange)
            is_last = int(exchange.headers["Upload-Offset"]) + exchange.length == 2_500_000
            if len(pieces) == 2 or is_last:
                exchange.fetch()
                exchange.answer(502, {}, PAGE % b"502 Bad Gateway")
        elif exchange.command == "HEAD" and len(pieces) == 2:
            exchange.answer(404, {}, b"")

    assert User(context, "send", context.proxy(lie), path=path, details=DETAILS).result()["bytes"] == 2_500_000
    assert [(image.path, image.labels) for image in context.helio.waiting(context.name)] == [(DETAILS["path"], DETAILS["labels"])]
    assert [image.read() for image in context.helio.waiting(context.name)] == [path.read_bytes()]


@slow  # It needs `openssl`.
def test_proxy_is_trusted_only_with_a_certificate_for_its_host(context):
    path = context.image_file(100)
    for host, is_known, is_trusted in ("127.0.0.1", True, True), ("127.0.0.2", True, False), ("127.0.0.1", False, False):
        file = str(context.folder / f"{uuid.uuid4().hex}.pem")
        make = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -addext subjectAltName=IP:{host}"
        Path(file).write_bytes(subprocess.run([*make.split(), "-keyout", "-"], capture_output=True, check=True).stdout)
        environment = {"SSL_CERT_FILE": file, "NODE_EXTRA_CA_CERTS": file} if is_known else {}
        user = User(context, "send", context.proxy(lambda _exchange: None, file), environment, path=path)
        if is_trusted:
            user.result()
        else:
            user.fails(0, "not trusted")
    assert context.waiting() == [1]


def test_proxy_is_a_source_that_gives_only_a_part(context):
    """`send` returns only if its source was unread before, was read whole, and did not change."""
    proxy = context.proxy(lambda exchange: exchange.answer(200, {}, b"picture", 99 if exchange.route.endswith("cut") else None))
    User(context, "send_parts", url=f"{proxy.address}/v1", path=context.image_file(100)).result()
    assert [image.read() for image in context.helio.waiting(context.name)] == [b"picture"]
