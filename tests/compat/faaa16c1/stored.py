"""Loads and uses the values that faaa16c1 pickled in stored/make, at the node that it left: stored.py, in an empty folder, with `helio` in HELIO."""

import os
import pickle
import random
import subprocess
from datetime import datetime, timedelta, timezone
from pathlib import Path

from heliograph import (
    Delivery,
    Erasure,
    Heliograph,
    Image,
    KeptPlace,
    Output,
    PassOn,
    Receipt,
    RejectedError,
    Replay,
    Result,
    Retention,
    Trace,
    spool,
)

STORED = Path(__file__).with_name("stored")
TAKEN = datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc)


def check_alone(values):
    """Each value has the public type of today, and its fields."""
    kinds = {
        "helio": Heliograph,
        "filter": dict,
        "rejected": RejectedError,
        "receipt": Receipt,
        "image": Image,
        "found": Image,
        "output": Output,
        "result": Result,
        "pass_on": PassOn,
        "trace": Trace,
        "retention": Retention,
        "replay": Replay,
        "begun_replay": Replay,
        "erasure": Erasure,
        "refused": spool.RefusedFrame,
    }
    assert {name: type(value) for name, value in values.items()} == kinds
    assert all(repr(value) for value in pickle.loads(pickle.dumps(values)).values())

    receipt, image, found, trace = (values[name] for name in ["receipt", "image", "found", "trace"])
    assert receipt == Receipt(receipt.image, receipt.record, 3, "b1499e0aaacb3bb3")
    assert (image.image_id, image.receiver, image.place, image.first_sender) == (receipt.image, "py-gallery", 1, "py-camera")
    assert (image.safe_path, image.modified, image.labels) == ("day/a.png", TAKEN.timestamp(), {"line": "3"})
    assert (found.image_id, found.receiver, found.state) == (receipt.image, "py-pool", "received")
    assert (trace.image, trace.path, trace.input) == (receipt.image, "day/a.png", None)
    assert [(type(one), one.name, one.state) for one in trace.receivers] == [
        (Delivery, "py-gallery", "waiting"),
        (Delivery, "py-pool", "received"),
    ]
    assert {(type(one), one.name) for one in trace.results} == {(Trace, "crop.png"), (Trace, "mask.png")}

    crop = Output(b"crop", name="crop.png", labels={"kind": "crop"}, content_type="image/png", to=["py-results"], remove_labels="line")
    assert values["output"] == crop
    assert values["result"] == Result(b"mask", "mask.png", {"score": 7}, "image/png", [crop], "line")
    assert values["pass_on"] == PassOn({"verdict": "fail"}, "failed.png", [crop], "line")
    assert str(values["rejected"]) == "blurred"

    assert (values["retention"].time, values["retention"].max_bytes, values["retention"].images) == (timedelta(days=3650), 1 << 20, 1)
    assert (values["replay"].stage, values["replay"].replayed, values["replay"].missing) == ("done", 2, ())
    assert (values["begun_replay"].stage, values["begun_replay"].found, type(values["begun_replay"].next)) == ("replaying", 2, str)
    assert values["erasure"] == Erasure(kept=(KeptPlace("py-ordered", 2),), is_done=True)
    (frame,), refused = spool.refused("spool"), values["refused"]
    assert (refused.file.name, refused.reason, refused.may_have_arrived) == (frame.file.name, frame.reason, False)


def check_at_node(values):
    """The client, its images and the arguments of its calls still work."""
    helio = values["helio"]
    assert [image.name for image in helio.find("py-gallery", **values["filter"])] == ["a.png"]

    # An unpacked node counts as restored, so its inboxes have other ids.
    for image in values["image"], values["found"]:
        image.inbox = next(helio.find(image.receiver)).inbox
    assert values["image"].read() == values["found"].read() == b"one"
    assert [trace.image for trace in helio.where(values["receipt"])] == [values["trace"].image]

    # The same replay sends nothing again.
    replay = helio.replay("py-gallery", sender="py-operator", to="py-again", key="k")
    assert (replay.stage, [image.read() for image in helio.waiting("py-again")]) == ("done", [b"one", b"two"])

    for name in ["result", "pass_on"]:
        helio.send(name.encode(), sender="py-camera", to="py-pool", name=name)
    helio.work("py-pool", lambda image: values[image.name], result_to="py-results", sender="py-model", forever=False)
    made = sorted((image.name, image.read()) for image in helio.waiting("py-results"))
    assert made == [("crop.png", b"crop")] * 3 + [("failed.png", b"pass_on")] + [("mask.png", b"mask")] * 2

    helio.acknowledge(values["image"])
    assert [image.name for image in helio.waiting("py-gallery")] == ["b.png"]


for name in ["cluster", "keys", "files"]:
    subprocess.run(["tar", "--extract", "--gzip", "--no-same-owner", "--file", STORED / f"{name}.tar.gz"], check=True)
for name in ["HELIO_KEY", "HELIO_NODES"]:
    os.environ.pop(name, None)
subprocess.run([os.environ["HELIO"], "keys", "renew", "--dir", "keys"], check=True, stdout=subprocess.DEVNULL)

# The clients have the node's address. This run takes one of its own, which has the same length.
host = "127." + ".".join(str(random.randint(100, 250)) for _ in range(3))
stored = pickle.loads((STORED / "values.pickle").read_bytes().replace(b"127.255.250.161", host.encode()))
check_alone(stored)

flags = f"--id 1 --data node --cores 2 --segment-bytes 1M --key keys/node-1.pem --client {host}:8351 --peer {host}:8352 --http {host}:8353"
with subprocess.Popen([os.environ["HELIO"], "node", "--log", "error", *flags.split()]) as node:
    try:
        check_at_node(stored)
    finally:
        node.kill()
