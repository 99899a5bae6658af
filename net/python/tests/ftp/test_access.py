"""Who gets in, the server's bounds, and mistakes in its configuration."""

import ftplib
import socket
import subprocess

import pytest
from harness.checks import until
from server import COMMAND, HASH, PASSWORD, ask, put


def run(server, *arguments, **options):
    command = [*COMMAND, *arguments]
    return subprocess.run(command, cwd=server.folder, env=server.environment, capture_output=True, text=True, **options)


def test_only_the_right_password_gets_in(server):
    hashed = run(server, "--hash-password", input="100% #own\n").stdout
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
    with socket.create_connection(camera.makepasv(), source_address=(server.host, 0)):
        assert camera.getmultiline().startswith("425")


def test_connections_have_bounds(server):
    server.start(connections_max=40)
    cameras = [server.login() for _ in range(16)]
    with pytest.raises(ftplib.error_perm, match="too many"):
        server.login()
    assert put(server.login("dock"), "a", b"a") == 226
    with pytest.raises(ftplib.error_temp, match="421"):
        for _ in range(3):
            server.connect()
    for camera in cameras[:4]:
        camera.close()
    assert put(until("room", server.login, despite=ftplib.Error), "a", b"a") == 226


def test_default_is_loopback_and_sigterm_ends_it(server):
    server.start()
    camera = server.login()
    assert "another server" in run(server, "--config=ftp.conf").stderr
    server.process.stop()
    assert camera.sock.recv(1) == b""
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
    for encoding, remedy in ("utf-16-le", "without a byte order mark: save it as UTF-8"), ("latin-1", "in UTF-8"):
        file.write_bytes(text.encode(encoding))
        ended = run(server, "--config=ftp.conf", timeout=60)
        assert ended.returncode == 1 and remedy in ended.stderr and "Traceback" not in ended.stderr


@pytest.mark.parametrize(
    "settings, remedy",
    [
        ({"spol": "yes"}, "use spool"),
        ({"spool": "/var/spool"}, "`yes` or `no`"),
        ({"nodes": "10.0.0.1:7400"}, "https://"),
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
    ended = run(server, "--config=ftp.conf", timeout=60)
    assert ended.returncode == 1 and remedy in ended.stderr and "Traceback" not in ended.stderr
