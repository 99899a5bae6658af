"""A user's program for the Python module: module.py URLS send|receive|work|relay INBOX FOLDER [HANDLER]

A handler that runs to its end has saved the image, or returned it as a result. KEY_FILE names the key, if one is needed.
"""

import asyncio
import itertools
import os
import sys
import time
import uuid
from pathlib import Path

from heliograph import Heliograph

urls, role, inbox, folder = sys.argv[1:5]
calls = itertools.count(1)


def save(image):
    image.save(f"{folder}/{uuid.uuid4()}.jpg")


def plain(image):
    return image.read() if role == "relay" else save(image)


def gated(image):
    result = plain(image)
    while os.path.exists("gate"):
        time.sleep(0.1)
    return result


def flaky(image):
    if next(calls) % 3 == 0:
        raise OSError("the database is away")
    return plain(image)


async def coroutine(image):
    await asyncio.sleep(0.1)
    return plain(image)


def wrapped_coroutine(image):
    return coroutine(image)


def generator(image):
    yield
    save(image)


async def async_generator(image):
    yield
    save(image)


helio = Heliograph(urls.split(","), key_file=os.environ.get("KEY_FILE"))
if role == "send":
    for path in sorted(Path(folder).iterdir()):
        helio.send(path, sender="script", to=inbox)
        path.unlink()
elif role == "receive":
    helio.receive(inbox, globals()[sys.argv[5]])
else:
    helio.work(inbox, globals()[sys.argv[5]], result_to="second" if role == "relay" else None)
