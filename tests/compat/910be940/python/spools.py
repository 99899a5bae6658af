"""Spools, their refused frames, and encoded arrays."""

import array
import json
import os
import subprocess
import sys
from datetime import datetime, timezone
from pathlib import Path

from heliograph import Heliograph, HeliographError, SpoolFullError, spool

JPEG = b"\xff\xd8\xff\xe0 frame"
TAKEN = datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc)


class Encoded(array.array):
    """Stands for NumPy's array."""

    @property
    def __array_interface__(self):
        return {"version": 3, "shape": (len(self),), "typestr": "|u1", "data": (self.buffer_info()[0], True)}


def raises(kind, call):
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


def command(*words):
    return subprocess.run([sys.executable, "-B", "-m", "heliograph.spool", *words], capture_output=True).returncode


helio = Heliograph(sys.argv[1], key_file="../program.pem")
helio.register("spool-frames")

# A spool sends in order, sets refused frames aside, and has a bound.
with helio.sending(spool=Path("spool"), spool_bytes=64 << 10) as stream:
    first = stream.send(JPEG + b"1", sender="door", to="spool-frames", labels={"spooled": True})
    unknown = [stream.send(JPEG + name.encode(), sender="door", to="spool-later", name=name) for name in ["a.jpg", "b.jpg"]]
    stream.send(JPEG + b"2", sender="door", to="spool-frames", labels={"spooled": "True"})
    full = raises(SpoolFullError, lambda: stream.send(bytes(128 << 10), sender="door", to="spool-frames"))
    assert isinstance(full, HeliographError)
    receipt = first.result()
    assert raises(HeliographError, unknown[0].result).status == 404
one, two = helio.waiting("spool-frames")
assert (one.image_id, one.read(), two.read()) == (receipt.image, JPEG + b"1", JPEG + b"2")
assert (one.name, one.content_type, one.labels) == ("image.jpg", "image/jpeg", {"spooled": "true"})
assert one.modified is not None

a, b = spool.refused("spool")
assert isinstance(a, spool.RefusedFrame) and isinstance(a.reason, str)
assert (spool.waiting("spool"), a.file.is_file(), a.may_have_arrived, a.read()) == (0, True, False, JPEG + b"a.jpg")
assert command("spool") == command("spool", "--save", "saved") == 0
assert sorted(file.read_bytes() for file in Path("saved").glob("*.jpg")) == [a.read(), b.read()]
assert command("absent") == 1
a.resend()
assert (spool.waiting("spool"), spool.refused("spool")) == (1, [b])
assert command("spool", "--resend") == command("spool", "--resend-all") == 0
helio.register("spool-later")
with helio.sending(spool="spool"):
    pass
assert [image.name for image in helio.waiting("spool-later")] == ["a.jpg", "b.jpg"]

# What `cv2.imencode` returns, or its second half. Raw pixels are refused.
helio.register("spool-encoded")
for encoded in [(True, Encoded("B", JPEG)), Encoded("B", JPEG)]:
    helio.send(encoded, sender="door", to="spool-encoded")
assert [(image.read(), image.content_type) for image in helio.waiting("spool-encoded")] == [(JPEG, "image/jpeg")] * 2
raises(TypeError, lambda: helio.send(Encoded("B", bytes(64)), sender="door", to="spool-encoded"))

# Erasing no more than is expected.
assert raises(HeliographError, lambda: helio.erase_matching(labels={"spooled": True}, at_most=0)).status == 409
erasure = helio.erase_matching(labels={"spooled": True}, at_most=1)
assert (erasure.pictures, erasure.other_spelling) == (1, 1)

with helio.sending(spool="refusing") as stream:
    try:
        stream.send(JPEG, sender="door", to="saved-later", path="day/a.jpg", modified=TAKEN, labels={"line": 3}).result()
    except HeliographError:
        pass

# A refused frame is saved with its time and a sidecar.
(refused,) = spool.refused("refusing")
os.mkdir("kept")
file = refused.save("kept")
assert (file.parent, file.read_bytes(), file.stat().st_mtime) == (Path("kept"), JPEG, TAKEN.timestamp())
sidecar = json.loads(Path(f"{file}.json").read_text())
wanted = {"heliograph": 1, "name": "a.jpg", "path": "day/a.jpg", "labels": {"line": "3"}, "sender": "door", "bytes": len(JPEG)}
assert {name: sidecar[name] for name in wanted} == wanted

# The command restores its details from that.
helio.register("saved-later")
subprocess.run([os.environ["HELIO"], "send", "kept", "--sidecar", "json", "--to", "saved-later"], check=True)
(image,) = helio.waiting("saved-later")
assert (image.read(), image.path, image.modified, image.labels) == (JPEG, "day/a.jpg", TAKEN.timestamp(), {"line": "3"})
