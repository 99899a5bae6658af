"""What one test has: a folder, an inbox, a camera's key, and lines to the nodes that it can cut."""

import contextlib
import os
import secrets
import signal
import subprocess
import sys
from pathlib import Path

from harness.checks import TIMEOUT
from harness.relay import Line
from heliograph import Heliograph


class Studio(contextlib.ExitStack):
    def __init__(self, cluster, folder):
        super().__init__()
        folder.mkdir()
        self.cluster = cluster
        self.folder = folder
        self.spool = folder / "spool"
        self.name = f"n{secrets.token_hex(4)}"
        self.names = {"sender": self.name, "to": self.name}
        self.key = folder / "key.pem"
        self.lines = [self.enter_context(Line(url)) for url in cluster.urls]
        self.environment = {
            **cluster.environment,
            "PATH": os.pathsep.join([str(cluster.helio.parent), str(Path(sys.executable).parent), os.environ["PATH"]]),
            "PYTHONPATH": os.pathsep.join(sys.path),
            "PYTHONPYCACHEPREFIX": str(folder.parents[1] / "bytecode"),
            "HELIO_KEY": str(self.key),
        }
        cluster.run("register", self.name)
        self.issue_key()

    def issue_key(self):
        self.cluster.run("keys", "client", self.name, "--send-to", f"{self.name}*", "--out", self.folder / "new.pem")
        (self.folder / "new.pem").replace(self.key)

    def client(self, patience=TIMEOUT, kind=Heliograph):
        return kind([f"http://{line.address}" for line in self.lines], key_file=self.key, patience=patience)

    def sending(self, patience=TIMEOUT, **options):
        return self.client(patience).sending(spool=self.spool, **options)

    def drain(self):
        with self.sending():
            pass

    def arrived(self, name=None):
        name = name or self.name
        return [self.cluster.request("GET", f"inboxes/{name}/{image['place']}") for image in self.cluster.images(name)]

    def spawn(self, *command, **options):
        options = {"stdout": subprocess.PIPE, "stdin": subprocess.DEVNULL, **options}
        process = subprocess.Popen(command, cwd=self.folder, env=self.environment, text=True, start_new_session=True, **options)
        self.callback(end_group, process)
        return process

    def run(self, *command):
        process = self.spawn(*command)
        output, _ = process.communicate(timeout=TIMEOUT)
        assert process.returncode == 0, f"{command} ended with {process.returncode}: {output}"
        return output


def end_group(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@contextlib.contextmanager
def raises(kind, text):
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no {kind.__name__} with {text!r}")
