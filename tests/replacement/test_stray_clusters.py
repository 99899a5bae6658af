"""Commands beside a stray cluster with the same key files, and names with addresses that fail in every way.

A cluster is one node here. Machine 1 has the stray one, and machine 2 the real one.
"""

import re
import shutil
import socket

from harness.checks import TIMEOUT, equal, pause, until
from replacement.network import NAME, host

STRAY = "10.0.0.1:7400"
REAL = "10.0.0.2:7400"
WARNING = "10.0.0.1:7400 seems to belong to another cluster"
#: Clients begin at a random address, so they are started this often.
ROUNDS = 8


def start_node(network, machine, data, number=1, flags=""):
    network.power_on(machine)
    addresses = f"--client {host(machine)}:7400 --peer {host(machine)}:7500 --http off"
    command = f"helio node --id {number} --cores 2 --segment-bytes 4M --data {data} {addresses} {flags}"
    node = network.spawn(f"node-{data}", *command.split(), "--key", f"heliograph-keys/node-{number}.pem")
    network.run(f"helio audit --nodes {host(machine)}:7400 --timeout {TIMEOUT}")
    return node


def start_both(network, nodes):
    network.environment["HELIO_KEY"] = "heliograph-keys/admin.pem"
    network.environment["HELIO_NODES"] = nodes
    network.environment["HELIO_KNOWN_CLUSTERS"] = "/dev/null"  # Each command runs as on a new machine.
    network.run("helio keys init --nodes 2; echo picture >a.jpg")
    return start_node(network, 1, "stray"), start_node(network, 2, "real")


def register(network, nodes):
    network.run(f"export HELIO_NODES={nodes}; helio register gallery; helio register line --pool")


def count(network, nodes, name):
    return len(network.lines(f"helio find {name} --nodes {nodes} --json"))


def start_gateway(network):
    network.spawn("gateway", *"helio gateway --http 127.0.0.1:7480".split())
    until("the gateway listens", lambda: network.attempt("curl -s 127.0.0.1:7480/livez").returncode == 0)


def post(network, sender):
    """Each name of a sender takes a new connection."""
    token = "Authorization: Bearer $(sed -n 's/^Token: //p' camera.pem)"
    url = f"127.0.0.1:7480/v1/images?to=gallery&from={sender}"
    return network.attempt(f'curl -fsS -m 3 -H "{token}" --data-binary @a.jpg "{url}"').returncode == 0


def test_new_commands_take_the_cluster_that_knows_key_and_receiver(network):
    start_both(network, f"{STRAY},{REAL}")
    register(network, REAL)
    network.run(f"helio register unrelated --nodes {STRAY}")
    network.run(f"helio keys client camera --send-to gallery --nodes {REAL}")
    for flags in ("", "--key camera.pem", "--idempotency-key $RANDOM-$$"):
        said = [network.run(f"helio send a.jpg --to gallery {flags}").stderr for _ in range(2 * ROUNDS)]
        assert any(WARNING in text for text in said), said
    equal(count(network, REAL, "gallery"), 6 * ROUNDS)
    for command in (
        "find gallery",
        "peek gallery",
        "retry line --all",
        "where gallery 1",
        "workers line",
        "erase gallery 2 --yes",
        "replay gallery --to line",
        "drop gallery 1 --yes",
        "register gallery",
        "register line --attempts 5",
        "inbox gallery --out received",
    ):
        assert WARNING in network.run(f"helio {command}").stderr, command
    network.run("helio archive --create archive")
    for command in ("work line --jobs 4 -- true", "archive line --to archive", "inbox line --out pooled"):
        for _ in range(ROUNDS // 2):
            network.run(f"helio send a.jpg --to line; helio {command}")
            equal(network.lines(f"helio find line --state waiting --nodes {REAL} --json"), [])
    # It must know all receivers.
    network.run(f"helio register gallery --nodes {STRAY}")
    for _ in range(ROUNDS):
        network.run("helio send a.jpg --to gallery,line")
    equal(count(network, STRAY, "gallery"), 0)
    unknown = network.attempt("helio send a.jpg --to nobody")
    assert unknown.returncode == 3 and "unknown receiver" in unknown.stderr and "several clusters" in unknown.stderr, unknown
    assert WARNING in network.run("helio unregister line --yes").stderr


def test_commands_without_a_receiver_skip_an_empty_cluster(network):
    start_both(network, f"{STRAY},{REAL}")
    register(network, REAL)
    network.run(f"export HELIO_NODES={REAL}; helio keys client camera; helio send a.jpg --to gallery --label a=b")
    for command, answer in (
        ("list", "gallery"),
        ("keys list", "camera"),
        ("keys revoke --file camera.pem", "revoked"),
        ("erase --everywhere --label a=b --yes", "1 image erased"),
        ("register new", "new"),
        ("audit", "gallery"),
    ):
        said = network.run(f"helio {command}")
        assert answer in said.stdout and WARNING in said.stderr, said
    assert "revoked" in network.attempt(f"helio send a.jpg --to gallery --key camera.pem --nodes {REAL}").stderr
    equal(count(network, REAL, "gallery"), 0)
    equal(network.lines(f"helio list --json --nodes {STRAY}"), [])
    network.run(f"helio register trial --nodes {STRAY}")
    assert "several clusters" in network.run("helio list").stderr
    assert WARNING in network.run("helio workers line").stderr


def clients_stay_through_an_outage(network, nodes):
    stray, real = start_both(network, nodes)
    network.point([host(1), host(2)])
    for cluster in (REAL, STRAY):
        register(network, cluster)
    # The stray one gets the same client keys, so only its id tells it apart.
    network.run(f"""
        helio keys client camera --admin --nodes {REAL}
        helio definitions export --out definitions.toml --nodes {REAL}
        helio definitions apply definitions.toml --nodes {STRAY}
        helio archive --create archive
        mkdir watched; cp a.jpg watched/1.jpg""")
    stray.stop()
    commands = {
        "watcher": "send watched --watch --timeout 2 --remove --to gallery,line",
        "worker": "work line --follow --timeout 2 --jobs 2 -- true",
        "archiver": "archive line --follow --timeout 2 --to archive --metrics-file archiver.prom",
        "receiver": "inbox gallery --follow --timeout 2 --out received",
    }
    clients = {name: network.spawn(name, "helio", *command.split()) for name, command in commands.items()}
    start_gateway(network)
    until("the gateway sends", lambda: post(network, "first"))

    def has_passed(images):
        waiting = [inbox["images"] for inbox in network.lines(f"helio list --json --nodes {REAL}")]
        return count(network, REAL, "line") == images and not any(waiting)

    until("the first image has passed", lambda: has_passed(1))
    metrics = network.folder / "archiver.prom"
    until("the archiver has started", lambda: metrics.exists() and re.search(r"held_up\{.*\} 0", metrics.read_text()))
    real.kill()
    start_node(network, 1, "stray")
    network.run(f"cp a.jpg watched/2.jpg; helio send a.jpg --to line --nodes {STRAY}")
    assert not any(post(network, f"camera-{number}") for number in range(3))
    pause(8)  # Several timeouts, after each of which the watcher connects anew.
    equal([name for name, client in clients.items() if client.has_ended()], [])
    real = start_node(network, 2, "real")
    until("the second image has passed", lambda: has_passed(2))
    for number in range(ROUNDS):
        until("the gateway sends again", lambda number=number: post(network, f"later-{number}"))
    equal([inbox["images"] for inbox in network.lines(f"helio list --json --nodes {STRAY}")], [0, 1])
    equal(count(network, STRAY, "gallery"), 0)

    # Now all addresses answer for other clusters.
    real.kill()
    shutil.rmtree(network.folder / "real")
    start_node(network, 2, "real")
    for name in ("worker", "archiver", "receiver"):
        equal((name, clients[name].exit_code()), (name, 3))
    network.run("cp a.jpg watched/3.jpg")
    until("the watcher follows", lambda: count(network, STRAY, "line") == 2)
    network.run(f"helio definitions apply definitions.toml --nodes {REAL}")
    until("the gateway follows", lambda: post(network, "last"))


def test_clients_with_a_list_stay(network):
    clients_stay_through_an_outage(network, f"{STRAY},{REAL}")


def test_clients_with_a_name_stay(network):
    clients_stay_through_an_outage(network, f"{NAME}:7400")


def test_every_address_of_a_name_is_tried(network):
    """Machine 3 is off, 4 is frozen, and 5 runs no node."""
    _, real = start_both(network, f"{NAME}:7400")
    register(network, REAL)
    network.run(f"helio keys client camera --send-to gallery --send-as '*' --nodes {REAL}")
    network.power_on(4)
    network.power_on(5)
    with socket.create_server((host(4), 7400), backlog=1000):
        network.point(map(host, (3, 4, 5, 1, 2)))
        for _ in range(ROUNDS):
            network.run("helio send a.jpg --to gallery --key camera.pem")
        network.run("helio find gallery")
        start_gateway(network)
        until("the gateway sends", lambda: post(network, "first"))

        # The stray one links to the real one. Then that moves, and only the name leads to it.
        network.point([host(2)])
        network.run(f"""
            helio keys client west --link
            helio link add east {NAME}:7400 --access west.pem --nodes {STRAY}
            helio register gallery@east --nodes {STRAY}""")
        real.stop()
        network.power_off(2)
        start_node(network, 6, "real")
        network.point(map(host, (2, 3, 4, 5, 6)))
        before = count(network, f"{NAME}:7400", "gallery")
        network.run(f"helio send a.jpg --to gallery@east --nodes {STRAY}")
        until("the link delivers", lambda: count(network, "10.0.0.6:7400", "gallery") == before + 1)
        until("the gateway has looked the name up again", lambda: post(network, "first"))

        start_node(network, 7, "joining", 2, f"--join {NAME}:7400")
        equal(len(network.lines("helio cluster list --json")[0]["nodes"]), 2)
    network.check_discards()
