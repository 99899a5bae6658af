"""The name is registered anew while the Python module receives for it: the new inbox must lose nothing.
anew.py ADDRESS COMMAND...   (that unregisters `anew`; KEY_FILE in the environment names a key file)"""

import os
import subprocess
import sys

from heliograph import Heliograph, HeliographError

address, *unregister = sys.argv[1:]
helio = Heliograph(address, key_file=os.environ.get("KEY_FILE"))


def fill():
    helio.register("anew")
    helio.send(b"picture", sender="camera", to="anew")


def handle(_image):
    subprocess.run(unregister, check=True, capture_output=True)
    fill()


fill()
try:
    helio.receive("anew", handle, forever=False)
except HeliographError as error:
    assert error.status == 409, error
assert helio.receive("anew", lambda _image: None, forever=False) == 1, "an image was acknowledged that nobody saw"
