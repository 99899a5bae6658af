"""Checks that a module never loses or alters a picture, and that a name has one receiver at a time.

    check.py --helio PROGRAM --nodes HOST:PORT [--key-file FILE] [--only WORD,...] ADDRESS... -- USER...

USER is the command that runs user.py, user_asyncio.py or user.mjs. The key must be allowed to send to all names, to send as
`camera`, and to receive for all names. This program needs the Python module, too. Tests whose names begin with `proxy` put a lying
proxy in front of the first address; the others use the addresses as they are. `openssl` makes the certificates of proxies. Those
that begin with `python` are about both clients of that module, and `blocking`, `asyncio` and `typescript` about one client. Those
of `asyncio` need the module's extra, fastapi, python-multipart and uvicorn. With keys, those of `history` and `ahead`
need an administrator's token in ADMIN_TOKEN, and in NO_MANAGE_TOKEN that of a key with `--receive '*' --no-manage`.
Those of `ahead` run only if `--only` names them: batches are bounded by time, so a busy machine gets none.
"""

import argparse
import contextlib
import http.client
import json
import os
import queue
import signal
import stat
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from heliograph import Heliograph, HeliographError, Output, Result
from proxy import Proxy

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness import checks  # noqa: E402

PATIENCE = 60
OWN_MOUNTS = ["unshare", "--mount", *(["--map-root-user"] if os.getuid() else [])]
PAGE = b"<html>\r\n<head><title>%b</title></head>\r\n<body><hr><center>nginx</center></body></html>"
DETAILS = {
    "path": "写真/C:\\..\\x\n/a&b +%41.tif",
    "modified": -86399.5,
    "content_type": "image/tiff",
    "labels": {"line": "3", "__proto__": "", "text": "a=b&c +%41\r\n😀"},
}

parser = argparse.ArgumentParser()
for flag in "--helio", "--nodes", "--key-file", "--only":
    parser.add_argument(flag, required=flag in ("--helio", "--nodes"))
parser.add_argument("addresses", nargs="+")
arguments = parser.parse_args(sys.argv[1 : sys.argv.index("--")])
user_command = sys.argv[sys.argv.index("--") + 1 :]
helio = Heliograph(arguments.addresses, key_file=arguments.key_file)
admin_token = os.environ.get("ADMIN_TOKEN")
admin = Heliograph(arguments.addresses, key_file=arguments.key_file, token=admin_token)


class Ground:
    """A receiver and a folder for one test. Its processes and proxies end with it."""

    def __init__(self, stack):
        self.stack, self.folder = stack, Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.name = self.register()
        os.environ["HELIO_KNOWN_FOLDERS"] = str(self.folder / "known")

    def register(self):
        name = f"modules-{uuid.uuid4().hex[:12]}"
        helio.register(name)
        return name

    def pool(self, *pictures):
        name = f"modules-{uuid.uuid4().hex[:12]}"
        helio.register_pool(name, attempts=1)
        for data in pictures:
            helio.send(data, sender="camera", to=name)
        return name

    def start(self, command, **options):
        process = self.stack.enter_context(subprocess.Popen(command, text=True, **options))
        self.stack.callback(process.kill)
        return process

    def native(self, *words):
        key = ["--key", arguments.key_file] if arguments.key_file else []
        command = [arguments.helio, *words, "--nodes", arguments.nodes, *key]
        return self.start(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)

    def run_native(self, *words):
        process = self.native(*words)
        _, errors = process.communicate(timeout=PATIENCE)
        assert process.returncode == 0, errors

    def picture(self, length):
        path = self.folder / f"{uuid.uuid4().hex}.jpg"
        path.write_bytes(os.urandom(length))
        return path

    def send(self, count=1, length=100):
        data = os.urandom(length)
        for _ in range(count):
            helio.send(data, sender="camera", to=self.name)
        return data

    def waiting(self):
        return [image.place for image in helio.waiting(self.name)]

    def proxy(self, *how):
        return self.stack.enter_context(Proxy(arguments.addresses[0], arguments.key_file, *how))


class User:
    """A process that does one job with the module."""

    def __init__(self, ground, do, through=None, environment=None, prefix=(), **job):
        self.folder = Path(tempfile.mkdtemp(dir=ground.folder))
        usual = {"name": ground.name, "patience": PATIENCE, "key_file": arguments.key_file, "way": "whole", "forever": False}
        addresses = [through.address] if through else arguments.addresses
        job = {**usual, "do": do, "addresses": addresses, "folder": self.folder, **job}
        command = [*prefix, *user_command, json.dumps(job, default=str)]
        environment = {**os.environ, **(environment or {})}
        self.process = ground.start(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
        self.lines, self.images = queue.Queue(), []
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            facts = json.loads(line)
            if "place" in facts:
                self.images.append(facts)
            else:
                self.lines.put(facts)
        self.lines.put({"error": "the process ended"})

    def places(self):
        return [image["place"] for image in self.images]

    def end(self):
        facts = self.lines.get(timeout=PATIENCE)
        assert self.process.wait(PATIENCE) == 0
        return facts

    def result(self):
        facts = self.end()
        assert "result" in facts, facts
        return facts["result"]

    def fails(self, status, part):
        facts = self.end()
        assert facts.get("status") == status and part in facts["error"] and "<" not in facts["error"], facts

    def is_superseded(self):
        facts = self.end()
        assert facts.get("is_superseded") and facts["status"] == 409, facts

    def go_on(self, word=""):
        print(word, file=self.process.stdin, flush=True)

    def files(self):
        return [path.read_bytes() for path in sorted(self.folder.iterdir())]


def until(is_true):
    checks.until("the condition", is_true, PATIENCE, every=0.02)


def test_send_takes_every_kind_of_source_whole(ground):
    path = ground.picture(200_001)
    receipts = User(ground, "sources", path=path).result()
    assert [image.read() for image in helio.waiting(ground.name)] == [path.read_bytes()] * len(receipts)


def test_send_of_a_large_picture_arrives_once(ground):
    path = ground.picture(3_000_001)
    receipts = [User(ground, "send", path=path, key=ground.name).result() for _ in range(2)]
    assert receipts[0]["image"] == receipts[1]["image"]
    user = User(ground, "receive", way="pieces")
    assert user.result() == 1 and user.files() == [path.read_bytes()]


def test_typescript_sends_a_blob_without_holding_it(ground):
    found = User(ground, "send_weighed", path=ground.picture(63_000_000)).result()
    # Garbage takes up to 60 MB, whatever the length. Holding the picture takes three times its length.
    assert found["bytes"] == 63_000_000 and found["growth"] < 100_000_000, found


def test_send_reports_refusals(ground):
    path = ground.picture(2_000_000)
    User(ground, "send", path=path, name="nobody-has-this-name").fails(404, "regist")
    os.truncate(path, 70 << 20)
    User(ground, "send", path=path, patience=0).fails(413, "bytes")


def test_send_from_many_threads(ground):
    User(ground, "many", count=32).result()


def test_send_and_receive_keep_the_details(ground):
    # A proxy may refuse so large a body.
    path = ground.picture(1_500_000)
    os.utime(path, (0, 1_000_000_000.25))
    User(ground, "send", path=path, details=DETAILS).result()
    User(ground, "send", path=path, details={"name": "b.jpg", "labels": {"line": "4"}}).result()
    User(ground, "send_open", path=path).result()
    User(ground, "send", path=path, details={"labels": {"no key": ""}}).fails(400, "label")
    whole = {**DETAILS, "name": "a&b +%41.tif", "safe_path": "写真/C__.._x_/a&b +%41.tif", "is_known": True}
    assert User(ground, "waiting", labels={"line": "3", "text": DETAILS["labels"]["text"]}).result() == [whole]
    helio.waiting(ground.name)[0].save(path, keep_time=True)
    assert path.stat().st_mtime == DETAILS["modified"]
    user = User(ground, "receive")
    assert user.result() == 3
    first, second, third = (image["details"] for image in user.images)
    assert (first, second["content_type"], third["modified"]) == (whole, "image/jpeg", 1_000_000_000.25), user.images


def test_name_in_another_encoding_is_sent_with_a_note(ground):
    receipt = User(ground, "send", path=ground.picture(100), details={"name": os.fsdecode(b"M\xfcller.jpg")}).result()
    assert "not UTF-8" in str(receipt["notes"]) and helio.waiting(ground.name)[0].name == "M\ufffdller.jpg", receipt


def test_filter_goes_on_after_an_empty_page(ground):
    for line in "3", "4", "3":
        helio.send(b"picture", sender="camera", to=ground.name, name=line, labels={"line": line})

    def lie(exchange):
        if "after=" not in exchange.path:
            page = json.loads(exchange.fetch()[2])
            exchange.answer(200, {}, json.dumps({**page, "images": [], "next_after": 1}).encode())

    assert [image["name"] for image in User(ground, "waiting", ground.proxy(lie), labels={"line": "3"}).result()] == ["3"]


def test_key_file_may_have_been_saved_on_windows(ground):
    text = Path(arguments.key_file).read_text()
    for encoding in "utf-8", "utf-16-le", "utf-16-be":
        for start in text, "\ufeff" + text, "\ufeff" + text[text.index("Token:") :]:
            saved = ground.folder / "saved.pem"
            saved.write_bytes(start.replace("\n", "\r\n").encode(encoding))
            assert User(ground, "waiting", key_file=saved, patience=0).result() == [], encoding


def test_names_and_permissions_are_those_of_helio_inbox(ground):
    codes = [*range(1, 0x3100), *range(0xFE00, 0x10000), *range(0x1F600, 0x1F640), 0x20000, 0xE0001, 0x10FFFF]
    letters = [chr(code) for code in codes if chr(code) not in "/\\"]
    names = {f"a{''.join(letters[at : at + 60])}z" for at in range(0, len(letters), 60)}
    names |= {f"{blank}.{blank}b{blank}" for blank in letters if blank.isspace() or blank in "\u180e\u200b\ufeff"}
    names |= {"...", " ", ".hidden", "a\\b.png", "a\\", "-rf", "x" * 199 + " " + "y" * 30, "x" * 190 + "." * 20 + "y" * 30}
    for letter in "xü写😀":
        for ending in "", ".jpg", "." + "e" * 15, "." + "e" * 16, ".tar.写真":
            for length in 200, 204, 255:
                names.add("n" + letter * ((length - 1 - len(ending.encode())) // len(letter.encode())) + ending)
    paths = [ground.folder / name for name in sorted(names)]
    for path in paths:
        path.write_bytes(b"picture")
    other = ground.register()
    ground.run_native("send", *paths, "--to", f"{ground.name},{other}")
    mask = os.umask(0o027)
    try:
        user = User(ground, "receive", way="save")
        ground.run_native("inbox", other, "--out", ground.folder / "native")
    finally:
        os.umask(mask)
    assert user.result() == len(names)

    def listed(folder):
        files = [(path.name.lstrip("0"), stat.S_IMODE(path.stat().st_mode)) for path in folder.iterdir()]
        return {file for file in files if not file[0].startswith(".")}

    ours, native = listed(user.folder), listed(ground.folder / "native")
    assert len(native) == len(names) and ours == native, ours ^ native


def test_claim_leaves_one_of_four_receivers(ground):
    ground.send(count=20)
    shifted = [arguments.addresses[n:] + arguments.addresses[:n] for n in range(4)]
    users = [User(ground, "receive", forever=True, pause=0.02, addresses=addresses) for addresses in shifted]
    until(lambda: sum(user.process.poll() is None for user in users) == 1 and not ground.waiting())
    places = [place for user in users for place in user.places()]
    # The image in a handler may come again, if the handler is slower than its successor.
    assert set(places) == set(range(1, 21)) and len(places) <= 23, places
    (last,) = [user for user in users if user.process.poll() is None]
    ground.send(count=3)
    until(lambda: last.places()[-3:] == [21, 22, 23])
    for user in set(users) - {last}:
        user.is_superseded()


def test_claim_ends_helio_inbox_and_is_ended_by_it(ground):
    native = ground.native("inbox", ground.name, "--follow", "--out", ground.folder / "first")
    ground.send()
    until(lambda: not ground.waiting())
    user = User(ground, "receive", forever=True)
    assert "newer" in native.communicate(timeout=PATIENCE)[1] and native.returncode != 0
    ground.send()
    until(lambda: not ground.waiting())
    ground.run_native("inbox", ground.name, "--out", ground.folder / "second")
    user.is_superseded()
    assert user.places() == [2]


def test_claim_of_a_frozen_or_dead_receiver_keeps_nobody_out(ground):
    ground.send()
    frozen = User(ground, "receive", forever=True)
    until(lambda: not ground.waiting())
    frozen.process.send_signal(signal.SIGSTOP)
    ground.send()
    dead = User(ground, "receive", forever=True)
    until(lambda: not ground.waiting())
    frozen.process.send_signal(signal.SIGCONT)
    frozen.is_superseded()
    ground.send()
    until(lambda: not ground.waiting())
    dead.process.kill()
    ground.send()
    assert User(ground, "receive").result() == 1
    assert (frozen.places(), dead.places()) == ([1], [2, 3])


def test_claim_of_a_slow_handler_is_taken_over(ground):
    ground.send(count=4)
    slow = User(ground, "receive", holds=2, way="none")
    until(lambda: slow.places() == [1, 2] and ground.waiting() == [2, 3, 4])
    newer = User(ground, "receive", holds=2)
    until(newer.places)
    slow.go_on()
    slow.is_superseded()
    # The image is gone now, so the newer receiver cannot read it.
    newer.go_on()
    assert newer.result() == 2 and slow.places() == [1, 2] and not ground.waiting()


def test_proxy_breaks_the_claim_while_a_handler_runs(ground):
    ground.send(count=2)
    claims = []
    proxy = ground.proxy(lambda exchange: exchange.route.endswith("/claim") and claims.append(exchange))
    slow = User(ground, "receive", proxy, holds=1, way="none")
    until(slow.places)
    proxy.cut_streams()
    until(lambda: len(claims) == 2 and claims[1].is_answered)
    newer = User(ground, "receive", forever=True)
    until(lambda: not ground.waiting())
    slow.go_on()
    slow.is_superseded()
    assert slow.places() == [1] and newer.process.poll() is None


def test_proxy_is_a_gateway_that_knows_no_labels(ground):
    def older(exchange):
        if exchange.route == "/v1/images/described":
            return exchange.answer(404, {}, b'{"detail": "there is nothing here; see docs/http.md"}')
        status, headers, body = exchange.fetch()
        facts = {key: value for key, value in json.loads(body).items() if key != ("name" if status == 201 else "filter")}
        exchange.answer(status, headers, json.dumps(facts).encode())

    path, proxy = ground.picture(100), ground.proxy(older)
    User(ground, "send", proxy, path=path, details=DETAILS).fails(501, "too old")
    User(ground, "waiting", proxy, labels={"line": "3"}).fails(501, "too old")
    assert not ground.waiting()
    assert "too old" in str(User(ground, "send", proxy, path=path).result()["notes"])
    User(ground, "send", path=path, details=DETAILS, addresses=[proxy.address, *arguments.addresses]).result()
    assert helio.waiting(ground.name)[1].labels == DETAILS["labels"]


def answer_is_lost(exchange):
    exchange.fetch()
    exchange.answer(502, {}, b"")


def route_is_unknown(exchange):
    exchange.read()
    exchange.answer(404, {}, b'{"detail": "there is nothing here; see docs/http.md"}')


def test_typescript_sends_many_pictures_under_one_key(ground):
    lies = [answer_is_lost, route_is_unknown, None, None, route_is_unknown, None]
    proxy = ground.proxy(lambda exchange: "/after/" in exchange.route and (lie := lies.pop(0)) and lie(exchange))
    assert User(ground, "send_in_turn", proxy, texts="abcde").result() == "12312"
    assert b"".join(image.read() for image in helio.waiting(ground.name)) == b"abcde"


def test_proxy_fails_a_picture_that_follows_another(ground):
    lost = answer_is_lost
    older = route_is_unknown
    lies = []
    proxy = ground.proxy(lambda exchange: "/after/" in exchange.route and lies and lies.pop(0)(exchange))
    own = Heliograph(proxy.address, key_file=arguments.key_file, patience=2)

    def send(data, *told, to=ground.name):
        lies[:] = told
        try:
            return own.send(data, sender="camera", to=to).image.split(".")[1]
        except HeliographError as failure:
            return failure.status

    assert [send(b"a"), send(b"b"), send(b"c", lost), send(b"d", lost, older), send(b"e", older)] == list("12341")
    assert [send(b"x", to="nobody"), send(b"f"), send(b"g", lost, *[older] * 99), send(b"h")] == [404, "1", 0, "1"]
    assert b"".join(image.read() for image in helio.waiting(ground.name)) == b"abcdefgh"


def test_proxy_refusal_of_a_route_is_not_retried_under_a_new_key(ground):
    def refuse_second(exchange):
        if "/after/" in exchange.route:
            exchange.read()
            exchange.answer(422, {}, b'{"status": 422, "detail": "the image cannot be routed: no rule matches"}')

    User(ground, "send_in_turn", ground.proxy(refuse_second), texts="ab").fails(422, "cannot be routed")
    assert ground.waiting() == [1]


def test_proxy_knows_no_claims_or_holds_them_back(ground):
    def older(exchange):
        if exchange.route.endswith("/claim"):
            exchange.answer(405, {}, b'{"detail": "this resource does not know that method"}')

    for lie in older, lambda exchange: exchange.answer(*exchange.fetch()):
        user = User(ground, "receive", ground.proxy(lie), forever=True)
        for _ in range(2):
            ground.send()
            until(lambda: not ground.waiting())
        assert len(user.places()) == 2
        user.process.kill()


def test_proxy_breaks_a_download_and_mishandles_ranges(ground):
    def ignored(exchange):
        exchange.answer(*exchange.fetch(without=["range"]))

    def earlier(exchange):
        _, _, body = exchange.fetch(without=["range"])
        exchange.answer(206, {"Content-Range": f"bytes 7-{len(body) - 1}/{len(body)}"}, body[7:])

    def mislabelled(exchange):
        status, headers, _ = exchange.fetch()
        exchange.answer(status, headers, exchange.fetch(without=["range"])[2])

    for then in ignored, earlier, mislabelled, lambda _exchange: None:
        data, cuts = ground.send(length=100_000), [True]

        def lie(exchange, then=then, cuts=cuts):
            if exchange.is_download and cuts and cuts.pop():
                status, headers, body = exchange.fetch()
                exchange.answer(status, headers, body[:50_000], len(body))
            elif exchange.is_download:
                then(exchange)

        user = User(ground, "receive", ground.proxy(lie), way="pieces")
        assert user.result() == 1 and user.files() == [data], then


def test_proxy_alters_a_download(ground):
    ground.send(length=100_000)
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

        user = User(ground, "receive", ground.proxy(lie), way=way, patience=0.5)
        user.fails(0, "proxy")
        assert user.files() == [] and ground.waiting() == [1], way


def test_proxy_alters_an_upload(ground):
    path = ground.picture(100_000)

    def altered(exchange, without=()):
        exchange.body = exchange.read()[::-1]
        exchange.answer(*exchange.fetch(without))

    User(ground, "send", ground.proxy(altered), path=path).fails(400, "")
    assert not ground.waiting()
    unchecked = ground.proxy(lambda exchange: altered(exchange, ["x-amz-checksum-crc64nvme"]))
    User(ground, "send", unchecked, path=path).fails(0, "receipt")
    portal = ground.proxy(lambda exchange: exchange.read() and exchange.answer(200, {}, PAGE % b"Please log in"))
    User(ground, "send", portal, path=path, patience=0).fails(0, "Please log in")


def test_proxy_answers_before_it_has_the_body(ground):
    path, over = ground.picture(20 << 20), threading.Event()
    ground.stack.callback(over.set)

    def closes(exchange):
        exchange.answer(403, {}, b'{"detail": "not this one"}')

    def stalls(exchange):
        closes(exchange)
        over.wait(PATIENCE)

    for lie in closes, stalls:
        User(ground, "send", ground.proxy(lie), path=path, patience=0).fails(403, "not this one")
    bad = ground.proxy(lambda exchange: exchange.answer(502, {}, PAGE % b"502 Bad Gateway"))
    User(ground, "send", bad, path=path, patience=0).fails(502, "Bad Gateway")


def test_proxy_limits_bodies_and_loses_pieces(ground):
    path, pieces = ground.picture(2_500_000), []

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

    assert User(ground, "send", ground.proxy(lie), path=path, details=DETAILS).result()["bytes"] == 2_500_000
    assert [(image.path, image.labels) for image in helio.waiting(ground.name)] == [(DETAILS["path"], DETAILS["labels"])]
    assert [image.read() for image in helio.waiting(ground.name)] == [path.read_bytes()]


def test_proxy_is_trusted_only_with_a_certificate_for_its_host(ground):
    path = ground.picture(100)
    for host, is_known, is_trusted in ("127.0.0.1", True, True), ("127.0.0.2", True, False), ("127.0.0.1", False, False):
        file = str(ground.folder / f"{uuid.uuid4().hex}.pem")
        make = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -addext subjectAltName=IP:{host}"
        Path(file).write_bytes(subprocess.run([*make.split(), "-keyout", "-"], capture_output=True, check=True).stdout)
        environment = {"SSL_CERT_FILE": file, "NODE_EXTRA_CA_CERTS": file} if is_known else {}
        user = User(ground, "send", ground.proxy(lambda _exchange: None, file), environment, path=path)
        if is_trusted:
            user.result()
        else:
            user.fails(0, "not trusted")
    assert ground.waiting() == [1]


def test_workers_share_a_pool_and_each_result_arrives_once(ground):
    pool = f"{ground.name}-pool"
    helio.register_pool(pool)
    pictures = [b"slow", *(os.urandom(100) for _ in range(20))]
    inputs = {}
    for data in [*pictures, b"reject", b"crash", b"nothing"]:
        inputs[helio.send(data, sender="camera", to=pool, path="a/b.jpg", labels={"line": "3"}).image] = data
    User(ground, "work", name=pool, to="nobody-has-this-name").fails(404, "nobody-has-this-name")
    users = [User(ground, "work", name=pool, to=ground.name) for _ in range(3)]
    assert sum(user.result() for user in users) == len(pictures) + 1
    attempts = sorted((image["place"], image["attempt"]) for user in users for image in user.images)
    assert attempts == sorted([(23, 2), *((place, 1) for place in range(1, 25))]), attempts
    results = helio.waiting(ground.name)
    assert sorted(image.read()[::-1] for image in results) == sorted(pictures)
    for image in results:
        assert (image.path, image.labels["line"], inputs[image.labels["input"]]) == ("a/b.jpg", "3", image.read()[::-1])
    assert [(image.place, image.attempt) for image in helio.waiting(pool)] == [(22, 1), (23, 2)]


def test_workers_of_one_process_lose_no_image_to_one_that_crashes_it(ground):
    pool = f"{ground.name}-pool"
    helio.register_pool(pool, attempts=3, retry_after_ms=10, lease_ms=1000)
    for data in b"a", b"poison", b"b", b"c":
        helio.send(data, sender="camera", to=pool)
    assert [User(ground, "work_side_by_side", name=pool).process.wait(PATIENCE) for _ in range(4)] == [9, 9, 9, 0]
    assert [image.read() for image in helio.waiting(pool)] == [b"poison"]


def test_handler_of_any_kind_runs_to_its_end_or_its_image_stays(ground):
    User(ground, "receive_kinds").result()


def test_handler_that_leaves_its_work_undone_is_refused(ground):
    ground.send()
    User(ground, "receive_undone", patience=0.5).result()
    assert ground.waiting() == [1]


def test_worker_of_any_kind_gives_its_whole_result_or_its_image_stays(ground):
    pool = ground.pool()
    count = User(ground, "work_kinds", name=pool, to=ground.name).result()
    assert count and [image.read() for image in helio.waiting(ground.name)] == [b"good"] * count
    assert [image.read() for image in helio.waiting(pool)] == [b"bad"] * count


def test_worker_warns_of_no_result_and_fails_an_empty_one(ground):
    pool = ground.pool(b"nothing", b"nothing", b"empty")
    warnings = User(ground, "work_warnings", name=pool, to=ground.name).result()
    assert len(warnings) == 1 and "returned nothing" in warnings[0], warnings
    assert [image.read() for image in helio.waiting(pool)] == [b"empty"]
    assert User(ground, "work_warnings", name=ground.pool(b"nothing"), to=[]).result() == []


def answering(ground, ending, status, body):
    """A proxy at which something else answers the routes with this ending."""

    def lie(exchange):
        if exchange.route.endswith(ending):
            exchange.read()
            exchange.answer(status, {}, json.dumps(body).encode())

    return ground.proxy(lie)


def test_proxy_says_200_in_place_of_the_gateway(ground):
    ground.send()
    for ending, do, job in [
        (ground.name, "register", {}),
        (ground.name, "receive", {}),
        ("/ack", "receive", {}),
        ("/done", "work", {"name": ground.pool(b"nothing"), "to": []}),
        ("/result", "work", {"name": ground.pool(b"picture"), "to": ground.name}),
    ]:
        User(ground, do, answering(ground, ending, 200, {"ok": True}), patience=0, **job).fails(0, "answered 200")


def test_proxy_says_that_a_waiting_image_is_gone(ground):
    ground.send()
    # Another cluster, and a web framework.
    for status, body in (404, {"status": 404, "detail": "unknown receiver"}), (410, {"detail": "Gone"}):
        proxy = answering(ground, "/1", status, body)
        User(ground, "receive", proxy, way="careless").fails(status, "not acknowledged")
        pool = ground.pool(b"picture")
        User(ground, "work_carelessly", proxy, name=pool, to=ground.name).fails(status, "not acknowledged")
        assert ground.waiting() == [1] and len(helio.waiting(pool)) == 1


def test_proxy_fails_an_image_before_the_acknowledged_one(ground):
    ground.send(count=3)
    User(ground, "acknowledge_readable", answering(ground, "/2", 502, {}), patience=0).fails(502, "place 2")
    assert ground.waiting() == [2, 3]


def test_proxy_cuts_a_result_short(ground):
    def lie(exchange):
        if exchange.route.endswith("/result"):
            exchange.body = exchange.read()[:-1]

    pool = ground.pool(b"picture")
    User(ground, "work", ground.proxy(lie), name=pool, to=ground.name).fails(400, "")
    assert not ground.waiting() and len(helio.waiting(pool)) == 1


def test_proxy_is_a_source_that_gives_only_a_part(ground):
    proxy = ground.proxy(lambda exchange: exchange.answer(200, {}, b"picture", 99 if exchange.route.endswith("cut") else None))
    User(ground, "send_parts", url=f"{proxy.address}/v1", path=ground.picture(100)).result()
    assert [image.read() for image in helio.waiting(ground.name)] == [b"picture"]


def test_name_that_gets_another_inbox_loses_no_image(ground):
    ground.send()
    user = User(ground, "receive", holds=1, way="none")
    until(user.places)
    ground.run_native("unregister", ground.name, "--yes")
    helio.register(ground.name)
    ground.send()
    user.go_on()
    user.fails(409, "another inbox")
    assert ground.waiting() == [1]


def test_blocking_client_runs_coroutines_beside_a_running_loop(ground):
    ground.send(count=2)
    assert User(ground, "receive_in_loop").result() == 2


def test_python_keeps_the_file_that_it_replaces(ground):
    pictures = [ground.send(count=2), ground.send(), ground.send()]
    user = User(ground, "save_to_one_path")
    user.result()
    assert user.files() == [pictures[2], pictures[0]]


def test_python_keeps_an_image_that_it_could_not_save(ground):
    ground.send()
    User(ground, "save_carelessly", path=ground.picture(1) / "below").fails(0, "not acknowledged")
    assert ground.waiting() == [1]


def test_python_notices_another_link(ground):
    link = ground.folder / "link"
    for name in "first", "second":
        (ground.folder / name).mkdir()
    link.symlink_to("first")
    ground.send()
    assert User(ground, "save_carelessly", path=link / "monday/a").result() == 1
    link.unlink()
    link.symlink_to("second")
    ground.send()
    error = User(ground, "save_carelessly", path=link / "tuesday/a").end()["error"]
    assert ground.waiting() == [2] and not list(link.iterdir())
    subprocess.run(error.split("`")[1], shell=True, check=True)
    assert User(ground, "save_carelessly", path=link / "tuesday/a").result() == 1


def test_python_notices_another_mount(ground):
    for known in ground.folder / "known", ground.picture(1) / "unwritable":
        pool = ground.pool(b"picture")
        environment = {"HELIO_KNOWN_FOLDERS": str(known), "PYTHONWARNINGS": "ignore"}
        User(ground, "save_to_mounts", environment=environment, prefix=OWN_MOUNTS, name=pool).result()
        assert [image.attempt for image in helio.waiting(pool)] == [0]


def test_python_keeps_unfinished_files_private_and_removes_those_of_the_dead(ground):
    data = ground.send()
    asked = queue.Queue()
    over = threading.Event()
    proxy = ground.proxy(lambda exchange: exchange.is_download and (asked.put(True), over.wait(PATIENCE)))
    ground.stack.callback(over.set)
    for is_named in True, False:
        path = ground.folder / str(is_named) / "cat.jpg"
        stuck = User(ground, "save", proxy, path=path, is_named=is_named)
        asked.get(timeout=PATIENCE)
        drafts = list(path.parent.iterdir())
        assert drafts or not is_named
        User(ground, "save", path=path, is_named=is_named).result()
        assert all(stat.S_IMODE(draft.stat().st_mode) == 0o600 for draft in drafts)
        stuck.process.kill()
        stuck.process.wait()
        User(ground, "save", path=path, is_named=is_named).result()
        assert list(path.parent.iterdir()) == [path]
        assert (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) == (data, 0o664)


def test_python_keeps_the_image_of_a_hung_coroutine_that_catches_its_cancellation(ground):
    pool = ground.pool(b"picture")
    helio.register_pool(pool, lease_ms=1000, attempt_time_ms=1000)
    assert User(ground, "work_with_hung_coroutine", name=pool).result() == 0
    assert [image.attempt for image in helio.waiting(pool)] == [1]


def test_python_worker_does_not_wait_for_a_right_that_its_key_lacks(ground):
    def lie(exchange):
        if exchange.route.endswith("/result"):
            exchange.read()
            exchange.answer(403, {}, b'{"status": 403, "detail": "may not send"}')
        elif exchange.route == "/v1/rights":
            exchange.answer(200, {}, b'{"administer": false, "name": "camera", "send_as": ["camera"], "send_to": ["other"]}')

    pool = ground.pool(b"picture")
    User(ground, "work_for_ever", ground.proxy(lie), name=pool, to=ground.name).fails(403, "may not send")
    assert [image.attempt for image in helio.waiting(pool)] == [0]


def check_stream(ground, parcels, proxy=None, refused=None):
    """`parcels` have a length and options. `refused` has the statuses of those that must fail."""
    name = ground.register()
    statuses = User(ground, "send_stream", proxy, name=name, parcels=parcels).result()
    assert statuses == [(refused or {}).get(number, 201) for number in range(len(parcels))], statuses
    expected = [bytes([number]) * length for number, (length, _) in enumerate(parcels) if statuses[number] == 201]
    assert [image.read() for image in helio.waiting(name)] == expected


def test_python_stream_keeps_its_order_and_hides_no_refusal(ground):
    small = [(100, {})] * 4
    odd = [(9, {"to": "nobody"}), (9, {"key": ground.name}), (9, {"labels": {"no key": ""}}), (9, DETAILS), (1_500_000, {})]
    check_stream(ground, [*small, *odd, *small], refused={4: 404, 6: 400})
    User(ground, "send_stream", parcels=[odd[2], *small, odd[0], *small], looks=1).fails(404, "nobody")
    assert len(ground.waiting()) == 8


def test_python_stream_outlasts_a_proxy_that_limits_and_loses_bundles(ground):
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
    check_stream(ground, [(200_000, {})] * 30, ground.proxy(lie))
    assert len(too_large) == 1 and not lies, (too_large, lies)


def test_asyncio_stream_is_that_of_the_blocking_client(ground):
    test_python_stream_keeps_its_order_and_hides_no_refusal(ground)
    test_python_stream_outlasts_a_proxy_that_limits_and_loses_bundles(ground)


def test_python_stream_ends_at_a_receiver_that_stays_full(ground):
    pool = ground.pool(b"picture")
    helio.register_pool(pool, max_images=1)
    assert User(ground, "send_stream", name=pool, parcels=[(1, {})] * 3, patience=0.5).result() == [507, 0, 0]


def test_python_worker_outlasts_wrong_bytes_and_lost_answers_of_batches(ground):
    def lie(exchange):
        if exchange.route.endswith("/batch/bytes"):
            exchange.answer(200, {}, exchange.fetch()[2].replace(b"picture 3", b"picture x")[:-3])
        elif "/batch/" in exchange.route:
            answer_is_lost(exchange)

    pictures = [b"picture %d" % number for number in range(10)]
    pool = ground.pool(*pictures, b"nothing", b"nothing")
    User(ground, "work", ground.proxy(lie), name=pool, to=ground.name).result()
    assert sorted(image.read()[::-1] for image in helio.waiting(ground.name)) == pictures and not helio.waiting(pool)


def test_python_batch_may_use_its_buffer_and_labels_again(ground):
    buffer, labels = bytearray(), {}

    def handle(image):
        buffer[:] = image.read()
        labels["seen"] = buffer.decode()
        return memoryview(buffer) if buffer.isdigit() else Result(buffer, labels=labels)

    pool = ground.pool(b"a", b"b", b"1", b"2")
    helio.work(pool, lambda images: [handle(image) for image in images], result_to=ground.name, batch=2, forever=False)
    found = {image.read(): image.labels.get("seen") for image in helio.waiting(ground.name)}
    assert found == {b"a": "a", b"b": "b", b"1": None, b"2": None}, found


def test_python_batch_may_use_its_lists_again(ground):
    outputs, to = [], []
    inboxes = {b"a": ground.name, b"b": ground.pool()}

    def handle(image):
        data = image.read()
        to[:] = [inboxes[data]]
        outputs[:] = [Output(data * 2, to=to)]
        return Result(data, outputs=outputs)

    pool, results = ground.pool(*inboxes), ground.pool()
    helio.work(pool, lambda images: [handle(image) for image in images], result_to=results, batch=2, forever=False)
    for data, inbox in inboxes.items():
        assert [image.read() for image in helio.waiting(inbox)] == [data * 2]


def test_python_batch_counts_as_one_worker(ground):
    pool, found = ground.pool(b"a", b"b", b"c"), []
    key = ["--key", arguments.key_file] if arguments.key_file else []

    def handle(images):
        listed = subprocess.check_output([arguments.helio, "list", pool, "--json", "--nodes", arguments.nodes, *key])
        found.append(json.loads(listed)["pool"])

    helio.work(pool, handle, batch=3, forever=False)
    assert [(pool["leased"], pool["workers"]) for pool in found] == [(3, 1)], found


def test_blocking_client_shows_nothing_of_its_coroutines(ground):
    ground.send()
    User(ground, "receive_copies").result()


def test_asyncio_has_the_calls_of_the_blocking_client(ground):
    User(ground, "compare_calls").result()


def test_asyncio_keeps_an_image_after_a_forgotten_await(ground):
    ground.send()
    pool = ground.pool()
    User(ground, "forget_awaits", pool=pool).result()
    assert ground.waiting() == [1] and [image.attempt for image in helio.waiting(pool)] == [1] * 5


def test_asyncio_keeps_disks_and_checksums_off_its_loop(ground):
    path = ground.picture(9 << 20)
    user = User(ground, "move_a_large_picture", environment={"TMPDIR": str(ground.folder)}, path=path)
    assert user.result() == [] and user.files() == [path.read_bytes()] * 4


def test_asyncio_needs_no_thread_or_descriptor_for_each_call(ground):
    assert User(ground, "send_all_at_once", path=ground.picture(100)).result() < 16


def test_asyncio_leaves_nothing_behind_when_it_is_closed(ground):
    ground.send()
    pool = ground.pool(b"picture")
    User(ground, "close_while_working", pool=pool).result()
    assert ground.waiting() == [1] and [image.attempt for image in helio.waiting(pool)] == [0]


def start_python(ground, *words):
    # With a handler here, the program hears SIGINT even if a shell has started this one in the background.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return ground.start([*user_command[:-1], *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def test_asyncio_ends_on_ctrl_c_while_nobody_answers(ground):
    program = """
import asyncio, sys
from heliograph.aio import AsyncHeliograph
async def main():
    async with AsyncHeliograph(sys.argv[1]) as helio:
        await asyncio.gather(helio.work("a", print), helio.receive("b", print), helio.send(bytes(20 << 20), sender="c", to="d"))
asyncio.run(main())
"""
    asked = []
    over = threading.Event()
    proxy = ground.proxy(lambda exchange: asked.append(exchange) or over.wait())
    ground.stack.callback(over.set)
    process = start_python(ground, "-c", program, proxy.address)
    until(lambda: len(asked) >= 3)
    process.send_signal(signal.SIGINT)
    errors = process.communicate(timeout=PATIENCE)[1]
    assert process.returncode == -signal.SIGINT and errors.endswith("KeyboardInterrupt\n"), errors


def test_asyncio_works_inside_fastapi_until_ctrl_c(ground):
    job = {"addresses": arguments.addresses, "key_file": arguments.key_file, "pool": ground.pool(), "to": ground.name}
    app = start_python(ground, Path(__file__).with_name("web_app.py"), json.dumps(job))
    port = app.stdout.readline()
    assert port, app.stderr.read()

    def post(route, body):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=PATIENCE)) as link:
            link.request("POST", route, body, {"Content-Type": "multipart/form-data; boundary=boundary"})
            return json.load(link.getresponse())["bytes"]

    data = os.urandom(2_000_000)
    form = b'--boundary\r\nContent-Disposition: form-data; name="file"; filename="cat.png"\r\n\r\n%b\r\n--boundary--\r\n'
    assert [post("/form", form % data), post("/body", data), post("/body", b"hang")] == [len(data), len(data), 4]
    assert app.stdout.readline() == "hangs\n"
    assert post("/body", b"later") == 5
    app.send_signal(signal.SIGINT)
    errors = app.communicate(timeout=PATIENCE)[1]
    assert (app.returncode, errors) == (0, ""), errors
    assert [(image.name, image.read()) for image in helio.waiting(ground.name)] == [("cat.png", data[::-1]), ("image", data[::-1])]
    assert [image.attempt for image in helio.waiting(job["pool"])] == [0, 0]


def test_handler_outcomes_arrive_once_and_bad_ones_fail_alone(ground):
    pool = ground.pool()
    helio.register_pool(pool, attempts=2, retry_after_ms=100)
    bad = ["long", "many", "key", "bare", "typo"]
    for name in "pass", "crops", *bad:
        helio.send(b"cat", sender="camera", to=pool, name=name)
    counted = User(ground, "work_outcomes", name=pool, to=ground.name).result()
    assert counted == [2, ["camera"]], counted
    images = helio.waiting(ground.name)
    assert [(image.name, image.read()) for image in images] == [("pass", b"cat"), ("crops-1", b"11"), ("crops-2", b"22"), ("boxes.json", b"{}")]
    assert images[0].labels.items() > {"score": "0.9", "ok": "false", "text": "a=b&c +%41\n😀"}.items()
    assert [(image.name, image.attempt) for image in helio.waiting(pool)] == [(name, 2) for name in bad]


def test_proxy_to_an_older_gateway_drops_no_label_of_a_result(ground):
    def forget_route(exchange):
        exchange.path = exchange.path.replace("/described?", "/unknown?")

    pool = ground.pool()
    helio.send(b"cat", sender="camera", to=pool, name="pass")
    User(ground, "work_outcomes", ground.proxy(forget_route), name=pool, to=ground.name, patience=0).fails(501, "upgrade")
    assert ground.waiting() == [] and [image.attempt for image in helio.waiting(pool)] == [0]


def test_typescript_ends_what_hangs(ground):
    User(ground, "work_hung", name=ground.pool(), to=ground.name).result()


def test_history_is_found_traced_and_deleted(ground):
    for number in range(1, 6):
        details = {"path": f"{ground.name}/{number}.png", "modified": number * 1000, "labels": {"odd": str(number % 2)}}
        helio.send(b"image %d" % number, sender="camera", to=ground.name, **details)
    helio.acknowledge(helio.waiting(ground.name)[3])

    def shorten_pages(exchange):
        if exchange.command == "GET" and exchange.route.endswith("/history"):
            exchange.path += "&limit=2"

    User(ground, "history", ground.proxy(shorten_pages), to=ground.register(), token=admin_token).result()


def test_history_key_without_managing_deletes_waiting_images(ground):
    ground.send(2)
    for name in ground.name, ground.pool(b"first", b"second"):
        User(ground, "delete_first", name=name, token=os.environ.get("NO_MANAGE_TOKEN")).result()
        assert [image.place for image in helio.find(name)] == [2]


def test_history_replay_loses_every_answer_once_and_reports_the_gap(ground):
    data = ground.send(4)
    helio.acknowledge(helio.waiting(ground.name)[-1])
    asked = set()

    def lose_first_answer(exchange):
        if exchange.route.endswith("/replay") and exchange.read() not in asked:
            asked.add(exchange.read())
            exchange.fetch()
            exchange.answer(502, {}, PAGE % b"Bad Gateway")

    assert User(ground, "replay_with_gap", ground.proxy(lose_first_answer)).result() == [4, 3, [2]]
    assert [(image.read(), image.origin) for image in helio.waiting(ground.name)] == [(data, "camera")] * 3


def test_history_erased_images_do_not_stop_a_receiver(ground):
    data = ground.send(6)
    images = helio.waiting(ground.name)
    for image in images[1], images[5]:
        admin.erase(image)

    def erase_listed_image(exchange):
        if exchange.is_download and exchange.route.endswith("/1"):
            admin.erase(images[3])

    user = User(ground, "receive", ground.proxy(erase_listed_image))
    assert (user.result(), user.files(), ground.waiting()) == (3, [data] * 3, [])


class Backlog:
    """Different images in the inbox, and a proxy that notes which places are fetched. `lie` also gets those."""

    def __init__(self, ground, count, length=100, lie=lambda _exchange, _places: None):
        self.ground = ground
        self.lie = lie
        self.requests = 0
        self.batches = []
        self.singles = []
        self.chosen = None
        self.holds = False
        self.pictures = [os.urandom(length + number % 7) for number in range(count)]
        with helio.sending() as stream:
            for data in self.pictures:
                stream.send(data, sender="camera", to=ground.name)
        # A handshake for each request would make this a slow line.
        plain = arguments.addresses[0].replace("https:", "http:")
        self.proxy = ground.stack.enter_context(Proxy(plain, None, self.note))

    def note(self, exchange):
        self.requests += 1
        if exchange.is_download:
            places = [int(exchange.route.rsplit("/", 1)[1])]
            self.singles += places
        elif exchange.route.endswith("/batch/bytes"):
            places = [int(place) for place in parse_qs(urlsplit(exchange.path).query)["places"][0].split(",")]
            self.batches.append(places)
        else:
            return
        # Where a batch begins depends on the machine's speed.
        if len(places) >= 4 and not self.chosen:
            self.chosen = places
            if self.holds:
                Path(f"{self.user.folder}.holds-{places[1]}").touch()
        self.lie(exchange, places)

    def start(self, **job):
        self.user = User(self.ground, "receive", self.proxy, **job)
        return self.user

    def hold_within_a_batch(self, **job):
        """Starts a receiver whose handler waits before it reads a batch's second image. Returns that place."""
        self.holds = True
        self.start(**job)
        until(lambda: self.user.process.poll() is not None or (self.chosen and self.chosen[1] in self.user.places()))
        assert self.chosen, "there was no batch"
        return self.chosen[1]

    def fetched(self):
        return sorted(self.singles + [place for batch in self.batches for place in batch])

    def saved(self):
        return {int(path.name.split("-")[0]): path.read_bytes() for path in self.user.folder.iterdir()}

    def check_drained(self, without=()):
        expected = {place: data for place, data in enumerate(self.pictures, 1) if place not in without}
        checks.equal(self.user.result(), len(expected))
        checks.equal([place for place in self.user.places() if place not in without], list(expected))
        assert self.saved() == expected and not self.ground.waiting()

    def check_fetched_once(self):
        checks.equal(self.fetched(), list(range(1, len(self.pictures) + 1)))

    def erase(self, place):
        admin.erase(next(image for image in helio.find(self.ground.name) if image.place == place))


def test_ahead_a_thousand_images_take_at_most_a_hundred_requests(ground):
    backlog = Backlog(ground, 1000)
    pictures = User(ground, "drain", backlog.proxy, token=os.environ.get("NO_MANAGE_TOKEN")).result()
    assert pictures == [data.hex() for data in backlog.pictures] and not ground.waiting()
    assert backlog.requests <= 100, backlog.requests
    assert max(map(len, backlog.batches)) <= 64


def test_ahead_every_way_of_reading_gets_the_bytes(ground):
    for way in "save", "pieces":
        ground.name = ground.register()
        backlog = Backlog(ground, 20, 70_000)
        backlog.start(way=way)
        backlog.check_drained()
        assert backlog.batches, way


def test_ahead_batches_have_8_mib_and_no_large_image(ground):
    backlog = Backlog(ground, 36, 1_000_000)
    backlog.pictures += [ground.send(length=(1 << 20) + 1), ground.send(), ground.send()]
    backlog.start()
    backlog.check_drained()
    assert all(len(batch) <= 8 and 37 not in batch for batch in backlog.batches), backlog.batches


def test_ahead_sealed_images_arrive_as_they_are_stored(ground):
    ground.name += "-sealed"
    ground.run_native("register", ground.name, "--seal")
    ground.run_native("send", *(ground.picture(100) for _ in range(20)), "--from", "camera", "--to", ground.name)
    backlog = Backlog(ground, 0)
    backlog.pictures = [image.read() for image in helio.waiting(ground.name)]
    backlog.start()
    backlog.check_drained()
    assert backlog.batches and len(backlog.singles) < 20


def test_ahead_nothing_is_fetched_for_a_handler_that_reads_nothing(ground):
    backlog = Backlog(ground, 100)
    assert backlog.start(way="none").result() == 100
    checks.equal(backlog.fetched(), [])


def test_ahead_fetching_stops_when_the_handler_stops_reading(ground):
    backlog = Backlog(ground, 200)
    assert backlog.start(reads_upto=20).result() == 200
    assert backlog.batches and all(batch[0] <= 21 and batch[-1] <= 40 for batch in backlog.batches), backlog.batches


def test_ahead_a_slow_handler_gets_half_a_second_of_images_and_none_twice(ground):
    for count, pause in (5, 0.6), (40, 0.06):
        ground.name = ground.register()
        backlog = Backlog(ground, count)
        backlog.start(pause=pause)
        backlog.check_drained()
        backlog.check_fetched_once()
        assert all(len(batch) * pause <= 0.5 for batch in backlog.batches), backlog.batches
    assert backlog.batches


def send_slowly(exchange, bytes_a_second):
    status, headers, body = exchange.fetch()
    exchange.begin(status, {**headers, "Content-Length": len(body)})
    for start in range(0, len(body), 1000):
        time.sleep(1000 / bytes_a_second)
        exchange.wfile.write(body[start : start + 1000])


def test_ahead_a_thin_line_carries_half_a_second_of_images_and_none_twice(ground):
    backlog = Backlog(ground, 40, 6000, lambda exchange, _places: send_slowly(exchange, 100_000))
    backlog.start()
    backlog.check_drained()
    backlog.check_fetched_once()
    assert 0 < max(map(len, backlog.batches), default=0) <= 8, backlog.batches


def test_ahead_an_image_that_is_under_way_on_a_line_that_slows_down_is_kept(ground):
    def lie(exchange, places):
        if places is backlog.chosen:
            send_slowly(exchange, 2000)

    backlog = Backlog(ground, 40, 6000, lie)
    backlog.start()
    backlog.check_drained()
    # The first one took three seconds. The others had not crossed the line, and were too old by then.
    checks.equal([backlog.fetched().count(place) for place in backlog.chosen[:2]], [1, 2])


def test_ahead_an_image_that_is_erased_before_its_batch_is_skipped(ground):
    backlog = Backlog(ground, 40, lie=lambda _exchange, places: places is backlog.chosen and backlog.erase(places[2]))
    user = backlog.start()
    until(lambda: user.process.poll() is not None)
    backlog.check_drained(without=[backlog.chosen[2]])


def test_ahead_erased_images_do_not_arrive_after_their_bytes_have_waited(ground):
    backlog = Backlog(ground, 40)
    held = backlog.hold_within_a_batch()
    backlog.erase(held)
    backlog.erase(held + 1)
    time.sleep(3)
    backlog.user.go_on()
    backlog.check_drained(without=[held, held + 1])


def test_ahead_a_takeover_ends_the_batch(ground):
    backlog = Backlog(ground, 40)
    newer = User(ground, "receive_later")
    held = backlog.hold_within_a_batch()
    newer.go_on()
    # It settles for longer than the former receiver needs to hear of it.
    until(newer.places)
    backlog.user.go_on()
    backlog.user.is_superseded()
    checks.equal(backlog.user.places(), list(range(1, held + 1)))
    newer.result()
    assert set(range(held + 1, 41)) <= set(newer.places()) and not ground.waiting()


def test_ahead_no_image_begins_after_a_takeover_while_its_batch_was_awaited(ground):
    def lie(exchange, places):
        if places is backlog.chosen:
            answer = exchange.fetch()
            newer = User(ground, "receive", way="none")
            until(lambda: newer.process.poll() is not None)
            exchange.answer(*answer)

    backlog = Backlog(ground, 40, lie=lie)
    backlog.start().is_superseded()
    checks.equal(backlog.user.places(), list(range(1, backlog.chosen[0])))


def test_ahead_a_stop_ends_the_batch(ground):
    backlog = Backlog(ground, 40)
    held = backlog.hold_within_a_batch(forever=True)
    backlog.user.go_on("stop")
    checks.equal(backlog.user.result(), held)
    checks.equal(ground.waiting(), list(range(held + 1, 41)))


def test_ahead_a_batch_of_another_inbox_is_refused(ground):
    def lie(_exchange, places):
        if places is backlog.chosen:
            ground.run_native("unregister", ground.name, "--yes")
            helio.register(ground.name)
            ground.send(count=40)

    backlog = Backlog(ground, 40, lie=lie)
    backlog.start().fails(409, "another inbox")
    assert backlog.saved() == dict(enumerate(backlog.pictures[: backlog.chosen[0] - 1], 1))
    checks.equal(ground.waiting(), list(range(1, 41)))


def test_ahead_wrong_bytes_of_a_batch_never_reach_the_handler(ground):
    changes = {
        "bytes": lambda body, second: body.replace(second, second[::-1]),
        "length": lambda body, second: body.replace(len(second).to_bytes(4, "big") + second, b"\xff" * 4 + second),
        "end": lambda body, second: body[: body.index(second) + 50],
        "page": lambda _body, _second: PAGE % b"Welcome",
    }
    for what, change in changes.items():
        ground.name = ground.register()
        backlog = Backlog(ground, 40)

        def lie(exchange, places, backlog=backlog, change=change):
            if places is backlog.chosen:
                exchange.answer(200, {}, change(exchange.fetch()[2], backlog.pictures[places[1] - 1]))

        backlog.lie = lie
        backlog.start()
        backlog.check_drained()
        assert backlog.chosen[1] in backlog.singles, what


def test_ahead_an_outage_within_a_batch_is_waited_out(ground):
    failures = [502] * 4

    def lie(exchange, places):
        if places is backlog.chosen:
            status, headers, body = exchange.fetch()
            exchange.answer(status, headers, body[:150], len(body))
        elif backlog.chosen and failures:
            exchange.answer(failures.pop(), {}, PAGE % b"Bad Gateway")

    backlog = Backlog(ground, 40, lie=lie)
    backlog.start()
    backlog.check_drained()
    assert not failures


def test_ahead_a_gateway_without_batches_is_asked_once(ground):
    # Older gateways, and a proxy that passes on only the routes of inboxes.
    for status, detail in (404, "there is nothing here"), (405, "this resource does not know that method"), (403, None):

        def lie(exchange, _places, status=status, detail=detail):
            if not exchange.is_download:
                problem = json.dumps({"status": status, "detail": detail}).encode()
                exchange.answer(status, {}, problem if detail else PAGE % b"Forbidden")

        ground.name = ground.register()
        backlog = Backlog(ground, 40, lie=lie)
        backlog.start(pause=0.04)
        backlog.check_drained()
        checks.equal(len(backlog.batches), 1)


def main():
    words = (arguments.only or "").split(",")
    tests = {name[5:]: test for name, test in globals().items() if name.startswith("test_") and name[5:].startswith(tuple(words))}
    if not arguments.only:
        tests = {name: test for name, test in tests.items() if not name.startswith("ahead")}
    others = {
        "user.py": ("asyncio", "typescript"),
        "user_asyncio.py": ("blocking", "typescript"),
        "user.mjs": ("python", "blocking", "asyncio"),
    }
    tests = {name: test for name, test in tests.items() if not name.startswith(others[Path(user_command[-1]).name])}
    if "python_notices_another_mount" in tests and subprocess.run([*OWN_MOUNTS, "true"], capture_output=True).returncode:
        print("  not run: mounts need `unshare`")
        del tests["python_notices_another_mount"]
    for name, test in tests.items():
        with checks.check(name.replace("_", " ")), contextlib.ExitStack() as stack:
            test(Ground(stack))
    return checks.summary()


sys.exit(main())
