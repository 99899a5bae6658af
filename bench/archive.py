"""Measures an archive on MinIO: its speed beside `rclone copy`, the bytes that a search reads, and peak memory.

    micromamba create -y -p target/conda/minio -c conda-forge minio-server
    cargo build --release --workspace --bin helio --example made_up_index
    python3 bench/archive.py --dir .

Three nodes and a MinIO with one drive run on loopback, without TLS. It needs rclone and 5 GB of disk. HELIO names another
program, with examples/made_up_index beside it.

`helio archive` drains a pool, and `rclone copy` uploads the same files with 4 and with 24 transfers. They alternate, and the
medians count, with the faster rclone. The index then gets made-up rows from the real writer. Searches look for one serial, and
for one path, which scans all rows; a relay counts the bytes of the store's answers. Memory is a process's peak resident size.
"""

# `pytest tests/archive -k uplink -s` prints the share of a slow uplink that the images' bytes take.

from __future__ import annotations

import argparse
import contextlib
import json
import os
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any, NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).with_name("peers")))

from servers import Failure, Servers, find, free_ports, start_helio  # noqa: E402

IMAGE_BYTES = 256 << 10
#: The rows of an index file: as an archiver writes it, and after the largest merge.
BATCH_ROWS = 128
MERGED_ROWS = 125_000
ARCHIVE = "s3://bench/rows"


class Run(NamedTuple):
    output: str
    seconds: float
    peak_mib: int


class Meter:
    """Another address of the store, which counts the bytes of its answers."""

    def __init__(self, port: int) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.sizes: list[int] = []
        threading.Thread(target=self.accept, args=(port,), daemon=True).start()

    def accept(self, port: int) -> None:
        while True:
            client, _ = self.listener.accept()
            store = socket.create_connection(("127.0.0.1", port))
            threading.Thread(target=self.copy, args=(client, store, []), daemon=True).start()
            threading.Thread(target=self.copy, args=(store, client, self.sizes), daemon=True).start()

    @staticmethod
    def copy(source: socket.socket, target: socket.socket, sizes: list[int]) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := source.recv(256 << 10):
                sizes.append(len(piece))
                target.sendall(piece)
            target.shutdown(socket.SHUT_WR)


class Bench:
    """Three nodes, a store and a folder of images."""

    def __init__(self, servers: Servers, images: int) -> None:
        self.servers = servers
        self.images = images
        self.erased = 0
        self.helio = find(os.environ.get("HELIO", "target/release/helio"))
        self.writer = find(str(self.helio.parent / "examples/made_up_index"))
        self.rclone = find("rclone")
        minio = find(os.environ.get("MINIO", "target/conda/minio/bin/minio"))
        start_helio(servers, self.helio)
        [self.port] = free_ports(1)
        password = os.urandom(16).hex()
        servers.environment = {
            "HOME": str(servers.folder),
            "HELIO_NODES": servers.addresses(),
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}",
            "AWS_ACCESS_KEY_ID": "bench",
            "AWS_SECRET_ACCESS_KEY": password,
            "AWS_EC2_METADATA_DISABLED": "true",
            "RCLONE_S3_PROVIDER": "Minio",
            "RCLONE_S3_ENDPOINT": f"http://127.0.0.1:{self.port}",
            "RCLONE_S3_ACCESS_KEY_ID": "bench",
            "RCLONE_S3_SECRET_ACCESS_KEY": password,
            "RCLONE_QUIET": "true",
        }
        settings = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_ROOT_USER": "bench", "MINIO_ROOT_PASSWORD": password}
        servers.spawn(minio, "server", "--quiet", f"--address=127.0.0.1:{self.port}", "store", **settings)
        servers.wait_until(lambda: servers.succeeds(self.rclone, "mkdir", ":s3:bench"))
        self.run(self.helio, "register", "records", "--pool")
        (servers.folder / "card").mkdir()
        for number in range(images):
            (servers.folder / f"card/{number}.jpg").write_bytes(os.urandom(IMAGE_BYTES))

    def run(self, *command: str | Path, **settings: str) -> Run:
        folder = self.servers.folder
        began = time.perf_counter()
        with open(folder / "printed", "w") as printed, open(folder / "output", "a") as log:
            environment = self.servers.environment | settings
            child = subprocess.Popen(command, cwd=folder, env=environment, stdout=printed, stderr=log, start_new_session=True)
        self.servers.processes.append(child)
        _, child.returncode, usage = os.wait4(child.pid, 0)
        self.servers.processes.pop()
        if child.returncode != 0:
            raise self.servers.failure(f"{' '.join(map(str, command))} failed")
        return Run((folder / "printed").read_text(), time.perf_counter() - began, usage.ru_maxrss >> 10)

    def archive(self, address: str) -> Run:
        self.run(self.helio, "send", "card", "--to=records", "--labels-from-path={serial}.jpg")
        self.run(self.helio, "archive", "--create", address)
        os.sync()
        run = self.run(self.helio, "archive", "records", "--to", address, "--json")
        if json.loads(run.output)["images"] != self.images:
            raise Failure(f"expected {self.images} images: {run.output}")
        return run

    def copy(self, address: str, *flags: str) -> Run:
        os.sync()
        return self.run(self.rclone, "copy", "card", address, *flags)

    def compare(self, rounds: int) -> None:
        runs: dict[str, list[Run]] = {"helio archive": [], "rclone copy": [], "rclone copy --transfers=24": []}
        for number in range(rounds):
            runs["helio archive"].append(self.archive(f"s3://bench/helio-{number}"))
            runs["rclone copy"].append(self.copy(f":s3:bench/plain-{number}"))
            runs["rclone copy --transfers=24"].append(self.copy(f":s3:bench/wide-{number}", "--transfers=24"))
        medians = []
        for name, own in runs.items():
            rates = [self.images / run.seconds for run in own]
            medians.append(statistics.median(rates))
            print(f"{name}: {medians[-1]:.0f} images/s ({min(rates):.0f} to {max(rates):.0f})")
        print(f"helio has {medians[0] / max(medians[1:]):.0%} of the faster rclone's rate", flush=True)

    def grow(self, first: int, end: int) -> None:
        """The newest rows lie in small files, which an archiver merges while it archives images."""
        unmerged = max(first, end - MERGED_ROWS)
        self.run(self.writer, ARCHIVE, str(first), str(unmerged), str(MERGED_ROWS))
        self.run(self.writer, ARCHIVE, str(unmerged), str(end), str(BATCH_ROWS))
        before = self.index()
        run = self.archive(ARCHIVE)
        after = self.index()
        print(f"{end:,} rows: {sum(after.values()) / 1e6:.1f} MB in {len(after)} index files")
        print(f"  archiver, which merged {len(before.keys() - after.keys())} files: {run.seconds:.1f} s, {run.peak_mib} MiB")

    def index(self) -> dict[str, int]:
        listing = self.run(self.rclone, "lsjson", "-R", "--files-only", "--no-modtime", "--no-mimetype", ":s3:bench/rows/index")
        return {file["Path"]: file["Size"] for file in json.loads(listing.output)}

    def measure(self, name: str, *arguments: str) -> list[dict[str, Any]]:
        meter = Meter(self.port)
        run = self.run(self.helio, *arguments, "--archive", ARCHIVE, "--json", AWS_ENDPOINT_URL=meter.url)
        print(f"  {name}: {sum(meter.sizes) / 1e6:.2f} MB read, {run.seconds:.2f} s, {run.peak_mib} MiB", flush=True)
        return [json.loads(line) for line in run.output.splitlines()]

    def query(self, rows: int) -> None:
        """Each picture has two stages, of which only the second has a verdict and a customer."""
        number = rows * 3 // 14 * 2
        serial = f"--label=serial=SN{number:09}"
        expect(len(self.measure("one serial", "find", serial)), 2)
        expect(len(self.measure("full scan", "find", f"--path={number:09}.jpg")), 2)
        [last] = self.measure("--latest, one serial", "find", "--latest", serial)
        [replay] = self.measure("--latest, all pictures", "replay", "--latest", "--to=records", "--path=*camera-*", "--dry-run")
        expect(replay["images"], (rows + 1) // 2 - self.erased)
        self.erase("erasing one picture", f"--label=customer={last['labels']['customer']}", serial)
        self.erase("erasing one of 53 customers", f"--label=customer={last['labels']['customer']}")

    def erase(self, name: str, *filters: str) -> None:
        [[report]] = (line["archives"] for line in self.measure(name, "erase", "--archive-only", "--yes", *filters))
        print(f"    {report['images']:,} rows", flush=True)
        expect(report["images"], 2 * report["relatives"])
        self.erased += report["relatives"]


def expect(found: int, expected: int) -> None:
    if found != expected:
        raise Failure(f"expected {expected} images, and got {found}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--images", type=int, default=1000, help="images of 256 KiB in each round")
    parser.add_argument("--rounds", type=int, default=3, help="of the comparison")
    parser.add_argument("--rows", type=int, nargs="*", default=[1_000_000, 10_000_000], help="sizes of the index")
    parser.add_argument("--dir", default=".", help="a directory on the disk to measure")
    options = parser.parse_args()
    if min(options.images, options.rounds, *options.rows) < 1:
        parser.error("all numbers must be positive")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(dir=options.dir) as folder:
        servers = Servers("helio", Path(folder).absolute() / "servers")
        try:
            bench = Bench(servers, options.images)
            bench.compare(options.rounds)
            sizes = sorted(set(options.rows))
            for first, end in zip([0, *sizes], sizes):
                bench.grow(first, end)
                bench.query(end)
        except Failure as failure:
            sys.exit(str(failure))
        finally:
            servers.stop()


if __name__ == "__main__":
    main()
