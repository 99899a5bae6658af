"""The texts of labels in routes and filters, and batches whose list the function changes."""

import os
import subprocess
import sys

from heliograph import Heliograph, PassOn

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["labels-review", "labels-rest", "labels-results"]:
    helio.register(name)
for words in [
    "register labels-pool --pool",
    "route add labels-line --label defect=true --to labels-review",
    "route add labels-line --default --to labels-rest",
]:
    subprocess.run([os.environ["HELIO"], *words.split()], check=True, capture_output=True)

helio.send(b"bad", sender="camera", to="labels-line", name="bad.png", labels={"defect": True, "line": 3, "score": 0.25})
helio.send(b"good", sender="camera", to="labels-line", name="good.png", labels={"defect": False, "model": 2.0, "note": None})
[bad] = helio.find("labels-review", labels={"defect": True})
[good] = helio.find("labels-rest", labels={"defect": "false", "model": "2"})
assert (bad.name, bad.labels["line"], bad.labels["score"], good.name) == ("bad.png", "3", "0.25", "good.png")
assert good.labels == {"defect": "false", "model": "2", "note": "null"}

calls = []


def model(images):
    calls.append(len(images))
    images += [images[-1]] * (8 - len(images))
    return {image: PassOn(labels={"seen": image.name, "ok": True}) for image in images}


for name in "abc":
    helio.send(name.encode(), sender="camera", to="labels-pool", name=name)
helio.work("labels-pool", model, result_to="labels-results", batch=8, batch_wait=1, forever=False)
results = sorted((image.name, image.labels["seen"], image.labels["ok"]) for image in helio.waiting("labels-results"))
assert results == [(name, name, "true") for name in "abc"], results
assert sum(calls) == 3, calls
