"""Errors cross to other processes. One that cannot be unpickled would hang a `multiprocessing.Pool`."""

import pickle

import pytest
from heliograph import HeliographError, MissingError, RejectedError, Replay, SpoolFullError, SupersededError

ERRORS = [
    HeliographError(404, "no such receiver"),
    SupersededError(409, "a newer one"),
    SpoolFullError(507, "full"),
    MissingError(Replay(found=2, missing=[1])),
    RejectedError("no picture"),
]


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
def test_error_is_the_same_after_pickling(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))
