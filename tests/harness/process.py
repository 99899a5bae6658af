"""A program in a session of its own, with a log. It must keep running until the test expects its end."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from harness.checks import equal, until


class Process(subprocess.Popen):
    def __init__(self, command: Sequence, log: Path, env: dict[str, str] | None = None, **options: object) -> None:
        self.log = log
        self.may_end = False
        options = {"cwd": log.parent, "start_new_session": True, **options}
        with open(log, "a") as file:
            super().__init__(command, env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def has_ended(self) -> bool:
        return self.poll() is not None

    def says(self, pattern: str, after: int = 0) -> None:
        until(f"{pattern!r} in {self.log.name}", lambda: self.has_ended() or re.search(pattern, self.output()[after:]))
        assert re.search(pattern, self.output()[after:]), f"it ended without saying {pattern!r}"

    def exit_code(self) -> int:
        self.may_end = True
        until(f"the end of the process of {self.log.name}", self.has_ended)
        return self.returncode

    def stop(self) -> None:
        assert not self.has_ended(), "it ended before it was stopped"
        self.terminate()
        equal(self.exit_code(), 0)

    def kill(self) -> None:
        self.may_end = True
        super().kill()
        self.wait()

    def session(self) -> list[int]:
        """The ids of this process and of all that it has started, as far as they live."""
        found = []
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(OSError):
                if os.getsid(pid) == self.pid and ") Z " not in Path(f"/proc/{pid}/stat").read_text():
                    found.append(pid)
        return found

    def kill_session(self) -> None:
        for pid in self.session():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.kill()
