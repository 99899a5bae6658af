"""Ordered pools, and a receiver that stands by."""

import sys
import threading

from heliograph import NO_RESULT, Heliograph, PassOn, RejectedError

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["py-tracked", "py-standby"]:
    helio.register(name)

# A standby waits at its start, so this one begins first.
stop = threading.Event()
taken = []


def take(image):
    taken.append(image.read())
    stop.set()


standby = threading.Thread(target=lambda: helio.receive("py-standby", take, standby=True, stop=stop), daemon=True)
standby.start()
receipt = helio.send(b"one", sender="python", to="py-standby")

helio.register_pool("py-track", order_by="origin", stops_key=True)
for frame in ["a1", "b1", "a2", "b2", "a3", "b3"]:
    helio.send(frame.encode(), sender=frame[0], to="py-track", name=frame)
previous = {}


def measure(image):
    if image.name == "b2":
        raise RejectedError("blurred")
    before = "unknown" if image.begins_key else previous[image.order_key]
    previous[image.order_key] = image.name
    return NO_RESULT if image.name == "a2" else PassOn(labels={"before": before})


assert helio.work("py-track", measure, result_to="py-tracked", forever=False) == 4
results = sorted((image.name, image.labels["before"]) for image in helio.waiting("py-tracked"))
assert results == [("a1", "unknown"), ("a3", "a2"), ("b1", "unknown")], results
assert previous == {"a": "a3", "b": "b1"}
assert [image.name for image in helio.waiting("py-track")] == ["b2", "b3"]

standby.join()
assert taken == [b"one"]
