"""What the plain and the asyncio program share: the steps of an image, which scenario.py explains, and their options."""

import asyncio
import json
import os
import signal
import sys
from os import environ

from heliograph import Output, PassOn, RejectedError, Result

ADDRESSES = environ["ADDRESSES"].split(",")
CLIENT = {"key_file": environ.get("HELIO_KEY"), "patience": float(environ["PATIENCE"])}
WORK = {"result_to": environ["RESULTS"], "worker": environ.get("WORKER")}
WORK.update({name: int(environ[name.upper()]) for name in ("batch", "prefetch") if name.upper() in environ})
if "BATCH_WAIT_MS" in environ:
    WORK["batch_wait"] = int(environ["BATCH_WAIT_MS"]) / 1000
BAD_RESULTS = {"empty": b"", "huge": bytes(2 << 20), "number": 7}


def begin(image):
    """Notes the call, and returns the image's tag and the steps of this attempt."""
    tag, *steps = (image.name + environ["ALWAYS"]).split(".")
    with open(environ["CALLS"], "a") as calls:
        calls.write(f"{tag} {image.attempt} {os.getpid()}\n")
    return tag, [] if "once" in steps and image.attempt > 1 else steps


def note_batch(images):
    with open(environ["BATCHES"], "a") as batches:
        batches.write(" ".join(image.name.split(".")[0] for image in images) + "\n")


def must_wait(tag, steps):
    return "hang" in steps or "wait" in steps and not os.path.exists(f"go-{tag}")


def facts_of(image):
    told = [image.name, image.path, image.sender, image.first_sender, image.content_type, image.image_id, image.place, image.bytes]
    return [*told, image.checksum, round(image.accepted * 1000), image.attempt, image.modified_ns // 10**9, image.labels]


def emptied(images, way):
    """Takes a batch's list apart, and returns its images in the order in which they were taken."""
    if way.startswith("pad"):
        images += [None] * 3
        if way != "padshift":
            del images[-3:]
        return [image for image in emptied(images, way.removeprefix("pad")) if image]
    if way == "rotate":
        images.append(images[0])
        del images[0]
    if way == "sort":
        images.sort(key=lambda image: image.name, reverse=True)
    return [images.pop(-1 if way in ("pop", "keyed") else 0) for _ in range(len(images))]


def conclude(tag, image, steps, content):
    attempt = image.attempt
    for step in steps:
        if step == "fail":
            raise ValueError("no model")
        if step == "ramble":
            raise ValueError("é" * 3000)
        if step == "reject":
            raise RejectedError("not a cat")
        if step == "panic":
            raise asyncio.CancelledError
        if step == "exit":
            sys.exit(3)
        if step == "crash":
            os.kill(os.getpid(), signal.SIGKILL)
        if step in BAD_RESULTS:
            return BAD_RESULTS[step]
    changes = {}
    if "label" in steps:
        changes["labels"] = {"score": 0.9, "ok": True, "line": "4"}
    if "turn" in steps:
        changes["labels"] = {"turn": f"{image.order_key},{image.begins_key:d},{os.getpid()}"}
    if "told" in steps:
        changes["labels"] = json.loads(content)
    if "unlabel" in steps:
        changes["remove_labels"] = ["line", "absent"]
    if "facts" in steps:
        return json.dumps(facts_of(image)).encode()
    if "mislabel" in steps:
        changes["labels"] = {"no key": "x"}
    if "rename" in steps:
        changes["name"] = f"{tag}.json"
    if "crops" in steps:
        ending = b" of attempt %d" % attempt if "vary" in steps else b""
        changes["outputs"] = [Output(b"crop %d%s" % (number, ending), labels={"kind": "crop"}) for number in (1, 2)]
    if "pass" in steps:
        return PassOn(**changes)
    return Result(b"seen " + content, **changes) if changes else b"seen " + content
