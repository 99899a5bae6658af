"""Plays one seed, in the namespaces that test_mistakes.py makes for it: seed.py KIND SEED HELIO WORK LOGS"""

import os
import sys
import time
from pathlib import Path
from random import Random

sys.path.append(str(Path(__file__).resolve().parents[1]))

import steps  # noqa: E402
import travel_steps  # noqa: E402
from folders import system  # noqa: E402
from processes import Failure, check_command_lines, pause  # noqa: E402
from shape import discards  # noqa: E402
from travel_world import TravelWorld  # noqa: E402
from world import World  # noqa: E402

MISTAKES = 12
TRAVELS = 4
PAUSES = (0, 0.1, 0.3, 0.5, 0.8)
HAS_TRACKING = os.environ.get("TRACKING") != "off"


def enter(helio, work, logs):
    home = Path(work, "world")
    system("ip", "link", "set", "lo", "up")
    system("mount", "-t", "tmpfs", "-o", "size=16g", "world", home)
    os.chdir(home)
    for folder in ("bin", "mnt", "targets", "tmp"):
        os.mkdir(folder)
    for link, target in {"bin/helio": helio, "bin/python": sys.executable, "users": work, "logs": logs}.items():
        os.symlink(target, link)
    os.environ.update(HOME=str(home), TMPDIR=f"{home}/tmp", PATH=f"{home}/bin:{os.environ['PATH']}", AWS_EC2_METADATA_DISABLED="true")
    os.environ["HELIO_VOLATILE_DATA"] = "1"


def play(seed, world, draw, count):
    started = time.monotonic()
    if HAS_TRACKING:
        world.tracking.rehearse(world.cluster(), Random(f"{seed} tracking"))
    world.rehearse(Random(f"{seed} rehearsal"))
    for number, step in enumerate(draw(world, Random(f"{seed} steps"), count), 1):
        print(f"  {number:2}. {step.__name__.replace('_', ' ')} (at {time.monotonic() - started:.1f} s)")
        if HAS_TRACKING:
            world.tracking.step(world.cluster(), Random(f"{seed} tracking {number}"))
        # A generator for each step, so that what timing changes in one step does not change the draws of the next.
        random = Random(f"{seed} step {number}")
        seconds = random.choice(PAUSES)
        step(world, random)
        pause(seconds)
    if HAS_TRACKING:
        print(world.tracking.finish(world.cluster(), Random(f"{seed} end of tracking")))
    world.finish()
    # A seed also fails if a program cannot parse its command line, or a node logs an unexpected discard.
    check_command_lines()
    if found := discards(Path("logs").glob("*-node*.log")):
        raise Failure("\n".join(found))
    print(f"{world}: {len(world.images.written)} images, {len(world.delivered())} at their target, "
          f"{len(world.images.given_up | world.images.undone)} given up by the person")


if __name__ == "__main__":
    if os.getpid() != 1:
        sys.exit("a seed needs namespaces of its own; start it with pytest tests/mistakes")
    kind, seed = sys.argv[1:3]
    enter(*sys.argv[3:])
    try:
        if kind == "travel":
            play(seed, TravelWorld(Random(f"{seed} world")), travel_steps.draw, TRAVELS)
        else:
            play(seed, World(Random(f"{seed} world")), steps.draw, MISTAKES)
    except Failure as failure:
        sys.exit(str(failure))
