"""What a camera hears, and what arrives."""

import ftplib
import io
import signal
import socket
import threading

import pytest
from harness.checks import until
from heliograph import spool
from images import shot
from server import ask, put, reset

BMP = shot(1, "BMP")
OTHER = shot(2, "BMP")


def test_each_upload_is_an_image_that_has_arrived_at_its_226(server):
    """The server says 226 and deletes an upload only if a receipt has its length and checksum, or a synced file has its
    bytes.
    """
    camera = server.start().login()
    camera.mkd("day")
    camera.cwd("day")
    sent = [shot(number // 2, kind) for kind in ("JPEG", "BMP", "TIFF", "PNG") for number in range(3)] + [b"ok"]
    for count, data in enumerate(sent, 1):
        assert put(camera, ".current", data) == 226
        assert len(server.cluster.images(server.inbox)) == count
    assert server.arrived() == [("day/.current", data) for data in sent]
    images = server.cluster.images(server.inbox)
    assert [image["content_type"] for image in images[:12:3]] == ["image/jpeg", "image/bmp", "image/tiff", "image/png"]
    assert {image["from"] for image in images} == {"gate"} and all(image["modified"] for image in images)
    assert len({image["image"].split(".")[0] for image in server.cluster.find(server.inbox)}) == 1
    assert server.files("*/incoming/*") == server.files("*/doubts/*") == []


@pytest.mark.parametrize("has_tls", [False, True])
def test_what_cameras_do(server, has_tls):
    camera = server.start(**server.certificate(), passive_ports="50000-50009").login(has_tls=has_tls)
    text = b"BM\r\n\n\r" * 5
    assert {ask(camera, command)[:3] for command in ("OPTS UTF8 ON", "ALLO 1000", "TYPE A N", "TYPE A")} == {"200"}
    for is_passive in (True, False):
        camera.set_pasv(is_passive)
        # With TLS, this closes without its last message.
        with camera.transfercmd("STOR /never/made/../a.txt") as data:
            data.sendall(text)
            data.shutdown(socket.SHUT_WR)
            assert camera.getresp().startswith("226")
    camera.set_pasv(True)
    assert camera.nlst() == ["never"] and camera.size("never/a.txt") == len(text)
    assert [facts["size"] for _, facts in camera.mlsd("never")] == [str(len(text))]
    assert put(camera, "a.bmp", BMP, "STOU") == 226
    camera.encoding = "latin-1"
    assert put(camera, "Müller.bmp", BMP) == 226
    assert put(camera, "a" * 256, BMP) == put(camera, "a\tb", BMP) == 553
    assert ask(camera, "CWD b.jpg").startswith("550")
    first, second, (unique, _), latin = server.arrived()
    assert [first, second, latin] == [("never/a.txt", text)] * 2 + [("M%FCller.bmp", BMP)]
    assert unique.startswith("a-") and unique.endswith(".bmp")


@pytest.mark.parametrize("has_tls", [False, True])
def test_camera_that_reads_nothing_before_it_leaves_loses_no_byte(server, has_tls):
    server.start(**server.certificate())
    videos = [bytes([number]) * 300_000 for number in range(10)]
    for video in videos:
        camera = server.login(has_tls=has_tls)
        with camera.transfercmd("STOR a.mp4") as data:
            data.sendall(video)
        assert [ask(camera, "QUIT")[:3], camera.getmultiline()[:3]] == ["226", "221"]
    assert server.arrived() == [("a.mp4", video) for video in videos]


def test_file_of_a_client_that_dies_is_continued_and_not_sent_in_part(server):
    server.start(each="resume = yes\n")
    for name, whole in (("a.mp4", bytes(range(256)) * 9), ("a.bmp", BMP)):
        camera = server.login()
        with camera.transfercmd(f"STOR {name}") as data:
            data.sendall(whole[:1000])
            until("its bytes", lambda: list(map(len, server.files("gate/incoming/*"))) == [1000], every=0.02)
            server.process.send_signal(signal.SIGSTOP)
            threading.Event().wait(0.1)
        camera.close()
        server.process.send_signal(signal.SIGCONT)
        server.process.says(f"'{name}' is not sent")
        camera = server.login()
        assert put(camera, name, whole[1000:], rest=camera.size(name)) == 226
        assert server.arrived()[-1] == (name, whole)
    assert len(server.arrived()) == 2


def test_retry_after_an_outage_makes_no_duplicate_even_across_a_restart(server):
    camera = server.start(timeout="1s").login()
    for count, name in enumerate(["first.bmp", "later.bmp"]):
        server.lines[0].state = "open"
        assert put(server.login("dock"), "warm.bmp", BMP) == 226
        server.lines[0].state = "deaf"
        assert put(camera, name, BMP) == put(camera, name, BMP) == 451
        assert ask(camera, f"SIZE {name}").startswith("550")
        assert server.arrived(4 * count + 2)[-1] == (name, BMP)
        server.lines[0].mend()
        if count:
            server.restart()
            camera = server.login()
        assert [put(camera, name, data) for data in (OTHER, BMP, BMP)] == [226] * 3
        assert server.arrived()[4 * count + 1 :] == [(name, BMP), (name, OTHER), (name, BMP)]


def test_camera_that_hung_up_before_its_answer_may_repeat_its_upload(server):
    camera = server.start().login()
    server.lines[0].state = "cut"
    with camera.transfercmd("STOR a.bmp") as data:
        data.sendall(BMP)
    until("it is under way", lambda: server.files("gate/doubts/*"), every=0.02)
    camera.close()
    server.lines[0].mend()
    server.process.says("is accepted|is spooled")
    assert put(server.login(), "a.bmp", BMP) == 226
    assert server.arrived() == [("a.bmp", BMP)]


def test_refusals_of_the_cluster_are_not_confirmed_and_hold_up_no_other_camera(server):
    late = f"{server.inbox}-late"
    server.start(timeout="1s", more=f"  {late}\n")
    dock = server.login("dock")
    assert put(dock, "a.bmp", BMP) == 451 and "unknown receiver" in server.log()
    assert put(server.login(), "large", bytes(2 << 20)) == 552
    server.cluster.run("register", late, "--max-images=1")
    assert put(dock, "a.bmp", BMP) == 226
    with dock.transfercmd("STOR b.bmp") as data:
        data.sendall(OTHER)
    with server.login().transfercmd("STOR slow.bmp") as slow:
        slow.sendall(BMP[:100])
        assert put(server.login(), "c.bmp", BMP) == 226
    assert dock.getmultiline().startswith("451")
    server.cluster.run("register", late, "--max-images=9")
    assert put(dock, "b.bmp", OTHER) == 226
    assert [path for path, _ in server.arrived()] == ["a.bmp", "c.bmp", "b.bmp"]


def test_uploads_on_several_connections_keep_the_order_of_their_ends(server):
    server.start()
    server.lines[0].state = "cut"
    cameras = [server.login() for _ in range(6)]
    for number, camera in enumerate(cameras):
        with camera.transfercmd(f"STOR {number}") as data:
            data.sendall(b"result")
            data.shutdown(socket.SHUT_WR)
            assert data.recv(1) == b""
        threading.Event().wait(0.2)
    server.lines[0].mend()
    assert [camera.getresp()[:3] for camera in cameras] == ["226"] * 6
    assert [path for path, _ in server.arrived()] == list("012345")


def test_truncated_pictures_are_kept_within_a_limit(server):
    """The server deletes an unfinished upload only if it was never confirmed, and newer ones fill `unfinished_bytes`.
    """
    camera = server.start(unfinished_bytes="5000", more="check = no\n").login()
    halves = [shot(1, kind)[:2000] for kind in ("JPEG", "BMP", "TIFF", "PNG")]
    assert [put(camera, "current", data) for data in (b"", *halves)] == [451] * 5
    assert sorted(server.files("gate/unfinished/*")) == sorted(halves[2:])
    assert server.log().count("is truncated") == 4
    assert put(server.login("dock"), "odd.jpg", halves[0]) == 226
    assert server.arrived() == [("odd.jpg", halves[0])]


@pytest.mark.parametrize("has_tls", [False, True])
def test_upload_that_is_reset_aborted_or_too_large_is_not_sent(server, has_tls):
    camera = server.start(each="resume = yes\n", image_bytes_max="100K", **server.certificate()).login(has_tls=has_tls)

    def begin(name, data):
        connection = camera.transfercmd(f"STOR {name}")
        connection.sendall(data)
        until("its bytes", lambda: server.files("gate/incoming/*") == [data], every=0.02)
        return connection

    reset(begin("a.raw", b"no format"))
    assert camera.getmultiline().startswith("426") and camera.size("a.raw") == 9
    reset(begin("a.bmp", BMP[:-1]))
    assert camera.getmultiline().startswith("426")
    with begin("b.raw", b"no format"):
        assert ask(camera, "ABOR").startswith("426") and camera.getresp().startswith("226")
    with camera.transfercmd("STOR large.raw") as data, pytest.raises(OSError):
        while True:
            data.sendall(bytes(50_000))
    assert camera.getmultiline().startswith("552")
    assert put(camera, "last.raw", b"whole") == 226
    assert server.arrived() == [("last.raw", b"whole")]


def test_only_the_last_unfinished_upload_is_continued_at_its_length(server):
    """A client may skip its file if it sees the size. So the server shows one only if this connection heard 226 for the
    file, or if the upload broke off and is not a whole image.
    """
    first = server.start(each="resume = yes\n").login()
    second = server.login()
    dock = server.login("dock")
    assert put(first, "a.bmp", BMP[:1000]) == 451
    assert ask(first, "SIZE a.bmp").startswith("550"), "lftp would take its truncated file for delivered"
    assert ask(dock, "SIZE a.bmp").startswith("550") and put(dock, "a.bmp", BMP[1000:], "APPE") == 554
    assert put(second, "a.bmp", BMP[999:], rest=999) == put(second, "a.bmp", BMP[1001:], rest=1001) == 554
    assert put(second, "a.bmp", BMP[1000:2000], rest=1000) == 451
    assert put(second, "a.bmp", BMP[2000:], "APPE") == 226
    assert second.size("a.bmp") == first.size("a.bmp") == len(BMP) and dock.nlst() == []
    assert put(second, "a.bmp", b"more", "APPE") == put(second, "a.bmp", b"more", rest=len(BMP)) == 554

    # An earlier upload breaks off after a later one of its name has finished.
    with first.transfercmd("STOR b.bmp") as stalled:
        stalled.sendall(BMP[:1000])
        assert put(second, "b.bmp", OTHER) == 226
    assert first.getmultiline().startswith("451") and put(first, "b.bmp", OTHER[1000:], rest=1000) == 554

    assert put(first, "c.bmp", BMP[:1000]) == put(first, "c.bmp", OTHER, "APPE") == 451
    assert ask(first, "SIZE c.bmp").startswith("550")
    assert server.arrived() == [("a.bmp", BMP), ("b.bmp", OTHER)]


def test_nothing_is_resumed_by_default(server):
    camera = server.start().login()
    with camera.transfercmd("STOR current.bmp") as data:
        data.sendall(BMP[:1000])
        until("its bytes", lambda: server.files("gate/incoming/*") == [BMP[:1000]], every=0.02)
        reset(data)
    assert camera.getmultiline().startswith("426") and ask(camera, "SIZE current.bmp").startswith("550")
    assert put(camera, "current.bmp", OTHER[1000:], rest=1000) == put(camera, "current.bmp", OTHER[1000:], "APPE") == 554
    assert server.log().count("resume = yes") == 2
    assert put(camera, "current.bmp", OTHER, "APPE") == put(camera, "current.bmp", BMP, rest=0) == 226
    assert server.arrived() == [("current.bmp", OTHER), ("current.bmp", BMP)]


def test_connections_of_one_camera_see_each_others_uploads(server):
    first = server.start().login()
    assert put(first, "day/a.bmp", BMP) == put(first, "day/b.bmp.partial", OTHER) == 226
    first.quit()
    second = server.login()
    assert second.size("day/a.bmp") == len(BMP) and second.nlst("day") == ["a.bmp", "b.bmp.partial"]
    assert ask(second, "MLST day/notes.txt").startswith("550") and server.login("dock").nlst("day") == []
    second.rename("day/b.bmp.partial", "day/b.bmp")
    assert server.login().size("day/b.bmp") == len(OTHER)
    assert server.arrived(2) == [("day/a.bmp", BMP), ("day/b.bmp", OTHER)]


def test_temporary_name_is_sent_at_its_rename_and_takes_its_place_then(server):
    camera = server.start(temporary_endings=".TMP, ~", timeout="1s").login()
    assert put(camera, "a.tmp", BMP) == put(camera, "b.bmp", OTHER) == 226
    assert put(camera, "half.tmp", BMP[:1000]) == 451 and ask(camera, "RNFR half.tmp").startswith("550")
    assert ask(server.login("dock"), "RNFR a.tmp").startswith("550")
    camera.rename("a.tmp", "a~")
    server.restart()
    camera = server.login()
    server.lines[0].state = "cut"
    camera.delete("a.bmp")
    camera.rename("a~", "day/a.bmp")
    assert put(camera, "c.bmp", OTHER) == 451
    server.lines[0].mend()
    until("it is taken", lambda: put(camera, "c.bmp", OTHER) == 226)
    camera.rename("c.bmp", "d.bmp")
    assert server.arrived() == [("b.bmp", OTHER), ("day/a.bmp", BMP), ("c.bmp", OTHER)]
    assert "temporary_endings" in server.log()


def test_temporary_name_without_a_rename_is_sent_once_whatever_follows(server):
    camera = server.start(rename_wait="1h").login()
    images = [shot(number) for number in range(3)]
    assert put(camera, "a.tmp", images[0]) == 226
    camera.delete("a.tmp")
    assert put(camera, "a.tmp", images[1]) == 226
    camera.rename("a.tmp", "a.jpg")
    assert ask(camera, "RNFR a.tmp").startswith("550")
    assert put(camera, "b.part", images[2]) == 226
    server.arrived(1)
    server.start(cameras=["dock"])
    assert "add [camera gate]" in server.log()
    server.start(rename_wait="200ms").arrived(3)
    server.restart()
    camera = server.login()
    camera.rename("b.part", "b.jpg")
    assert put(camera, "last.jpg", images[0]) == 226
    expected = [("a.jpg", 1), ("a.tmp", 0), ("b.part", 2), ("last.jpg", 0)]
    assert server.arrived() == [(path, images[number]) for path, number in expected]


def test_spool_confirms_during_an_outage_until_it_is_full(server):
    server.lines[0].state = "cut"
    camera = server.start(spool="yes", spool_bytes="24K").login()
    assert [put(camera, "a.bmp", data) for data in (BMP, OTHER, BMP, OTHER)] == [226, 226, 226, 451]
    assert put(camera, "a.tmp", BMP) == 451 and "spool_bytes" in server.log()
    assert put(server.login("dock"), "other.bmp", BMP[:1000]) == 451
    assert spool.waiting(server.folder / "state/gate/spool") == 3
    server.start(spool="no")
    server.lines[0].mend()
    assert put(server.login(), "a.bmp", OTHER) == 226
    assert server.arrived() == [("a.bmp", data) for data in (BMP, OTHER, BMP, OTHER)]


def test_full_disk_confirms_nothing(server):
    camera = server.start(spool="yes").login()
    for name, partial in (("a.bmp", "spool/spool.partial"), ("a.tmp", "held/partial")):
        (server.folder / "state/gate" / partial).symlink_to("/dev/full")
        assert put(camera, name, BMP) == 451
    camera.voidcmd("NOOP")  # An upload is deleted after its reply.
    (server.folder / "state/gate/incoming").rmdir()
    assert put(camera, "a.bmp", BMP) == 452 and server.arrived() == []


def test_camera_can_download_nothing(server):
    camera = server.start().login()
    assert put(camera, "a.bmp", BMP) == 226
    for name in ("a.bmp", "../ftp.conf", str(server.folder / "ftp.conf")):
        with pytest.raises(ftplib.error_perm, match="550"):
            camera.retrbinary(f"RETR {name}", io.BytesIO().write)
    assert ask(camera, f"SIZE {server.folder}/ftp.conf").startswith("550")
    assert camera.nlst(str(server.folder)) == camera.nlst("../dock") == []
