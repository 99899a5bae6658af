"""Lists the images that wait in an inbox, and acknowledges them."""

from __future__ import annotations

import json
from urllib.parse import urlencode

from .._shared.labels import Labels, label_pairs
from .._shared.runtime import Body
from .._transport.transport import Transport
from .image import AnyImage, BaseImage, ImageOf, proof_of
from .reads import Reads, inbox_path


async def waiting(
    transport: Transport, image_of: ImageOf[AnyImage], name: str, after: BaseImage | None, labels: Labels | None = None
) -> list[AnyImage]:
    wanted = urlencode(label_pairs(labels))
    start = f"?inbox={after.inbox}&after={after.place}{proof_of(after)}" if after else ""
    while True:
        query = f"{start}{'&' if start else '?'}{wanted}" if wanted else start
        page = await transport.json("GET", inbox_path(name) + query, expects="received_upto")
        if page["images"] or page["next_after"] is None:
            reads = after._reads if after else Reads(page)
            images = [image_of(page, facts, reads) for facts in page["images"]]
            for image in images:
                image._is_filtered |= bool(after and after._is_filtered)
            return images
        start = f"?inbox={page['inbox']}&after={page['next_after']}"


async def acknowledge(transport: Transport, image: BaseImage) -> None:
    if image._is_filtered:
        raise ValueError("this would also delete the images that the filter left out: list without `labels`, by `waiting`")
    await image._reads.check(transport, image.place)
    text = json.dumps({"upto": image.place}).encode()
    path = f"{inbox_path(image.receiver)}/ack?inbox={image.inbox}{proof_of(image)}"
    await transport.json("POST", path, expects="received_upto", body=Body(len(text), lambda: [text]))
