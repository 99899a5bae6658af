"""Sending, listing, saving and receiving."""

import io
import sys
import threading
import time
from pathlib import Path

from heliograph import Heliograph, HeliographError, Image, Receipt

address, token = sys.argv[1:]
small, large = b"a small picture", bytes(range(251)) * 9000
Path("cat.png").write_bytes(large)


def status_of(call):
    try:
        call()
    except HeliographError as error:
        assert str(error)
        return error.status
    return None


def send(image, **more):
    return helio.send(image, sender="python", **{"to": "python", **more})


Heliograph()
assert status_of(lambda: Heliograph(address, patience=1).register("python")) == 401

helio = Heliograph(addresses=[address, address + "/"], token=token, patience=60.0)
assert helio.register("python") is None
helio.register(name="python-too")
receipt = send("cat.png")
assert isinstance(receipt, Receipt)
assert isinstance(receipt.image, str)
assert receipt.record > 0
assert receipt.bytes == len(large)
assert send(Path("cat.png"), key="python") == send(Path("cat.png"), key="python")
send(small, to=["python", "python-too"], name="my cat (1).png")
send(io.BytesIO(small))
with open("cat.png", "rb") as file:
    send(file, name="open.png")
assert status_of(lambda: send(small, to="nobody")) == 404
assert status_of(lambda: send(small, key="python")) == 422

images = helio.waiting("python")
assert [image.name for image in images] == ["cat.png", "cat.png", "my cat (1).png", "image", "open.png"]
first = images[0]
assert isinstance(first, Image)
assert (first.receiver, first.place, first.sender, first.bytes) == ("python", 1, "python", len(large))
assert (first.checksum, first.is_damaged, first.id) == (receipt.checksum, False, f"{first.inbox}-1")
assert abs(first.accepted - time.time()) < 3600
assert images[2].safe_name == "my cat (1).png"
assert first.read() == b"".join(first.pieces()) == large
first.save("pictures/below/1.png")
images[2].save(path=Path("pictures/3.png"))
assert Path("pictures/below/1.png").read_bytes() == large
assert Path("pictures/3.png").read_bytes() == small
assert [image.place for image in helio.waiting("python", after=images[2])] == [4, 5]
helio.acknowledge(image=first)
assert helio.waiting("python")[0].place == 2

# A handler's own error ends `receive`, and its image stays.
taken = []


def take_two(image):
    if len(taken) == 2:
        raise KeyError(image.place)
    taken.append(image.read())


try:
    helio.receive("python", take_two)
except KeyError as error:
    taken.append(error.args[0])
assert taken == [large, small, 4]
assert helio.receive(name="python", handle=lambda image: taken.append(image.read()), forever=False) == 2
assert taken[3:] == [small, large]
assert helio.waiting("python") == []

# Without `forever=False` it waits for what is sent later.
later = threading.Timer(0.3, lambda: Heliograph(address, token=token).send(small, sender="python", to="python"))
later.start()
try:
    helio.receive("python", lambda image: sys.exit(image.place))
except SystemExit as end:
    taken.append(end.code)
later.join()
assert taken[-1] == 6
