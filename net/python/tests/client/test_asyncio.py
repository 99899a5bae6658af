"""The client for asyncio alone."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from clients.ground import PATIENCE, User, until

pytestmark = pytest.mark.parametrize("client", ["asyncio"])


def test_asyncio_has_the_calls_of_the_blocking_client(ground):
    User(ground, "compare_calls").result()


def test_asyncio_keeps_an_image_after_a_forgotten_await(ground):
    ground.send()
    pool = ground.pool()
    User(ground, "forget_awaits", pool=pool).result()
    assert ground.waiting() == [1] and [image.attempt for image in ground.helio.waiting(pool)] == [1] * 5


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
    assert ground.waiting() == [1] and [image.attempt for image in ground.helio.waiting(pool)] == [0]


def start_python(ground, *words):
    # With a handler here, the program hears SIGINT even if a shell has started this one in the background.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return ground.start([sys.executable, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE)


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
    job = {"addresses": ground.site.addresses, "key_file": ground.site.key_file, "pool": ground.pool(), "to": ground.name}
    app = start_python(ground, Path(__file__).parent / "programs/web_app.py", json.dumps(job))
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
    assert [(image.name, image.read()) for image in ground.helio.waiting(ground.name)] == [("cat.png", data[::-1]), ("image", data[::-1])]
    assert [image.attempt for image in ground.helio.waiting(job["pool"])] == [0, 0]
