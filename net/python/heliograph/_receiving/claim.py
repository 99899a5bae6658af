"""A receiver's exclusive claim on its inbox, which also notifies it of new images.

A thread or task reads the stream of events, so the claim is kept, and renewed at another gateway, however long a handler runs.
The receiver begins an image only while the gateway has just confirmed the claim.
"""

from __future__ import annotations

import contextlib
import math
import socket
import threading
import time
from collections.abc import Awaitable, Callable
from typing import final
from urllib.parse import urlencode

from .._shared.errors import HeliographError, StoppedError, SupersededError
from .._transport.transport import SILENCE_SECONDS, Answer, Transport, Retries, document
from .._transport.outage import POLL_SECONDS, Outages

#: The gateway confirms a claim each second. A confirmation counts for this long.
_CONFIRMED_SECONDS = 2.5
#: After this silence the claim is made again, at the next address.
_SILENT_SECONDS = 10.0
# A takeover repeats only the image that is in a handler, and any whose acknowledgement takes longer than this.
#: Time for the former receiver to acknowledge what it has, and for events that queued up in a freeze to be read.
_SETTLE_SECONDS = 0.3
#: A proxy that holds back streams passes the claim on, and shows the answer only when the claim ends.
_HELD_BACK_SECONDS = 5.0
#: How often a receiver looks for images by itself: with a confirmed claim, and without one.
_POLL_SECONDS, _POLL_UNNOTIFIED_SECONDS = 30.0, 2.0


@final
class Claim:
    """A claim on the inbox at `path`, from entering to leaving. `standby` is the name under which its receiver stood by.

    In the background it calls `on_event` with False for each confirmation, and with True when the claim has ended.
    """

    def __init__(
        self, transport: Transport, outages: Outages, path: str, standby: str | None, on_event: Callable[[bool], Awaitable[None]]
    ) -> None:
        self._transport = transport
        self._outages = outages
        self._path = path
        self._on_event = on_event
        self._query = {"receiver": standby} if standby else {}  # also names the inbox, once that is known
        self._changed = transport.runtime.wakeup()
        self._lock = threading.Lock()  # guards what follows; never held across a wait
        self._wake_reader: Callable[[], None] = lambda: None
        self._from = self._until = -math.inf  # images may begin between these times
        self._has_news = False
        self._failure: HeliographError | None = None  # of the last attempt
        self._end: HeliographError | None = None

    def __enter__(self) -> Claim:
        self._cancel = self._transport.runtime.spawn(self._keep(), "heliograph-claim")
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock, contextlib.suppress(OSError):
            self._end = self._end or HeliographError(0, "the receiver has ended")
            self._wake_reader()
        self._cancel()

    async def check(self) -> bool:
        """Returns once an image may begin: True if at once, False if the inbox may have changed meanwhile."""
        until = math.inf if self._outages.forever else time.monotonic() + self._transport.patience
        is_at_once = True
        while not self._outages.is_stopped():
            with self._lock:
                now = time.monotonic()
                if self._end:
                    raise self._end
                if self._from <= now < self._until:
                    return is_at_once
                if now >= until + (0 if self._failure else SILENCE_SECONDS):
                    raise self._failure or HeliographError(0, "the inbox cannot be claimed: check `helio status`")
            await self._changed.wait(POLL_SECONDS)
            is_at_once = False
        raise StoppedError(0, "the receiver was stopped")

    async def wait(self, is_over: Callable[[], bool]) -> None:
        """Returns when an image has come since the last call, when the caller has had enough, or after a while."""
        began = time.monotonic()
        while not self._has_news and not self._end and not self._outages.is_stopped() and not is_over():
            is_notified = time.monotonic() < self._until < math.inf
            if time.monotonic() - began >= (_POLL_SECONDS if is_notified else _POLL_UNNOTIFIED_SECONDS):
                break
            await self._changed.wait(POLL_SECONDS)
        with self._lock:
            self._has_news = False

    async def _keep(self) -> None:
        retries = Retries(self._transport, math.inf, self._outages.outlasts)
        try:
            while not self._end:
                try:
                    await self._listen(retries)
                    await retries.after(HeliographError(0, "the claim was lost"))
                except HeliographError as failure:
                    self._failure = failure
                    await retries.after(failure)
                    # Behind a proxy that holds back streams, the receiver goes on meanwhile.
                    if self._until != math.inf and not self._end:
                        self._outages.on_failure(failure)
        except (HeliographError, KeyError, TypeError, ValueError) as error:
            end = error if isinstance(error, HeliographError) else HeliographError(0, f"the claim failed: {error!r}")
            with self._lock:
                self._end = self._end or end
                self._changed.set()
            await self._on_event(True)

    async def _listen(self, retries: Retries) -> None:
        """Claims the inbox, and returns when the claim is lost, or should move to another gateway."""
        path = f"{self._path}/claim?{urlencode(self._query)}".rstrip("?")
        try:
            answer = await self._transport.once("POST", path, on_stream=self._on_claiming)
        except HeliographError as failure:
            if failure.status in (404, 405, 501):
                # A proxy does not pass claims on. Or the name is unknown, which the receiver hears by itself.
                return self._permit(0, math.inf)
            if not isinstance(failure.__cause__, socket.timeout):
                self._permit(0, 0)
            raise
        self._permit(0, 0)
        with answer:
            if not answer.headers.get("Content-Type", "text/event-stream").startswith("text/event-stream"):
                return self._permit(0, math.inf)
            await self._follow(answer, retries)

    async def _follow(self, answer: Answer, retries: Retries) -> None:
        last = None
        answer.silence_seconds = _SILENT_SECONDS
        try:
            while found := await _next_event(answer):
                event, data = found
                facts = document(data)
                if event == "superseded":
                    raise SupersededError(409, facts["detail"])
                if event == "lost":
                    raise HeliographError(503, facts["detail"])
                if event == "held":
                    retries.on_progress()
                    if last is None:
                        self._outages.on_answer()
                    await self._on_held(facts["inbox"], is_shared=facts["waiting"] > 0, has_news=facts["last"] != last)
                    last = facts["last"]
                    if answer.is_left_behind:
                        return
            raise HeliographError(0, "the gateway does not confirm the claim: check `helio status`")
        except HeliographError as failure:
            if last is None or isinstance(failure, SupersededError):
                raise
        finally:
            self._permit(0, 0)

    async def _on_held(self, inbox: str, *, is_shared: bool, has_news: bool) -> None:
        with self._lock:
            now = time.monotonic()
            has_lapsed = 0 < self._until < now
            if has_lapsed or (is_shared and "inbox" not in self._query):
                self._from = now + _SETTLE_SECONDS
            self._query["inbox"], self._until, self._failure = inbox, now + _CONFIRMED_SECONDS, None
            self._has_news |= has_news
            self._changed.set()
        await self._on_event(False)

    def _on_claiming(self, wake_reader: Callable[[], None]) -> None:
        with self._lock:
            if self._end:
                raise self._end
            self._wake_reader = wake_reader
        if self._until != math.inf:
            self._permit(time.monotonic() + _HELD_BACK_SECONDS, math.inf)

    def _permit(self, start: float, end: float) -> None:
        with self._lock:
            self._from, self._until = start, end
            self._changed.set()


async def _next_event(answer: Answer) -> tuple[str, str] | None:
    """The name and data of an event; none at the end. A gateway writes the data in one line."""
    event = ""
    while (line := (await answer.line()).decode(errors="replace")).endswith("\n"):
        field, _, value = line.partition(":")
        if field == "event":
            event = value.strip()
        elif field == "data":
            return event, value
    return None
