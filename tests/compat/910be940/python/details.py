"""Paths, times and labels, a receiver that is superseded, and pools."""

import sys
import threading
from datetime import datetime, timezone
from pathlib import Path

from heliograph import Heliograph, HeliographError, RejectedError, SupersededError

address = sys.argv[1]
moment = datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc)


def error_of(call):
    try:
        call()
    except Exception as error:
        return error
    return None


Heliograph(address.replace("http:", "https:"), key_file=Path("../program.pem")).register("py-results")
helio = Heliograph(address, key_file="../program.pem")
helio.register("py-details")

# Paths, times, types and labels.
route = {"sender": "python", "to": "py-details"}
receipt = helio.send(b"one", **route, path="trip/a.png", modified=moment, content_type="image/png", labels={"line": "3"})
assert (receipt.bytes, list(receipt.notes)) == (3, [])
helio.send(b"two", **route, path=Path("trip/b.png"), modified=1.5)
assert helio.send(b"three", **route, name="n" * 300).notes
first, second, third = helio.waiting("py-details")
assert (first.name, first.path, first.safe_path, first.content_type) == ("a.png", "trip/a.png", "trip/a.png", "image/png")
assert (first.labels, first.attempt) == ({"line": "3"}, 0)
assert (first.modified, second.modified_ns) == (moment.timestamp(), 1_500_000_000)
assert (third.path, third.modified, third.labels) == (None, None, {})
first.save(first.safe_path, keep_time=True)
assert Path("trip/a.png").stat().st_mtime == moment.timestamp()
(found,) = helio.waiting("py-details", labels={"line": "3"})
assert found.id == first.id
assert isinstance(error_of(lambda: helio.acknowledge(found)), ValueError)

# A newer receiver ends an older one.
has_begun = threading.Event()
ends = []
older = threading.Thread(target=lambda: ends.append(error_of(lambda: helio.receive("py-details", lambda _: has_begun.set()))))
older.start()
has_begun.wait()
while older.is_alive():
    helio.receive("py-details", lambda _: None, forever=False)
    older.join(1)
assert isinstance(ends[0], SupersededError)
assert isinstance(ends[0], HeliographError)

# Pools.
helio.register_pool("py-pool", max_images=10, max_bytes=1000, drops_oldest=False, keep_for_ms=3_600_000)
helio.register_pool(name="py-pool", attempts=2, retry_after_ms=1, lease_ms=60_000, attempt_time_ms=120_000)
assert isinstance(error_of(lambda: helio.register_pool("py-pool", colour=1)), TypeError)
for word in ["good", "again", "bad"]:
    helio.send(word.encode(), sender="python", to="py-pool", name=word, labels={"line": "3"})


def shout(image):
    if image.name == "bad":
        raise RejectedError("blurred")
    if image.name == "again" and image.attempt == 1:
        raise OSError("busy")
    return image.read().upper()


assert helio.work(name="py-pool", handle=shout, result_to=["py-results"], sender="worker", forever=False) == 2
results = helio.waiting("py-results")
assert [(image.read(), image.sender, image.labels["line"]) for image in results] == [(b"GOOD", "worker", "3"), (b"AGAIN", "worker", "3")]
assert results[0].labels["input"]
helio.send(b"last", sender="python", to="py-pool")
assert helio.work("py-pool", lambda image: image.save("last"), forever=False) == 1
assert [(image.name, image.attempt) for image in helio.waiting("py-pool")] == [("bad", 1)]
