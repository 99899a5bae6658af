"""Asks the cluster whether it would take a camera's images, before the camera has any."""

from __future__ import annotations

import contextlib
from urllib.parse import urlencode

from .._shared.errors import HeliographError
from .._transport.blocking import run
from .._transport.transport import Transport
from ._config import CameraConfig

_SILENCE_SECONDS = 3.0
_TUS = {"Tus-Resumable": "1.0.0"}


def check_camera(transport: Transport, camera: CameraConfig) -> HeliographError | None:
    """Why the cluster has refused the key, the sender or a receiver, or has not answered."""
    try:
        run(_begin_and_cancel(transport.hurried(_SILENCE_SECONDS), camera))
    except HeliographError as failure:
        return failure
    return None


async def _begin_and_cancel(transport: Transport, camera: CameraConfig) -> None:
    """A gateway checks all of that when a resumable upload begins. It gets no byte, so no image comes of it."""
    path = f"/v1/uploads?{urlencode({'from': camera.name, 'to': camera.to, 'path': 'check'})}"
    retries = transport.retries()
    while True:
        try:
            with await transport.once("POST", path, headers={**_TUS, "Upload-Length": "1"}) as answer:
                name = answer.headers.get("Location", "").rsplit("/", 1)[-1]
            break
        except HeliographError as failure:
            await retries.after(failure)
    with contextlib.suppress(HeliographError):
        (await transport.once("DELETE", f"/v1/uploads/{name}", headers=_TUS)).close()
