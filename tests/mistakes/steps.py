"""What people do. Any step may follow any other."""

import signal

from processes import Process, note, pause, wait_for
from world import PORTS

# What is typed, and what was meant.
LIMITS = [
    ("--ttl 1s", "--ttl 1d"),
    ("--max-images 1 --when-full drop-oldest", "--max-images 10000 --when-full drop-oldest"),
    ("--max-bytes 5K --when-full drop-oldest", "--max-bytes 5G --when-full drop-oldest"),
]


def take_images(world, random):
    for sender in world.senders:
        sender.photograph(random)
    for program in world.programs:
        if program.is_batch:
            program.revive()


def stall_a_writer(world, random):
    stall = random.choice([1, 2, 3])
    preallocates = random.random() < 0.5
    note(f"for {stall} s, {'with' if preallocates else 'without'} preallocation")
    world.watcher.write(random, stall=stall, preallocates=preallocates)


def save_over_an_image(world, random):
    world.images.replace(world.watcher.source.storage / f"IMG_{random.randint(1, 2):04}.jpg")


def stop(program, random):
    how = random.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
    note(f"{how.name} to {program.name}")
    program.stop(how)


def reconfigure(world, random, programs, is_careful=False):
    for program in programs:
        stop(program, random)
        program.configure(random, world.cluster(), is_careful)
        program.start()


def kill_a_program(world, random):
    stop(random.choice(world.programs), random)


def start_what_has_ended(world, _random):
    for program in world.programs:
        program.revive()


def restart_with_other_flags(world, random):
    reconfigure(world, random, [random.choice(world.programs)])


def run_twice_at_once(world, random):
    program = random.choice(world.programs)
    program.revive()
    if random.random() < 0.5:
        program.configure(random, world.cluster())
    program.start()


def kill_the_nodes(world, _random):
    world.cluster().kill()
    world.cluster().start()


def switch_to_the_other_cluster(world, random):
    world.port = PORTS[1 - PORTS.index(world.port)]
    reconfigure(world, random, [program for program in world.programs if random.random() < 0.8])


def throw_the_trial_away(world, random):
    """Deletes the cluster and what it delivered. Images that were nowhere else are the person's loss; all others must last."""
    cluster = world.cluster()
    world.check()
    world.tracking.leave()
    cluster.discard()
    del world.clusters[world.port]
    # What a remaining cluster has delivered must stay, since a watcher may rely on that cluster's receipts.
    if not world.clusters:
        world.delete_delivered()
    world.images.given_up.update(world.images.missing(world.collect()))
    world.port = random.choice(PORTS)
    reconfigure(world, random, world.programs)


def choose_drive(world, random):
    drives = [drive for program in world.programs for drive in program.drives()]
    return random.choice(drives) if drives else None


def unmount(world, random):
    if drive := choose_drive(world, random):
        drive.unmount()
        world.unmounted.append(drive)


def mount_again(world, _random):
    while world.unmounted:
        world.unmounted.pop().mount()


def mount_another_disk(world, random):
    if drive := choose_drive(world, random):
        drive.swap()


def mistype_a_limit(world, random):
    """A limit that deletes nothing when it is set is an order, and acts at once. So this step first makes a backlog that it would hit."""
    cluster = world.cluster()
    inbox = random.choice(list(world.inboxes))
    typed, meant = random.choice(LIMITS)

    def register(flags):
        return Process("register", "helio", "register", inbox, *cluster.flags, *flags.split()).wait()

    for program in world.consumers:
        program.stop()
    for number in range(8):
        image = world.images.new(3000, f"sent to {inbox}")
        cluster.fetch("POST", f"/v1/images?from=scanner&to={inbox}&name=scan{number}.jpg", image)
    if "--ttl" in typed:
        pause(2)
        wait_for("the backlog to age", lambda: cluster.page(inbox)["oldest_ms"] >= 2000)
    register(typed)
    random.choice([take_images, take_images, kill_the_nodes, start_what_has_ended])(world, random)
    pause(1)
    wait_for("the limit to be corrected", lambda: register(meant) == 0)
    start_what_has_ended(world, random)


def put_things_right(world, random):
    """Sets in motion what mistakes have held up."""
    pause(0.5)
    mount_again(world, random)
    reconfigure(world, random, world.programs, is_careful=True)


def draw(world, random, count):
    """Each seed favours some mistakes, so that these meet each other and repeat."""
    weights = {
        restart_with_other_flags: 6,
        start_what_has_ended: 3,
        run_twice_at_once: 2,
        kill_a_program: 2,
        kill_the_nodes: 1,
        switch_to_the_other_cluster: 1,
        throw_the_trial_away: 1,
        mistype_a_limit: 0.5,
    }
    if world.watcher:
        weights.update({stall_a_writer: 3, save_over_an_image: 1, throw_the_trial_away: 2})
    if any(program.drives() for program in world.programs):
        weights.update({unmount: 2, mount_again: 2, mount_another_disk: 0.5})
    favoured = [weight * random.choice([0.3, 1, 3]) for weight in weights.values()]
    steps = []
    for mistake in random.choices(list(weights), favoured, k=count):
        steps += [take_images, mistake] if random.random() < 0.5 else [mistake]
    return [*steps, start_what_has_ended, take_images, put_things_right]
