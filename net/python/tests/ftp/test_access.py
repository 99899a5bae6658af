"""Who gets in, the server's bounds, and mistakes in its configuration."""

import ftplib
import resource
import socket

import pytest
from harness.checks import until
from server import HASH, PASSWORD, ask, put


def test_only_the_right_password_gets_in(server):
    hashed = server.run("--hash-password", input="100% #own\n").stdout
    server.start(more=f"[camera own]\npassword = {hashed}to = {server.inbox}\n", **server.certificate())
    server.connect().login("own", "100% #own")
    wrong = [(server.connect(), *pair) for pair in (("own", PASSWORD), ("gate", HASH), ("anonymous", ""))]
    for session, user, password in wrong:
        session.sendcmd(f"USER {user}")
        session.putcmd(f"PASS {password}")
    assert [session.getmultiline()[:3] for session, *_ in wrong] == ["530"] * 3
    assert server.log().count("wrong user or password") == 3 and PASSWORD not in server.log()
    assert ask(server.connect(), "STOR a").startswith("530")


def test_tls_can_be_required(server):
    server.start(require_tls="yes", **server.certificate())
    assert ask(server.connect(), "USER gate").startswith("550")
    camera = server.login(has_tls=True)
    assert put(camera, "a", b"secret") == 226
    camera.prot_c()
    assert put(camera, "a", b"open") == 550


def test_data_connections_are_only_with_the_camera(server):
    camera = server.start().login()
    with socket.create_server((server.host, 0)) as third:
        port = third.getsockname()[1]
        assert camera.sock.getsockname()[0] != server.host
        assert ask(camera, f"EPRT |1|{server.host}|{port}|").startswith("501")
        assert ask(camera, f"PORT {server.host.replace('.', ',')},{port >> 8},{port & 255}").startswith("501")
        third.setblocking(False)
        with pytest.raises(BlockingIOError):
            third.accept()
    address = camera.makepasv()
    with socket.create_connection(address, source_address=(server.host, 0)) as other_host:
        assert camera.sendcmd("STOR a").startswith("150") and other_host.recv(1) == b""
    with socket.create_connection(address) as data:
        data.sendall(b"own")
    assert camera.getresp().startswith("226") and server.arrived() == [("a", b"own")]


def test_connections_that_were_left_open_make_room(server):
    server.start(connections_max=40)
    dock = server.login("dock")
    forgotten = [server.login() for _ in range(50)] + [server.connect() for _ in range(30)]
    assert put(server.login(), "a", b"a") == put(dock, "b", b"b") == 226
    assert forgotten[0].getmultiline().startswith("421")
    assert ask(forgotten[49], "NOOP").startswith("200"), "a flood without logins leaves a camera its newest connection"


def test_cameras_that_log_in_together_evict_forgotten_connections_and_not_each_other():
    from heliograph.ftp._admission import Admission, Slot

    admission = Admission(20)
    with socket.socket() as plain:
        slots = [Slot(plain, "10.0.0.9") for _ in range(20)]
    for number, slot in enumerate(slots[:10]):
        slot.camera = f"camera-{number}"
        slot.heard_at -= 60
    assert all(admission.admit(slot) for slot in slots)
    assert [slot.is_evicted for slot in slots] == [True] * 10 + [False] * 10
    for slot in slots:
        admission.release(slot)


def test_connections_at_work_have_a_bound(server):
    server.start(connections_max=4, timeout="60s")
    server.lines[0].state = "cut"
    cameras = [server.login(name) for name in ("gate", "dock")]
    for camera in cameras:
        with camera.transfercmd("STOR a") as data:
            data.sendall(b"a")
    with pytest.raises(ftplib.error_temp, match="421"):
        server.connect()
    server.lines[0].mend()
    assert [camera.getresp()[:3] for camera in cameras] == ["226"] * 2
    assert put(until("room", server.login, despite=ftplib.Error), "a", b"a") == 226


@pytest.mark.parametrize("limit", [resource.RLIMIT_AS, resource.RLIMIT_NOFILE])
def test_lack_of_threads_or_descriptors_refuses_only_new_connections(server, limit):
    camera = server.start().login()
    before = resource.prlimit(server.process.pid, limit)
    resource.prlimit(server.process.pid, limit, (3, before[1]))
    others = [server.enter_context(socket.create_connection((server.host, 2121))) for _ in range(20)]
    server.process.says("is refused: the server lacks|cannot be accepted")
    resource.prlimit(server.process.pid, limit, before)
    for other in others:
        other.close()
    assert put(camera, "a", b"a") == put(server.login(), "b", b"b") == 226


def test_default_is_loopback_and_sigterm_ends_it(server):
    server.start()
    camera = server.login()
    assert "another server" in server.run("--config=ftp.conf").stderr
    server.process.stop()
    assert camera.getmultiline().startswith("421") and camera.sock.recv(1) == b""
    from heliograph.ftp._config import read_config

    file = server.folder / "ftp.conf"
    file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes().replace(b"listen", b"#").replace(b"\n", b"\r\n"))
    assert read_config(file).listen == ("127.0.0.1", 2121)


def test_configuration_is_read_by_its_byte_order_mark(server):
    from heliograph.ftp._config import read_config

    server.configure(more="# Tor für Lkw\n")
    file = server.folder / "ftp.conf"
    clean = read_config(file)
    text = file.read_text().replace("\n", "\r\n")
    for mark, encoding in ("", "utf-8"), ("\ufeff", "utf-8"), ("\ufeff", "utf-16-le"), ("\ufeff", "utf-16-be"):
        file.write_bytes((mark + text).encode(encoding))
        assert read_config(file) == clean, encoding
    file.write_text(text.replace("\n", "\n  ").replace("  to", "\t\t\tto"))
    assert read_config(file) == clean
    for encoding, remedy in ("utf-16-le", "without a byte order mark: save it as UTF-8"), ("latin-1", "in UTF-8"):
        file.write_bytes(text.encode(encoding))
        ended = server.run("--config=ftp.conf")
        assert ended.returncode == 1 and remedy in ended.stderr and "Traceback" not in ended.stderr


def test_values_are_written_as_in_node_toml(server, monkeypatch):
    from heliograph.ftp._config import read_config

    def read(**settings):
        server.configure(**settings)
        return read_config(server.folder / "ftp.conf")

    monkeypatch.setenv("HOME", "/home/anna")
    for written in '"/home/anna/a"', "'/home/anna/a'  # it's large", '"/home/anna/a"# large', "~/a # large", '"~/a"':
        assert str(read(folder=written).folder) == "/home/anna/a", written
    for written, meant in ('"/a #1; b"', "/a #1; b"), ("/a#1", "/a#1"), ("/anna's", "/anna's"):
        assert str(read(folder=written).folder) == meant
    for written in '["http://a", "http://b"]', '"http://a, http://b"', '[\n  "http://a", # first\n  "http://b",\n  ]', "http://a # first\n  http://b":
        assert read(nodes=written).nodes == ("http://a", "http://b"), written
    sizes = {"20GB": 20 << 30, '"1.5G"': 3 << 29, "64 MiB": 64 << 20, "1_000": 1000, ".5k": 512}
    assert {written: read(spool_bytes=written).spool_bytes for written in sizes} == sizes
    times = {"1m30s": 90, '"1h 30m"': 5400, "0.5": 0.5, "250ms": 0.25, "2 days": 172_800, "15": 15}
    assert {written: read(rename_wait=written).rename_wait for written in times} == times
    assert read(temporary_endings="[]").temporary_endings == read(temporary_endings="").temporary_endings == ()


def test_images_in_a_folder_with_quotes_in_its_name_are_not_abandoned(server):
    server.lines[0].state = "cut"
    assert put(server.start(folder="'\"state\"'", spool="yes").login(), "a", b"a") == 226
    server.process.kill()
    server.configure(folder='"state"')
    assert "confirmed images wait in" in server.run("--config=ftp.conf").stderr
    (server.folder / '"state"').rename(server.folder / "state")
    server.lines[0].mend()
    server.restart()
    assert server.arrived(1) == [("a", b"a")]


@pytest.mark.parametrize(
    "settings, remedy",
    [
        ({"spol": "yes"}, "use spool"),
        ({"spool": "/var/spool"}, "`yes` or `no`"),
        ({"nodes": "10.0.0.1:7400"}, "https://"),
        ({"folder": "/disk ; the large one"}, "begins with `#`"),
        ({"folder": '"/disk'}, "closed quotes"),
        ({"folder": "“/disk”"}, "straight quotes"),
        ({"folder": '"D:\\images"'}, "backslash"),
        ({"folder": "$HOME/disk"}, "without variables"),
        ({"spool_bytes": "1,5G"}, "1.5G"),
        ({"timeout": "1m30"}, "1m30s"),
        ({"metrics_file": "key.pem"}, "holds something else"),
        ({"listen": "21"}, "address and a port"),
        ({"key_file": "absent.pem"}, "absent.pem"),
        ({"require_tls": "yes"}, "needs `tls_certificate"),
        ({"tls_certificate": "absent.crt"}, "PEM files"),
        ({"temporary_endings": "*.tmp"}, ".tmp, .part"),
        ({"cameras": []}, "[camera NAME]"),
        ({"cameras": [".."]}, "[camera NAME]"),
        ({"cameras": ["gate", "gate"]}, "already exists"),
        ({"more": "[camera own]\npassword = plain\nto = a\n"}, "--hash-password"),
        ({"more": f"[camera own]\npassword = {HASH}\n"}, "needs `to"),
    ],
)
def test_mistake_is_named_with_its_remedy(server, settings, remedy):
    server.configure(**settings)
    ended = server.run("--config=ftp.conf")
    assert ended.returncode == 1 and remedy in ended.stderr and "Traceback" not in ended.stderr
