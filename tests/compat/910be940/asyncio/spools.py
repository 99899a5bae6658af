"""A spool, with asyncio."""

import asyncio
import sys

from heliograph import HeliographError, SpoolFullError, spool
from heliograph.aio import AsyncHeliograph


async def raises(kind, call):
    try:
        await call
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


async def main() -> None:
    async with AsyncHeliograph(sys.argv[1], key_file="../program.pem") as helio:
        await helio.register("aio-spool-frames")
        async with helio.sending(spool="spool", spool_bytes=64 << 10) as stream:
            first = await stream.send(b"one", sender="door", to="aio-spool-frames", labels={"aio_spooled": True})
            await stream.send(b"two", sender="door", to="aio-spool-frames", labels={"aio_spooled": "True"})
            await raises(SpoolFullError, stream.send(bytes(128 << 10), sender="door", to="aio-spool-frames"))
            receipt = await first.result()
        one, two = await helio.waiting("aio-spool-frames")
        assert (one.image_id, await one.read(), await two.read(), spool.waiting("spool")) == (receipt.image, b"one", b"two", 0)

        assert (await raises(HeliographError, helio.erase_matching(labels={"aio_spooled": True}, at_most=0))).status == 409
        erasure = await helio.erase_matching(labels={"aio_spooled": True}, at_most=1)
        assert (erasure.pictures, erasure.other_spelling) == (1, 1)


asyncio.run(main())
