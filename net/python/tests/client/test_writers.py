"""A file that is open for writing may be incomplete, so it is not sent."""

import asyncio
import threading

import pytest
from heliograph._shared.errors import SourceError
from heliograph.aio import AsyncHeliograph


@pytest.mark.parametrize("client", ["blocking"])
def test_file_is_sent_only_once_its_writer_has_closed_it(context, tmp_path):
    path = tmp_path / "slow.jpg"
    address = {"sender": "camera", "to": context.name}
    helio = context.helio

    async def send_async():
        async with AsyncHeliograph(context.cluster.addresses, key_file=context.cluster.key_file) as other:
            await other.send(path, **address)

    with open(path, "w+b") as writer, open(path, "rb") as reader:
        writer.write(b"half")
        writer.flush()
        for send in lambda: helio.send(path, **address), lambda: helio.send(reader, **address), lambda: asyncio.run(send_async()):
            with pytest.raises(SourceError, match="slow.jpg open for writing.*close it first"):
                send()
        assert helio.send(writer, **address).bytes == 4
        writer.write(b" and half")
        threading.Timer(0.1, writer.close).start()
        assert helio.send(path, **address).bytes == 13
