"""The FastAPI version of the service in main.go. Run it with: uvicorn server:app --port 8080"""

import contextlib
import math
import os
from collections.abc import AsyncIterator

from fastapi import FastAPI, Request, Response
from fastapi.responses import PlainTextResponse

import rlstore
from rlstore.asgi import RateLimitMiddleware
from rlstore.fastapi import install, rate_limit

client = rlstore.AsyncClient(
    os.environ.get("RLSTORE_ENDPOINTS", "http://127.0.0.1:8101"), token=os.environ.get("RLSTORE_TOKEN")
)


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with client:
        yield


def user(request: Request) -> str | None:
    return request.headers.get("X-User")


def account(request: Request) -> str:
    """Normalize an account name, so that other spellings of it don't get extra attempts."""
    return str(request.path_params["account"]).strip().lower()


def kibibytes(request: Request) -> int:
    """Return the size of an upload. The gateway buffers it, so it has a length."""
    return max(1, math.ceil(int(request.headers.get("Content-Length", 0)) / 1024))


def search_policy(request: Request) -> str:
    return "notes/search-pro" if request.headers.get("X-Tier") == "pro" else "notes/search-free"


def too_many_signups(decision: rlstore.Decision, request: Request) -> Response:
    return PlainTextResponse(f"An address can create {decision.limit} accounts an hour.", 429)


app = FastAPI(lifespan=lifespan)
app.add_middleware(RateLimitMiddleware, client=client, policy="notes/site")
install(app)  # call it last, after adding all middleware
writes = rate_limit(client, "notes/writes", key=user)
quota = rate_limit(client, "notes/quota", key=user, refund_if=lambda status, _: status >= 500)

searches = rate_limit(client, search_policy, key=user)
attempts = rate_limit(client, "notes/login-address")
failures = rate_limit(
    client,
    "notes/login-account",
    key=account,
    refund_if=lambda _, request: request.scope.get("password_verified", False),
)
signups = rate_limit(client, "notes/signup", on_denied=too_many_signups)
uploads = rate_limit(client, "notes/uploads", key=user, cost=kibibytes)
exports = rate_limit(client, "notes/exports", key=user, permit=True)


# These handlers are placeholders for the real work.
@app.get("/search", dependencies=[searches, quota])
@app.post("/notes", dependencies=[writes, quota])
@app.post("/signup", dependencies=[signups])
@app.post("/uploads", dependencies=[writes, uploads, quota])
async def done() -> Response:
    return PlainTextResponse("done")


@app.post("/login/{account}", dependencies=[attempts, failures])
async def login(request: Request) -> Response:
    request.scope["password_verified"] = await request.body() == b"open sesame"
    return Response(status_code=200 if request.scope["password_verified"] else 403)


@app.post("/exports", dependencies=[exports, quota])
async def export(request: Request) -> Response:
    return Response(status_code=200 if await request.body() == b"csv" else 501)
