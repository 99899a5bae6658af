"""Carries out the orders of modules.rs, with the blocking client or that for asyncio. The argument has the settings."""

from __future__ import annotations

import asyncio
import json
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from heliograph import Heliograph, Output, PassOn

SETTINGS = json.loads(sys.argv[1])
SENDER = SETTINGS["sender"]


class Turn:
    """An order, and what has arrived for it. `stop` is set at its last image."""

    def __init__(self, order: dict[str, Any]) -> None:
        contents = [Path(file).read_bytes() for file in order["files"]]
        self.order = order
        self.stop: threading.Event | asyncio.Event = threading.Event()
        self.images = [(contents[image["variant"]], image["path"], image["labels"]) for image in order["images"]]
        self.received: list[dict[str, object]] = []
        self._serials: set[int] = set()

    def handle(self, image: Any, data: bytes) -> object:
        serial = int(image.labels["serial"])
        self._serials.add(serial)
        if len(self._serials) == self.order["count"]:
            self.stop.set()
        if self.order["action"] == "work":
            return data[-SETTINGS["result_bytes"] :]
        if self.order["action"] == "outputs":
            each = self.order["outputs_each"]
            crops = self.images[serial * each : (serial + 1) * each]
            to = self.order["to"]
            return PassOn(outputs=[Output(crop, name=path.rpartition("/")[2], to=to) for crop, path, _ in crops])
        is_same = data == self.images[serial][0]
        self.received.append({"path": image.path, "labels": dict(image.labels), "is_same": is_same})
        return None


def answer(value: object) -> None:
    print(json.dumps(value), flush=True)


def turns() -> Iterator[Turn]:
    while line := sys.stdin.readline():
        turn = Turn(json.loads(line))
        answer(None)
        sys.stdin.readline()
        yield turn
        answer(None)
        answer(turn.received)


def run_blocking(helio: Heliograph, turn: Turn) -> None:
    def handle(image: Any) -> object:
        return turn.handle(image, image.read())

    order = turn.order
    if order["action"] == "send":
        with helio.sending() as stream:
            for data, path, labels in turn.images:
                stream.send(data, sender=SENDER, to=order["to"], path=path, labels=labels)
    elif order["action"] == "receive":
        helio.receive(order["name"], handle, stop=turn.stop)
    else:
        helio.work(order["name"], handle, result_to=order["result_to"], sender=SENDER, stop=turn.stop)


async def run_asyncio(helio: Any, turn: Turn) -> None:
    async def handle(image: Any) -> object:
        return turn.handle(image, await image.read())

    order = turn.order
    if order["action"] == "send":
        async with helio.sending() as stream:
            for data, path, labels in turn.images:
                await stream.send(data, sender=SENDER, to=order["to"], path=path, labels=labels)
    elif order["action"] == "receive":
        await helio.receive(order["name"], handle, stop=turn.stop)
    else:
        await helio.work(order["name"], handle, result_to=order["result_to"], sender=SENDER, stop=turn.stop)


async def main_asyncio() -> None:
    from heliograph.aio import AsyncHeliograph

    async with AsyncHeliograph(SETTINGS["urls"], key_file=SETTINGS["key_file"]) as helio:
        waiting = turns()
        # Between turns the loop goes on, so that it notices the connections which a gateway closes.
        while turn := await asyncio.to_thread(next, waiting, None):
            turn.stop = asyncio.Event()
            await run_asyncio(helio, turn)


def main() -> None:
    helio = Heliograph(SETTINGS["urls"], key_file=SETTINGS["key_file"])
    for turn in turns():
        run_blocking(helio, turn)


if SETTINGS["is_asyncio"]:
    asyncio.run(main_asyncio())
else:
    main()
