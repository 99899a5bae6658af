"""Why a gateway has refused a request, as a code. Only this file knows the texts of gateways that send none."""

from __future__ import annotations

from ._errors import HeliographError

#: No rule of a route takes the image.
UNROUTED = "unrouted"
#: The gateway has no such URL.
NO_SUCH_ROUTE = "no_such_route"
#: It is too old for the method, for a word after an inbox's name, or for `at_most`.
NOT_UNDERSTOOD = "not_understood"
#: The cluster does not know the idempotency key that a request continues.
FORGOTTEN = "forgotten"


def reason_of(failure: HeliographError) -> str | None:
    """The gateway's code, or else the one for its text."""
    if failure._reason is not None:
        return failure._reason
    text = str(failure)
    if text.startswith("there is nothing here"):
        return NO_SUCH_ROUTE
    if text.startswith(("this resource does not know", "Invalid URL: Cannot parse", 'the query parameter "at_most"')):
        return NOT_UNDERSTOOD
    if failure.status == 409 and "the sending session has expired" in text:
        return FORGOTTEN
    return UNROUTED if "the image cannot be routed" in text else None
