"""A FastAPI app under uvicorn, for test_asyncio.py. Its routes send to a pool, on which it also works. The job is a JSON argument."""

import asyncio
import contextlib
import json
import socket
import sys

import uvicorn
from fastapi import FastAPI, Request, UploadFile
from heliograph.aio import AsyncHeliograph

job = json.loads(sys.argv[1])
helio = AsyncHeliograph(job["addresses"], key_file=job["key_file"])


async def reverse(image):
    data = await image.read()
    if data == b"hang":
        print("hangs", flush=True)
        await asyncio.Event().wait()
    return data[::-1]


@contextlib.asynccontextmanager
async def lifespan(app):
    async with helio:
        app.state.worker = asyncio.create_task(helio.work(job["pool"], reverse, result_to=job["to"], sender="camera"))
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/form")
async def form(file: UploadFile):
    await file.read(4)  # As a check of its type would.
    return await helio.send(file, sender="camera", to=job["pool"], name=file.filename)


@app.post("/body")
async def body(request: Request):
    return await helio.send(request.stream(), sender="camera", to=job["pool"])


with socket.create_server(("127.0.0.1", 0)) as listener, contextlib.suppress(KeyboardInterrupt):
    print(listener.getsockname()[1], flush=True)
    uvicorn.Server(uvicorn.Config(app, log_level="warning")).run([listener])
