"""A receiver that takes turns with others: it waits until the inbox has none, and waits again if another takes over."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from urllib.parse import urlencode

from .._shared.errors import HeliographError, StoppedError, SupersededError
from .._shared.handler import Handler
from .._shared.identity import named
from .._shared.log import LOG
from .._transport.outage import Outages, Stop
from .._transport.transport import Transport
from .reads import inbox_path
from .receive import Receiver

#: Between two requests: while it waits, and while it is active.
_ASK_SECONDS, _ALIVE_SECONDS = 0.5, 2.0


async def stand_by(transport: Transport, name: str, stop: Stop | None, new_receiver: Callable[[], Receiver], handler: Handler) -> int:
    """Returns how many images there were, in all its turns."""
    count = 0
    outages = Outages(transport, f"the standby of {name}", True, stop)
    with named(None) as own_name, contextlib.suppress(StoppedError):
        path = f"{inbox_path(name)}/standby?{urlencode({'receiver': own_name})}"
        while await _wait_for_turn(outages, path):
            LOG.info("%s takes over %s", own_name, name)
            receiver = new_receiver()
            has_ended = threading.Event()
            cancel = transport.runtime.spawn(_say_alive(transport, path, has_ended), "heliograph-standby")
            try:
                return count + await receiver.run(handler, own_name)
            except SupersededError:
                LOG.warning("another receiver has taken over %s, so %s stands by again", name, own_name)
                count += receiver.count
            finally:
                has_ended.set()
                cancel()
    return count


async def _wait_for_turn(outages: Outages, path: str) -> bool:
    """False after a stop."""
    asking = outages.transport_for_asking()
    while not outages.is_stopped():
        if (await asking.json("POST", path, expects="has_turn"))["has_turn"]:
            return True
        await outages.pause(_ASK_SECONDS)
    return False


async def _say_alive(transport: Transport, path: str, has_ended: threading.Event) -> None:
    """Without these requests the receiver counts as frozen, and loses its claim."""
    while not has_ended.is_set():
        with contextlib.suppress(HeliographError):
            await transport.hurried().json("POST", f"{path}&active=true", expects="has_turn")
        await transport.runtime.sleep(_ALIVE_SECONDS)
