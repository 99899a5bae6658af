"""Uses all that the module of fb2e7839 added: module.py ADDRESS TOKEN, in an empty folder, with the program `helio` in HELIO."""

import os
import subprocess
import sys

from heliograph import Erasure, Heliograph, Image, KeptPlace, Output, PassOn, Result

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["py4-kept", "py4-missed", "py4-results", "py4-crops"]:
    helio.register(name)
helio.register_pool("py4-pool")

# Values become these texts, in labels and in filters.
values = {"ok": True, "bad": False, "note": None, "whole": 7.0, "tiny": 1e-7, "far": float("inf"), "box": [1, "a"], "lens": {"f no": 2.8}}
texts = {"ok": "true", "bad": "false", "note": "null", "whole": "7", "tiny": "0.0000001", "far": "inf", "box": '[1,"a"]', "lens.f_x0020_no": "2.8"}
helio.send(b"one", sender="python", to=["py4-kept", "py4-pool"], name="one.png", labels={"py4": "acme", **values})
helio.send(b"two", sender="python", to=["py4-kept", "py4-pool"], name="two.png", labels={"py4": "other"})
(one,) = helio.waiting("py4-kept", labels=values)
assert one.labels == {"py4": "acme", **texts}
hits = helio.find_everywhere(labels={"py4": "acme"}, newest_first=True)
assert sorted((hit.receiver, hit.place, hit.worker, hit.read()) for hit in hits) == [("py4-kept", 1, None, b"one"), ("py4-pool", 1, None, b"one")]


# Outcomes by image, which leave out labels.
def inspect(images: list[Image]) -> dict[Image, object]:
    crop = Output(b"crop", to="py4-crops", remove_labels=["py4", *texts])
    outcomes = {"one.png": Result(b"ONE", labels={"score": 1.0}, remove_labels="py4", outputs=[crop]), "two.png": PassOn(remove_labels=["py4"])}
    images.reverse()
    return {image: outcomes[image.name] for image in images}


assert helio.work("py4-pool", inspect, result_to="py4-results", sender="worker", forever=False, batch=2, batch_wait=0.1) == 2
result, passed = sorted(helio.waiting("py4-results"), key=lambda image: image.name)
assert (result.read(), result.sender, result.first_sender) == (b"ONE", "worker", "python")
assert result.labels == {**texts, "score": "1", "input": one.image_id}
assert (passed.read(), passed.labels.get("py4")) == (b"two", None)
(output,) = helio.waiting("py4-crops")
assert output.labels == {"input": one.image_id, "output": "1", "output_of": "py4-pool"}

# What a new rule has missed.
subprocess.run([os.environ["HELIO"], *"route add py4-line --label py4=acme --to py4-missed".split()], check=True, capture_output=True)
assert helio.replay("py4-kept", sender="operator", to="py4-missed", key="py4", before_route="py4-line").replayed == 1
assert [image.name for image in helio.waiting("py4-missed")] == ["one.png"]

# Erasing. `None` is no filter.
plan = helio.erase_matching(receiver="py4-kept", labels={"py4": "acme"}, until=None, dry_run=True)
assert (plan.pictures, set(plan.remaining)) == (1, {result.image_id, output.image_id})
steps: list[Erasure] = []
erasure = helio.erase_matching(labels={"py4": "acme"}, derived=True, on_progress=steps.append)
assert (erasure.pictures, erasure.remaining, erasure.kept, erasure.linked, erasure.is_everywhere, erasure.is_done) == (3, (), (), (), True, True)
assert isinstance(erasure.sealed, tuple)
assert steps[-1] == erasure
assert [image.name for image in helio.waiting("py4-kept")] == ["two.png"]
assert KeptPlace("py4-kept", 2) == KeptPlace(name="py4-kept", place=2)
try:
    helio.erase_matching(labels=None)
except TypeError:
    pass
else:
    raise AssertionError("erasing needs a filter")
