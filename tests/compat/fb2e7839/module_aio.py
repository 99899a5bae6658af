"""Uses all that fb2e7839 added to `heliograph.aio`: module_aio.py ADDRESS TOKEN, in an empty folder, with the program `helio` in HELIO."""

import asyncio
import os
import subprocess
import sys

from heliograph import Erasure, Result
from heliograph.aio import AsyncHeliograph, AsyncImage

steps: list[Erasure] = []


async def shout(images: list[AsyncImage]) -> dict[AsyncImage, Result]:
    return {image: Result((await image.read()).upper(), remove_labels="aio4") for image in images}


async def note(step: Erasure) -> None:
    steps.append(step)


async def main() -> None:
    async with AsyncHeliograph(sys.argv[1], key_file="../program.pem") as helio:
        for name in ["aio4-kept", "aio4-missed", "aio4-results"]:
            await helio.register(name)
        await helio.register_pool("aio4-pool")
        await helio.send(b"one", sender="python", to=["aio4-kept", "aio4-pool"], labels={"aio4": True, "lens": {"mm": 8.0}})
        hits = [hit async for hit in helio.find_everywhere(labels={"aio4": True}, newest_first=True)]
        assert sorted(hit.receiver for hit in hits) == ["aio4-kept", "aio4-pool"]
        assert (hits[0].labels, hits[0].worker) == ({"aio4": "true", "lens.mm": "8"}, None)

        assert await helio.work("aio4-pool", shout, result_to="aio4-results", forever=False, batch=2, batch_wait=0.1) == 1
        (result,) = await helio.waiting("aio4-results", labels={"lens": {"mm": 8}})
        assert (await result.read(), result.first_sender, result.labels) == (b"ONE", "python", {"lens.mm": "8", "input": hits[0].image_id})

        subprocess.run([os.environ["HELIO"], *"route add aio4-line --label aio4=true --to aio4-missed".split()], check=True, capture_output=True)
        assert (await helio.replay("aio4-kept", sender="operator", to="aio4-missed", key="aio4", before_route="aio4-line")).replayed == 1

        plan = await helio.erase_matching(receiver="aio4-kept", labels={"aio4": True}, dry_run=True)
        assert (plan.pictures, plan.remaining) == (1, (result.image_id,))
        erasure = await helio.erase_matching(labels={"aio4": True}, derived=True, on_progress=note)
        assert (erasure.pictures, erasure.is_done, steps[-1]) == (2, True, erasure)
        assert await helio.waiting("aio4-missed") == []


asyncio.run(main())
