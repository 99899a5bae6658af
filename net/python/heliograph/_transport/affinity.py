"""The cluster of a client: the one where it first succeeded. A gateway of any other cluster is foreign.

A machine that comes back empty may form a cluster of its own, with the same keys. Only the cluster's id tells them apart.
"""

from __future__ import annotations

import math
import time

from .._shared.log import LOG, Reminder

#: In an answer it names the gateway's cluster. In a request it makes a foreign gateway refuse.
CLUSTER_HEADER = "Heliograph-Cluster"
#: Between attempts to learn the id from a gateway whose answers lack it.
_LEARN_SECONDS = 10.0


class Affinity:
    """Threads share it without a lock: a race costs at most a needless request or warning."""

    def __init__(self, cluster: str | None = None, has_succeeded: bool = False) -> None:
        #: None before the first success, and until a gateway has reported it.
        self.cluster = cluster
        self.has_succeeded = has_succeeded
        self._learn_at = -math.inf
        self._foreign = Reminder()

    def __reduce__(self) -> tuple[object, ...]:
        """A copy may run with another clock."""
        return Affinity, (self.cluster, self.has_succeeded)

    def on_success(self, cluster: str | None, lost: str | None) -> None:
        """`lost` is the client's cluster if all its addresses have just answered for another one."""
        self.has_succeeded = True
        if lost and self.cluster == lost != cluster:
            LOG.warning("no address belongs to cluster %s any more: the client uses the one that answers there", lost)
            self.cluster = None
        self.cluster = self.cluster or cluster

    def on_foreign_cluster(self, text: str) -> None:
        self._foreign.warn(text)

    def learns_now(self) -> bool:
        """Whether a gateway should be asked for the id."""
        if self.cluster or time.monotonic() < self._learn_at:
            return False
        self._learn_at = time.monotonic() + _LEARN_SECONDS
        return True
