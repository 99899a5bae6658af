"""Gives a name an inbox or a pool."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote, urlencode

from .._receiving.reads import inbox_path
from .._transport.transport import Transport

_RULES = ("max_images", "max_bytes", "drops_oldest", "keep_for_ms", "attempts", "retry_after_ms", "lease_ms", "attempt_time_ms", "stops_key")


async def register(transport: Transport, name: str) -> None:
    await transport.json("PUT", inbox_path(name), expects="name")


async def register_pool(transport: Transport, name: str, order_by: str | None, rules: Mapping[str, int | bool]) -> None:
    if unknown := sorted(rules.keys() - set(_RULES)):
        raise TypeError(f"a pool has no rule {unknown[0]}: it has {', '.join(_RULES)}")
    order = {} if order_by is None else {"order_by": order_by}
    query = urlencode({**{rule: str(value).lower() for rule, value in rules.items()}, **order})
    await transport.json("PUT", f"/v1/pools/{quote(name, safe='')}?{query}", expects="rules")
