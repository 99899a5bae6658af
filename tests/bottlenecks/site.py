"""Three nodes with keys, each in a network namespace behind a port of one switch. Each resource can be limited."""

import json
import os
import secrets
import subprocess
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from harness.checks import TIMEOUT, until
from harness.cluster import Cluster
from harness.network import add_host, add_switch, limit_device
from harness.process import Process
from shape import chosen

CGROUPS = Path("/sys/fs/cgroup")
NUMBERS = (1, 2, 3)
#: Of the CPU quotas.
PERIOD_US = 50_000
BUCKET = {"burst_bytes": 32 << 10, "queue_ms": 50}


class NamespacedCluster(Cluster):
    def __init__(self, helio, folder, shape, machines):
        self.machines = machines
        super().__init__(helio, folder, shape, hosts=[machine.address for machine in machines])

    def start_node(self, number, *flags):
        command = [*self.machines[number - 1].enter, self.helio, "node", *self.shape.flags(number, self.hosts)]
        self.nodes[number] = Process([*command, f"--http={self.hosts[number - 1]}:7480"], self.folder / f"node-{number}.log", self.environment)


class Site(AbstractContextManager):
    def __init__(self, helio, folder):
        assert os.getppid() == 1 and os.getpid() < 100, "it must run in its own namespaces"
        self.bench_program = helio.with_name("bench")
        self.cgroups = []
        self.stack = ExitStack()
        add_switch()
        machines = [add_host(number, self.stack, mtu=1500) for number in NUMBERS]
        shape = chosen().pinned(nodes=3, keys=True, drives=1, cores=2)
        self.cluster = NamespacedCluster(helio, folder / "cluster", shape, machines)

    def __enter__(self):
        self.cluster.form()
        until("the newest version", lambda: self.cluster.attempt("cluster", "upgraded").returncode == 0)
        # Later pings are compared with those of an idle network.
        until("the first pings", lambda: all(node["load"]["seconds"] >= 2 for node in self.status()["nodes"]))
        return self

    def __exit__(self, *raised):
        for cgroup in self.cgroups:
            for thread in (cgroup / "tasks").read_text().split():
                subprocess.run(["sh", "-c", f"echo {thread} >{cgroup.parent}/tasks"], check=False)  # It may have ended.
            cgroup.rmdir()
        self.cluster.__exit__(*raised)
        self.stack.close()

    def limit_port(self, number, bits_per_second):
        self.cluster.machines[number - 1].limit(bits_per_second, **BUCKET)

    def limit_uplink_of_clients(self, bits_per_second):
        limit_device("switch", bits_per_second, **BUCKET)

    def limit_drive(self, number, bytes_per_second):
        cgroup = self.cgroup("blkio")
        device = os.stat(self.cluster.folder).st_dev
        block = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve()
        disk = block.parent if (block / "partition").exists() else block
        (cgroup / "blkio.throttle.write_bps_device").write_text(f"{(disk / 'dev').read_text().strip()} {bytes_per_second}")
        (cgroup / "cgroup.procs").write_text(str(self.cluster.nodes[number].pid))

    def limit_cpu(self, task, share, members="tasks"):
        """`task` is a thread, or with the members "cgroup.procs" a whole process."""
        cgroup = self.cgroup("cpu")
        (cgroup / "cpu.cfs_period_us").write_text(str(PERIOD_US))
        (cgroup / "cpu.cfs_quota_us").write_text(str(round(PERIOD_US * share)))
        (cgroup / members).write_text(str(task))

    def thread_of(self, number, core):
        """The event loop. The threads that it has started have its name, too."""
        threads = Path(f"/proc/{self.cluster.nodes[number].pid}/task").iterdir()
        return min(int(thread.name) for thread in threads if (thread / "comm").read_text() == f"node-{number}-core-{core}\n")

    def cgroup(self, controller):
        self.cgroups.append(CGROUPS / controller / f"helio-test-{secrets.token_hex(4)}")
        self.cgroups[-1].mkdir()
        return self.cgroups[-1]

    def status(self):
        return json.loads(self.cluster.run("status", "--json"))

    def self_test(self):
        return json.loads(self.cluster.run("cluster", "self-test", "--yes", "--json"))

    def bench_command(self, flags):
        return [self.bench_program, "images", f"--nodes={self.cluster.environment['HELIO_NODES']}", *flags.split()]

    def bench(self, flags):
        """The report of `bench images`."""
        options = {"env": self.cluster.environment | self.cluster.admin, "cwd": self.cluster.folder, "timeout": 2 * TIMEOUT}
        ended = subprocess.run(self.bench_command(f"{flags} --json"), **options, capture_output=True, text=True)
        assert ended.returncode == 0, ended.stderr
        return json.loads(ended.stdout)

    @contextmanager
    def load(self, flags):
        """Runs `bench images` meanwhile."""
        command = self.bench_command(f"{flags} --seconds={2 * TIMEOUT}")
        process = Process(command, self.cluster.folder / "bench.log", self.cluster.environment | self.cluster.admin)
        try:
            yield
            assert not process.has_ended(), process.output()
        finally:
            process.kill_session()
