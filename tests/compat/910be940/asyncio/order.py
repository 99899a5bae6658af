"""Ordered pools with batches, and a receiver that stands by, with asyncio."""

import asyncio
import sys

from heliograph import NO_RESULT
from heliograph.aio import AsyncHeliograph


async def stand_by(helio):
    stop = asyncio.Event()

    async def take(image):
        assert await image.read() == b"one"
        stop.set()

    await helio.register("aio-standby")
    await helio.send(b"one", sender="python", to="aio-standby")
    assert await helio.receive("aio-standby", take, standby=True, stop=stop) == 1


async def track(helio):
    seen = {"3": [], "4": []}

    async def note(images):
        for image in images:
            seen[image.order_key].append((await image.read(), image.begins_key))
        return {image: NO_RESULT for image in images}

    await helio.register_pool("aio-track", order_by="line", stops_key=False)
    for frame in [b"1", b"2", b"3"]:
        for line in seen:
            await helio.send(frame, sender="python", to="aio-track", labels={"line": line})
    assert await helio.work("aio-track", note, batch=4, forever=False) == 6
    assert list(seen.values()) == [[(b"1", True), (b"2", False), (b"3", False)]] * 2, seen


async def main():
    async with AsyncHeliograph(sys.argv[1], key_file="../program.pem") as helio:
        await asyncio.gather(stand_by(helio), track(helio))


asyncio.run(main())
