"""Why a gateway has refused a request, as a code. Only this file knows the texts of 0.6.0, which lacks most codes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._shared.errors import NotGatewayError, HeliographError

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
    """The gateway's code, or else the one for its text in 0.6.0."""
    if failure._reason is not None:
        return failure._reason
    text = str(failure)
    if failure.status == 403 and text.startswith("requests for the host"):
        return UNKNOWN_HOST
    if failure.status == 409 and "the sending session has expired" in text:
        return FORGOTTEN
    if not isinstance(failure, NotGatewayError):
        if failure.status == 401 or (failure.status == 403 and "this cluster does not know the key" in text):
            return UNKNOWN_KEY
        if failure.status == 404 and ("unknown receiver" in text or "registered" in text):
            return UNKNOWN_RECEIVER
    # 0.6.0 sends this code, except in the answers of a bundle.
    return UNROUTED if "the image cannot be routed" in text else None


def is_unknown(failure: HeliographError) -> bool:
    """Whether the cluster does not know the key, the receiver, or a spooled frame's ticket. Another cluster may."""
    return reason_of(failure) in (UNKNOWN_KEY, UNKNOWN_RECEIVER, FORGOTTEN)
