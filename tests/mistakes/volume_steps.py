"""Nodes with `--auto-join` start before their volumes are there. Each step leaves all nodes ready."""

from __future__ import annotations

import itertools
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from random import Random

from cluster import NOT_FREED_YET, SHAPE, Cluster
from folders import system, times_of
from processes import Failure, Process, note, pause, wait_for
from steps import stop
from travel_world import TravelWorld

# Without a majority, nobody answers a node that asks to rejoin. The person gives up after this time.
UNANSWERED_SECONDS = 2

storage_numbers = itertools.count(1)


class Volumes:
    """The directories of a stopped node, which are taken away and leave empty ones."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.places = cluster.directories(number)
        self.storage = Path("volumes", str(next(storage_numbers)))
        for place in self.places:
            (self.storage / place.name).mkdir(parents=True)
        self.exchange()

    def exchange(self) -> None:
        note(f"exchange {' '.join(map(str, self.places))} with those in {self.storage}")
        for place in self.places:
            present = place.rename(self.storage / "present")
            (self.storage / place.name).rename(place)
            present.rename(self.storage / place.name)

    def put_back(self) -> None:
        self.exchange()
        shutil.rmtree(self.storage)


def auto_join(cluster: Cluster, numbers: list[int], *flags: str, is_answered: bool = True) -> dict[int, str]:
    """Starts the nodes at once. Returns the logs of those that are refused, which are stopped then."""
    refusals: dict[int, str] = {}

    def is_decided(number: int) -> bool:
        if number in refusals:
            return True
        if number not in cluster.nodes:
            command = cluster.node_command(number, cluster.folder.resolve(), cluster.port)
            cluster.nodes[number] = Process(f"node{number}", *command, "--auto-join", *flags)
            return False
        if not cluster.nodes[number].has_ended():
            # A node on an outdated volume keeps running, without serving anyone.
            log = cluster.nodes[number].log.read_text()
            if "rejoined as" in log and "another data directory" in log:
                cluster.stop([number])
                refusals[number] = log[-2000:]
            return cluster.is_ready(number)
        node = cluster.nodes.pop(number)
        log = node.log.read_text()
        if node.returncode == 0:
            raise Failure(f"UNEXPLAINED: {node.log.stem} ends without an error")
        if not NOT_FREED_YET.search(log) and "did not answer when this node started" not in log:
            refusals[number] = log[-2000:]
        return False

    def are_decided() -> bool:
        return all([is_decided(number) for number in numbers])

    if is_answered:
        wait_for(f"the nodes {numbers} to rejoin or to end", are_decided)
    else:
        pause(UNANSWERED_SECONDS, until=are_decided)
    return refusals


@contextmanager
def listed_in_fstab(point: Path) -> Iterator[None]:
    """The mount namespace is the seed's own."""
    Path("fstab").write_text(f"/dev/late {point.resolve()} ext4 nofail 0 2\n")
    system("mount", "--bind", "fstab", "/etc/fstab")
    yield
    system("umount", "--lazy", "/etc/fstab")


def mount_a_volume_late(world: TravelWorld, random: Random) -> None:
    cluster = world.cluster()
    number = random.choice(cluster.numbers)
    cluster.stop([number], random.choice([signal.SIGTERM, signal.SIGKILL]))
    volumes = Volumes(cluster, number)
    with listed_in_fstab(volumes.places[0]) if random.random() < 0.5 else nullcontext():
        refusal = auto_join(cluster, [number]).get(number, "it runs")
    if "not mounted" not in refusal:
        raise Failure(f"UNNOTICED: node {number} does not say that its volume is not mounted: {refusal}")
    volumes.put_back()
    cluster.start("--auto-join")


def last_stored_ns(cluster: Cluster, number: int) -> int:
    latest = 0
    for directory in cluster.directories(number):
        for file in directory.glob("core-*/*.chk"):
            with suppress(FileNotFoundError):
                latest = max(latest, file.stat().st_mtime_ns)
    return latest


def start_on_empty_volumes(world: TravelWorld, random: Random) -> None:
    """One or two nodes get empty volumes, and the former ones turn up afterwards."""
    cluster = world.cluster()
    numbers = random.sample(cluster.numbers, 2 if SHAPE.nodes > 3 else random.choice([1, 1, 2]))
    world.tracking.drain()
    for program in world.programs:
        stop(program, random)
    world.scan(6)
    if random.random() < 0.7:
        # The holders of the last image.
        numbers = sorted(cluster.numbers, key=lambda number: last_stored_ns(cluster, number))[-len(numbers):]
    owed = world.waiting()
    cluster.await_dispensable(numbers[0])
    cluster.stop(numbers, random.choice([signal.SIGTERM, signal.SIGKILL]))
    former = {number: Volumes(cluster, number) for number in numbers}
    if 2 * len(numbers) < SHAPE.nodes:
        rejoin_and_take_back(world, random, former, owed)
    else:
        auto_join(cluster, numbers, "--new", is_answered=False)
        cluster.stop([number for number in numbers if number in cluster.nodes])
        for volumes in former.values():
            volumes.put_back()
        cluster.start("--auto-join")
    world.revive()


def rejoin_and_take_back(world: TravelWorld, random: Random, former: dict[int, Volumes], owed: set[bytes]) -> None:
    cluster = world.cluster()
    insists = random.random() < 0.5
    tries_former = random.random() < 0.5
    refusals = auto_join(cluster, list(former), "--new")
    for number, refusal in refusals.items():
        if "last copies" not in refusal:
            raise Failure(f"UNEXPLAINED: node {number} neither rejoins nor names its last copies: {refusal}")
        if not insists:
            former.pop(number).put_back()
        elif again := auto_join(cluster, [number], "--lose"):
            raise Failure(f"REFUSED: node {number} cannot rejoin with --lose: {again[number]}")
    cluster.start("--auto-join")
    if not (refusals and insists) and (lost := owed - world.waiting() - world.delivered()):
        raise Failure(f"LOST: the nodes {list(former)} have rejoined, and had all copies of {len(lost)} images")
    for number, volumes in former.items() if tries_former else ():
        cluster.stop([number])
        volumes.exchange()
        if not auto_join(cluster, [number]):
            raise Failure(f"UNNOTICED: node {number} starts on its former volume after a rejoin")
        volumes.exchange()
        cluster.start("--auto-join")
    times = times_of([volumes.storage for volumes in former.values()])
    directories = [directory for volumes in former.values() for directory in volumes.storage.iterdir()]
    if directories:
        take_back(cluster, directories)
    if refusals and insists:
        pause(UNANSWERED_SECONDS)
        if "took back 0 images" not in take_back(cluster, directories):
            raise Failure("UNNOTICED: take-back succeeded before it had all images back")
    wait_for("the images to be back", lambda: owed <= world.waiting() | world.delivered())
    if times_of([volumes.storage for volumes in former.values()]) != times:
        raise Failure("CHANGED: take-back has written to a former volume")


def take_back(cluster: Cluster, directories: list[Path]) -> str:
    command = Process("take-back", "helio", "cluster", "take-back", *directories, *cluster.flags)
    if command.wait():
        raise Failure(f"REFUSED: the images are not taken back: {command.log.read_text()}")
    return command.log.read_text()
