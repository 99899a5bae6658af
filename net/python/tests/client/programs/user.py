"""Does one job with the Python module, for tests/clients. The job is a JSON argument, and each line of the output is JSON."""

import asyncio
import contextlib
import functools
import gzip
import io
import json
import mmap
import os
import pickle
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.request
import warnings
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from multiprocessing.pool import ThreadPool
from pathlib import Path

from heliograph import NO_RESULT, Heliograph, HeliographError, MissingError, Output, PassOn, RejectedError, Result, SupersededError
from heliograph._shared import checksum as _checksum

job = json.loads(sys.argv[1])
helio = Heliograph(job["addresses"], key_file=job["key_file"], token=job.get("token"), patience=job["patience"])
raises = unittest.TestCase().assertRaisesRegex
stop = threading.Event()


def say(**facts):
    print(json.dumps(facts), flush=True)


def sent(source):
    receipt = helio.send(source, sender="camera", to=job["name"], key=job.get("key"), **job.get("details", {}))
    return {"image": receipt.image, "bytes": receipt.bytes, "checksum": receipt.checksum, "notes": receipt.notes}


def send():
    return sent(job["path"])


def send_in_turn():
    return [sent(text.encode()) for text in job["texts"]]


def parcels():
    """For each entry of the job, one reused buffer or file that is filled with its number, and the options of `send`."""
    buffer = bytearray()
    file = Path(job["folder"], "reused")
    for number, (length, options) in enumerate(job["parcels"]):
        buffer[:] = bytes([number]) * length
        file.write_bytes(buffer)
        yield file if number % 3 == 2 else buffer, {"sender": "camera", "to": job["name"], **options}


def send_stream():
    """The statuses of the images at which it looks."""
    statuses = []
    with helio.sending() as stream:
        sent = [stream.send(source, **options) for source, options in parcels()]
        for pending in sent[: job.get("looks")]:
            try:
                statuses.append(pending.result() and 201)
            except HeliographError as failure:
                statuses.append(failure.status)
    return statuses


def send_open():
    with open(job["path"], "rb") as file:
        return sent(file)


def waiting():
    images = helio.waiting(job["name"], labels=job.get("labels"))
    if "labels" in job and images:
        for image in images[-1], *helio.waiting(job["name"], images[-1]):
            raises(ValueError, "filter", helio.acknowledge, image)
    return [details(image) for image in images]


def details(image):
    facts = {name: getattr(image, name) for name in ("name", "path", "safe_path", "modified", "content_type", "labels")}
    return {**facts, "is_known": image.are_details_known}


def sources():
    path = Path(job["path"])
    data = path.read_bytes()
    spread = bytearray(2 * len(data))
    spread[::2] = data
    written = io.BytesIO()
    written.write(data)
    fifo = f"{path}.fifo"
    os.mkfifo(fifo)
    threading.Thread(target=Path(fifo).write_bytes, args=[data]).start()
    reading, writing = os.pipe()

    def fill():
        with open(writing, "wb") as pipe:
            pipe.write(data)

    threading.Thread(target=fill).start()
    with open(path, "rb") as file, tempfile.SpooledTemporaryFile() as spooled, open(reading, "rb", 0) as pipe:
        spooled.write(data)
        mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        packed = gzip.GzipFile(fileobj=io.BytesIO(gzip.compress(data)))
        for begun in file, mapped, packed:
            begun.read(100)
        kinds = [path, data, bytearray(data), memoryview(spread)[::2], written, file, file, spooled, mapped, packed, pipe, fifo]
        receipts = [sent(kind) for kind in kinds]

    reading, writing = os.pipe()
    os.write(writing, b"the first half")
    os.set_blocking(reading, False)
    with open(reading, "rb") as unfinished:
        for wrong in io.StringIO("text"), 17, unfinished:
            try:
                sent(wrong)
            except (TypeError, ValueError):
                continue
            raise AssertionError(f"{wrong} was sent")

    # Machines without `awscrt` get the same checksums.
    assert f"{_checksum.portable_crc64(data):016x}" == receipts[0]["checksum"]
    for cut in [*range(200), 1868, 1869, 70734, 70735]:
        head = _checksum.portable_crc64(data[:cut])
        assert f"{_checksum.portable_crc64(data[cut:], head):016x}" == receipts[0]["checksum"], cut
    return receipts


def many():
    contents = [os.urandom(1 + 5000 * n) for n in range(job["count"])]
    with ThreadPoolExecutor(16) as threads:
        receipts = list(threads.map(sent, contents))
        assert [receipt["bytes"] for receipt in receipts] == [len(content) for content in contents]
        found = threads.map(lambda image: image.read(), helio.waiting(job["name"]))
        assert sorted(found) == sorted(contents)


def handle(image):
    say(place=image.place, safe_name=image.safe_name, details=details(image))
    if image.place == job.get("holds") or Path(f"{job['folder']}.holds-{image.place}").exists():
        if sys.stdin.readline() == "stop\n":
            stop.set()
    time.sleep(job.get("pause", 0))
    if image.place > job.get("reads_upto", image.place):
        return
    path = Path(job["folder"], f"{image.place}-{image.safe_name}")
    if job["way"] == "save":
        image.save(path)
    elif job["way"] == "whole":
        path.write_bytes(image.read())
    elif job["way"] == "pieces":
        for piece in image.pieces():
            with path.open("ab") as file:
                file.write(piece)
    elif job["way"] == "careless":
        try:
            image.read()
        except HeliographError:
            pass


def drain():
    """As quickly as it can."""
    contents = []
    helio.receive(job["name"], lambda image: contents.append(image.read().hex()), forever=False)
    return contents


def receive_later():
    sys.stdin.readline()
    return receive()


def receive():
    return helio.receive(job["name"], handle, forever=job["forever"], stop=stop)


def work():
    def reverse(image):
        say(place=image.place, attempt=image.attempt)
        data = image.read()
        if data == b"reject":
            raise RejectedError("no picture")
        if data == b"crash":
            raise ValueError("broken")
        time.sleep(2.5 if data == b"slow" else 0)
        return NO_RESULT if data == b"nothing" else data[::-1]

    helio.register_pool(job["name"], attempts=2, retry_after_ms=10, lease_ms=1000)
    return helio.work(job["name"], reverse, result_to=job["to"], sender="camera", forever=False)


def work_side_by_side():
    def wait(image):
        is_poison = image.read() == b"poison"
        time.sleep(0.2 if is_poison else 0.5)
        if is_poison:
            os._exit(9)

    with ThreadPoolExecutor(4) as threads:
        return sum(threads.map(lambda _: helio.work(job["name"], wait, forever=False), range(4)))


def register():
    helio.register(job["name"])


def kinds_of(last_step):
    """Functions that return before they have taken their last step, whose value is their result."""
    threads = ThreadPoolExecutor()
    pool = ThreadPool(1)
    idle_loop = asyncio.new_event_loop()

    async def coroutine(image):
        await asyncio.sleep(0.01)
        return last_step(image)

    async def unawaited(image):
        return coroutine(image)

    class Awaitable:
        def __init__(self, image):
            self.image = image

        def __await__(self):
            return coroutine(self.image).__await__()

    def returning(image):
        yield
        return last_step(image)

    def generator(image):
        buffer = bytearray(image.read()[:1])
        yield buffer
        buffer[:] = last_step(image)[1:]
        yield buffer

    async def async_generator(image):
        yield image.read()[:1]
        yield (await coroutine(image))[1:]

    return [
        coroutine,
        unawaited,
        Awaitable,
        returning,
        generator,
        async_generator,
        functools.partial(coroutine),
        lambda image: threads.submit(last_step, image),
        lambda image: threads.submit(coroutine, image),
        lambda image: pool.apply_async(last_step, [image]),
        lambda image: idle_loop.create_task(coroutine(image)),
        lambda image: map(coroutine, [image]),
    ]


def receive_kinds():
    """Each kind fails in its last step the first time, and must get its image again."""
    steps = []

    def last_step(image):
        steps.append(image.place)
        if steps.count(image.place) == 1:
            raise RuntimeError("the last step failed")
        return image.read()

    kinds = kinds_of(last_step)

    async def forgotten(image):
        asyncio.create_task(kinds[0](image))

    kinds += [forgotten, lambda image: [kinds[0](image)]]
    for _ in kinds:
        sent(b"picture")
    receive = functools.partial(helio.receive, job["name"], lambda image: kinds[image.place - 1](image), forever=False)
    for _ in kinds:
        raises(RuntimeError, "last step", receive)
    assert receive() == 1 and steps == sorted(2 * [*range(1, len(kinds) + 1)]), steps

    async def store(_image):
        pass

    def dropping(image):
        _ = store(image)

    sent(b"picture")
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        raises(RuntimeError, "never awaited", lambda: helio.receive(job["name"], dropping, forever=False))
    assert helio.receive(job["name"], store, forever=False) == 1


def receive_undone():
    async def endless(_image):
        asyncio.create_task(asyncio.Event().wait())

    async def cancelled(_image):
        raise asyncio.CancelledError

    async def fail():
        raise OSError("no space")

    async def forgetful(_image):
        asyncio.create_task(fail())
        await asyncio.sleep(0.05)

    for handle, part in [
        (lambda image: image.read, "without running"),
        (contextlib.contextmanager(lambda image: (yield image.read())), "without running"),
        (lambda image: [].append(image.pieces()), "nothing has iterated"),
        (lambda _image: subprocess.Popen(["sh", "-c", "sleep 0.1; exit 3"]), "code 3"),
        (lambda _image: subprocess.run(["false"], check=False), "exit status 1"),
        (forgetful, "no space"),
        (endless, "left tasks running"),
        (cancelled, "cancelled"),
    ]:
        raises(Exception, part, helio.receive, job["name"], handle, forever=False)


def take(handle, forever=False):
    return getattr(helio, job["call"])(job["name"], handle, forever=forever)


def read_late():
    images, found = [], []

    def handle(image):
        if images:
            found.append(images[-1].read())
        images.append(image)

    take(handle)
    found += [image.read() for image in images]
    found += [b"".join(image.pieces()) for image in images]
    return [data.hex() for data in found]


def read_too_late():
    def read(image):
        sys.stdin.readline()
        image.read()

    def handle(image):
        threads.submit(read, image)

    with ThreadPoolExecutor(1) as threads:
        take(handle, forever=True)


def read_between_calls():
    images = []
    take(lambda image: images.append(image))
    raises(HeliographError, "retained", images[0].save, Path(job["folder"], "late"))
    sent(b"next")
    take(lambda _image: None)


def receive_in_loop():
    loops = []

    async def handle(_image):
        await asyncio.sleep(0.01)
        loops.append(asyncio.get_running_loop())

    async def main():
        raises(TypeError, "blocks", helio.receive, job["name"], lambda _image: asyncio.Future(), forever=False)
        return helio.receive(job["name"], handle, forever=False)

    count = asyncio.run(main())
    assert loops == [loops[0]] * count
    return count


def work_with(handle, **options):
    return helio.work(job["name"], handle, result_to=job.get("to"), sender="camera", forever=False, **options)


def work_outcomes():
    def crops(image):
        buffer = bytearray(b"1%d" % image.attempt)
        first = Output(buffer)
        buffer[0] += 1
        return [first, Output(buffer, content_type="text/x-crop", to=job["to"] if image.attempt > 1 else "nobody")]

    outcomes = {
        "pass": lambda _: PassOn(labels={"score": 0.9, "ok": False, "text": "a=b&c +%41\n😀"}),
        "crops": lambda image: Result(b"{}", name="boxes.json", outputs=crops(image)),
        "long": lambda _: PassOn(labels={"text": "x" * 99_000}),
        "many": lambda _: PassOn(labels={f"k{number}": number for number in range(65)}),
        "key": lambda _: PassOn(labels={"no key": 1}),
        "bare": lambda _: PassOn(outputs=[b"crop"]),
        "typo": lambda _: PassOn(score=0.9),
    }
    count = work_with(lambda image: outcomes[image.name](image))
    raises(TypeError, "sends no results", helio.receive, job["to"], lambda _: PassOn(), forever=False)
    return count, [image.origin for image in helio.find(job["to"], content_type="text/*")]


def work_crops():
    """An image is a JSON list of lengths. Each output is filled with its number, and `astray` has no receiver at first."""

    def cut(image):
        astray = job.get("astray") if image.attempt == 1 else None
        numbered = enumerate(json.loads(image.read()), 1)
        crops = [Output(bytes([number % 256]) * length, to="nobody" if number == astray else None) for number, length in numbered]
        return Result(b"end", outputs=crops)

    return work_with(cut)


def work_kinds():
    def last_step(image):
        assert image.read() == b"good"
        return b"good"

    kinds = kinds_of(last_step)
    for data in [b"bad", b"good"] * len(kinds):
        sent(data)
    return work_with(lambda image: kinds[(image.place - 1) // 2](image))


def measure_by_image(images):
    images.sort(key=lambda image: image.bytes)
    return {image: PassOn(labels={"measured": image.bytes}) for image in images}


#: Functions for batches that do not say whose outcomes they give.
BY_POSITION = [
    lambda images: list(measure_by_image(images.copy()).values()),
    lambda images: tuple(measure_by_image(images).values()),
    lambda images: (outcome for outcome in measure_by_image(images).values()),
    lambda _images: PassOn(),
]


def work_by_position():
    for handle in BY_POSITION:
        for batch in 1, 8:
            raises(TypeError, "return a dict", work_with, handle, batch=batch)
    return work_with(measure_by_image, batch=8)


#: Functions that lack a `return`, with their options.
FORGETFUL = [
    (lambda _image: None, {}),
    (lambda _image: (yield), {"prefetch": 0}),
    (lambda _images: None, {"batch": 3}),
    (lambda images: {**dict.fromkeys(images, PassOn()), images[-1]: None}, {"batch": 3}),
]


async def yield_no_result(_image):
    yield NO_RESULT


#: Functions that say that there is no result. Without receivers, returning nothing says so, too.
DECLINING = [
    (lambda _image: pickle.loads(pickle.dumps(NO_RESULT)), {}),
    (yield_no_result, {}),
    (lambda _images: NO_RESULT, {"batch": 2}),
    (lambda images: dict.fromkeys(images, NO_RESULT), {"batch": 2}),
    *([] if job.get("to") else [(lambda _image: None, {}), (lambda _images: None, {"batch": 2})]),
]


def work_without_return():
    for handle, options in FORGETFUL:
        raises(TypeError, "returned nothing.*NO_RESULT", work_with, handle, **options)


def work_without_results():
    return work_with(lambda image: b"" if image.read() == b"empty" else NO_RESULT)


def work_declining():
    for handle, options in DECLINING:
        sent(b"picture")
        assert work_with(handle, **options) == 1


def work_carelessly():
    def handle(image):
        with contextlib.suppress(HeliographError):
            return image.read()
        return b"placeholder"

    return work_with(handle)


def acknowledge_readable():
    for image in helio.waiting(job["name"]):
        try:
            image.read()
        except HeliographError:
            continue
        helio.acknowledge(image)


def send_parts():
    class Forward(io.BytesIO):
        def seekable(self):
            return False

    class Changing(io.FileIO):
        def read(self, size):
            os.utime(self.name, (0, 0))
            return super().read(size)

    download = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
    for begun in download(f"{job['url']}/whole"), Forward(b"picture"):
        begun.read(2)
        raises(Exception, "open .* again", sent, begun)
    raises(HeliographError, "7 of its 99", sent, download(f"{job['url']}/cut"))
    raises(HeliographError, "changed", sent, Changing(job["path"]))
    sent(download(f"{job['url']}/whole"))


def save_to_one_path():
    path = Path(job["folder"], "cat.jpg")
    path.touch()
    with warnings.catch_warnings(record=True) as caught:
        helio.receive(job["name"], lambda image: image.save(path, overwrite=image.place == 4), forever=False)
    assert [warning.filename for warning in caught] == [__file__]


def save_carelessly():
    def handle(image):
        with contextlib.suppress(OSError):
            image.save(job["path"])

    return helio.receive(job["name"], handle, forever=False)


def save_to_mounts():
    """Needs a mount namespace of its own."""
    shell = functools.partial(subprocess.run, shell=True, check=True)
    os.chdir(job["folder"])
    (image,) = helio.waiting(job["name"])
    shell("mkdir drive other 'the mount' && mount -t tmpfs drive drive && mount --bind drive 'the mount'")
    image.save("the mount/monday/a")
    for change in "umount", "mount --bind other", "mount -t tmpfs drive":
        shell(f"{change} 'the mount'")
        raises(OSError, "mount its drive", image.save, "the mount/monday/b")
        raises(OSError, "mount its drive", work_with, lambda image: image.save("the mount/tuesday/b"))
        assert not os.listdir("the mount")
    shell("mount --bind drive 'the mount' && rm -r drive/monday")
    image.save("the mount/monday/b")


def save():
    os.umask(0o002)
    if job["is_named"]:
        del os.O_TMPFILE  # As on other systems.
    helio.waiting(job["name"])[0].save(job["path"])


async def hang_until_cancelled(_image):
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Event().wait()


def work_with_hung_coroutine():
    return work_with(hang_until_cancelled)


def work_for_ever():
    return helio.work(job["name"], lambda image: image.read(), result_to=job["to"], sender="camera")


def receive_copies():
    def handle(image):
        raise StopIteration(len(pickle.loads(pickle.dumps(image)).read()))

    raises(StopIteration, "100", helio.receive, job["name"], handle, stop=threading.Event())
    assert "aiohttp" not in sys.modules


def history():
    name = job["name"]

    def places(**wanted):
        return [image.place for image in helio.find(name, **wanted)]

    kept = helio.retain(name, time=timedelta(days=7))
    assert (kept.time.days, kept.images, kept.is_default) == (7, 4, False) and helio.retention(name) == kept
    helio.retain_by_default(timedelta(days=1))
    assert helio.reset_retention(name).time == timedelta(days=1)
    raises(TypeError, "timedelta", helio.retain, name, time=7)
    assert places(newest_first=True, labels={"odd": "1"}, sent_by="camera", since=datetime.now() - timedelta(minutes=9)) == [5, 3, 1]
    assert places(modified_since=2000, modified_until=datetime.fromtimestamp(4000, timezone(timedelta(hours=9)))) == [2, 3]
    raises(TypeError, "no filter `label`", places, label={"odd": "1"})
    raises(TypeError, "datetime", places, since="yesterday")
    images = list(helio.find(name))
    assert (images[0].read(), images[0].state) == (b"image 1", "received")
    raises(ValueError, "filter", helio.acknowledge, images[4])

    replay = functools.partial(helio.replay, sender="camera", to=job["to"])
    assert replay(name, dry_run=True, state=["received"]).bytes == 28
    assert [replay(some, key="undo").replayed for some in ([], images[:1], images[:1])] == [0, 1, 1]
    [trace] = helio.where(images[0])
    [forward] = trace.forwards
    assert (trace.receivers[0].state, forward.origin, forward.receivers[0].name) == ("received", "camera", job["to"])
    assert helio.where(trace.image) == helio.where(record=trace.record) == helio.where(receiver=name, place=1) == [trace]
    assert helio.where(path=f"{name}/1.png") == [forward, trace]

    assert (helio.erase(images[0]), helio.where(trace.image)) == (2, [])
    assert (helio.delete_retained(upto=images[2]), helio.delete_waiting(upto=images[4]), places()) == (2, 1, [4])
    receipt = helio.send(b"cat", sender="camera", to=name)
    assert (len(helio.where(receipt)), helio.erase(receipt)) == (1, 1)


def delete_first():
    helio.delete(helio.waiting(job["name"])[0])


def replay_with_gap():
    replay = functools.partial(helio.replay, job["name"], sender="camera", to=job["name"], key="again")

    def interrupt(progress):
        raise InterruptedError(progress)

    with raises(InterruptedError, "replaying") as stopped:
        replay(on_progress=interrupt)
    helio.delete(list(helio.find(job["name"]))[1])
    with raises(MissingError, "1 of 4") as ended:
        replay(resume=stopped.exception.args[0])
    result = ended.exception.replay
    return result.found, result.replayed, result.missing


def main(jobs):
    try:
        say(result=jobs[job["do"]]())
    except HeliographError as error:
        say(status=error.status, error=str(error), is_superseded=isinstance(error, SupersededError))


if __name__ == "__main__":
    main(globals())
