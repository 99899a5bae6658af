"""Makes one call about all inboxes, and prints its outcome as JSON: erasing.py python|asyncio find|erase OPTIONS_AS_JSON"""

import asyncio
import dataclasses
import json
import sys
from os import environ

from heliograph import Heliograph, HeliographError
from heliograph.aio import AsyncHeliograph


def hit(image, content):
    return [image.receiver, image.name, image.state, image.worker, content.decode()]


def summary(erasure, steps):
    return {**dataclasses.asdict(erasure), "steps": [step.pictures for step in steps]}


def blocking(call, options):
    helio = Heliograph(environ["ADDRESS"], key_file=environ["HELIO_KEY"])
    if call == "find":
        return [hit(image, image.read()) for image in helio.find_everywhere(**options)]
    steps = []
    return summary(helio.erase_matching(on_progress=steps.append, **options), steps)


async def on_loop(call, options):
    steps = []

    async def note(step):
        steps.append(step)

    async with AsyncHeliograph(environ["ADDRESS"], key_file=environ["HELIO_KEY"]) as helio:
        if call == "find":
            return [hit(image, await image.read()) async for image in helio.find_everywhere(**options)]
        return summary(await helio.erase_matching(on_progress=note, **options), steps)


kind, call, options = *sys.argv[1:3], json.loads(sys.argv[3])
try:
    print(json.dumps(blocking(call, options) if kind == "python" else asyncio.run(on_loop(call, options))))
except (HeliographError, TypeError) as error:
    print(json.dumps({"error": str(error)}))
