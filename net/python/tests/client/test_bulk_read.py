"""The images of one answer are found however its bytes arrive, and with few reads."""

from types import SimpleNamespace

import pytest
from heliograph import HeliographError
from heliograph._receiving.bulk_read import BulkAnswer
from heliograph._shared.checksum import crc64
from heliograph._transport.blocking import Blocking, run


class Arriving:
    """An answer that gives at most `step` bytes at a time."""

    def __init__(self, contents, step, missing_bytes=0):
        whole = b"".join(len(data).to_bytes(4, "big") + data for data in contents)
        self.rest = whole[: len(whole) - missing_bytes]
        self.step = step
        self.reads = 0

    async def piece(self, bytes_max):
        self.reads += 1
        piece = self.rest[: min(bytes_max, self.step)]
        self.rest = self.rest[len(piece) :]
        return piece

    def fails(self, what):
        return HeliographError(0, what)


def take(bulk, data):
    return run(bulk.take(SimpleNamespace(place=1, bytes=len(data), checksum=f"{crc64(data):016x}")))


def test_small_images_that_have_arrived_share_a_read():
    contents = [bytes([number]) * 4092 for number in range(64)]
    answer = Arriving(contents, 1 << 20)
    bulk = BulkAnswer(Blocking(), answer)
    assert [take(bulk, data) for data in contents] == contents
    assert answer.reads == 4


@pytest.mark.parametrize("step", [1, 3, 4, 9, 5000, 1 << 20])
def test_images_are_found_wherever_the_pieces_end(step):
    contents = [b"first", b"", bytes(range(256)) * 300, b"last"]
    bulk = BulkAnswer(Blocking(), Arriving(contents, step))
    assert [take(bulk, data) for data in contents] == [data or None for data in contents]


def test_image_does_not_wait_for_the_next_one():
    answer = Arriving([b"first", b"second"], 1 << 20, missing_bytes=1)
    bulk = BulkAnswer(Blocking(), answer)
    assert (take(bulk, b"first"), answer.reads) == (b"first", 1)
    with pytest.raises(HeliographError, match="only a part"):
        take(bulk, b"second")
