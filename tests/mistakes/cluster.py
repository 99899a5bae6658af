"""A cluster in the chosen shape, and a look into its inboxes."""

import configparser
import http.client
import json
import re
import shutil
from pathlib import Path

from processes import Failure, Process, wait_for
from shape import chosen

SHAPE = chosen()
# Short times, so that the images of a killed worker come back within a seed.
POOL_RULES = "lease_ms=3000&retry_after_ms=100&attempts=20"
# A name that the node accepts in the header Host, without being told that it begins with a bucket.
HOST_NAME = "first.pictures.localhost"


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
        self.flags = ["--nodes", ",".join(f"{host}:{port}" for host in self.hosts.values())]
        self.headers = {}
        self.nodes = {}
        self.folder.mkdir()
        if self.keys:
            self.run("keys", "init", "--nodes", SHAPE.nodes, "--dir", self.keys)
            self.flags += ["--key", self.keys / "admin.pem"]
        self.start()
        if self.keys:
            token = re.search(r"^Token: (.*)", self.key_file("tester", "--admin").read_text(), re.MULTILINE)[1]
            self.headers = {"Authorization": f"Bearer {token}"}
        if not SHAPE.history:
            self.request("PUT", "/v1/retention?for_ms=0")
        for name, is_pool in inboxes.items():
            self.request("PUT", f"/v1/pools/{name}?{POOL_RULES}" if is_pool else f"/v1/inboxes/{name}")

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

    def start_node(self, number):
        members = [f"--member={other}={host}:{self.port},{host}:{self.port + 1}" for other, host in self.hosts.items()]
        doors = ["--http", f"{self.hosts[number]}:{self.port + 2}", "--s3", f"{self.hosts[number]}:{self.port + 3}"]
        keys = ["--key", self.keys / f"node-{number}.pem", "--s3-secret", self.keys / "s3.secret"] if self.keys else []
        return Process(f"node{number}", "helio", "node", "--id", number, *SHAPE.flags(self.folder / f"data-{number}"),
                       "--segment-bytes", "1M", *members, *doors, "--http-names", HOST_NAME, *keys)

    def start(self):
        def is_ready():
            for number in self.hosts:
                node = self.nodes.get(number)
                # The kernel frees the port (code 6) and the lock (code 5) of a killed node a little later.
                if node is None or node.poll() in (5, 6):
                    self.nodes[number] = self.start_node(number)
                elif node.returncode is not None:
                    raise Failure(f"node {number} does not start:\n{node.log.read_text()}")
            return all(self.attempt("GET", "/readyz", address=url.removeprefix("http://"))[0] == 200 for url in self.urls)

        wait_for("the nodes to start", is_ready)

    def kill(self):
        for node in self.nodes.values():
            node.kill()
        while self.nodes:
            self.nodes.popitem()[1].wait()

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
