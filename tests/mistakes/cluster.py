"""A cluster whose nodes may refuse to start, and a look into its inboxes."""

import configparser
import http.client
import re
import shutil
import signal
from pathlib import Path

import harness.cluster
from processes import WAIT_TIMEOUT, Failure, Process, note, pause, wait_for
from shape import chosen

SHAPE = chosen()
# Short times, so that the images of a killed worker come back within a seed.
POOL_RULES = "lease_ms=3000&retry_after_ms=100&attempts=20"
# A name that the node accepts in the header Host, without being told that it begins with a bucket.
HOST_NAME = "first.pictures.localhost"
# The kernel frees the lock and the ports of a killed node a little later.
NOT_FREED_YET = re.compile(r"in use by|already in use|another process already listens")


class Cluster(harness.cluster.Cluster):
    """Node N listens at 127.0.0.N. Clusters differ in their ports, as on a person's one machine."""

    timeout = WAIT_TIMEOUT
    transient = (OSError, http.client.HTTPException)

    def __init__(self, port, inboxes):
        """`inboxes` tells for each name whether it is a pool, in the order in which images pass them."""
        hosts = [f"127.0.0.{number + 1}" for number in range(SHAPE.nodes)]
        super().__init__("helio", Path(f"cluster-{port}"), SHAPE, hosts=hosts)
        self.inboxes = inboxes
        self.port = port
        self.http_port = port + 2
        self.s3 = f"127.0.0.1:{port + 3}"
        self.urls = [f"http://{host}:{port + 2}" for host in self.hosts]
        self.keys = self.folder.resolve() / "heliograph-keys" if SHAPE.keys else None
        # For commands of `helio`.
        self.flags = self.client_flags(port)
        self.environment["HELIO_NODES"] = self.flags[1]
        self.form()
        for name, is_pool in inboxes.items():
            self.fetch("PUT", f"/v1/pools/{name}?{POOL_RULES}" if is_pool else f"/v1/inboxes/{name}")

    def client_flags(self, port):
        key = ["--key", self.keys / "admin.pem"] if self.keys else []
        return ["--nodes", ",".join(f"{host}:{port}" for host in self.hosts), *key]

    def key_file(self, user):
        """Makes the user's key and S3 credentials at their first use."""
        path = self.keys / f"{user}.pem"
        if not path.exists():
            rights = ["--send-to", "*", "--send-as", "*", "--receive", "*", "--s3", "--s3-secret", self.keys / "s3.secret"]
            self.run("keys", "client", user, *rights, "--out", path)
        return path

    def credentials(self, user):
        """The id and the secret for S3."""
        if not self.keys:
            return user, "anything"
        parsed = configparser.ConfigParser()
        parsed.read(self.key_file(user).with_suffix(".s3"))
        return parsed["default"]["aws_access_key_id"], parsed["default"]["aws_secret_access_key"]

    def directories(self, number):
        """The node's data directory and further drives."""
        return [Path(directory) for directory in SHAPE.directories(self.folder / f"data-{number}")]

    def node_command(self, number, folder, port):
        listeners = ["--http", f"{self.hosts[number - 1]}:{port + 2}", "--s3", f"{self.hosts[number - 1]}:{port + 3}"]
        secret = ["--s3-secret", self.keys / "s3.secret"] if self.keys else []
        # As in a cluster that has grown from three nodes: a minority can have all copies of an image.
        copies = ["--copies=2"] if SHAPE.nodes > 3 else []
        return ["helio", "node", *SHAPE.flags(number, self.hosts, port, folder, self.keys),
                "--segment-bytes", "1M", *listeners, "--http-names", HOST_NAME, *secret, *copies]

    def await_dispensable(self, number: int) -> None:
        def can_stop() -> bool:
            return Process("can-stop", "helio", "cluster", "can-stop", number, *self.flags).wait() == 0 or pause(0.5)

        wait_for(f"node {number} to be dispensable", can_stop)

    def try_start(self, *flags):
        """Starts the nodes that are stopped. Returns None once all are ready, or the log of one that has ended."""
        refusal = None

        def is_decided():
            nonlocal refusal
            for number in self.numbers:
                node = self.nodes.get(number)
                if node is None or node.has_ended() and NOT_FREED_YET.search(node.log.read_text()):
                    command = self.node_command(number, self.folder, self.port)
                    self.nodes[number] = Process(f"node{number}", *command, *flags)
                elif node.returncode is not None:
                    del self.nodes[number]
                    refusal = f"{node.log.name}, exit code {node.returncode}:\n{node.log.read_text()[-2000:]}"
                    return True
            return all(map(self.is_ready, self.numbers))

        wait_for("the nodes to start", is_decided)
        return refusal

    def start(self, *flags):
        if refusal := self.try_start(*flags):
            raise Failure(f"a node does not start, or has ended; {refusal}")

    def stop(self, numbers, how=signal.SIGTERM):
        note(f"{how.name} to the nodes {numbers} of {self.folder.name}")
        super().stop(numbers, how)

    def discard(self):
        self.kill()
        shutil.rmtree(self.folder)

    def contents(self):
        """The bytes of all waiting images. A result that is committed meanwhile moves to an inbox that is read later."""
        for inbox in self.inboxes:
            for image in self.images(inbox):
                yield self.fetch("GET", image["href"], tolerated=(404, 410))
