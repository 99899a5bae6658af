"""How people go back in time. They do what the manual and the messages say.

Each step leaves all nodes ready, and no program halted.
"""

import shutil
import signal
from contextlib import contextmanager

from backups import IN_PLACE, Backup
from cluster import SHAPE
from folders import contents, times_of
from processes import Failure, Process, frozen, note, pause
from programs import Inbox
from steps import kill_the_nodes, reconfigure, stop
from travel_world import GATE
from volume_steps import mount_a_volume_late, start_on_empty_volumes
from world import PORTS

# A watcher trusts what the cluster confirmed a second before, and cannot know better.
LAST_REMOVAL_SECONDS = 1.5
CLONE_SECONDS_MAX = 20


def take_images(world, random):
    for sender in world.senders:
        sender.photograph(random)
    world.scan(random.randint(0, 3))
    world.deliver(2)


def restart_a_program(world, random):
    reconfigure(world, random, [random.choice([world.senders[0], *world.programs])], is_careful=True)


@contextmanager
def consumers_stopped(world, random):
    for program in world.consumers:
        stop(program, random)
    yield
    world.revive()


@contextmanager
def consumers_delayed(world, random):
    """The worker and the receiver are stopped, halted, busy with an image, or not delayed at all."""
    manner = random.choice(["stopped", "halted", "busy", "busy", "running", "running"])
    note(f"the consumers are {manner}")
    if manner == "stopped":
        with consumers_stopped(world, random):
            yield
    elif manner == "halted":
        with frozen([process for program in world.consumers for process in program.processes]):
            yield
    else:
        if manner == "busy":
            GATE.touch()
        yield
        GATE.unlink(missing_ok=True)


@contextmanager
def at_rest(program, random):
    """Nothing writes to the program's files: it is stopped and started again, or only halted."""
    if random.random() < 0.5:
        stop(program, random)
    with frozen(program.processes):
        yield
    program.revive()


def copy_nodes(cluster, random, numbers, images=()):
    """Copies all directories of these nodes at one instant."""
    directories = [directory for number in numbers for directory in cluster.directories(number)]
    if random.random() < 0.5:
        with frozen([cluster.nodes[number] for number in numbers]):
            return Backup(directories, images, is_live=True)
    cluster.stop(numbers)
    backup = Backup(directories, images)
    cluster.start()
    return backup


def back_up_the_cluster(world, random):
    cluster = world.cluster()
    with consumers_delayed(world, random):
        world.scan(random.randint(0, 3))
        # Whatever waits now is in the backup, or reaches its target before.
        world.backups["cluster"].append(copy_nodes(cluster, random, cluster.numbers, world.waiting()))
        world.tracking.on_backup(world.backups["cluster"][-1])


def restore_the_cluster(world, random):
    """Takes any backup, also one from a past that an earlier restore has abandoned."""
    cluster = world.cluster()
    backup = random.choice(world.backups["cluster"])
    tool = random.choice(IN_PLACE) if random.random() < 0.6 else None
    inbox = cluster.page("first")["inbox"]
    world.check_running()
    with consumers_delayed(world, random):
        world.scan(random.randint(0, 2))
        if random.random() < 0.6:
            world.send_and_wait(random)
        if world.watcher:
            world.watcher.photograph(random)
            pause(0.7)
        cluster.stop(cluster.numbers, random.choice([signal.SIGTERM, signal.SIGKILL]))
        pause(LAST_REMOVAL_SECONDS)
        world.tracking.on_restore(backup)
        backup.restore(tool)
        world.images.undone.update(world.images.missing(world.unsent() | world.delivered()))
        world.images.undone -= backup.images
        if tool and "--delete" not in tool and cluster.try_start():
            note("a node refuses the mixture of older and newer files")
            cluster.kill()
            backup.restore()
        cluster.start()
        # These take the places and ids that the programs remember from the other past.
        world.scan(random.randint(4, 16))
        # A node cannot tell its files from a copy of its last second.
        if cluster.page("first")["inbox"] == inbox and not (tool and backup.is_live):
            world.blame("UNNOTICED: the inbox keeps its id, so clients without proofs acknowledge unseen images")
    world.deliver(2)


def back_up_the_folders(world, random):
    if watcher := world.watcher:
        watcher.photograph(random)
        with at_rest(watcher, random):
            world.backups["source"].append(Backup([watcher.source.storage], world.unsent()))
            world.backups["journal"].append(Backup([watcher.journal]))
    if isinstance(world.receiver, Inbox):
        with at_rest(world.receiver, random):
            world.backups["target"].append(Backup([world.receiver.target.storage], world.delivered()))


def restore_the_source(world, random):
    world.check_running()
    backup = random.choice(world.backups["source"])
    with at_rest(world.watcher, random):
        world.images.undone.update(world.unsent() - world.waiting() - world.delivered())
        world.images.undone -= backup.images
        backup.restore()


def restore_the_journal(world, random):
    stop(world.watcher, random)
    random.choice(world.backups["journal"]).restore()
    reconfigure(world, random, [world.watcher], is_careful=True)


def restore_the_target(world, random):
    backup = random.choice(world.backups["target"])
    with at_rest(world.receiver, random):
        # Unfinished files count, too: the receiver may have recorded them already.
        files = [path.read_bytes() for path in world.receiver.target.storage.rglob("*") if path.is_file()]
        world.images.given_up.update(world.images.among(files) - backup.images)
        backup.restore()


def start_with_an_outdated_directory(world, random):
    """One of a node's directories is older than the others, until the person notices."""
    cluster = world.cluster()
    number = random.choice(cluster.numbers)
    data, *drives = cluster.directories(number)
    directory = random.choice([data, *drives, *drives])
    compared = drives if directory == data else [directory]
    world.tracking.drain()
    with consumers_stopped(world, random):
        # Without senders, a node that does start accepts nothing that putting its directory back would undo.
        stop(world.senders[0], random)
        with frozen([cluster.nodes[number]]):
            outdated, before = Backup([directory]), times_of(compared)
        world.scan(8, 150_000)
        cluster.stop([number])
        if times_of(compared) == before:
            note("no image went to the drive, so it fits the data directory of either time")
            cluster.start()
            return
        current = directory.rename("current")
        directory.mkdir()
        outdated.restore()
        refusal = cluster.try_start()
        if refusal is None:
            world.blame(f"UNNOTICED: node {number} starts with an outdated {directory}")
            pause(5)
            cluster.stop([number])
        elif "outdated" not in refusal:
            world.blame(f"UNEXPLAINED: the node does not say that {directory} is outdated; {refusal}")
        note(f"the current {directory} is put back")
        shutil.rmtree(directory)
        current.rename(directory)
        cluster.start()
        world.scan(8, 150_000)


def start_without_a_chunk_file(world, random):
    cluster = world.cluster()
    number = random.choice(cluster.numbers)
    world.tracking.drain()
    with consumers_stopped(world, random):
        world.scan(6, 20_000)
        cluster.stop([number])
        files = sorted(path for directory in cluster.directories(number) for path in directory.glob("core-*/*.chk"))
        if not files:
            cluster.start()
            return
        file = random.choice(files)
        note(f"mv {file} away")
        away = file.rename("away")
        cluster.start()
    world.scan(2)
    pause(2)
    cluster.stop([number])
    if file.exists():
        note(f"the file cannot be put back: the node has made another {file}")
    else:
        note(f"mv away {file}")
        away.rename(file)
    cluster.start()


def start_clones(world, random):
    """Copies of one or all nodes run at other ports, and a test receives from them."""
    cluster = world.cluster()
    numbers = random.choice([cluster.numbers, cluster.numbers, [random.choice(cluster.numbers)]])
    folder = copy_nodes(cluster, random, numbers).folder
    with consumers_stopped(world, random):
        later = world.scan(6)
        clones = [Process(f"clone{number}", *cluster.node_command(number, folder, PORTS[1])) for number in numbers]
        test = Process("test-receiver", "helio", "inbox", "first", "--follow", "--out", folder / "taken",
                       *cluster.client_flags(PORTS[1]))
        # The clone of a single node may run on, since it has no peers to mislead.
        must_end = clones if SHAPE.nodes > 1 else []
        pause(CLONE_SECONDS_MAX if must_end else 2, until=lambda: all(clone.has_ended() for clone in clones))
        faults = [f"UNNOTICED: {clone.log.stem} does not end with an error that says \"clone\""
                  for clone in must_end if not (clone.poll() and "clone" in clone.log.read_text())]
        for process in [test, *clones]:
            process.end()
        taken = set(contents(folder / "taken"))
        faults += [f"LOST: {world.images.written[image]} went to the test" for image in later if image in taken]
        if faults:
            raise Failure("\n".join(faults))
        cluster.start()
    shutil.rmtree(folder)


def rejoin(cluster, number, snapshot=None):
    """Replaces a node's directories by a snapshot, or by nothing."""
    cluster.await_dispensable(number)
    cluster.stop([number])
    if snapshot:
        snapshot.restore()
    else:
        for directory in cluster.directories(number):
            note(f"rm -r {directory}")
            shutil.rmtree(directory)
    refusal = cluster.try_start("--rejoin")
    # The node cannot know that `can-stop` has agreed.
    if refusal and "last cop" in refusal:
        refusal = cluster.try_start("--rejoin", "--lose")
    if refusal:
        raise Failure(f"REFUSED: node {number} cannot rejoin; {refusal}")


def rejoin_from_a_snapshot(world, random):
    cluster = world.cluster()
    number = random.choice(cluster.numbers)
    snapshot = copy_nodes(cluster, random, [number])
    with consumers_delayed(world, random):
        world.scan(6)
        rejoin(cluster, number, snapshot)


def replace_machines_in_turn(world, random):
    cluster = world.cluster()
    with consumers_stopped(world, random):
        world.scan(6)
        for number in random.sample(cluster.numbers, 2):
            rejoin(cluster, number)


def draw(world, random, count):
    weights = {restore_the_cluster: 6, start_without_a_chunk_file: 1.5, mount_a_volume_late: 1}
    if SHAPE.drives > 1:
        weights[start_with_an_outdated_directory] = 3
    if SHAPE.nodes > 1:
        weights.update({start_clones: 3, rejoin_from_a_snapshot: 2, replace_machines_in_turn: 1})
        weights[start_on_empty_volumes] = 12 if SHAPE.nodes > 3 else 3
    else:
        weights[start_clones] = 0.5
    if world.watcher:
        weights.update({restore_the_source: 1.5, restore_the_journal: 1.5})
    if isinstance(world.receiver, Inbox):
        weights[restore_the_target] = 3
    others = [back_up_the_cluster, back_up_the_folders, back_up_the_folders, restart_a_program, kill_the_nodes]
    travels = random.choices(list(weights), list(weights.values()), k=count)
    steps = [back_up_the_folders, back_up_the_cluster] if restore_the_cluster in travels else [back_up_the_folders]
    for travel in travels:
        steps += [take_images, random.choice(others), travel] if random.random() < 0.5 else [take_images, travel]
    return [*steps, take_images]
