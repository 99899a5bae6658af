"""The machines 10.0.0.1 to 10.0.0.9 on the loopback device of a network namespace, and their DNS name."""

import json
import os
import subprocess
from contextlib import AbstractContextManager

from harness.checks import TIMEOUT, equal
from harness.process import Process
from shape import discards

NAME = "images.example.org"


def host(number):
    return f"10.0.0.{number}"


def ip(words):
    subprocess.run(["ip", *words.split()], check=True)


class Network(AbstractContextManager):
    def __init__(self, helio, folder):
        assert os.getppid() == 1 and os.getpid() < 100, "it must run in its own namespaces"
        self.folder = folder
        (folder / "bin").mkdir()
        (folder / "bin/helio").symlink_to(helio)
        self.environment = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "HOME": str(folder), "HELIO_VOLATILE_DATA": "1"}
        # Packets for a machine that is off vanish here without an answer.
        ip("link add void type veth peer name sink")
        ip("link set void up arp off")
        ip("address add 10.0.0.100/24 dev void")
        ip("link set sink up")
        files = {"hosts": "", "host.conf": "multi on\n", "nsswitch.conf": "hosts: files\n"}
        for name, text in files.items():
            (folder / name).write_text(text)
            if os.path.exists(f"/etc/{name}"):
                subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)
        self.point([])

    def __exit__(self, *_):
        """Everything ends with the namespaces."""

    def point(self, addresses):
        """The name has these addresses from now on. One write of a fixed length, so that no reader finds it empty."""
        lines = ["127.0.0.1 localhost", *(f"{address} {NAME}" for address in addresses)]
        with open(self.folder / "hosts", "r+") as file:
            file.write("".join(f"{line}\n" for line in lines).ljust(1000, "\n"))

    def power_on(self, number):
        ip(f"address replace {host(number)}/32 dev lo")

    def power_off(self, number):
        ip(f"address del {host(number)}/32 dev lo")

    def spawn(self, name, *command, **environment):
        return Process(command, self.folder / f"{name}.log", self.environment | environment)

    def attempt(self, script, folder=None):
        options = {"cwd": folder or self.folder, "env": self.environment, "stdin": subprocess.DEVNULL}
        return subprocess.run(["bash", "-ec", script], **options, capture_output=True, text=True, timeout=3 * TIMEOUT)

    def run(self, script, folder=None):
        ended = self.attempt(script, folder)
        assert ended.returncode == 0, f"{script}: {ended.returncode}: {ended.stdout}{ended.stderr}"
        return ended

    def lines(self, script):
        return [json.loads(line) for line in self.run(script).stdout.splitlines()]

    def check_discards(self):
        equal(discards(self.folder.glob("node-*.log")), [])
