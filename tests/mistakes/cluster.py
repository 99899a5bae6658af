"""A cluster of one node, and a look into its inboxes."""

import http.client
import json
import shutil

from processes import Failure, Process, wait_for

# Short times, so that the images of a killed worker come back within a seed.
POOL_RULES = "lease_ms=3000&retry_after_ms=100&attempts=20"
# A name that the node accepts in the header Host, without being told that it begins with a bucket.
HOST_NAME = "first.pictures.localhost"


class Cluster:
    def __init__(self, port, inboxes):
        """`inboxes` tells for each name whether it is a pool, in the order in which pictures pass them."""
        self.inboxes = inboxes
        self.data = f"data-{port}"
        self.client, self.peer, self.http, self.s3 = (f"127.0.0.1:{port + offset}" for offset in range(4))
        self.node = None
        self.start()
        for name, is_pool in inboxes.items():
            self.request("PUT", f"/v1/pools/{name}?{POOL_RULES}" if is_pool else f"/v1/inboxes/{name}")

    def start(self):
        def is_ready():
            # The kernel frees the port (code 6) and the lock (code 5) of a killed node a little later.
            if self.node is None or self.node.poll() in (5, 6):
                self.node = Process("node", "helio", "node", "--id", 1, "--data", self.data, "--cores", 1, "--segment-bytes", "1M",
                                    "--client", self.client, "--peer", self.peer, "--http", self.http, "--s3", self.s3,
                                    "--http-names", HOST_NAME)
            elif self.node.returncode is not None:
                raise Failure(f"the node does not start:\n{self.node.log.read_text()}")
            return self.attempt("GET", "/readyz")[0] == 200

        wait_for("the node to start", is_ready)

    def kill(self):
        self.node.end()
        self.node = None

    def discard(self):
        self.kill()
        shutil.rmtree(self.data)

    def attempt(self, method, path, body=None):
        connection = http.client.HTTPConnection(self.http, timeout=60)
        try:
            connection.request(method, path, body)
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
