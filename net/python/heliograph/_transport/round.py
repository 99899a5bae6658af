"""The gateways that one attempt of a request visits. Usually that is one.

It goes on to the next, without a pause, only if the request has certainly had no effect in the client's cluster:

- The gateway is of a foreign cluster. If all are, the cluster was rebuilt, and the round begins again without the former id.
  A gateway that does not answer may still be the client's, so that is an outage.
- The client has no cluster yet, and this one does not know its access key or receiver.
- No connection came about, or the gateway refuses the host name, and the name has further IP addresses.
"""

# The modules skip a node whose certificate lacks the DNS name, and warn. Other HTTP clients fail there.

from __future__ import annotations

from .._shared.errors import NotGatewayError, HeliographError, ForeignClusterError
from .._shared.runtime import Runtime
from .gateways import Gateway, Gateways
from .lookup import RETRY_SECONDS
from .reasons import UNKNOWN_HOST, UNKNOWN_KEY, is_unknown, reason_of

#: How long a request waits for a lookup, if the client has other addresses to try.
LOOKUP_SECONDS_MAX = 3.0
#: The resolver may keep naming new addresses.
_VISITS_MAX = 4096


class Round:
    """The gateways of one attempt. Call `next` after each visit that has not succeeded."""

    def __init__(self, gateways: Gateways, start: Gateway) -> None:
        #: The id that a gateway must have.
        self.cluster = gateways.affinity.cluster if gateways.has_choice else None
        #: The client's cluster, once all gateways have turned out to be foreign.
        self.lost: str | None = None
        #: The clusters that do not know the key or the receiver. None stands for any that has reported no id.
        self.refusers: set[str | None] = set()
        self._gateways = gateways
        self._start = self._last = start
        self._visited = {start}
        self._has_met_foreign_cluster = False
        self._refusal: tuple[Gateway, HeliographError] | None = None
        self._outage: HeliographError | None = None
        #: The failure of an address at which probably no gateway listens, such as `::1` if `localhost` has answered
        #: only over IPv4. It does not make a rebuilt cluster count as an outage.
        self._unused_address_failure: HeliographError | None = None
        self._misnamed: str | None = None

    def on_success(self) -> None:
        self._adopt_last()
        if self._refusal:
            refuser, refusal = self._refusal
            text = f"the client's addresses lead to different clusters. It uses {self._last}"
            self._gateways.affinity.on_foreign_cluster(f"{text}. Stop the node at {refuser}, which says: {refusal}")
        elif self._misnamed:
            self._gateways.affinity.on_foreign_cluster(self._misnamed)

    def on_failure(self, failure: HeliographError, is_unconnected: bool) -> None:
        """Raises the failure if it ends the attempt."""
        gateway = self._last
        if isinstance(failure, ForeignClusterError):
            self._has_met_foreign_cluster = True
        elif self.cluster is None and is_unknown(failure):
            self.refusers.add(gateway.cluster)
            # A cluster that knows the key has more to say.
            if not self._refusal or reason_of(self._refusal[1]) == UNKNOWN_KEY:
                self._refusal = gateway, failure
        elif reason_of(failure) == UNKNOWN_HOST:
            self._misnamed = f"the client skips {gateway}, which says: {failure}"
            self._outage = self._outage or failure
        elif self._refusal:
            if not (isinstance(failure, NotGatewayError) and failure.status < 500):
                if 0 < failure.status < 500:
                    self._adopt_last()
                raise failure
        elif gateway.may_be_unused and (is_unconnected or (self._has_met_foreign_cluster and failure.status == 0)):
            self._unused_address_failure = failure
        elif is_unconnected:
            self._outage = failure
        else:
            raise failure

    async def next(self, runtime: Runtime) -> Gateway:
        """The next gateway to visit. Raises if none is left."""
        is_wide = self._has_met_foreign_cluster or self._refusal is not None
        hosts = self._gateways.hosts if is_wide else [self._last.host]
        lookups = [host.lookup for host in hosts if host.lookup]
        gateway = self._unvisited(is_wide)
        if gateway is None or gateway.is_unresolved:
            for lookup in lookups:
                lookup.start(RETRY_SECONDS)
            for lookup in lookups:
                await lookup.wait(runtime, LOOKUP_SECONDS_MAX)
            gateway = self._unvisited(is_wide)
        if gateway is None:
            if self._refusal:
                raise self._refusal[1]
            if self._outage:
                raise self._outage
            if self._unused_address_failure and not self._has_met_foreign_cluster:
                raise self._unused_address_failure
            if any(lookup.failure or lookup.is_running() for lookup in lookups):
                text = "all known addresses belong to another cluster, and the resolver does not tell if there are more"
                raise HeliographError(0, f"{text}: check the DNS")
            gateway = self._begin_again()
        self._visited.add(gateway)
        self._last = gateway
        return gateway

    def _unvisited(self, is_wide: bool) -> Gateway | None:
        if len(self._visited) >= _VISITS_MAX:
            return None
        left = (gateway for gateway in self._gateways.after(self._last) if gateway not in self._visited)
        return next((gateway for gateway in left if is_wide or gateway.host is self._last.host), None)

    def _begin_again(self) -> Gateway:
        self.lost = self.cluster
        self.cluster = None
        self._has_met_foreign_cluster = False
        self._visited.clear()
        self._start = self._gateways.present
        return self._start

    def _adopt_last(self) -> None:
        """Makes the last gateway visited the client's present one, if the round has moved on from its start."""
        present = self._gateways.present
        if self._last is not self._start and present is not self._last:
            self._gateways.replace(present, self._last)
