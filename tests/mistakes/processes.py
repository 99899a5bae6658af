"""Starts, ends and waits for the processes of one seed."""

import glob
import itertools
import os
import re
import shlex
import signal
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import harness.checks
import harness.process

# For what must happen. Only a failing seed waits this long.
WAIT_TIMEOUT = 2 * harness.checks.TIMEOUT
TICK_SECONDS = 0.1
# What the argument parsers of helio and rclone print, and interpreters for a broken script. A refused mistake reads otherwise.
MISUSE = re.compile(r"^(Usage:|For more information, try|(Name|Import|Reference|Syntax)Error)", re.MULTILINE)

numbers = itertools.count(1)


class Failure(Exception):
    """The seed has failed."""


def note(text):
    print(f"      {text}")


class Process(harness.process.Process):
    def __init__(self, name, *command):
        words = [str(word) for word in command]
        super().__init__(words, Path(f"logs/{next(numbers):02}-{name}.log"), cwd=None)
        note(f"{self.log.stem}: {shlex.join(words)}")

    def end(self, how=signal.SIGKILL):
        self.send_signal(how)
        self.finish(1)

    def finish(self, seconds):
        """Kills the process unless it ends by itself in time."""
        pause(seconds, until=self.has_ended)
        self.kill()


@contextmanager
def frozen(processes):
    """Halts the processes with all their threads, as the snapshot of a virtual machine does."""
    running = [process for process in processes if not process.has_ended()]
    for process in running:
        note(f"SIGSTOP to {process.log.stem}")
        os.kill(process.pid, signal.SIGSTOP)
    for process in running:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    yield
    for process in running:
        note(f"SIGCONT to {process.log.stem}")
        process.send_signal(signal.SIGCONT)


def check_command_lines():
    for log in Path("logs").glob("*.log"):
        text = log.read_text(errors="replace")
        if MISUSE.search(text):
            raise Failure(f"the test misuses a program; {log.name} says:\n{text[:1000]}")


def wait_for(what, condition):
    harness.checks.until(what, lambda: condition() or check_command_lines(), WAIT_TIMEOUT, TICK_SECONDS)


def is_busy():
    """Whether any other process of this seed is using a CPU, or waiting for one."""
    for path in glob.iglob("/proc/[0-9]*/task/*/stat"):
        with suppress(OSError), open(path, "rb", buffering=0) as file:
            if b") R " in file.read(64) and not path.startswith("/proc/1/"):
                return True
    return False


def pause(seconds, until=lambda: False):
    """Lets the programs work. Time counts less while they are busy, so that they get about as far on a loaded machine."""
    while seconds > 0 and not until():
        time.sleep(TICK_SECONDS)
        seconds -= TICK_SECONDS / 4 if is_busy() else TICK_SECONDS
