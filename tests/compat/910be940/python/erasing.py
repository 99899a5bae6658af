"""Labels of any type, outcomes by image, and erasing by a filter."""

import os
import subprocess
import sys

from heliograph import Erasure, Heliograph, Image, Output, PassOn, Result

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["erasing-kept", "erasing-missed", "erasing-results", "erasing-crops"]:
    helio.register(name)
helio.register_pool("erasing-pool")

# Values become these texts, in labels and in filters.
values = {"ok": True, "bad": False, "note": None, "whole": 7.0, "tiny": 1e-7, "far": float("inf"), "box": [1, "a"], "lens": {"f no": 2.8}}
texts = {"ok": "true", "bad": "false", "note": "null", "whole": "7", "tiny": "0.0000001", "far": "inf", "box": '[1,"a"]', "lens.f_x0020_no": "2.8"}
helio.send(b"one", sender="python", to=["erasing-kept", "erasing-pool"], name="one.png", labels={"customer": "acme", **values})
helio.send(b"two", sender="python", to=["erasing-kept", "erasing-pool"], name="two.png", labels={"customer": "other"})
(one,) = helio.waiting("erasing-kept", labels=values)
assert one.labels == {"customer": "acme", **texts}
hits = helio.find_everywhere(labels={"customer": "acme"}, newest_first=True)
assert sorted((hit.receiver, hit.place, hit.worker, hit.read()) for hit in hits) == [("erasing-kept", 1, None, b"one"), ("erasing-pool", 1, None, b"one")]


# Outcomes by image, which leave out labels.
def inspect(images: list[Image]) -> dict[Image, object]:
    crop = Output(b"crop", to="erasing-crops", remove_labels=["customer", *texts])
    outcomes = {"one.png": Result(b"ONE", labels={"score": 1.0}, remove_labels="customer", outputs=[crop]), "two.png": PassOn(remove_labels=["customer"])}
    images.reverse()
    return {image: outcomes[image.name] for image in images}


assert helio.work("erasing-pool", inspect, result_to="erasing-results", sender="worker", forever=False, batch=2, batch_wait=0.1) == 2
result, passed = sorted(helio.waiting("erasing-results"), key=lambda image: image.name)
assert (result.read(), result.sender, result.first_sender) == (b"ONE", "worker", "python")
assert result.labels == {**texts, "score": "1", "input": one.image_id}
assert (passed.read(), passed.labels.get("customer")) == (b"two", None)
(output,) = helio.waiting("erasing-crops")
assert output.labels == {"input": one.image_id, "output": "1", "output_of": "erasing-pool"}

# What a new rule has missed.
subprocess.run([os.environ["HELIO"], *"route add erasing-line --label customer=acme --to erasing-missed".split()], check=True, capture_output=True)
assert helio.replay("erasing-kept", sender="operator", to="erasing-missed", key="customer", before_route="erasing-line").replayed == 1
assert [image.name for image in helio.waiting("erasing-missed")] == ["one.png"]

# Erasing.
plan = helio.erase_matching(receiver="erasing-kept", labels={"customer": "acme"}, dry_run=True)
assert (plan.pictures, set(plan.remaining)) == (1, {result.image_id, output.image_id})
steps: list[Erasure] = []
erasure = helio.erase_matching(labels={"customer": "acme"}, derived=True, on_progress=steps.append)
assert (erasure.pictures, erasure.remaining, erasure.kept, erasure.linked, erasure.is_everywhere, erasure.is_done) == (3, (), (), (), True, True)
assert isinstance(erasure.sealed, tuple)
assert steps[-1] == erasure
assert [image.name for image in helio.waiting("erasing-kept")] == ["two.png"]
try:
    helio.erase_matching(labels=None)
except TypeError:
    pass
else:
    raise AssertionError("erasing needs a filter")
