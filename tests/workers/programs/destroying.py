"""Makes each call, and prints the errors as JSON: destroying.py python|asyncio CALL..."""

import asyncio
import inspect
import json
import sys
from datetime import timedelta
from os import environ

from heliograph import Heliograph, HeliographError
from heliograph.aio import AsyncHeliograph


async def value_of(outcome: object) -> object:
    return await outcome if inspect.isawaitable(outcome) else outcome


async def error_of(helio: object, call: str) -> str:
    [image, *_] = await value_of(helio.waiting("gallery"))
    try:
        await value_of(eval(f"helio.{call}", {"helio": helio, "image": image, "timedelta": timedelta}))
    except (HeliographError, TypeError, ValueError) as error:
        return str(error)
    return ""


async def main(kind: str, *calls: str) -> list[str]:
    async with AsyncHeliograph(environ["ADDRESS"]) as on_loop:
        helio = on_loop if kind == "asyncio" else Heliograph(environ["ADDRESS"])
        return [await error_of(helio, call) for call in calls]


print(json.dumps(asyncio.run(main(*sys.argv[1:]))))
