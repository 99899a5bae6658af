"""Does one job with the Python module, for check.py. The job is a JSON argument, and each line of the output is JSON."""

import gzip
import io
import json
import mmap
import os
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from heliograph import Heliograph, HeliographError, RejectedError, SupersededError, _checksum

job = json.loads(sys.argv[1])
helio = Heliograph(job["addresses"], key_file=job["key_file"], patience=job["patience"])


def say(**facts):
    print(json.dumps(facts), flush=True)


def sent(source):
    receipt = helio.send(source, sender="camera", to=job["name"], key=job.get("key"), **job.get("details", {}))
    return {"image": receipt.image, "bytes": receipt.bytes, "checksum": receipt.checksum, "notes": receipt.notes}


def send():
    return sent(job["path"])


def send_open():
    with open(job["path"], "rb") as file:
        return sent(file)


def waiting():
    images = helio.waiting(job["name"], labels=job.get("labels"))
    if "labels" in job and images:
        try:
            helio.acknowledge(images[-1])
        except ValueError:
            pass
        else:
            raise AssertionError("an image of a filtered list was acknowledged")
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
    pictures = [os.urandom(1 + 5000 * n) for n in range(job["count"])]
    with ThreadPoolExecutor(16) as threads:
        receipts = list(threads.map(sent, pictures))
        assert [receipt["bytes"] for receipt in receipts] == [len(picture) for picture in pictures]
        found = threads.map(lambda image: image.read(), helio.waiting(job["name"]))
        assert sorted(found) == sorted(pictures)


def handle(image):
    say(place=image.place, safe_name=image.safe_name, details=details(image))
    if image.place == job.get("holds"):
        sys.stdin.readline()
    time.sleep(job.get("pause", 0))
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


def receive():
    return helio.receive(job["name"], handle, forever=job["forever"])


def work():
    def reverse(image):
        say(place=image.place, attempt=image.attempt)
        data = image.read()
        if data == b"reject":
            raise RejectedError("no picture")
        if data == b"crash":
            raise ValueError("broken")
        time.sleep(2.5 if data == b"slow" else 0)
        return None if data == b"nothing" else data[::-1]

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


try:
    say(result=globals()[job["do"]]())
except HeliographError as error:
    say(status=error.status, error=str(error), is_superseded=isinstance(error, SupersededError))
