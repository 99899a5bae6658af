"""One client that lives through a scenario of tests/clients/addresses.py: camera.py blocking|asyncio SETTINGS

Each line of the input is an order, and gets a line of JSON as its answer, as does the start. Workers and receivers print
what they handle.
"""

import asyncio
import contextlib
import json
import random
import sys
import threading
import time

from heliograph import Heliograph, HeliographError
from heliograph.aio import AsyncHeliograph

random.SystemRandom.choice = lambda _, choices: choices[0]
SETTINGS = json.loads(sys.argv[2])
#: The streams that stay open between orders, by their spool.
streams = {}
opened = contextlib.ExitStack()


def say(**facts):
    sys.stdout.write(json.dumps(facts) + "\n")
    sys.stdout.flush()


def handle(image):
    say(handled=image.name)


def obey(helio, do, to, names=(), key=None, spool=None):
    if do == "send":
        helio.send(names[0].encode(), sender="camera", to=to, name=names[0], key=key)
    elif do == "stream":
        with helio.sending(spool=spool) as stream:
            for name in names:
                stream.send(name.encode(), sender="camera", to=to, name=name)
    elif do == "spool":
        if spool not in streams:
            streams[spool] = opened.enter_context(helio.sending(spool=spool))
        streams[spool].send(names[0].encode(), sender="camera", to=to, name=names[0])
    else:
        threading.Thread(target=getattr(helio, do), args=(to, handle), daemon=True).start()


async def obey_on_loop(helio, tasks, do, to, names=(), key=None, spool=None):
    if do == "send":
        await helio.send(names[0].encode(), sender="camera", to=to, name=names[0], key=key)
    elif do == "stream":
        async with helio.sending(spool=spool) as stream:
            for name in names:
                await stream.send(name.encode(), sender="camera", to=to, name=name)
    else:
        tasks.append(asyncio.create_task(getattr(helio, do)(to, handle)))


def main():
    helio = Heliograph(**SETTINGS)
    say(status=200)
    for line in sys.stdin:
        try:
            obey(helio, **json.loads(line))
            say(status=200)
        except HeliographError as error:
            say(status=error.status, error=str(error))


async def main_on_loop():
    tasks = []
    async with AsyncHeliograph(**SETTINGS) as helio:
        say(status=200)
        while line := await asyncio.to_thread(sys.stdin.readline):
            order = asyncio.create_task(obey_on_loop(helio, tasks, **json.loads(line)))
            stall = 0
            while not order.done():
                began = time.monotonic()
                await asyncio.wait([order], timeout=0.05)
                stall = max(stall, time.monotonic() - began)
            try:
                order.result()
                say(status=200, stall=stall)
            except HeliographError as error:
                say(status=error.status, error=str(error), stall=stall)


main() if sys.argv[1] == "blocking" else asyncio.run(main_on_loop())
