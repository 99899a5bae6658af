"""The addresses of a client, and the one that it asks. Each IP address of a host name is a gateway of its own.

Threads share all this without a lock: lists are replaced, and never changed.
"""

from __future__ import annotations

import ipaddress
import math
import random
import socket
import time
from collections.abc import Iterable
from urllib.parse import quote, urlsplit

from .._shared.runtime import Origin
from .affinity import Affinity
from .departure import Departure
from .failback import Failback
from .isolation import Isolation
from .liveness import Liveness
from .lookup import FRESH_SECONDS, Lookup

#: A gateway that the client has left must show its cluster again after this time.
_LEFT_SECONDS_MAX = 10.0


class Gateway:
    """One server. Until its name has been found, it stands for all servers of that name."""

    def __init__(self, host: Host, ip: str | None) -> None:
        self.host = host
        self.address = host.address
        self.origin = host.origin._replace(ip=ip)
        self.is_ipv6 = ":" in (ip or "")
        #: Its last certificate was not from the cluster's authorities.
        self.is_public = False
        #: Its last answer said that its node is marked as slow.
        self.is_slow = False
        self.liveness = Liveness()
        self.isolation = Isolation()
        #: The cluster id that it last reported. That holds until `checked_until`.
        self.cluster: str | None = None
        self.checked_until = -math.inf
        #: When it last showed its cluster after a refusal that a foreign gateway would give.
        self.cleared_at = -math.inf

    def __str__(self) -> str:
        return f"{self.address} at {self.origin.ip}" if self.origin.ip else self.address

    @property
    def is_unresolved(self) -> bool:
        return self.host.lookup is not None and self.origin.ip is None

    @property
    def may_be_unused(self) -> bool:
        """Whether its name has answered only over the other version of IP, as `localhost` often does."""
        return self.host.versions_heard == {not self.is_ipv6}

    def on_answer(self) -> None:
        self.liveness.on_heard()
        self.host.versions_heard.add(self.is_ipv6)

    def on_identified(self, cluster: str | None) -> None:
        self.cluster = cluster
        self.checked_until = math.inf

    def on_broken(self) -> None:
        """Another process may answer next."""
        self.cluster = None
        self.checked_until = -math.inf


class Host:
    """One address, as the user wrote it."""

    def __init__(self, address: str) -> None:
        parts = urlsplit(address)
        if "," in parts.netloc or ("," in parts.path and "://" in parts.path):
            raise ValueError(f"{address!r} has several addresses: pass them as a list")
        if parts.scheme not in ("http", "https") or not parts.hostname or "@" in parts.netloc:
            raise ValueError(f"{address!r} is not an address such as http://127.0.0.1:7480")
        self.address = address
        is_secure = parts.scheme == "https"
        self.origin = Origin(parts.hostname, parts.port or (443 if is_secure else 80), is_secure)
        self.authority = parts.netloc if parts.netloc.isascii() else parts.netloc.encode("idna").decode()
        self.prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        self.lookup = None if _is_ip(parts.hostname) else Lookup(parts.hostname)
        #: `is_ipv6` of the gateways that have answered.
        self.versions_heard: set[bool] = set()
        self._ips: tuple[str, ...] = ()
        self._gateways = [Gateway(self, None)]

    @property
    def gateways(self) -> list[Gateway]:
        """Never empty. Those that stay keep their order, however the resolver shuffles them."""
        if self.lookup and (ips := self.lookup.addresses) != self._ips:
            kept = [gateway for gateway in self._gateways if gateway.origin.ip in ips]
            known = {gateway.origin.ip for gateway in kept}
            self._gateways = kept + [Gateway(self, ip) for ip in ips if ip not in known]
            self._ips = ips
        return self._gateways

    def pick(self) -> Gateway:
        """A random one, of this machine if there is any. The resolver lists first the version of IP that has a route."""
        usable = [gateway for gateway in self.gateways if not gateway.may_be_unused] or self.gateways
        if len(usable) > 1:
            usable = [gateway for gateway in usable if _is_local(gateway.origin)] or usable
        return random.SystemRandom().choice([gateway for gateway in usable if gateway.is_ipv6 == usable[0].is_ipv6])


class Gateways:
    """All addresses, and the one that is asked."""

    def __init__(self, addresses: str | Iterable[str]) -> None:
        self.hosts = [Host(address) for address in ([addresses] if isinstance(addresses, str) else addresses)]
        if not self.hosts:
            raise ValueError("name at least one address, such as http://127.0.0.1:7480")
        self.lookups = [host.lookup for host in self.hosts if host.lookup]
        #: False for a single IP address: whichever cluster answers there is the client's.
        self.has_choice = len(self.hosts) > 1 or bool(self.lookups)
        # Clients with the same list must not all load one node, also if their programs seed `random` alike.
        local = [host for host in self.hosts if len(self.hosts) == 1 or _is_local(host.origin)]
        self.present = self.first = random.SystemRandom().choice(local or self.hosts).pick()
        self.failback = Failback()
        self.departure = Departure()
        self.affinity = Affinity()
        #: A slow gateway and its successor, while the client is pinned.
        self._move: tuple[Gateway, Gateway] | None = None

    @property
    def all(self) -> list[Gateway]:
        return [gateway for host in self.hosts for gateway in host.gateways]

    def after(self, gateway: Gateway) -> list[Gateway]:
        """All in their order, from the next one on. If `gateway` is no longer listed, one of its name is next."""
        listed = self.all
        if gateway in listed:
            start = listed.index(gateway) + 1
        else:
            successor = gateway.host.pick()
            start = listed.index(successor) if successor in listed else 0
        return listed[start:] + listed[:start]

    def others_than(self, gateway: Gateway) -> list[Gateway]:
        """Those that could replace it. The only one that answers may be new in its name."""
        self.refresh()
        return [other for other in self.all if (other.address, other.origin) != (gateway.address, gateway.origin) and not other.is_unresolved]

    def on_successor(self, slow: Gateway, successor: Gateway) -> None:
        """Another gateway is ready. The first that is reported replaces the slow one."""
        if self.present is slow:
            self._move = slow, successor
            self.leave_slow()

    def leave_slow(self) -> None:
        """Goes on to the successor of a slow gateway, if one was found and no upload is pinned."""
        if (move := self._move) and not self.failback.is_pinned:
            self._move = None
            self.replace(*move)

    def refresh(self) -> None:
        """Starts the lookups that are due, and follows those that have ended."""
        if not self.lookups:
            return
        for lookup in self.lookups:
            lookup.start(FRESH_SECONDS)
        present = self.present
        is_at_first = present is self.first
        if self.first not in self.first.host.gateways:
            self.first = self.first.host.pick()
        if present not in present.host.gateways and (present.is_unresolved or not self.failback.is_pinned):
            self.present = self.first if is_at_first else present.host.pick()

    def replace(self, left: Gateway, successor: Gateway) -> None:
        if self.present is left:
            self.present = successor
            self.failback.on_left()
            if successor is not left:
                left.checked_until = min(left.checked_until, time.monotonic() + _LEFT_SECONDS_MAX)


def _is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _is_local(origin: Origin) -> bool:
    """Whether an address is of this machine. It looks up no name, and sends nothing."""
    try:
        address = ipaddress.ip_address(origin.ip or origin.host)
        if address.is_loopback:
            return True
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.connect((str(address), origin.port))
            return ipaddress.ip_address(probe.getsockname()[0]) == address
    except (OSError, ValueError):
        return origin.host == "localhost"
