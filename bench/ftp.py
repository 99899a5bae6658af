"""Cameras upload JPEGs, PNGs and BMPs to the FTP server, and in turns to a pyftpdlib that only writes and syncs files.

    cargo build --release && PYTHONPATH=net/python python3 bench/ftp.py

It needs pyftpdlib and Pillow, and starts its own cluster, with keys, on loopback.
"""

# Cameras, server and nodes share the CPUs, which also encrypt and store each copy, so on a small machine they are the
# limit. Compare PyPI's libraries with Debian's, which lack `awscrt` and leave the checksums to Python.

from __future__ import annotations

import argparse
import contextlib
import ftplib
import io
import os
import random
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from PIL import Image  # type: ignore[import-not-found, unused-ignore]

_START_SECONDS = 60
_PHOTOGRAPH = Path(__file__).absolute().parents[1] / "tools/images/retina.jpg"
#: At these sizes each file has about 1 MiB.
_FORMATS = {"JPEG": (2448, 2048), "PNG": (800, 600), "BMP": (680, 512)}
#: As ours, it has a thread for each connection, and syncs a file and its name before it says 226. It takes any passive
#: port: in a range, its threads collide.
_PLAIN = """
import logging, os, sys
from pyftpdlib import authorizers, handlers, servers
class Data(handlers.DTPHandler):
    ac_in_buffer_size = 256 << 10
    def close(self):
        if self.file_obj and not self.file_obj.closed:
            self.file_obj.flush()
            os.fsync(self.file_obj.fileno())
            os.fsync(folder)
        super().close()
logging.basicConfig(level=logging.WARNING)
os.mkdir("plain")
folder = os.open("plain", os.O_RDONLY)
handlers.FTPHandler.dtp_handler = Data
handlers.FTPHandler.authorizer = authorizers.DummyAuthorizer()
for name in sys.argv[2:]:
    handlers.FTPHandler.authorizer.add_user(name, "password", "plain", "w")
servers.ThreadedFTPServer((sys.argv[1], 2122), handlers.FTPHandler).serve_forever()
"""


@contextlib.contextmanager
def _running(command: Sequence[object], host: str, port: int) -> Iterator[int]:
    """Gives its pid, once it listens."""
    with open(f"{host}-{port}.log", "w+") as log:
        process = subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)
        try:
            until = time.monotonic() + _START_SECONDS
            while not _listens(host, port):
                if process.poll() is not None or time.monotonic() > until:
                    sys.exit(f"a server did not start: {Path(log.name).read_text()}")
                time.sleep(0.1)
            yield process.pid
        finally:
            process.kill()
            process.wait()


def _listens(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def _picture(name: str) -> bytes:
    """A photograph with the noise of a sensor."""
    size = _FORMATS[name]
    noise = Image.merge("RGB", [Image.effect_noise(size, 64) for _ in range(3)])
    file = io.BytesIO()
    Image.blend(Image.open(_PHOTOGRAPH).resize(size), noise, 0.1).save(file, name, quality=90)
    return file.getvalue()


def _rate(host: str, port: int, cameras: list[str], picture: bytes, seconds: float) -> float:
    """Confirmed uploads a second. Any other answer ends the run."""

    def film(session: ftplib.FTP) -> int:
        count = 0
        with session:
            while time.monotonic() < began + seconds:
                session.storbinary(f"STOR {id(session)}-{count}", io.BytesIO(picture), len(picture))
                count += 1
        return count

    sessions = [ftplib.FTP(timeout=_START_SECONDS) for _ in cameras]
    for session, name in zip(sessions, cameras):
        session.connect(host, port)
        session.login(name, "password")
    began = time.monotonic()
    with ThreadPoolExecutor(len(cameras)) as threads:
        return sum(threads.map(film, sessions)) / (time.monotonic() - began)


def _cpu_seconds(pid: int) -> float:
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])) / 100


def _spread(values: list[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def _measure(options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    def helio(words: str) -> None:
        subprocess.run([options.helio, *words.split()], check=True, stdout=subprocess.DEVNULL)

    hosts = [f"127.{os.getpid() % 250 + 2}.{random.randint(2, 250)}.{number + 1}" for number in range(options.nodes)]
    os.environ["HELIO_NODES"] = ",".join(f"{host}:7400" for host in hosts)
    helio(f"keys init --nodes {options.nodes}")
    members = [f"--member={number}={host}:7400,{host}:7500" for number, host in enumerate(hosts, 1)]
    for number, host in enumerate(hosts, 1):
        flags = f"--id={number} --data=node-{number} --key=heliograph-keys/node-{number}.pem --cores=1"
        flags += f" --client={host}:7400 --peer={host}:7500 --http={host}:7480"
        stack.enter_context(_running([options.helio, "node", "--volatile-data", *flags.split(), *members], host, 7480))
    os.environ["HELIO_KEY"] = "heliograph-keys/admin.pem"
    helio(f"register archive --timeout {_START_SECONDS}")
    helio("keys client cameras --send-as * --send-to archive")

    cameras = [f"camera-{number}" for number in range(options.cameras)]
    module = [sys.executable, "-m", "heliograph.ftp"]
    hashed = subprocess.run([*module, "--hash-password"], input="password", text=True, stdout=subprocess.PIPE).stdout
    config = f"[server]\nnodes = {','.join(f'https://{host}:7480' for host in hosts)}\nkey_file = cameras.pem\n"
    config += f"folder = ftp\nlisten = {hosts[0]}:2121\npassive_ports = 50000-50099\n"
    config += "".join(f"[camera {name}]\npassword = {hashed}to = archive\n" for name in cameras)
    Path("ftp.conf").write_text(config)
    pid = stack.enter_context(_running([*module, "--config=ftp.conf"], hosts[0], 2121))
    stack.enter_context(_running([sys.executable, "-c", _PLAIN, hosts[0], *cameras], hosts[0], 2122))

    print(f"{options.cameras} cameras, {options.nodes} nodes; medians of {options.turns} turns, with their ranges")
    print("| format | KiB | uploads a second | plain pyftpdlib | ratio | server's CPU for each |")
    for name in _FORMATS:
        picture = _picture(name)
        ours = []
        plain = []
        cpu_before = _cpu_seconds(pid)
        for _ in range(options.turns):
            ours.append(_rate(hosts[0], 2121, cameras, picture, options.seconds))
            plain.append(_rate(hosts[0], 2122, cameras, picture, options.seconds))
            for file in Path("plain").iterdir():
                file.unlink()
        cpu_ms = 1000 * (_cpu_seconds(pid) - cpu_before) / (sum(ours) * options.seconds)
        ratio = _spread([one / other for one, other in zip(ours, plain)], 2)
        print(f"| {name} | {len(picture) >> 10} | {_spread(ours, 0)} | {_spread(plain, 0)} | {ratio} | {cpu_ms:.1f} ms |")
    peak_kib = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]
    print(f"The server had at most {int(peak_kib) >> 10} MiB of memory.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--helio", type=os.path.abspath, default="target/release/helio")
    parser.add_argument("--dir", help="a directory on the disk to use")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--cameras", type=int, default=20)
    parser.add_argument("--seconds", type=float, default=3, help="of each turn")
    parser.add_argument("--turns", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.dir) as folder, contextlib.ExitStack() as stack:
        home = os.path.abspath(folder)
        # The programs run in that folder, and this script's own must not hide a module.
        os.environ["PYTHONPATH"] = os.pathsep.join(os.path.abspath(path) for path in sys.path[1:])
        os.environ.update(XDG_CONFIG_HOME=home, XDG_STATE_HOME=home)
        os.environ.pop("HELIO_KEY", None)
        os.chdir(home)
        _measure(options, stack)


if __name__ == "__main__":
    main()
