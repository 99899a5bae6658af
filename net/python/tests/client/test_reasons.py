"""A refusal is known by its code, never by its text."""

import pytest
from heliograph._transport.reasons import reason_of, refusal_of

REFUSALS = [
    ("unrouted", 422, "the image cannot be routed: no rule matches"),
    ("forgotten", 409, "the sending session has expired"),
    ("unknown_key", 401, "this cluster needs a token"),
    ("unknown_key", 403, "this cluster does not know the key"),
    ("unknown_receiver", 404, "unknown receiver"),
    ("unknown_host", 403, "requests for the host example are refused"),
]


@pytest.mark.parametrize("reason, status, text", REFUSALS)
def test_code_decides_and_the_text_does_not(reason, status, text):
    assert reason_of(refusal_of(status, {"detail": "other words", "reason": reason})) == reason
    assert reason_of(refusal_of(status, {"detail": text})) is None
    assert reason_of(refusal_of(status, {"detail": text, "reason": "another_code"})) == "another_code"
