"""Uses all that the module of faaa16c1 added: module.py ADDRESS TOKEN, in an empty folder."""

import json
import os
import subprocess
import sys
from datetime import datetime, timezone
from pathlib import Path

from heliograph import Heliograph, HeliographError, spool

JPEG = b"\xff\xd8\xff\xe0 frame"
TAKEN = datetime(2026, 3, 1, 12, 30, tzinfo=timezone.utc)

helio = Heliograph(sys.argv[1], key_file="../program.pem")

with helio.sending(spool="spool") as stream:
    try:
        stream.send(JPEG, sender="door", to="py6-later", path="day/a.jpg", modified=TAKEN, labels={"line": 3}).result()
    except HeliographError:
        pass

# A refused frame is saved with its time and a sidecar.
(refused,) = spool.refused("spool")
os.mkdir("saved")
file = refused.save("saved")
assert (file.parent, file.read_bytes(), file.stat().st_mtime) == (Path("saved"), JPEG, TAKEN.timestamp())
sidecar = json.loads(Path(f"{file}.json").read_text())
wanted = {"heliograph": 1, "name": "a.jpg", "path": "day/a.jpg", "labels": {"line": "3"}, "sender": "door", "bytes": len(JPEG)}
assert {name: sidecar[name] for name in wanted} == wanted

# The command restores its details from that.
helio.register("py6-later")
subprocess.run([os.environ["HELIO"], "send", "saved", "--sidecar", "json", "--to", "py6-later"], check=True)
(image,) = helio.waiting("py6-later")
assert (image.read(), image.path, image.modified, image.labels) == (JPEG, "day/a.jpg", TAKEN.timestamp(), {"line": "3"})
