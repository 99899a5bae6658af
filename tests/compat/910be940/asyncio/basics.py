"""Sending, receiving, workers and the history, with asyncio."""

import asyncio
import sys
from datetime import timedelta
from pathlib import Path

from heliograph import Result
from heliograph.aio import AsyncHeliograph, AsyncImage, AsyncPending, AsyncSendStream

address, token = sys.argv[1:]
route = {"sender": "python", "to": "aio-kept"}


async def send(helio):
    async def pieces():
        yield b"one"

    receipt = await helio.send(pieces(), **route, key="aio", path="aio/a.png", modified=1.5, content_type="image/png", labels={"line": "3"})
    async with helio.sending() as stream:
        assert isinstance(stream, AsyncSendStream)
        pending = await stream.send(b"two", **route, name="b.png")
        await stream.send(b"three", **route)
    assert isinstance(pending, AsyncPending)
    assert pending.done()
    assert (await pending.result()).record > receipt.record
    return receipt


async def receive(helio):
    first, _, _ = await helio.waiting("aio-kept")
    assert isinstance(first, AsyncImage)
    assert await first.read() == b"one"
    assert [piece async for piece in first.pieces()] == [b"one"]
    await first.save("first", keep_time=True, overwrite=True)
    assert Path("first").stat().st_mtime == 1.5
    assert await helio.waiting("aio-kept", first, labels={"line": "3"}) == []
    await helio.acknowledge(first)
    assert await helio.receive("aio-kept", AsyncImage.read, forever=False, stop=asyncio.Event()) == 2


async def work(helio):
    async def shout(image):
        return Result((await image.read()).upper(), labels={"loud": "yes"})

    async def shout_all(images):
        return {image: await shout(image) for image in images}

    await helio.register_pool("aio-pool", attempts=2)
    working = {"result_to": "aio-results", "sender": "worker", "forever": False, "worker": "gpu-1", "stop": asyncio.Event()}
    replay = await helio.replay("aio-kept", sender="operator", to="aio-pool", key="aio-1", labels={"line": "3"}, on_progress=print)
    assert replay.replayed == 1
    assert await helio.work("aio-pool", shout, **working, prefetch=0) == 1
    await helio.replay("aio-kept", sender="operator", to="aio-pool", key="aio-2", dry_run=False, resume=None)
    assert await helio.work("aio-pool", shout_all, **working, batch=3, batch_wait=0.1) == 3
    results = await helio.waiting("aio-results")
    assert sorted([await image.read() for image in results]) == [b"ONE", b"ONE", b"THREE", b"TWO"]
    assert await helio.delete_waiting(upto=results[-1]) == 4


async def main():
    async with AsyncHeliograph([address], key_file="../program.pem", patience=30) as helio:
        await helio.register("aio-kept")
        await helio.register("aio-results")
        await helio.retain_by_default(timedelta(days=1))
        await helio.retain("aio-kept", time=timedelta(days=7), max_bytes=1 << 20)
        receipt = await send(helio)
        await receive(helio)
        await work(helio)
        third, second, _ = [image async for image in helio.find("aio-kept", newest_first=True, state="received")]
        (trace,) = await helio.where(receipt)
        assert await helio.erase(trace) == 3
        await helio.delete(third)
        assert await helio.delete_retained(upto=second) == 1
        assert (await helio.reset_retention("aio-kept")).is_default
    other = AsyncHeliograph(address, token=token)
    assert (await other.retention("aio-kept")).images == 0
    await other.aclose()


asyncio.run(main())
