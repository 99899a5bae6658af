"""The cluster that the scenarios share."""

import contextlib
from typing import NamedTuple

from harness.checks import until
from harness.cluster import Cluster, token_of
from shape import chosen


class SharedCluster(NamedTuple):
    helio: str
    #: For `--nodes`.
    nodes: str
    #: The clients use all of them. A scenario's proxy stands in front of the first.
    addresses: list
    #: It may send and receive under any name.
    key_file: str
    admin_token: str = ""
    #: Of a key with `--receive '*' --no-manage`.
    no_manage_token: str = ""

    def command(self, *words):
        return [self.helio, *words, "--nodes", self.nodes, "--key", self.key_file]


@contextlib.contextmanager
def running(helio, folder):
    """Three nodes with keys, history and the default limits, reached over HTTPS."""
    cluster = Cluster(helio, folder, chosen().pinned(keys=True, history=True, nodes=3), "--http={host}:7480")
    with contextlib.ExitStack() as stack:
        stack.push(cluster.form("--hosts", ",".join(cluster.hosts)))
        cluster.run("keys", "client", "user", "--send-to=*", "--send-as=*", "--receive=*")
        cluster.run("keys", "client", "worker", "--receive=*", "--no-manage")
        until("all nodes", lambda: all(map(cluster.is_ready, cluster.numbers)))
        yield SharedCluster(
            helio=str(helio),
            nodes=f"{cluster.hosts[0]}:7400",
            addresses=cluster.urls,
            key_file=str(folder / "user.pem"),
            admin_token=token_of(folder / "tester.pem"),
            no_manage_token=token_of(folder / "worker.pem"),
        )
