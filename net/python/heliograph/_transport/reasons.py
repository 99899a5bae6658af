"""Why a gateway has refused a request, as a code. Only this file knows the texts of gateways that send none."""

from __future__ import annotations

from .._shared.errors import ForeignError, HeliographError

#: No rule of a route takes the image.
UNROUTED = "unrouted"
#: The gateway has no such URL.
NO_SUCH_ROUTE = "no_such_route"
#: It is too old for the method, for a word after an inbox's name, or for `at_most`.
NOT_UNDERSTOOD = "not_understood"
#: The cluster does not know the idempotency key that a request continues.
FORGOTTEN = "forgotten"
#: The cluster has never heard of the client's key, or the client has none.
UNKNOWN_KEY = "unknown_key"
#: The name is not registered.
UNKNOWN_RECEIVER = "unknown_receiver"
#: This gateway does not answer to the host name. Another one may.
UNKNOWN_HOST = "unknown_host"


def reason_of(failure: HeliographError) -> str | None:
    """The gateway's code, or else the one for its text."""
    if failure._reason is not None:
        return failure._reason
    text = str(failure)
    if text.startswith("there is nothing here"):
        return NO_SUCH_ROUTE
    if text.startswith(("this resource does not know", "Invalid URL: Cannot parse", 'the query parameter "at_most"')):
        return NOT_UNDERSTOOD
    if failure.status == 403 and text.startswith("requests for the host"):
        return UNKNOWN_HOST
    if failure.status == 409 and "the sending session has expired" in text:
        return FORGOTTEN
    if not isinstance(failure, ForeignError):
        if failure.status == 401 or (failure.status == 403 and "this cluster does not know the key" in text):
            return UNKNOWN_KEY
        if failure.status == 404 and ("unknown receiver" in text or "registered" in text):
            return UNKNOWN_RECEIVER
    return UNROUTED if "the image cannot be routed" in text else None


def is_unknown(failure: HeliographError) -> bool:
    """Whether the cluster does not know the key, the receiver, or a spooled frame's ticket. Another cluster may."""
    return reason_of(failure) in (UNKNOWN_KEY, UNKNOWN_RECEIVER, FORGOTTEN)
