"""The audit of the tracking line finds what is out of order, repeated, changed or missing."""

import pytest
from frames import Frame, faults, missing

SENT = [Frame("north", 2), Frame("north", 3), Frame("south", 4), Frame("north", 5)]
# The result of 2; two outputs and the result of 3; the results of 4 and 5.
CONTENTS = [product.content() for frame in SENT for product in frame.products()]


def at_places(order):
    return [(place, CONTENTS[index]) for place, index in enumerate(order, 1)]


@pytest.mark.parametrize(("order", "expected"), [
    ([0, 1, 2, 3, 4, 5], []),
    ([4, 0, 1, 2, 3, 5], []),
    ([0, 1, 2, 5, 4, 3], ["OUT OF ORDER: the result of north-0003-cropped.raw follows the result of north-0005.raw"]),
    ([0, 2, 1, 3, 4, 5], ["OUT OF ORDER: the crop1 of north-0003-cropped.raw follows the crop2 of north-0003-cropped.raw"]),
    ([0, 1, 2, 3, 4, 4, 5], ["TWICE: the result of south-0004.raw came again at place 6"]),
])
def test_only_other_cameras_may_overtake(order, expected):
    assert faults(SENT, at_places(order)) == expected


def test_two_receivers_may_have_one_place_but_not_with_other_bytes():
    assert faults(SENT, [(1, CONTENTS[0]), (1, CONTENTS[0])]) == []
    assert faults(SENT, [(1, CONTENTS[0]), (1, CONTENTS[1])]) == ["CHANGED: place 1 came with two contents"]
    assert faults(SENT, [(1, CONTENTS[0][1:])]) == ["CHANGED: no worker has made the bytes at place 1"]


def test_each_output_is_owed():
    assert list(map(str, missing(SENT, at_places([0, 1, 3, 4, 5])))) == ["the crop2 of north-0003-cropped.raw"]
