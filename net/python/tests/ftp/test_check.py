"""The check tells whole images from truncated ones, wherever they are cut."""

import io
import os
import random
import struct
import subprocess
import sys
import tempfile
import zlib

import pytest
from harness.checks import ROOT
from heliograph.ftp import _reader, _structure, check
from images import bmp_with_runs, box, pages, riff, shot, tiff, video

THUMBNAIL = shot(9, size=(8, 8))
WHOLE = {
    "jpeg": shot(1),
    "progressive": shot(1, progressive=True),
    "thumbnail": shot(1, exif=b"Exif\0\0" + THUMBNAIL),
    "padded before its end": shot(1)[:-2] + bytes(40) + b"\xff\xd9",
    "several views": pages("MPO"),
    "jpeg of 12 bits": shot(1).replace(b"\xff\xc0\0\x0b\x08", b"\xff\xc1\0\x0b\x0c"),
    "png": shot(1, "PNG"),
    "animation": pages("PNG"),
    "bmp": shot(1, "BMP", (61, 20)),
    "bmp with runs": bmp_with_runs(),
    "tiff": shot(1, "TIFF"),
    "lzw": shot(1, "TIFF", compression="tiff_lzw"),
    "pages": pages("TIFF").rstrip(b"\0"),
    "big-endian": tiff({}, bytes(64), ">"),
    "bigtiff": tiff({}, bytes(64), is_big=True),
    "unknown compression": tiff({259: 60000}, b"whatever"),
}


def flaw_of(data):
    with tempfile.TemporaryFile() as file:
        file.write(data)
        file.flush()
        return check.flaw_of(file)


@pytest.mark.parametrize("name", WHOLE)
def test_whole_image_passes_and_no_cut_does(name):
    whole = WHOLE[name]
    assert flaw_of(whole) is None
    assert flaw_of(whole + bytes(100)) is None
    assert [end for end in range(len(whole)) if not flaw_of(whole[:end])] == []


START = box(b"ftyp", b"heic\0\0\0\0")
CONTAINERS = {
    "mp4": video(1),
    "index first": START + box(b"moov", box(b"trak")) + box(b"mdat", b"frames"),
    "long box": START + box(b"mdat", struct.pack(">Q", 22) + b"frames", length=1) + box(b"moov", box(b"trak")),
    "heic": START + box(b"meta", box(b"iloc")) + box(b"mdat", b"pixels"),
    "heic in one box": START + box(b"meta", box(b"idat", b"pixels")),
    "webp": shot(1, "WEBP"),
    "avi": riff(b"AVI ", b"LIST" + bytes(range(99))),
}


@pytest.mark.parametrize("name", CONTAINERS)
def test_container_is_whole_only_at_the_length_that_it_states(name):
    whole = CONTAINERS[name]
    assert check.verdict_of(io.BytesIO(whole)).is_whole and check.verdict_of(io.BytesIO(whole + bytes(100))).is_whole
    verdicts = {end: check.verdict_of(io.BytesIO(whole[:end])) for end in range(2, len(whole))}
    assert not any(verdict.is_whole for verdict in verdicts.values())
    # That one looks like the file of a recorder that counts its header.
    assert [end for end, verdict in verdicts.items() if not verdict.flaw] == ([len(whole) - 8] if name == "avi" else [])


def test_stream_with_a_placeholder_is_neither_whole_nor_truncated():
    streams = [riff(b"AVI ", b"frames" * 9, length) for length in (0, 36, 0x7FFF_FFFF, 0xFFFF_FFFF)]
    streams += [START + box(b"mdat", b"frames", length=0), video(1, is_fragmented=True)]
    assert {check.verdict_of(io.BytesIO(stream)) for stream in streams} == {check.Verdict()}
    assert check.verdict_of(io.BytesIO(streams[-1] + box(b"mfra", box(b"mfro")))).is_whole
    assert flaw_of(streams[-1][:-1])


def test_video_behind_a_photo_is_followed_and_a_stream_of_frames_proves_nothing():
    photo = shot(1)
    for start in photo, photo + b"\0\0\x30\x0a\x10\0\0\0MotionPhoto_Data":
        whole = start + video(1)
        assert check.verdict_of(io.BytesIO(whole + b"SEFHk\0\0\0" + bytes(range(20)))).is_whole
        assert [end for end in range(len(start) + 8, len(whole)) if not flaw_of(whole[:end])] == []
    assert check.verdict_of(io.BytesIO(photo * 2)).is_whole and check.verdict_of(io.BytesIO(photo * 3)) == check.Verdict()


def test_photographs_pass_and_their_halves_do_not():
    photographs = [path.read_bytes() for path in (ROOT / "tools/images").iterdir() if path.suffix in (".jpg", ".png")]
    assert len(photographs) > 4
    for whole in photographs:
        half = whole[: len(whole) // 2]
        assert flaw_of(whole) is None
        # Windows sets the length of a copy first.
        assert flaw_of(half) and flaw_of(half.ljust(len(whole), b"\0")) and flaw_of(half + whole)


def test_pixels_that_end_too_early_are_found_by_decoding():
    whole = shot(1, "PNG")
    start = whole.index(b"IDAT")
    chunk = whole[start : start + 1000]
    short = whole[: start - 4] + struct.pack(">I", 996) + chunk + struct.pack(">I", zlib.crc32(chunk)) + whole[-12:]
    assert "pixels" in flaw_of(short)
    assert flaw_of(tiff({279: None}, bytes(64))) is None and "pixels" in flaw_of(tiff({279: None}, bytes(60)))
    assert flaw_of(bmp_with_runs(stated=False)) is None and "pixels" in flaw_of(bmp_with_runs(stated=False)[:-12])


def test_decoder_also_reads_a_file_in_memory():
    whole = bmp_with_runs(stated=False)
    assert check.flaw_of(io.BytesIO(whole)) is None and "pixels" in check.flaw_of(io.BytesIO(whole[:-12]))
    assert check.flaw_of(io.BytesIO(tiff({279: None}, bytes(64)))) is None
    assert "pixels" in check.flaw_of(io.BytesIO(tiff({279: None}, bytes(60))))


def test_pngs_and_other_files_never_reach_the_decoder(monkeypatch):
    monkeypatch.setattr(subprocess, "run", None)
    for data in (WHOLE["png"], b"GIF89a", b"%!PS-Adobe-3.0 EPSF-3.0", b"BMW 320i, second shift", b"BMW 320i", b"{}", bytes(100)):
        assert flaw_of(data) is None


def test_image_whose_editor_has_left_an_index_passes():
    views = pages("MPO")
    first = views[: views.index(b"\xff\xd9") + 2]
    assert flaw_of(first[:2] + b"\xff\xfe\0\x08edited" + first[2:]) is None


def test_check_has_bounds(monkeypatch):
    whole = shot(1, "PNG")
    head = b"IHDR" + struct.pack(">II", 13_000, 13_000) + b"\x10\x06\0\0\0"
    assert flaw_of(whole[:12] + head + struct.pack(">I", zlib.crc32(head)) + whole[33:]) is None
    ring = bytearray(tiff({}, bytes(64)))
    ring[-68] = 8
    assert flaw_of(ring) is None
    monkeypatch.setattr(_reader, "_SECONDS_MAX", 0.05)
    assert flaw_of(b"\xff\xd8" + b"\xff\xfe\0\x02" * 2_000_000) is None


def test_damage_raises_nothing_unexpected():
    draws = random.Random(int(os.environ.get("HELIO_SEED", "1")))
    for whole in WHOLE.values():
        for _ in range(300):
            data = bytearray(whole)
            for _ in range(3):
                data[draws.randrange(min(200, len(data)))] = draws.choice([0, 1, 255, draws.randrange(256)])
            if name := _structure.format_of(bytes(data[:18])):
                try:
                    assert _structure.follow(io.BytesIO(data), name) in (True, False)
                except (_reader.TruncatedError, _reader.TooComplexError, _reader.UncheckableError):
                    pass


def test_command_reads_a_file_or_a_pipe(tmp_path):
    def run(**source):
        command = [sys.executable, "-Bm", "heliograph.ftp.check"]
        ended = subprocess.run(command, cwd=ROOT / "net/python", capture_output=True, **source)
        return ended.returncode, b"truncated" in ended.stderr

    for data, expected in ((WHOLE["png"], (0, False)), (WHOLE["png"][:-1], (1, True))):
        (tmp_path / "file").write_bytes(data)
        with open(tmp_path / "file", "rb") as file:
            assert run(stdin=file) == run(input=data) == expected
