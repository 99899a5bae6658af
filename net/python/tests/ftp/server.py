"""The FTP server as a process, with two cameras, an inbox, and lines to the nodes that a test can cut."""

import contextlib
import ftplib
import io
import os
import random
import secrets
import socket
import ssl
import struct
import subprocess
import sys

from harness.checks import ROOT, TIMEOUT, until
from harness.process import Process
from harness.relay import Line
from heliograph.ftp._passwords import hash_of

PASSWORD = "s3cret pässword"
HASH = hash_of(PASSWORD)
#: FTP_PYTHON names another interpreter for the server, such as Debian's with its own libraries.
COMMAND = [os.environ.get("FTP_PYTHON", sys.executable), "-Bm", "heliograph.ftp"]


class Server(contextlib.ExitStack):
    def __init__(self, cluster, folder):
        super().__init__()
        self.cluster = cluster
        self.folder = folder
        self.inbox = f"n{secrets.token_hex(4)}"
        self.host = "127." + ".".join(str(random.randint(2, 250)) for _ in range(3))
        self.lines = [self.enter_context(Line(url)) for url in cluster.urls]
        self.environment = {**cluster.environment, "PYTHONPATH": str(ROOT / "net/python"), "HOME": str(folder)}
        self.process = None
        cluster.run("register", self.inbox)
        cluster.run("keys", "client", self.inbox, "--send-as=*", "--send-to=n*", "--out", folder / "key.pem")

    def configure(self, cameras=("gate", "dock"), each="", more="", **settings):
        nodes = ", ".join(line.url for line in self.lines)
        settings = {"nodes": nodes, "key_file": "key.pem", "folder": "state", "listen": f"{self.host}:2121", **settings}
        text = "[server]\n" + "".join(f"{key} = {value}\n" for key, value in settings.items())
        text += "".join(f"[camera {name}]\npassword = {HASH}\nto = {self.inbox}\n{each}" for name in cameras)
        (self.folder / "ftp.conf").write_text(text + more)

    def start(self, **settings):
        self.configure(**settings)
        self.restart()
        return self

    def restart(self):
        if self.process:
            self.process.kill()
        said = len(self.log())
        self.process = Process([*COMMAND, "--config=ftp.conf"], self.folder / "ftp.log", self.environment)
        self.callback(self.process.kill)
        self.process.says("listening on", said)

    def log(self):
        return self.process.output() if self.process else ""

    def certificate(self):
        """The settings for TLS."""
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt -subj /CN=ftp"
        command = ["openssl", *request.split(), "-addext", f"subjectAltName=IP:{self.host}"]
        subprocess.run(command, cwd=self.folder, check=True, capture_output=True)
        return {"tls_certificate": "tls.crt", "tls_key": "tls.key"}

    def connect(self, has_tls=False):
        context = has_tls and ssl.create_default_context(cafile=self.folder / "tls.crt")
        session = ftplib.FTP_TLS(context=context) if has_tls else ftplib.FTP()
        self.callback(session.close)
        session.connect(self.host, 2121, TIMEOUT)
        return session

    def login(self, user="gate", has_tls=False):
        session = self.connect(has_tls)
        session.login(user, PASSWORD)
        if has_tls:
            session.prot_p()
        return session

    def files(self, pattern):
        return [file.read_bytes() for file in sorted((self.folder / "state").glob(pattern))]

    def metric(self, name, camera="gate", **labels):
        pairs = "".join(f',{key}="{value}"' for key, value in {"camera": camera, **labels}.items())
        start = f'heliograph_ftp_{name}{{server="{self.host}:2121"{pairs}}} '
        [line] = [line for line in (self.folder / "state/metrics.prom").read_text().splitlines() if line.startswith(start)]
        return int(line.removeprefix(start))

    def run(self, *arguments, **options):
        command = [*COMMAND, *arguments]
        return subprocess.run(command, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT, **options)

    def arrived(self, count=0):
        """The path and the bytes of each image, once there are at least so many."""
        until(f"{count} images", lambda: len(self.cluster.images(self.inbox)) >= count, every=0.05)
        images = self.cluster.images(self.inbox)
        return [(one["path"], self.cluster.request("GET", f"inboxes/{self.inbox}/{one['place']}")) for one in images]


def put(session, name, data, command="STOR", rest=None):
    """The code of the reply."""
    try:
        return int(session.storbinary(f"{command} {name}", io.BytesIO(data), rest=rest)[:3])
    except ftplib.Error as error:
        return int(str(error)[:3])


def ask(session, command):
    """The reply, also if it is a refusal."""
    session.putcmd(command)
    return session.getmultiline()


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()
