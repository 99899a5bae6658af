"""Fixtures that live in Linux namespaces of their own, with a private network and private mounts.

A child process makes the fixture there. conftest.py sends it each test that takes the fixture, so the test's other arguments
must be picklable, and the test cannot skip itself.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import traceback
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection

import pytest

from harness.requirements import require_programs, require_success

NETWORK_AND_MOUNTS = ["--net", "--mount", *(["--map-root-user"] if os.getuid() else [])]
#: No process outlives these namespaces.
WITH_PROCESSES = [*NETWORK_AND_MOUNTS, "--pid", "--fork", "--mount-proc", "--kill-child"]


class Isolated:
    """Enters the context manager `make(*arguments)` in the child. `namespaces` are flags of unshare(1)."""

    def __init__(self, make: Callable, *arguments: object, namespaces: Sequence[str] = WITH_PROCESSES) -> None:
        self._recipe = (make, arguments)
        self._namespaces = namespaces
        #: Stays true if a request is interrupted, or the child dies.
        self.is_busy = False

    def __enter__(self) -> Isolated:
        require_programs("ip")
        require_success("root or user namespaces", "unshare", *self._namespaces, "true")
        ours, theirs = socket.socketpair()
        # As process 1, the shell stays and collects orphans.
        script = "ip link set lo up && " + ('"$@"; exit' if "--pid" in self._namespaces else 'exec "$@"')
        child = [sys.executable, "-Bu", "-m", __name__, str(theirs.fileno())]
        with theirs:
            command = ["unshare", *self._namespaces, "sh", "-c", script, "sh", *child]
            self._child = subprocess.Popen(command, cwd=os.path.dirname(os.path.dirname(__file__)), pass_fds=[theirs.fileno()])
        self._connection = Connection(ours.detach())
        try:
            self._ask(self._recipe)
        except BaseException:
            self._end()
            raise
        return self

    def call(self, test: Callable, name: str, arguments: dict[str, object]) -> None:
        """Calls `test` in the child, with the fixture as its argument `name`."""
        self._ask((test, name, arguments))

    def __exit__(self, *_: object) -> None:
        try:
            if not self.is_busy:
                self._ask(None)
        finally:
            self._end()

    def _ask(self, request: object) -> None:
        assert not self.is_busy, "the child has not answered an earlier request"
        self.is_busy = True
        self._connection.send(request)
        failure = self._connection.recv()
        self.is_busy = False
        if failure:
            pytest.fail(failure, pytrace=False)

    def _end(self) -> None:
        self._connection.close()
        if self.is_busy:
            # Without a namespace for processes, the child must live to end those that it has started.
            self._child.send_signal(signal.SIGKILL if "--pid" in self._namespaces else signal.SIGTERM)
        self._child.wait()


def interrupt_once(*_: object) -> None:
    """A second signal must not cut the clean-up short."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    raise KeyboardInterrupt


def serve(connection: Connection) -> None:
    """The child. It answers each request with the traceback of its failure, or with None."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupt_once)
    try:
        make, arguments = connection.recv()
        with make(*arguments) as fixture:
            connection.send(None)
            while request := connection.recv():
                test, name, others = request
                try:
                    test(**{name: fixture}, **others)
                except Exception:
                    connection.send(traceback.format_exc())
                else:
                    connection.send(None)
    except Exception:
        connection.send(traceback.format_exc())
    else:
        connection.send(None)


if __name__ == "__main__":
    serve(Connection(int(sys.argv[1])))
