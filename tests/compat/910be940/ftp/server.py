"""The FTP server with every setting of its file, its replies, probe and metrics, and the check for truncated pictures."""

import base64
import ftplib
import io
import os
import socket
import ssl
import subprocess
import sys
import time
from pathlib import Path

from heliograph import Heliograph

PNG = base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR42mNoAAAAggCB2kUIOwAAAABJRU5ErkJggg==")
PYTHON = [sys.executable, "-B", "-m"]
PROBE = [*PYTHON, "heliograph.ftp", "--config", "hall.conf", "--probe"]
METRICS = """connections held_up last_upload_timestamp_seconds refusals_total spool_bytes spool_files spool_limit_bytes
spool_oldest_timestamp_seconds spool_refused_files uploads_total""".split()
CONFIG = """
[server]
nodes = {nodes}, {nodes}
key_file = ../program.pem
folder = cameras
listen = 127.0.0.1:{port}
passive_ports = 50000-50099
passive_address = 127.0.0.1
tls_certificate = keys/gateway-cameras.example.pem
tls_key = keys/gateway-cameras.example.pem
require_tls = no
timeout = 60s
spool = no
spool_bytes = 1G
temporary_endings = .tmp, .upload
rename_wait = 60s
image_bytes_max = 1M
unfinished_bytes = 256M
connections_max = 256
metrics_file = metrics.prom

[camera gate]
password = {password}
to = ftp-archive, ftp-too

[camera yard]
password = {password}
to = ftp-yard
spool = yes
check = no
resume = yes
"""


def log_in(ftp: ftplib.FTP, camera: str) -> ftplib.FTP:
    while True:
        try:
            ftp.connect("127.0.0.1", port)
            break
        except ConnectionRefusedError:
            assert server.poll() is None
            time.sleep(0.1)
    ftp.login(camera, "secret")
    return ftp


def upload(ftp: ftplib.FTP, name: str, data: bytes) -> int:
    try:
        return int(ftp.storbinary(f"STOR {name}", io.BytesIO(data))[:3])
    except ftplib.Error as error:
        return int(str(error)[:3])


def use_server() -> None:
    with log_in(ftplib.FTP(), "gate") as ftp:
        assert [upload(ftp, "day/a.png", PNG), upload(ftp, "day/a.png", PNG), upload(ftp, "cut.png", PNG[:-20])] == [226, 226, 451]
        assert upload(ftp, "b.png.upload", PNG) == 226
        ftp.rename("b.png.upload", "b.png")
        ftp.set_pasv(False)
        assert upload(ftp, "active.png", PNG) == 226
    assert [file.read_bytes() for file in Path("cameras/gate/unfinished").iterdir()] == [PNG[:-20]]
    for name in ["ftp-archive", "ftp-too"]:
        images = [(image.sender, image.path, image.read()) for image in helio.waiting(name)]
        assert images == [("gate", path, PNG) for path in ["day/a.png", "day/a.png", "b.png", "active.png"]], images

    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.check_hostname = False
    trust.verify_mode = ssl.CERT_NONE
    secure = ftplib.FTP_TLS(context=trust)
    with log_in(secure, "yard"):
        secure.prot_p()
        assert upload(secure, "cut.png", PNG[:-20]) == 226
    while not (spooled := helio.waiting("ftp-yard")):
        time.sleep(0.1)
    assert [image.read() for image in spooled] == [PNG[:-20]]

    assert subprocess.run(PROBE).returncode == 0
    while not (os.path.exists("metrics.prom") and all(f"heliograph_ftp_{name}{{" in Path("metrics.prom").read_text() for name in METRICS)):
        time.sleep(0.1)


for data, code in (PNG, 0), (PNG[:-20], 1):
    Path("checked").write_bytes(data)
    with open("checked", "rb") as file:
        assert subprocess.run([*PYTHON, "heliograph.ftp.check"], stdin=file).returncode == code

helio = Heliograph(sys.argv[1], key_file="../program.pem")
for name in ["ftp-archive", "ftp-too", "ftp-yard"]:
    helio.register(name)
for words in ["init", "gateway cameras.example"]:
    subprocess.run([os.environ["HELIO"], "keys", *words.split(), "--dir", "keys"], check=True, capture_output=True)
with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]
password = subprocess.check_output([*PYTHON, "heliograph.ftp", "--hash-password"], input="secret\n", text=True).strip()
Path("hall.conf").write_text(CONFIG.format(nodes=sys.argv[1], port=port, password=password))
with subprocess.Popen([*PYTHON, "heliograph.ftp", "--config", "hall.conf", "--verbose"], stderr=subprocess.DEVNULL) as server:
    try:
        use_server()
    finally:
        server.kill()
assert subprocess.run(PROBE, capture_output=True).returncode != 0
