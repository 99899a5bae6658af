"""The labels, receivers and calls that the module of 93aacb89 gave: values.py ADDRESS TOKEN."""

import os
import subprocess
import sys

from heliograph import Heliograph, PassOn

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["py3v-review", "py3v-rest", "py3v-results"]:
    helio.register(name)
for words in [
    "register py3v-pool --pool",
    "route add py3v-line --label defect=True --to py3v-review",
    "route add py3v-line --default --to py3v-rest",
]:
    subprocess.run([os.environ["HELIO"], *words.split()], check=True, capture_output=True)

helio.send(b"bad", sender="camera", to="py3v-line", name="bad.png", labels={"defect": True, "line": 3, "score": 0.25})
helio.send(b"good", sender="camera", to="py3v-line", name="good.png", labels={"defect": False, "model": 2.0, "note": None})
[bad] = helio.find("py3v-review", labels={"defect": True})
[good] = helio.find("py3v-rest", labels={"defect": "False", "model": "2.0"})
assert (bad.name, bad.labels["line"], bad.labels["score"], good.name) == ("bad.png", "3", "0.25", "good.png")

calls = []


def model(images):
    names = [image.name for image in images]
    calls.append(len(names))
    images += [images[-1]] * (8 - len(images))
    return [PassOn(labels={"seen": name, "ok": True}) for name in names]


for name in "abc":
    helio.send(name.encode(), sender="camera", to="py3v-pool", name=name)
helio.work("py3v-pool", model, result_to="py3v-results", batch=8, batch_wait=1, forever=False)
results = sorted((image.name, image.labels["seen"], image.labels["ok"]) for image in helio.waiting("py3v-results"))
assert results == [(name, name, "true") for name in "abc"], results
assert sum(calls) == 3, calls
