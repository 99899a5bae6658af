"""Starts each system on free ports of 127.0.0.1, and ends it by pid. All its files are in one folder.

`clusters` starts the same servers in namespaces: `enter` is then the command that leads into one.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Callable

START_SECONDS_MAX = 180
MEMBERS = (0, 1, 2)
PROGRAMS = {
    "helio": [],
    "rabbit": ["rabbitmq-server", "epmd"],
    "nats": ["nats-server"],
    "s3": ["minio", "mc"],
    "etcd": ["etcd"],
}
# Settings of the user's own servers must not reach ours.
FOREIGN_SETTINGS = ("HELIO_", "RABBITMQ_", "ERL_", "MINIO_", "MC_", "ETCD_")


class Failure(Exception):
    """The comparison cannot go on."""


def find(program: str) -> Path:
    path = shutil.which(program)
    if path is None:
        raise Failure(f"{program} is not on PATH; bench/peers/README.md says how to install it")
    return Path(path).absolute()


def environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(FOREIGN_SETTINGS)}


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def is_listening(port: int, address: str = "127.0.0.1") -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((address, port)) == 0


class Servers:
    """The processes of one system. `system` is its name for the load generator, and `ports` are those for clients."""

    def __init__(self, system: str, folder: Path) -> None:
        folder.mkdir()
        self.system = system
        self.folder = folder
        self.ports: list[int] = []
        self.environment = environment() | {"HOME": str(folder), "HELIO_VOLATILE_DATA": "1"}
        self.processes: list[subprocess.Popen[bytes]] = []

    def addresses(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports)

    def spawn(self, *command: str | Path, **settings: str) -> None:
        with open(self.folder / "output", "ab") as output:
            process = subprocess.Popen(
                command,
                env=self.environment | settings,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self.processes.append(process)

    def succeeds(self, *command: str | Path) -> bool:
        with open(self.folder / "output", "ab") as output:
            ended = subprocess.run(
                command, env=self.environment, stdout=output, stderr=output, timeout=START_SECONDS_MAX
            )
        return ended.returncode == 0

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        deadline = time.monotonic() + START_SECONDS_MAX
        while not is_ready():
            self.check_alive()
            if time.monotonic() > deadline:
                raise self.failure(f"it did not start within {START_SECONDS_MAX} s")
            time.sleep(0.2)

    def wait_for_ports(self) -> None:
        self.wait_until(lambda: all(map(is_listening, self.ports)))

    def check_alive(self) -> None:
        for process in self.processes:
            if process.poll() is not None:
                raise self.failure(f"a server ended with exit code {process.returncode}")

    def failure(self, what: str) -> Failure:
        output = (self.folder / "output").read_text(errors="replace")
        return Failure(f"{self.system}: {what}\nThe servers' last output:\n{output[-2000:]}")

    def stop(self) -> None:
        """Kills each process with its group. Their data is thrown away, so they need no orderly shutdown."""
        for process in reversed(self.processes):
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def start_helio(servers: Servers, program: Path) -> int | None:
    """Returns the cores of a node, if it reports them. If the system is S3, clients get the first node's door."""
    door, *ports = free_ports(7)
    servers.ports, peer_ports = ports[:3], ports[3:]
    members = [f"--member={at + 1}=127.0.0.1:{servers.ports[at]},127.0.0.1:{peer_ports[at]}" for at in MEMBERS]
    for at in MEMBERS:
        flags = [f"--s3=127.0.0.1:{door}"] if servers.system == "s3" and at == 0 else []
        servers.spawn(program, "node", f"--id={at + 1}", f"--data={servers.folder}/node{at}", *members, *flags)
    servers.wait_for_ports()
    servers.wait_until(lambda: servers.succeeds(program, "status", "--nodes", servers.addresses()))
    # The peers keep nothing that was received either. A release has no history, and no such flag.
    no_history = ["cluster", "set", "--retain-for", "off"]
    if servers.succeeds(program, *no_history, "--help"):
        servers.wait_until(lambda: servers.succeeds(program, *no_history, "--nodes", servers.addresses()))
    status = [str(program), "status", "--json", "--nodes", servers.addresses()]
    answer = subprocess.run(status, env=servers.environment, capture_output=True, timeout=START_SECONDS_MAX)
    nodes = json.loads(answer.stdout or "{}").get("nodes", [])
    cores = max((len(node.get("cores") or []) for node in nodes), default=0)
    if servers.system == "s3":
        servers.wait_until(lambda: servers.succeeds(program, "register", "images", "--pool", "--nodes", servers.addresses()))
        servers.ports = [door]
    return cores or None


def find_rabbit() -> Path:
    # The program on PATH is a wrapper that changes to the user `rabbitmq`.
    prefix = find("rabbitmq-server").parent.parent
    program = next(prefix.glob("lib/rabbitmq/*bin/rabbitmq-server"), None)
    if program is None:
        raise Failure(f"{prefix}/lib/rabbitmq has no RabbitMQ; bench/peers/README.md says how to install it")
    return program


def prepare_rabbit(servers: Servers) -> None:
    servers.environment["RABBITMQ_CONF_ENV_FILE"] = os.devnull
    cookie = servers.folder / ".erlang.cookie"
    cookie.write_text(os.urandom(16).hex())
    cookie.chmod(0o400)


def spawn_rabbit(
    servers: Servers, name: str, members: list[str], peer_port: int, settings: list[str], enter: Sequence[str] = ()
) -> None:
    """Start `epmd` first. Otherwise Erlang starts it as a daemon, whose pid we would not know."""
    folder = servers.folder / f"node{members.index(name)}"
    folder.mkdir()
    settings = [
        *settings,
        "vm_memory_high_watermark.absolute = 5GB",
        "log.file = false",
        "log.console = true",
        "log.console.level = warning",
        "cluster_formation.peer_discovery_backend = classic_config",
        *(f"cluster_formation.classic_config.nodes.{number} = {member}" for number, member in enumerate(members, 1)),
    ]
    (folder / "rabbitmq.conf").write_text("\n".join(settings) + "\n")
    (folder / "plugins").write_text("[].\n")
    servers.spawn(
        *enter,
        find_rabbit(),
        RABBITMQ_NODENAME=name,
        RABBITMQ_DIST_PORT=str(peer_port),
        RABBITMQ_CONFIG_FILE=f"{folder}/rabbitmq.conf",
        RABBITMQ_ENABLED_PLUGINS_FILE=f"{folder}/plugins",
        RABBITMQ_MNESIA_BASE=f"{folder}/data",
        RABBITMQ_LOG_BASE=f"{folder}/log",
        # With this, the script becomes the server instead of its parent, so its pid shows the server's CPU time.
        RABBITMQ_ALLOW_INPUT="1",
        RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-noinput",
    )


def start_rabbit(servers: Servers) -> None:
    control = find_rabbit().with_name("rabbitmqctl")
    epmd_port, *ports = free_ports(7)
    servers.ports, peer_ports = ports[:3], ports[3:]
    servers.environment |= {
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(epmd_port),
        # For every Erlang process, since RabbitMQ starts short-lived nodes of its own.
        "ERL_FLAGS": "-kernel inet_dist_use_interface {127,0,0,1}",
    }
    prepare_rabbit(servers)
    servers.spawn(find("epmd"))
    servers.wait_until(lambda: is_listening(epmd_port))
    names = [f"node{at}@localhost" for at in MEMBERS]
    for at in MEMBERS:
        spawn_rabbit(servers, names[at], names, peer_ports[at], [f"listeners.tcp.1 = 127.0.0.1:{servers.ports[at]}"])
    servers.wait_for_ports()
    # A queue that is declared before all nodes have joined would have fewer replicas.
    if not servers.succeeds(control, "--node", names[0], "await_online_nodes", "3", "--timeout", "60"):
        raise servers.failure("the three nodes did not form one cluster")


def nats_name(address: str) -> str:
    """The load generator finds a leader's address by this name."""
    return address.replace(".", "-").replace(":", "-")


def spawn_nats(
    servers: Servers,
    address: str,
    route: str,
    routes: list[str],
    settings: Sequence[str] = (),
    enter: Sequence[str] = (),
    syncs_always: bool = False,
) -> None:
    """`address` is for clients, and `route` is this server's among the `routes`."""
    sync = ", sync_interval: always" if syncs_always else ""
    node = f"node{routes.index(route)}"
    urls = ", ".join(f"nats://{member}" for member in routes)
    settings = [
        *settings,
        f'server_name: "{nats_name(address)}"',
        f"listen: {address}",
        "max_payload: 8MB",
        # The default is too little for 64 large images, and the server would end the connection.
        "max_pending: 512MB",
        f'jetstream {{ store_dir: "{node}"{sync} }}',
        f"cluster {{ name: peers, listen: {route}, routes: [{urls}] }}",
    ]
    (servers.folder / f"{node}.conf").write_text("\n".join(settings) + "\n")
    servers.spawn(*enter, find("nats-server"), "--config", f"{node}.conf")


def wait_for_jetstream(servers: Servers) -> None:
    # A stream of three replicas needs all servers to have reported to the leader, which they do each few seconds.
    servers.wait_until(lambda: "metadata leader" in (servers.folder / "output").read_text(errors="replace"))
    time.sleep(3)


def start_nats(servers: Servers, syncs_always: bool = False) -> None:
    ports = free_ports(6)
    servers.ports = ports[:3]
    routes = [f"127.0.0.1:{port}" for port in ports[3:]]
    for at in MEMBERS:
        spawn_nats(servers, f"127.0.0.1:{servers.ports[at]}", routes[at], routes, syncs_always=syncs_always)
    servers.wait_for_ports()
    wait_for_jetstream(servers)


def start_s3(servers: Servers) -> None:
    """One MinIO process with three drives, of which one may fail. Three real nodes would be slower."""
    servers.ports = free_ports(1)
    password = os.urandom(16).hex()
    servers.environment |= {"MC_HOST_store": f"http://bench:{password}@{servers.addresses()}"}
    servers.spawn(
        find("minio"),
        "server",
        "--quiet",
        f"--address={servers.addresses()}",
        f"{servers.folder}/drive{{1...3}}",
        MINIO_CI_CD="1",  # Allows drives on the root filesystem.
        MINIO_UPDATE="off",
        MINIO_BROWSER="off",
        MINIO_ROOT_USER="bench",
        MINIO_ROOT_PASSWORD=password,
    )
    servers.wait_for_ports()
    servers.wait_until(lambda: servers.succeeds(find("mc"), "mb", "--ignore-existing", "store/images"))
    servers.wait_until(lambda: servers.succeeds(find("mc"), "anonymous", "set", "public", "store/images"))


def start_etcd(servers: Servers) -> None:
    ports = free_ports(6)
    servers.ports = ports[:3]
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    client_urls, peer_urls = urls[:3], urls[3:]
    for at in MEMBERS:
        servers.spawn(
            find("etcd"),
            f"--name=node{at}",
            f"--data-dir={servers.folder}/node{at}",
            f"--listen-client-urls={client_urls[at]}",
            f"--advertise-client-urls={client_urls[at]}",
            f"--listen-peer-urls={peer_urls[at]}",
            f"--initial-advertise-peer-urls={peer_urls[at]}",
            "--initial-cluster=" + ",".join(f"node{member}={peer_urls[member]}" for member in MEMBERS),
            f"--quota-backend-bytes={8 << 30}",
        )
    # A member answers on its port only after it has joined; until then, the first request waits.
    servers.wait_for_ports()


STARTS: dict[str, Callable[[Servers], None]] = {
    "rabbit": start_rabbit,
    "nats": start_nats,
    "s3": start_s3,
    "etcd": start_etcd,
}
