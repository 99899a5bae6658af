"""The plain Python worker and receiver."""

import signal
import threading
import time
from os import environ
from pathlib import Path

from heliograph import Heliograph
from steps import ADDRESSES, CLIENT, WORK, begin, conclude, emptied, must_wait, note_batch


def prepare(image):
    return None if ".lazy" in image.name else image.read(), *begin(image)


def handle(image, prepared=None):
    content, tag, steps = prepared or prepare(image)
    while must_wait(tag, steps):
        time.sleep(0.2)
    return conclude(tag, image, steps, content or image.read())


def handle_batch(images):
    note_batch(images)
    if "TAKING" in environ:
        images = emptied(images, environ["TAKING"])
    outcomes = {}
    for image, prepared in [(image, prepare(image)) for image in images]:
        try:
            if ".short" not in image.name:
                outcomes[image] = handle(image, prepared)
        except Exception as error:
            outcomes[image] = error
    return outcomes


HANDLE = handle_batch if "batch" in WORK else handle


def store(image):
    handle(image)
    Path(f"received/{image.place}-{image.name}").write_bytes(image.read())


def work():
    helio.work(environ["INBOX"], HANDLE, stop=stop, **WORK)


stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
helio = Heliograph(ADDRESSES, **CLIENT)
if environ["ROLE"] == "receive":
    helio.receive(environ["INBOX"], store, stop=stop, standby="STANDBY" in environ)
else:
    others = [threading.Thread(target=work, daemon=True) for _ in range(int(environ["JOBS"]) - 1)]
    for thread in others:
        thread.start()
    work()
    for thread in others:
        thread.join()
