"""Erases the images that match a filter. The gateway does the work, a step for each request."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from numbers import Integral
from typing import Any
from urllib.parse import urlencode

from .._shared.log import LOG
from .._transport.transport import Transport
from .history import Filter, filter_pairs

#: In 1973. A smaller number is more likely a year, a date without dashes, or an age.
_SECONDS_MIN = 100_000_000


@dataclass(frozen=True)
class KeptPlace:
    """A place in an ordered inbox that only an administrator can erase, since other images wait before it.

    With `derived`, also a place of the image that it was made of: a repetition needs that to find it.
    """

    name: str
    place: int


@dataclass(frozen=True)
class Erasure:
    """What one call has erased so far, or would erase, and what stays."""

    #: Images that share their bytes count once.
    pictures: int = 0
    #: The ids of their results and outputs that stay.
    remaining: tuple[str, ...] = ()
    #: A dry run has instead those that wait in another inbox than `receiver`, for which the erasure would be refused.
    kept: tuple[KeptPlace, ...] = ()
    #: Receivers in other clusters to which some were sent. What has crossed stays there.
    linked: tuple[str, ...] = ()
    #: Inboxes whose images the filter cannot see.
    sealed: tuple[str, ...] = ()
    #: False if the key is no administrator's, and so erases only in its own inboxes.
    is_everywhere: bool = False
    is_done: bool = False
    #: Once it is done: the images that stay since they have `True` for `true` or `False` for `false`, or the reverse.
    other_spelling: int = 0
    #: The images that stay since a later stage has another value for a label of the filter: the ids of those stages.
    overturned: tuple[str, ...] = ()
    #: Once it is done: the archives that the cluster knows. Their copies stay, until `helio erase --archive` erases them.
    archives_left: tuple[str, ...] = ()


class ErasureFilter(Filter, total=False):
    """Which images are erased. Unlike in a search, no value may be `None`."""

    #: Search only this inbox.
    receiver: str


class Eraser:
    """One call of `erase_matching`."""

    def __init__(self, transport: Transport, derived: bool, dry_run: bool, at_most: int | None, wanted: ErasureFilter) -> None:
        _check_options(derived, dry_run, at_most)
        _check_filter(wanted)
        receiver = wanted.pop("receiver", None)
        pairs = filter_pairs(wanted)
        if not pairs:
            raise TypeError("erasing needs a filter, such as `labels` or `until`")
        if receiver is not None:
            pairs.append(("name", receiver))
        pairs += [("derived", "true" if derived else "false"), ("dry_run", "true" if dry_run else "false")]
        self._transport = transport
        self._path = f"/v1/erase?{urlencode(pairs)}"
        self._position = "" if at_most is None else f"&at_most={at_most}"  # The first request counts for all.
        self._erased: set[str] = set()
        self._remaining: dict[str, None] = {}  # in order, and none of `_erased`
        self.progress = Erasure()

    async def step(self) -> Erasure | None:
        """The progress after one more request; none after the last."""
        if self.progress.is_done:
            return None
        answer = await self._transport.json("POST", self._path + self._position, expects="remaining")
        self._position = f"&past={answer['next_past']}&before={answer['before']}"
        self._add(answer)
        if self.progress.other_spelling:
            LOG.warning(
                '%d images are not erased, since a label has the other spelling: filter by the text, such as "True"',
                self.progress.other_spelling,
            )
        return self.progress

    def _add(self, answer: Mapping[str, Any]) -> None:
        # A result that one step leaves may match the filter itself, and go in another.
        self._erased.update(answer["images"])
        for image in answer["images"]:
            self._remaining.pop(image, None)
        self._remaining.update((image, None) for image in answer["remaining"] if image not in self._erased)
        kept = (KeptPlace(at["name"], at["place"]) for at in answer["kept"])
        self.progress = Erasure(
            pictures=len(self._erased),
            remaining=tuple(self._remaining),
            kept=tuple(dict.fromkeys([*self.progress.kept, *kept])),
            linked=tuple(sorted({*self.progress.linked, *answer["linked"]})),
            sealed=(*self.progress.sealed, *answer["sealed"]),
            is_everywhere=answer["everywhere"],
            is_done=answer["next_past"] is None,
            archives_left=tuple(answer.get("archives_left", ())),
            other_spelling=answer.get("other_spelling", 0),
            overturned=tuple(dict.fromkeys([*self.progress.overturned, *answer.get("overturned", ())])),
        )


def _check_options(derived: object, dry_run: object, at_most: object) -> None:
    for name, value in ("derived", derived), ("dry_run", dry_run):
        if value not in (True, False, None):
            raise TypeError(f"`{name}` is True or False, not {value!r}")
    if at_most is not None and (isinstance(at_most, bool) or not isinstance(at_most, Integral) or at_most < 0):
        raise TypeError(f"`at_most` is a whole number of images, not {at_most!r}")


def _check_filter(wanted: Mapping[str, object]) -> None:
    """Refuses what a search would take for no filter, or for a time around 1970."""
    for name, value in wanted.items():
        if value is None or isinstance(value, bool) or (isinstance(value, Mapping) and not value):
            raise TypeError(f"the filter `{name}` cannot be {value}: give it a value, or leave it out")
        if name == "labels" and not isinstance(value, Mapping):
            raise TypeError(f"`labels` is a mapping, not {type(value).__name__}")
        if name.endswith("since") and isinstance(value, (int, float)) and value != 0 and value < _SECONDS_MIN:
            raise ValueError(f"`{name}` {value} looks like a year or an age, not seconds since 1970: give a datetime")
