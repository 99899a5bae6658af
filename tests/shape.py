#!/usr/bin/env python3
"""The shape of the clusters that scripts start: the line in tests/shape, with any words of HELIO_SHAPE in place of its own.

    shape.py                    prints the shape
    shape.py flags N NET        prints the flags of node N, one a line; the nodes are at NET.1, NET.2 and so on
    shape.py discards LOG...    prints the unexpected discards in these logs, and exits with 1 if there are any

tests/cluster/src/shape.rs reads the same for the tests in Rust.
"""

# `helio demo` and `bench` ignore HELIO_SHAPE.

import os
import sys
from pathlib import Path
from typing import NamedTuple

SWITCH = {"on": True, "off": False}
#: For each word, its values, and how an error names them.
VALUES = {
    "cores": ({str(count): count for count in range(1, 257)}, "1 to 256"),
    "keys": (SWITCH, "on or off"),
    "drives": ({str(count): count for count in range(1, 65)}, "1 to 64"),
    "history": (SWITCH, "on or off"),
    "nodes": ({"1": 1, "3": 3, "5": 5}, "1, 3 or, for tests/mistakes, 5"),
}
#: A node logs this when it discards a message for a reason that should never occur.
DISCARD = "unexpected discard"


class Shape(NamedTuple):
    cores: int
    keys: bool
    drives: int  # The data directory is the first.
    history: bool
    nodes: int

    def __str__(self):
        texts = {name: ("on" if value else "off") if isinstance(value, bool) else value for name, value in self._asdict().items()}
        return " ".join(f"{name}={text}" for name, text in texts.items())

    def pinned(self, **dimensions):
        return self._replace(**dimensions)

    def directories(self, data):
        return [str(data), *(f"{data}-drive{number}" for number in range(2, self.drives + 1))]

    def flags(self, number, hosts, port=7400, folder=Path(), keys=Path("heliograph-keys")):
        """The flags of `helio node` that make it this member of a cluster in this shape."""
        data, *drives = self.directories(folder / f"data-{number}")
        members = [f"--member={other}={host}:{port},{host}:{port + 100}" for other, host in enumerate(hosts, 1)]
        key = [f"--key={keys}/node-{number}.pem"] if self.keys else []
        return [f"--id={number}", f"--cores={self.cores}", f"--data={data}", *(f"--drive={drive}" for drive in drives), *members, *key]


def parse(text, source):
    dimensions = {}
    for word in text.split():
        name, _, value = word.partition("=")
        if name not in VALUES:
            sys.exit(f"{source}: unknown word {word!r}; the words are {', '.join(f'{name}=' for name in VALUES)}")
        values, allowed = VALUES[name]
        if value not in values:
            sys.exit(f"{source}: bad word {word!r}; {name} must be {allowed}")
        dimensions[name] = values[value]
    return dimensions


def chosen():
    """Ends the program if a word is bad."""
    dimensions = parse(Path(__file__).with_name("shape").read_text(), "tests/shape")
    if missing := [name for name in VALUES if name not in dimensions]:
        sys.exit(f"tests/shape lacks {', '.join(missing)}")
    return Shape(**{**dimensions, **parse(os.environ.get("HELIO_SHAPE", ""), "HELIO_SHAPE")})


def discards(logs):
    """The first unexpected discard of each log that has one."""
    found = []
    for log in map(Path, logs):
        lines = [line for line in log.read_text(errors="replace").splitlines() if DISCARD in line]
        found += [f"{log.name}: {line}" for line in lines[:1]]
    return found


def main(command=None, *arguments):
    if command is None:
        print(chosen())
    elif command == "flags" and len(arguments) == 2:
        hosts = [f"{arguments[1]}.{number + 1}" for number in range(chosen().nodes)]
        print(*chosen().flags(arguments[0], hosts), sep="\n")
    elif command == "discards" and arguments:
        sys.exit("\n".join(discards(arguments)) or 0)
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
