"""Why a gateway has refused a request, as a code."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._shared.errors import HeliographError

#: No rule of a route takes the image.
UNROUTED = "unrouted"
#: The gateway has no such URL, or no such method for it.
NO_SUCH_ROUTE = "no_such_route"
#: The cluster does not know the idempotency key that a request continues.
FORGOTTEN = "forgotten"
#: The cluster has never heard of the client's key, or the client has none.
UNKNOWN_KEY = "unknown_key"
#: The name is not registered.
UNKNOWN_RECEIVER = "unknown_receiver"
#: This gateway does not answer to the host name. Another one may.
UNKNOWN_HOST = "unknown_host"


def refusal_of(status: int, problem: Mapping[str, Any], kind: type[HeliographError] = HeliographError) -> HeliographError:
    """The error for a problem document, or for one answer of a bundle."""
    failure = kind(status, str(problem["detail"]))
    failure._reason = problem.get("reason")
    return failure


def reason_of(failure: HeliographError) -> str | None:
    """The gateway's code, if its answer has one."""
    return failure._reason


def is_unknown(failure: HeliographError) -> bool:
    """Whether the cluster does not know the key, the receiver, or a spooled frame's ticket. Another cluster may."""
    return reason_of(failure) in (UNKNOWN_KEY, UNKNOWN_RECEIVER, FORGOTTEN)
