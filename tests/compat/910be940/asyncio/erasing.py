"""Outcomes by image, and erasing by a filter, with asyncio."""

import asyncio
import os
import subprocess
import sys

from heliograph import Erasure, Result
from heliograph.aio import AsyncHeliograph, AsyncImage

steps: list[Erasure] = []


async def shout(images: list[AsyncImage]) -> dict[AsyncImage, Result]:
    return {image: Result((await image.read()).upper(), remove_labels="aio_erased") for image in images}


async def note(step: Erasure) -> None:
    steps.append(step)


async def main() -> None:
    async with AsyncHeliograph(sys.argv[1], key_file="../program.pem") as helio:
        for name in ["aio-erasing-kept", "aio-erasing-missed", "aio-erasing-results"]:
            await helio.register(name)
        await helio.register_pool("aio-erasing-pool")
        await helio.send(b"one", sender="python", to=["aio-erasing-kept", "aio-erasing-pool"], labels={"aio_erased": True, "lens": {"mm": 8.0}})
        hits = [hit async for hit in helio.find_everywhere(labels={"aio_erased": True}, newest_first=True)]
        assert sorted(hit.receiver for hit in hits) == ["aio-erasing-kept", "aio-erasing-pool"]
        assert (hits[0].labels, hits[0].worker) == ({"aio_erased": "true", "lens.mm": "8"}, None)

        assert await helio.work("aio-erasing-pool", shout, result_to="aio-erasing-results", forever=False, batch=2, batch_wait=0.1) == 1
        (result,) = await helio.waiting("aio-erasing-results", labels={"lens": {"mm": 8}})
        assert (await result.read(), result.first_sender, result.labels) == (b"ONE", "python", {"lens.mm": "8", "input": hits[0].image_id})

        subprocess.run([os.environ["HELIO"], *"route add aio-erasing-line --label aio_erased=true --to aio-erasing-missed".split()], check=True, capture_output=True)
        assert (await helio.replay("aio-erasing-kept", sender="operator", to="aio-erasing-missed", key="aio_erased", before_route="aio-erasing-line")).replayed == 1

        plan = await helio.erase_matching(receiver="aio-erasing-kept", labels={"aio_erased": True}, dry_run=True)
        assert (plan.pictures, plan.remaining) == (1, (result.image_id,))
        erasure = await helio.erase_matching(labels={"aio_erased": True}, derived=True, on_progress=note)
        assert (erasure.pictures, erasure.is_done, steps[-1]) == (2, True, erasure)
        assert await helio.waiting("aio-erasing-missed") == []


asyncio.run(main())
