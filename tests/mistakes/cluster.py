"""A cluster in the chosen shape, and a look into its inboxes."""

import configparser
import http.client
import json
import re
import shutil
import signal
from pathlib import Path

from processes import Failure, Process, note, pause, wait_for
from shape import chosen

SHAPE = chosen()
# Short times, so that the images of a killed worker come back within a seed.
POOL_RULES = "lease_ms=3000&retry_after_ms=100&attempts=20"
# A name that the node accepts in the header Host, without being told that it begins with a bucket.
HOST_NAME = "first.pictures.localhost"
# The kernel frees the lock and the ports of a killed node a little later.
NOT_FREED_YET = re.compile(r"in use by|already in use|another process already listens")


class Cluster:
    """Node N listens at 127.0.0.N, on four ports from `port` on."""

    def __init__(self, port, inboxes):
        """`inboxes` tells for each name whether it is a pool, in the order in which pictures pass them."""
        self.inboxes = inboxes
        self.port = port
        self.folder = Path(f"cluster-{port}")
        self.hosts = {number: f"127.0.0.{number}" for number in range(1, SHAPE.nodes + 1)}
        self.http = f"127.0.0.1:{port + 2}"
        self.s3 = f"127.0.0.1:{port + 3}"
        self.urls = [f"http://{host}:{port + 2}" for host in self.hosts.values()]
        self.keys = self.folder / "keys" if SHAPE.keys else None
        # For commands of `helio`.
        self.flags = self.client_flags(port)
        self.headers = {}
        self.nodes = {}
        self.folder.mkdir()
        if self.keys:
            self.run("keys", "init", "--nodes", SHAPE.nodes, "--dir", self.keys)
        self.start()
        if self.keys:
            token = re.search(r"^Token: (.*)", self.key_file("tester", "--admin").read_text(), re.MULTILINE)[1]
            self.headers = {"Authorization": f"Bearer {token}"}
        if not SHAPE.history:
            self.request("PUT", "/v1/retention?for_ms=0")
        for name, is_pool in inboxes.items():
            self.request("PUT", f"/v1/pools/{name}?{POOL_RULES}" if is_pool else f"/v1/inboxes/{name}")

    def client_flags(self, port):
        key = ["--key", self.keys / "admin.pem"] if self.keys else []
        return ["--nodes", ",".join(f"{host}:{port}" for host in self.hosts.values()), *key]

    def run(self, *arguments):
        process = Process("administrator", "helio", *arguments)
        if process.wait() != 0:
            raise Failure(f"a command of the administrator fails:\n{process.log.read_text()}")

    def key_file(self, user, *rights):
        """Makes the user's key and S3 credentials at their first use."""
        path = self.keys / f"{user}.pem"
        if not path.exists():
            rights = rights or ["--send-to", "*", "--send-as", "*", "--receive", "*", "--s3", "--s3-secret", self.keys / "s3.secret"]
            self.run("keys", "client", user, *rights, "--out", path, *self.flags)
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
        members = [f"--member={other}={host}:{port},{host}:{port + 1}" for other, host in self.hosts.items()]
        doors = ["--http", f"{self.hosts[number]}:{port + 2}", "--s3", f"{self.hosts[number]}:{port + 3}"]
        keys = ["--key", self.keys / f"node-{number}.pem", "--s3-secret", self.keys / "s3.secret"] if self.keys else []
        # As in a cluster that has grown from three nodes: a minority can have all copies of an image.
        copies = ["--copies=2"] if SHAPE.nodes > 3 else []
        return ["helio", "node", "--id", number, *SHAPE.flags(folder / f"data-{number}"),
                "--segment-bytes", "1M", *members, *doors, "--http-names", HOST_NAME, *keys, *copies]

    def is_ready(self, number: int) -> bool:
        return self.attempt("GET", "/readyz", address=f"{self.hosts[number]}:{self.port + 2}")[0] == 200

    def await_dispensable(self, number: int) -> None:
        def can_stop() -> bool:
            return Process("can-stop", "helio", "cluster", "can-stop", number, *self.flags).wait() == 0 or pause(0.5)

        wait_for(f"node {number} to be dispensable", can_stop)

    def try_start(self, *flags):
        """Starts the nodes that are stopped. Returns None once all are ready, or the log of one that has ended."""
        refusal = None

        def is_decided():
            nonlocal refusal
            for number in self.hosts:
                node = self.nodes.get(number)
                if node is None or node.has_ended() and NOT_FREED_YET.search(node.log.read_text()):
                    command = self.node_command(number, self.folder, self.port)
                    self.nodes[number] = Process(f"node{number}", *command, *flags)
                elif node.returncode is not None:
                    del self.nodes[number]
                    refusal = f"{node.log.name}, exit code {node.returncode}:\n{node.log.read_text()[-2000:]}"
                    return True
            return all(map(self.is_ready, self.hosts))

        wait_for("the nodes to start", is_decided)
        return refusal

    def start(self, *flags):
        if refusal := self.try_start(*flags):
            raise Failure(f"a node does not start, or has ended; {refusal}")

    def stop(self, numbers, how=signal.SIGTERM):
        nodes = [self.nodes.pop(number) for number in numbers]
        for node in nodes:
            note(f"{how.name} to {node.log.stem}")
            node.send_signal(how)
        wait_for("the nodes to stop", lambda: all(node.has_ended() for node in nodes))

    def kill(self):
        self.stop(list(self.nodes), signal.SIGKILL)

    def discard(self):
        self.kill()
        shutil.rmtree(self.folder)

    def attempt(self, method, path, body=None, address=None):
        connection = http.client.HTTPConnection(address or self.http, timeout=60)
        try:
            connection.request(method, path, body, self.headers)
            response = connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            return 503, b""
        finally:
            connection.close()

    def request(self, method, path, body=None, tolerated=()):
        status = content = None

        def is_answered():
            nonlocal status, content
            status, content = self.attempt(method, path, body)
            return status not in (429, 503, 504)

        wait_for(f"an answer to {method} {path}", is_answered)
        if status >= 300 and status not in tolerated:
            raise Failure(f"{method} {path} got {status}: {content}")
        return content

    def page(self, inbox, after=0):
        return json.loads(self.request("GET", f"/v1/inboxes/{inbox}?after={after}"))

    def contents(self):
        """The bytes of all waiting images. A result that is committed meanwhile moves to an inbox that is read later."""
        for inbox in self.inboxes:
            after = 0
            while after is not None:
                page = self.page(inbox, after)
                for image in page["images"]:
                    yield self.request("GET", image["href"], tolerated=(404, 410))
                after = page["next_after"]
