"""Work that a small upload does without."""

import socket
from unittest import mock

import pytest
from heliograph.ftp._admission import Slot
from heliograph.ftp._uploads import Upload


@pytest.fixture
def connected():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as camera:
        with listener.accept()[0] as accepted:
            slot = Slot(accepted, "127.0.0.1")
            yield camera, slot
            slot.close()


def test_wait_for_a_hang_up_wakes_only_at_its_end(connected):
    camera, slot = connected
    camera.sendall(b"NOOP\r\n")
    with mock.patch.object(slot, "_state", wraps=slot._state) as state:
        assert slot.stays_open(0.1)
    assert state.call_count <= 2


def test_hang_up_behind_unread_commands_ends_the_wait(connected):
    camera, slot = connected
    camera.sendall(b"QUIT\r\n")
    is_open = slot._state

    def hang_up_after_looking():
        state = is_open()
        camera.close()
        return state

    with mock.patch.object(slot, "_state", hang_up_after_looking):
        assert not slot.stays_open(3600)


def test_eviction_is_no_hang_up_and_does_not_spin(connected):
    _, slot = connected
    slot.evict()
    with mock.patch.object(slot, "_state", wraps=slot._state) as state:
        assert slot.stays_open(0.1)
    assert state.call_count <= 52


@pytest.mark.parametrize("earlier, length, is_from_disk", [(b"", 4096, False), (b"", 100_000, True), (b"start", 4096, True)])
def test_only_a_large_or_continued_upload_is_read_back(tmp_path, earlier, length, is_from_disk):
    file = tmp_path / "upload"
    file.write_bytes(earlier)
    upload = Upload("a.raw", file, 1 << 20)
    for byte in b"a", b"b":
        upload.write(memoryview(byte * (length // 2)))
    upload.close()
    with upload.open() as opened:
        assert opened.read() == file.read_bytes() == earlier + b"a" * (length // 2) + b"b" * (length // 2)
        assert hasattr(opened, "raw") == is_from_disk
