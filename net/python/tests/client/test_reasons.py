"""A refusal is known by its code, or else by its text in 0.6.0."""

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
def test_code_decides_before_the_text(reason, status, text):
    assert reason_of(refusal_of(status, {"detail": "other words", "reason": reason})) == reason
    assert reason_of(refusal_of(status, {"detail": text})) == reason
    assert reason_of(refusal_of(status, {"detail": text, "reason": "another_code"})) == "another_code"
