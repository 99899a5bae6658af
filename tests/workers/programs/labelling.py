"""Sends an image for each file in a folder, with the labels in its JSON: labelling.py FOLDER"""

import json
import sys
from os import environ
from pathlib import Path

from heliograph import Heliograph

helio = Heliograph(environ["ADDRESS"], key_file=environ.get("HELIO_KEY"))
for file in Path(sys.argv[1]).iterdir():
    labels = json.loads(file.read_bytes())
    helio.send(b"image", sender=environ["SENDER"], to=environ["INBOX"], name=file.stem, labels=labels)
    assert file.stem in [image.name for image in helio.waiting(environ["INBOX"], labels=labels)]
