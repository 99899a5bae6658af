"""Does one job with the client for asyncio, for tests/clients.

Most jobs are those of user.py, which reach the client's event loop through `Bridge`. Those about handlers run on the loop itself.
"""

import asyncio
import contextlib
import functools
import inspect
import io
import os
import resource
import subprocess
import sys
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import user
from heliograph import Heliograph, HeliographError, Image
from heliograph._shared import checksum as _checksum
from heliograph.aio import AsyncHeliograph, AsyncImage
from user import job, raises

helio = AsyncHeliograph(job["addresses"], key_file=job["key_file"], token=job.get("token"), patience=job["patience"])
loop = asyncio.new_event_loop()
send = functools.partial(helio.send, sender="camera", to=job["name"])
receive_with = functools.partial(helio.receive, job["name"], forever=False)
work_with = functools.partial(helio.work, job["name"], result_to=job.get("to"), sender="camera", forever=False)
JOBS = dict(vars(user))


def wait(awaitable):
    return asyncio.run_coroutine_threadsafe(asyncio.wait_for(awaitable, None), loop).result()


class Bridge:
    """A client or an image, with calls that block."""

    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        found = getattr(self.inner, name)
        return functools.partial(self.call, found) if callable(found) else found

    def call(self, method, *arguments, **options):
        options = {name: value.inner if isinstance(value, Bridge) else value for name, value in options.items()}
        value = wait(method(*map(self.argument_of, arguments), **options))
        return [Bridge(each) if isinstance(each, AsyncImage) else each for each in value] if isinstance(value, list) else value

    def argument_of(self, value):
        if inspect.isfunction(value):
            return lambda image: asyncio.to_thread(value, Bridge(image))
        return value.inner if isinstance(value, Bridge) else value

    def find(self, name, **wanted):
        async def gather():
            return [image async for image in self.inner.find(name, **wanted)]

        return self.call(gather)

    def pieces(self):
        pieces = self.inner.pieces()
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield wait(pieces.__anext__())


def on_loop(do):
    JOBS[do.__name__] = lambda: wait(do())


def kinds_of(last_step):
    async def unawaited(image):
        return last_step(image)

    async def async_generator(image):
        yield (await image.read())[:1]
        yield (await last_step(image))[1:]

    return [
        last_step,
        unawaited,
        async_generator,
        lambda image: asyncio.create_task(last_step(image)),
        lambda image: ThreadPoolExecutor().submit(wait, last_step(image)),
        lambda image: map(last_step, [image]),
    ]


@on_loop
async def receive_kinds():
    steps = []

    async def last_step(image):
        await asyncio.sleep(0.01)
        steps.append(image.place)
        if steps.count(image.place) == 1:
            raise RuntimeError("the last step failed")
        return await image.read()

    async def forgotten(image):
        asyncio.create_task(last_step(image))

    for kind in *kinds_of(last_step), forgotten, lambda image: [last_step(image)]:
        await send(b"picture")
        with raises(RuntimeError, "last step"):
            await receive_with(kind)
        assert await receive_with(kind) == 1


@on_loop
async def receive_undone():
    async def hang(_image):
        await asyncio.Event().wait()

    async def endless(image):
        asyncio.create_task(hang(image))

    async def cancelled(_image):
        raise asyncio.CancelledError

    async def impatient(image):
        reading = asyncio.create_task(image.read())
        await asyncio.sleep(0)
        reading.cancel()

    for handle, part in [
        (lambda image: image.read, "without running"),
        (lambda image: [].append(image.pieces()), "nothing has iterated"),
        (lambda _image: subprocess.Popen(["sh", "-c", "sleep 0.1; exit 3"]), "code 3"),
        (lambda _image: asyncio.create_subprocess_shell("sleep 0.1; exit 4"), "code 4"),
        (endless, "left tasks running"),
        (cancelled, "cancelled"),
        (impatient, "not acknowledged"),
    ]:
        with raises(Exception, part):
            await receive_with(handle)


@on_loop
async def work_kinds():
    async def last_step(image):
        assert await image.read() == b"good"
        return b"good"

    kinds = kinds_of(last_step)
    for data in [b"bad", b"good"] * len(kinds):
        await send(data)
    return await work_with(lambda image: kinds[(image.place - 1) // 2](image))


@on_loop
async def work_by_position():
    for handle in user.BY_POSITION:
        for batch in 1, 8:
            with raises(TypeError, "return a dict"):
                await work_with(handle, batch=batch)
    return await work_with(user.measure_by_image, batch=8)


@on_loop
async def work_without_return():
    for handle, options in user.FORGETFUL:
        with raises(TypeError, "returned nothing.*NO_RESULT"):
            await work_with(handle, **options)


@on_loop
async def work_declining():
    for handle, options in user.DECLINING:
        await send(b"picture")
        assert await work_with(handle, **options) == 1


@on_loop
async def save_to_one_path():
    path = Path(job["folder"], "cat.jpg")
    with warnings.catch_warnings(record=True) as caught:
        await receive_with(lambda image: image.save(path, overwrite=image.place == 4))
    assert len(caught) == 1


@on_loop
async def work_with_hung_coroutine():
    return await work_with(user.hang_until_cancelled)


@on_loop
async def compare_calls():
    def calls(kind):
        members = {name: getattr(kind, name) for name in dir(kind) if name == "__init__" or not name.startswith("_")}
        return {name: callable(member) and parameters(member) for name, member in members.items() if name != "aclose"}

    def parameters(call):
        return [(each.name, each.kind, each.default) for each in inspect.signature(call).parameters.values()]

    assert calls(AsyncHeliograph) == calls(Heliograph)
    assert calls(AsyncImage) == calls(Image)


@on_loop
async def forget_awaits():
    warnings.simplefilter("ignore")
    path = Path(job["folder"], "cat.jpg")
    kept = []

    async def saving(image):
        image.save(path)

    async def keeping(image):
        kept.append(image.save(path))
        await image.read()

    async def sending(image):
        send(await image.read())

    async def writing(image):
        asyncio.to_thread(path.write_bytes, await image.read())

    def plain(image):
        keeping(image)

    for handle in saving, keeping, sending, writing, plain:
        with raises(Exception, "never awaited"):
            await receive_with(handle)
        await send(b"picture", to=job["pool"])
        assert await helio.work(job["pool"], handle, forever=False) == 0
    (image,) = await helio.waiting(job["name"])
    await saving(image)
    with raises(HeliographError, "image.save. was never awaited"):
        await helio.acknowledge(image)


@on_loop
async def move_a_large_image():
    """Returns what the loop's thread did with files and checksums."""
    found = []
    own_thread = threading.current_thread()
    path = Path(job["path"])
    data = path.read_bytes()
    crc64 = _checksum._fastest

    def note(what):
        if threading.current_thread() is own_thread:
            found.append(what)

    class File(io.BytesIO):
        def read(self, size):
            note("read")
            return super().read(size)

    async def stream():
        yield data[:10]
        yield data[10:]

    async def handle(image):
        await image.save(Path(job["folder"], str(image.place)))
        assert await image.read() == b"".join([piece async for piece in image.pieces()]) == data

    _checksum._fastest = lambda *arguments: note("checksum") or crc64(*arguments)
    sys.addaudithook(lambda event, arguments: event.startswith(("open", "os.")) and str(path.parent) in str(arguments) and note(event))
    for source in path, data, File(data), stream():
        await send(source)
    await receive_with(handle)
    return found


@on_loop
async def send_stream():
    async with helio.sending() as stream:
        sent = [await stream.send(source, **options) for source, options in user.parcels()]
        ends = await asyncio.gather(*(pending.result() for pending in sent[: job.get("looks")]), return_exceptions=True)
    return [end.status if isinstance(end, Exception) else 201 for end in ends]


@on_loop
async def send_all_at_once():
    """Returns the number of threads."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (200, 200))
    receipts = await asyncio.gather(*(send(job["path"]) for _ in range(250)))
    assert len({receipt.image for receipt in receipts}) == 250
    return threading.active_count()


@on_loop
async def close_while_working():
    begun = asyncio.Queue()

    async def hang(image):
        begun.put_nowait(image)
        await asyncio.Event().wait()

    tasks = asyncio.all_tasks()
    descriptors = len(os.listdir("/dev/fd"))
    for _ in range(2):
        async with helio:
            calls = [asyncio.create_task(helio.work(job["pool"], hang)), asyncio.create_task(receive_with(hang))]
            images = [await begun.get() for _ in calls]
        assert all(call.cancelled() for call in calls)
        with raises(RuntimeError, "closed"):
            await images[0].read()
    while asyncio.all_tasks() != tasks or len(os.listdir("/dev/fd")) > descriptors:
        await asyncio.sleep(0.05)


@on_loop
async def drain():
    async def keep(image):
        contents.append((await image.read()).hex())

    contents = []
    await receive_with(keep)
    return contents


threading.Thread(target=loop.run_forever, daemon=True).start()
user.helio = Bridge(helio)
try:
    user.main(JOBS)
finally:
    wait(helio.aclose())
