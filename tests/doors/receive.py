"""Receives images with the Python module, and checks that each came once and in order.
receive.py NAME COUNT ADDRESS...   (KEY_FILE in the environment names a key file)"""

import os
import sys

from heliograph import Heliograph

name, count, *addresses = sys.argv[1:]
expected = 1


def handle(image):
    global expected
    found = image.read().decode()
    assert found == f"image {expected}", f"{found} instead of image {expected}"
    expected += 1


received = Heliograph(addresses, key_file=os.environ.get("KEY_FILE")).receive(name, handle, forever=False)
assert received == int(count), f"{received} of {count} images"
print(f"Python: {received} images, each once and in order")
