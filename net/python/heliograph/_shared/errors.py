"""The module's exceptions."""

from __future__ import annotations

UPGRADE = "upgrade the cluster to 0.7.0 or newer"


class HeliographError(Exception):
    """The cluster refused a request, or nobody answered in time. The text says what to do."""

    #: The gateway's code, if it sent one.
    _reason: str | None = None

    def __init__(self, status: int, detail: str) -> None:
        super().__init__(detail)
        #: The HTTP status; 0 if there was no answer, or a wrong one.
        self.status = status

    def __reduce__(self) -> tuple[object, ...]:
        """Lets it cross to another process. Pickle would call the constructor with `args`, which lack the status."""
        return type(self).__new__, (type(self), *self.args), vars(self)


class SupersededError(HeliographError):
    """A newer receiver took over the inbox."""


class SpoolFullError(HeliographError):
    """A spool or its disk is full, so `send` did not take the frame. The stream goes on."""


class NotGatewayError(HeliographError):
    """The answer is not from a gateway: a proxy wrote it, or another server."""


class ForeignClusterError(HeliographError):
    """The gateway belongs to another cluster than the client. Callers of a transport never see it."""


class UntrustedError(HeliographError):
    """The server's certificate was not accepted."""


class SourceError(HeliographError):
    """The image changed while it was being sent, or cannot be read any more."""


class UnreadError(HeliographError):
    """An image is not acknowledged, since the program wanted it and did not get it. The cause says why."""


class StoppedError(HeliographError):
    """A worker or receiver was stopped while it waited."""


class MisuseError(TypeError):
    """A worker's function is written wrongly, so it would fail with every image. That ends the worker, and costs no attempt."""


class RejectedError(Exception):
    """A worker's function raises this for an image with which no attempt can succeed."""
