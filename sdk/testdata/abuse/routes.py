"""The routes of routes.go, in FastAPI."""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Callable
from typing import Any

from fastapi import Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import StreamingResponse

import rlstore
from rlstore.fastapi import rate_limit

PARTS = 256
PART = bytes(64 << 10)


def record(step: str, request: Request) -> None:
    line = {"step": step, "user": request.headers.get("X-User"), "address": request.client and request.client.host}
    os.write(1, json.dumps(line).encode() + b"\n")


def add_routes(
    app: FastAPI,
    client: rlstore.AsyncClient,
    user: Callable[[Request], str | None],
    exports: Any,
    quota: Any,
    done: Callable[..., Any],
) -> None:
    app.get("/download", dependencies=[exports, quota])(download)

    # rate_limit has no option to wait, so an application needs its own dependency.
    async def waits(policy: str, request: Request) -> None:
        await request.body()  # so that the next message is the hang-up
        record("queued", request)
        turn = asyncio.ensure_future(client.take(policy, user(request) or "", max_wait=24 * 3600))
        hang_up = asyncio.ensure_future(request.receive())
        await asyncio.wait([turn, hang_up], return_when=asyncio.FIRST_COMPLETED)
        hang_up.cancel()
        if turn.cancel():
            raise HTTPException(499)
        if not turn.result().allowed:
            raise HTTPException(429)

    referee = rate_limit(client, "referee", key=user)
    app.get("/wait/{policy}", dependencies=[Depends(waits), referee])(done)


async def download(request: Request) -> Response:
    record("served", request)
    if "streamed" in request.query_params:
        return StreamingResponse(parts())
    return Response(PART * PARTS)


async def parts() -> AsyncIterator[bytes]:
    for _ in range(PARTS):
        yield PART
