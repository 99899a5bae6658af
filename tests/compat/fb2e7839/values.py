"""The labels, receivers and calls that the module of fb2e7839 gave: values.py ADDRESS TOKEN."""

import os
import subprocess
import sys

from heliograph import Heliograph, PassOn

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["py4v-review", "py4v-rest", "py4v-results"]:
    helio.register(name)
for words in [
    "register py4v-pool --pool",
    "route add py4v-line --label defect=true --to py4v-review",
    "route add py4v-line --default --to py4v-rest",
]:
    subprocess.run([os.environ["HELIO"], *words.split()], check=True, capture_output=True)

helio.send(b"bad", sender="camera", to="py4v-line", name="bad.png", labels={"defect": True, "line": 3, "score": 0.25})
helio.send(b"good", sender="camera", to="py4v-line", name="good.png", labels={"defect": False, "model": 2.0, "note": None})
[bad] = helio.find("py4v-review", labels={"defect": True})
[good] = helio.find("py4v-rest", labels={"defect": "false", "model": "2"})
assert (bad.name, bad.labels["line"], bad.labels["score"], good.name) == ("bad.png", "3", "0.25", "good.png")
assert good.labels == {"defect": "false", "model": "2", "note": "null"}

calls = []


def model(images):
    names = [image.name for image in images]
    calls.append(len(names))
    while images:
        images.pop(0)
    return [PassOn(labels={"seen": name, "ok": True}) for name in names]


for name in "abc":
    helio.send(name.encode(), sender="camera", to="py4v-pool", name=name)
helio.work("py4v-pool", model, result_to="py4v-results", batch=8, batch_wait=1, forever=False)
results = sorted((image.name, image.labels["seen"], image.labels["ok"]) for image in helio.waiting("py4v-results"))
assert results == [(name, name, "true") for name in "abc"], results
assert sum(calls) == 3, calls
