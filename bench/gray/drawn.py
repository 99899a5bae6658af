"""A lasting fault of one node's network that is drawn from ranges, beside that node's death."""

from __future__ import annotations

import multiprocessing
import random
import time

from cable import Direction, Fault, carry, open_tap
from faults import Camera, takes
from testbed import NODES, Result, Site, shell

FRAME_SECONDS = 0.2
REACTION_SECONDS = 20
SHARE_MIN = 0.85


def draw(dice: random.Random) -> Fault:
    """One or two of loss, delay, jitter and a low rate, in the simulator's ranges."""
    ranges = {"loss": (0.005, 0.25), "delay": (0.002, 0.2), "jitter": (0.005, 0.3), "mbit": (0.4, 8)}
    return Fault(**{kind: dice.uniform(*ranges[kind]) for kind in dice.choices(list(ranges), k=dice.randint(1, 2))})


def insert_cable(node: int, inward: Fault, outward: Fault) -> None:
    at_switch, at_node = open_tap("at-switch"), open_tap("at-node")
    shell("ip link add patch type bridge && ip link set patch up && ip link set at-node master patch up && ip link set at-switch master switch up")
    directions = [Direction(at_switch, at_node, inward), Direction(at_node, at_switch, outward)]
    multiprocessing.get_context("fork").Process(target=carry, args=(directions,), daemon=True).start()
    shell(f"ip link set port{node} master patch")


def drawn_fault(site: Site) -> Result:
    dice = random.Random(site.options.seed)
    fault, direction = draw(dice), dice.choice(["in", "out", "both ways"])
    role, to_pool = dice.choice(["leader", "follower"]), dice.random() < 0.5
    victim = site.leader if role == "leader" else site.leader % len(NODES) + 1
    for node in NODES:
        shell(f"ip -n n{node} link set eth0 mtu 1500")
    names = [f"box-{number}" for number in range(2 * len(NODES))]
    site.helio(f"register {' '.join(names)}")
    cameras = [
        Camera(site, name, node, "detect" if to_pool else name, 40_000, FRAME_SECONDS, knows_all=True) for name, node in zip(names, 2 * NODES)
    ]
    time.sleep(6)
    insert_cable(victim, Fault() if direction == "out" else fault, Fault() if direction == "in" else fault)
    time.sleep(REACTION_SECONDS)
    during = sum(take.share for take in takes(cameras, lambda: time.sleep(15)))
    verdict = site.verdict()
    far = [f"n{node['node']} is far" for node in site.status()["nodes"] if node.get("far")]
    site.nodes[victim].kill()
    time.sleep(8)
    share = during / sum(take.share for take in takes(cameras, lambda: time.sleep(8)))
    where = f"{direction}, at the {role} n{victim}, to {'a pool' if to_pool else 'inboxes'}"
    return Result(f"{share:4.0%} with seed {site.options.seed}: {fault}, {where}; status: {', '.join([verdict, *far])}", share >= SHARE_MIN)
