"""Streams, retention, finding, replaying and deleting, and workers with outputs."""

import sys
import threading
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

from heliograph import (
    Delivery,
    Filter,
    Heliograph,
    MissingError,
    Output,
    PassOn,
    Pending,
    RejectedError,
    Replay,
    Result,
    Retention,
    SendStream,
    Trace,
)

moment = datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc)
helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["history-kept", "history-again", "history-results", "history-crops"]:
    helio.register(name)

# Retention.
helio.retain_by_default(timedelta(days=1))
retention = helio.retain("history-kept", time=timedelta(days=7), max_bytes=1 << 20)
assert isinstance(retention, Retention)
assert (retention.time, retention.max_bytes, retention.is_default) == (timedelta(days=7), 1 << 20, False)
assert (retention.images, retention.bytes, retention.oldest) == (0, 0, None)

# A stream.
route = {"sender": "python", "to": "history-kept"}
with helio.sending() as stream:
    assert isinstance(stream, SendStream)
    pending = stream.send(b"one", **route, key="history", path="history/a.png", modified=moment, content_type="image/png", labels={"line": "3"})
    for word in ["two", "three", "four"]:
        stream.send(word.encode(), **route, name=word)
assert isinstance(pending, Pending)
assert pending.done()
receipt = pending.result()

# A receiver that is stopped, and a file that is replaced.
stop = threading.Event()


def store(image):
    image.save("newest", overwrite=True)
    if image.name == "four":
        stop.set()


assert helio.receive("history-kept", store, stop=stop) == 4
assert Path("newest").read_bytes() == b"four"

# Finding.
wanted = Filter(since=moment, until=time.time() + 3600, modified_since=moment, modified_until=moment + timedelta(days=1))
wanted.update(sent_by="python", origin="python", path="history/*", content_type="image/*", labels={"line": "3"}, state=["received"])
(found,) = helio.find("history-kept", **wanted)
assert (found.read(), found.state, found.origin, found.is_erased) == (b"one", "received", None, False)
fourth, third, second, first = helio.find("history-kept", newest_first=True)
assert helio.retention("history-kept").images == 4

# Replaying.
order = {"sender": "operator", "to": ["history-again"]}
assert helio.replay("history-kept", **order, dry_run=True, state="received").found == 4
steps = []
replay = helio.replay("history-kept", **order, key="history-all", on_progress=steps.append)
assert isinstance(replay, Replay)
assert (replay.stage, replay.found, replay.bytes, replay.replayed, list(replay.missing), replay.next) == ("done", 4, 15, 4, [], None)
assert helio.replay("history-kept", **order, key="history-all", resume=steps[0]).replayed == 4
forwards = helio.waiting("history-again")
assert [(image.sender, image.origin) for image in forwards] == [("operator", "python")] * 4

# Where an image is.
(trace,) = helio.where(receipt)
assert isinstance(trace, Trace)
assert (trace.image, trace.record, trace.bytes, trace.checksum) == (receipt.image, receipt.record, 3, receipt.checksum)
assert (trace.sender, trace.origin, trace.name, trace.path, trace.labels) == ("python", None, "a.png", "history/a.png", {"line": "3"})
assert (trace.accepted, trace.is_damaged, trace.is_erased) == (first.accepted, False, False)
assert (trace.input, trace.results, len(trace.forwards)) == (None, (), 1)
(delivery,) = trace.receivers
assert isinstance(delivery, Delivery)
assert (delivery.name, delivery.inbox, delivery.place, delivery.state) == ("history-kept", first.inbox, 1, "received")
assert (delivery.attempts, delivery.worker, delivery.reason) == (0, "", "")
assert delivery.since
for traces in [helio.where(receipt.image), helio.where(first), helio.where(record=receipt.record), helio.where(receiver="history-kept", place=1)]:
    assert traces[0].image == receipt.image
assert len(helio.where(path="history/a.png")) == 2

# Deleting.
assert helio.erase(second) == 1
assert helio.waiting("history-again")[1].is_erased
try:
    helio.replay([second, third], **order, key="history-some")
    raise AssertionError("an erased image was replayed")
except MissingError as error:
    assert (error.status, list(error.replay.missing)) == (410, [2])
helio.delete(fourth)
assert helio.delete_retained(upto=third) == 2
assert helio.delete_waiting(upto=helio.waiting("history-again")[-1]) == 5
assert helio.reset_retention("history-kept").is_default

# Workers with batches, labels and outputs.
helio.register_pool("history-pool")
for word in ["new", "same", "bad"]:
    helio.send(word.encode(), sender="python", to="history-pool", name=word)
crop = Output(b"crop", name="crop.png", labels={"part": 1}, content_type="image/png", to="history-crops")
outcomes = {
    "new": Result(b"NEW", name="new.txt", labels={"score": 0.5}, content_type="text/plain", outputs=[crop]),
    "same": PassOn(labels={"score": "1"}, name="same.png", outputs=[]),
    "bad": RejectedError("blurred"),
}
working = {"result_to": "history-results", "forever": False, "worker": "gpu-1", "stop": threading.Event(), "prefetch": 8}
assert helio.work("history-pool", lambda images: {image: outcomes[image.name] for image in images}, **working, batch=3, batch_wait=0.1) == 2
results = sorted((image.name, image.read(), image.labels["score"], image.origin) for image in helio.waiting("history-results"))
assert results == [("new.txt", b"NEW", "0.5", "python"), ("same.png", b"same", "1", "python")]
assert [(image.name, image.labels["output"]) for image in helio.waiting("history-crops")] == [("crop.png", "1")]
