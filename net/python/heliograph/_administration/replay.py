"""Sends images of an inbox again. The gateway does the work, a step for each request."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlencode

from .._receiving.image import BaseImage
from .._receiving.reads import inbox_path
from .._sending.request import names_of
from .._shared.errors import HeliographError
from .._shared.runtime import Body
from .._transport.transport import Transport
from .history import Filter, filter_pairs


@dataclass(frozen=True)
class Replay:
    """The progress of a replay."""

    #: "finding", "replaying" or "done".
    stage: str = "finding"
    found: int = 0
    #: Of the images that a filter has found.
    bytes: int | None = None
    #: Also by earlier runs.
    replayed: int = 0
    #: The places whose images were gone or damaged.
    missing: Sequence[int] = ()
    #: What is left, for the gateway.
    next: str | None = field(default=None, repr=False)


class MissingError(HeliographError):
    """A replay has ended, but some of its images were gone or damaged. `replay.missing` lists them."""

    def __init__(self, replay: Replay) -> None:
        text = f"{len(replay.missing)} of {replay.found} images were gone or damaged, first at place {replay.missing[0]}"
        super().__init__(410, f"{text}; the others were replayed")
        self.replay = replay


class Order(NamedTuple):
    """The options of `replay`."""

    sender: str
    to: str | Iterable[str]
    #: The idempotency key. The same one continues an earlier replay.
    key: str | None
    #: Replay only what this route's rules now send to the receiver, and it has not got.
    before_route: str | None
    dry_run: bool
    wanted: Filter


class Replayer:
    """One call of `replay`."""

    def __init__(self, transport: Transport, source: str | Iterable[BaseImage], options: Order, resume: Replay | None) -> None:
        if not options.key and not options.dry_run:
            raise TypeError("a replay needs a `key`: a new one, or an earlier one to continue that replay")
        self._transport = transport
        self._is_dry = options.dry_run
        self._headers = {"Idempotency-Key": options.key} if options.key else {}
        self._places: list[int] | None = None
        self._progress = resume or Replay()
        pairs = [("from", options.sender), ("to", names_of(options.to)), ("dry_run", "true" if options.dry_run else "false")]
        if options.before_route is not None:
            pairs.append(("before_route", options.before_route))
        if not isinstance(source, str):
            images = list(source)
            if not images:
                self._progress = Replay("done")
                return
            if any(image.inbox != images[0].inbox for image in images):
                raise ValueError("the images of one replay must be from one inbox")
            self._places = [image.place for image in images]
            pairs.append(("inbox", images[0].inbox))
            source = images[0].receiver
        self._path = f"{inbox_path(source)}/replay?{urlencode(pairs + filter_pairs(options.wanted))}"

    async def step(self) -> Replay | None:
        """The progress after one more request; none after the last."""
        if self._progress.stage == "done":
            return None
        text = json.dumps({"places": self._places, "next": self._progress.next}).encode()
        body = Body(len(text), lambda: [text])
        answer = await self._transport.json("POST", self._path, expects="replayed", headers=self._headers, body=body)
        missing = (*self._progress.missing, *answer["missing"])
        self._progress = Replay(answer["stage"], answer["found"], answer["bytes"], answer["replayed"], missing, answer["next"])
        return self._progress

    def result(self) -> Replay:
        if self._progress.missing and not self._is_dry:
            raise MissingError(self._progress)
        return self._progress
