"""The asyncio worker and receiver."""

import asyncio
import signal
from os import environ
from pathlib import Path

from heliograph.aio import AsyncHeliograph
from steps import ADDRESSES, CLIENT, WORK, begin, conclude, emptied, must_wait, note_batch


async def prepare(image):
    return None if ".lazy" in image.name else await image.read(), *begin(image)


async def handle(image, prepared=None):
    content, tag, steps = prepared or await prepare(image)
    while must_wait(tag, steps):
        await asyncio.sleep(0.2)
    return conclude(tag, image, steps, content or await image.read())


async def handle_batch(images):
    note_batch(images)
    if "TAKING" in environ:
        images = emptied(images, environ["TAKING"])
    outcomes = {}
    for image, prepared in [(image, await prepare(image)) for image in images]:
        try:
            if ".short" not in image.name:
                outcomes[image] = await handle(image, prepared)
        except Exception as error:
            outcomes[image] = error
    return outcomes


HANDLE = handle_batch if "batch" in WORK else handle


async def store(image):
    await handle(image)
    Path(f"received/{image.place}-{image.name}").write_bytes(await image.read())


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with AsyncHeliograph(ADDRESSES, **CLIENT) as helio:
        if environ["ROLE"] == "receive":
            await helio.receive(environ["INBOX"], store, stop=stop, standby="STANDBY" in environ)
        else:
            await asyncio.gather(*(helio.work(environ["INBOX"], HANDLE, stop=stop, **WORK) for _ in range(int(environ["JOBS"]))))


asyncio.run(main())
