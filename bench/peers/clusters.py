"""Starts each system on the hosts of `network`, and chooses the server to which each of its clients connects."""

from __future__ import annotations

import collections
import json
import subprocess
from pathlib import Path
from typing import NamedTuple

import servers
from network import Host
from servers import START_SECONDS_MAX, Servers

CLIENT_PORT = 7400
PEER_PORT = 7500
EPMD_PORT = 4369
REPLICAS = 3
HELIO_CORES = 1


class Endpoint(NamedTuple):
    """A camera or a receiver, as the load generator reads it."""

    queue: str
    host: Host

    def __str__(self) -> str:
        return f"{self.queue}@{self.host.address}:{CLIENT_PORT}"


class Clients(NamedTuple):
    cameras: list[Endpoint]
    receivers: list[Endpoint]


class Cluster:
    """A system with one server on each host."""

    def __init__(self, processes: Servers, hosts: list[Host]) -> None:
        self.servers = processes
        self.hosts = hosts

    def start(self) -> None:
        raise NotImplementedError

    def place(self, cameras: list[str], receivers: list[str]) -> Clients:
        """The arguments name the queue of each client."""
        raise NotImplementedError

    def spread(self, queues: list[str]) -> list[Endpoint]:
        return [Endpoint(queue, self.hosts[at % len(self.hosts)]) for at, queue in enumerate(queues)]

    def wait_for_ports(self, port: int = CLIENT_PORT) -> None:
        self.servers.wait_until(lambda: all(servers.is_listening(port, host.address) for host in self.hosts))

    def run(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        environment = self.servers.environment
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=START_SECONDS_MAX)

    def output_of(self, *command: str | Path) -> str:
        ended = self.run(*command)
        if ended.returncode != 0:
            raise self.servers.failure(f"{' '.join(map(str, command))} failed: {ended.stdout}{ended.stderr}")
        return ended.stdout


class Helio(Cluster):
    """Three nodes form the cluster, and the others join it."""

    def __init__(self, processes: Servers, hosts: list[Host], program: Path, copies: int) -> None:
        super().__init__(processes, hosts)
        self.program = program
        self.copies = copies
        self.first = f"{hosts[0].address}:{CLIENT_PORT}"

    def start(self) -> None:
        members = [
            f"--member={number}={host.address}:{CLIENT_PORT},{host.address}:{PEER_PORT}"
            for number, host in enumerate(self.hosts[:3], 1)
        ]
        for number, host in enumerate(self.hosts, 1):
            if number == len(members) + 1:
                self.servers.wait_until(lambda: self.is_up(len(members)))
            flags = [f"--id={number}", f"--data=node{number}", f"--cores={HELIO_CORES}", "--http=off", "--insecure"]
            flags += [f"--client={host.address}:{CLIENT_PORT}", f"--peer={host.address}:{PEER_PORT}"]
            flags += members if number <= len(members) else [f"--join={self.first}"]
            self.servers.spawn(*host.enter, self.program, "node", *flags)
        self.servers.wait_until(lambda: self.is_up(len(self.hosts)))
        settings = ["cluster", "set", f"--copies={self.copies}", "--retain-for=off", f"--nodes={self.first}"]
        self.output_of(self.program, *settings)

    def is_up(self, count: int) -> bool:
        ended = self.run(self.program, "status", "--json", "--timeout=2", f"--nodes={self.first}")
        roles = [node["role"] for node in json.loads(ended.stdout or "{}").get("nodes", []) if node.get("role")]
        return ended.returncode == 0 and len(roles) == count and "leader" in roles

    def place(self, cameras: list[str], receivers: list[str]) -> Clients:
        return Clients(self.spread(cameras), self.spread(receivers))


class Rabbit(Cluster):
    def __init__(self, processes: Servers, hosts: list[Host], generator: Path) -> None:
        super().__init__(processes, hosts)
        self.generator = generator
        self.nodes = {f"rabbit@{host.address}": host for host in hosts}

    def start(self) -> None:
        servers.prepare_rabbit(self.servers)
        # `rabbitmqctl` asks this node, and takes its own host name from it. The other nodes answer to that name.
        self.servers.environment |= {"RABBITMQ_USE_LONGNAME": "true", "RABBITMQ_NODENAME": next(iter(self.nodes))}
        for host in self.hosts:
            self.servers.spawn(*host.enter, servers.find("epmd"))
        self.wait_for_ports(EPMD_PORT)
        for name, host in self.nodes.items():
            settings = [f"listeners.tcp.1 = {host.address}:{CLIENT_PORT}", "loopback_users = none"]
            settings += ["queue_leader_locator = balanced"]
            servers.spawn_rabbit(self.servers, name, list(self.nodes), PEER_PORT, settings, host.enter)
        self.wait_for_ports()
        self.control("await_online_nodes", str(len(self.hosts)), "--timeout", "60")

    def control(self, *words: str) -> str:
        program = servers.find_rabbit().with_name("rabbitmqctl")
        return self.output_of(*self.hosts[0].enter, program, "--longnames", *words)

    def place(self, cameras: list[str], receivers: list[str]) -> Clients:
        """Cameras go to their queue's leader. A receiver goes to a follower, which delivers from its own replica."""
        self.output_of(self.generator, "declare", ",".join(map(str, self.spread(list(dict.fromkeys(cameras))))))
        listed = json.loads(self.control("list_queues", "name", "leader", "members", "--formatter", "json"))
        queues = {queue["name"]: queue for queue in listed}
        if any(len(queue["members"]) != REPLICAS for queue in listed):
            raise self.servers.failure(f"a queue does not have {REPLICAS} replicas: {listed}")
        clients = Clients([Endpoint(name, self.nodes[queues[name]["leader"]]) for name in cameras], [])
        receivers_at = collections.Counter[str]()
        for name in receivers:
            followers = [member for member in queues[name]["members"] if member != queues[name]["leader"]]
            follower = min(followers, key=receivers_at.__getitem__)
            receivers_at[follower] += 1
            clients.receivers.append(Endpoint(name, self.nodes[follower]))
        return clients


class Nats(Cluster):
    """A stream has its leader on one server, and its other replicas on the next two."""

    def start(self) -> None:
        names = [servers.nats_name(f"{host.address}:{CLIENT_PORT}") for host in self.hosts]
        routes = [f"{host.address}:{PEER_PORT}" for host in self.hosts]
        for at, host in enumerate(self.hosts):
            tags = [names[at - distance] for distance in range(REPLICAS)]
            # A server ends a connection whose write takes longer than the deadline.
            settings = [f"server_tags: {json.dumps(tags)}", 'write_deadline: "120s"']
            servers.spawn_nats(self.servers, f"{host.address}:{CLIENT_PORT}", routes[at], routes, settings, host.enter)
        self.wait_for_ports()
        servers.wait_for_jetstream(self.servers)

    def place(self, cameras: list[str], receivers: list[str]) -> Clients:
        """The generator moves a stream's leader to its cameras, and the consumer's leader to its receivers."""
        leaders = dict(self.spread(list(dict.fromkeys(cameras))))
        following = dict(zip(self.hosts, self.hosts[1:] + self.hosts[:1]))
        return Clients(
            [Endpoint(name, leaders[name]) for name in cameras],
            [Endpoint(name, following[leaders[name]]) for name in receivers],
        )
