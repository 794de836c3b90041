"""Middleware for ASGI applications, such as Starlette, FastAPI and Django."""

import asyncio
import contextlib
import functools
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, MutableMapping
from typing import Any

from ._charge import Charge
from ._client import AsyncClient
from ._core import Flow
from ._errors import DeniedError, NotAppliedError, RlstoreError
from ._inbox import Inbox, Message, Receive
from ._middleware import (
    CHAIN,
    PERMIT_TTL,
    Chain,
    Link,
    Middleware,
    Refusal,
    caller_left,
    checked_response,
    log,
    quota_exceeded,
)
from ._scopes import AsyncPermit
from ._types import Decision, Take

__all__ = ["RateLimitMiddleware", "header"]

Scope = MutableMapping[str, Any]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

_LIMITED = ("http", "websocket")
LINGER = 0.5  # seconds after a response in which the next request waits for its handler to end and release its permit

# The requests that have sent their whole response and still hold permits, with their policies and keys.
_lingering: dict[asyncio.Future[None], set[tuple[str, str]]] = {}


def header(scope: Scope, name: str) -> bytes | None:
    """Return the value of a request header, or None. If it is repeated, the middleware refuses the request."""
    values = [value for key, value in scope["headers"] if key.lower() == name.lower().encode()]
    if len(values) > 1:  # the application may pick any of them, so no key is safe to charge
        raise Refusal(403, f"The request has more than one {name} header")
    return values[0].strip() if values else None


class RateLimitMiddleware(Middleware[App, AsyncClient, Scope]):
    """Charges each HTTP request and WebSocket handshake, and adds the rate-limit headers to the response."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await _serve(self._limited if scope["type"] in _LIMITED else self._app, scope, receive, send)

    async def _limited(self, scope: Scope, receive: Receive, send: Send) -> None:
        refusal = await self._admit(scope, scope, scope)
        await (self._app if refusal is None else refusal)(scope, receive, send)

    async def _admit(self, scope: Scope, request: Any, subject: Any) -> App | None:
        """Return what answers instead of the application, if anything.

        `request` goes to on_denied and refund_if, and `subject` to the other functions.
        """
        chain: _Chain = scope[CHAIN]
        try:
            cost = await _resolved(self._cost(subject)) if self._cost else 1
            if cost == 0:
                return None
            values = {name: await _resolved(function(subject)) for name, function in self._functions.items()}
            address, _ = scope.get("client") or (None, None)
            charge = self._charge_for(address, cost, values)
            decision, permit = await self._decide(charge)
            chain.add(self._link(charge, decision, permit, request))
            if chain.inbox.has_left:
                raise caller_left()
            if decision.allowed:
                return None
            await chain.give_back()
            if self._on_denied is None or scope["type"] == "websocket":
                raise quota_exceeded()
            response: App = checked_response(await _resolved(self._on_denied(decision, request)))
            return response
        except Exception as error:
            await chain.give_back()
            is_moot = isinstance(error, RlstoreError) and chain.inbox.has_left
            return functools.partial(_refuse, caller_left() if is_moot else self._refusal_for(error))
        except BaseException:  # such as CancelledError
            chain.abandon()
            raise

    async def _decide(self, charge: Charge) -> tuple[Decision, AsyncPermit | None]:
        if self._permit:
            await _wait_for_lingering(charge.take)
            permit = AsyncPermit(self._client, charge.take, PERMIT_TTL, headers=True)
            try:
                return (await permit.__aenter__()).decision, permit
            except DeniedError as denied:
                return denied.decision, None
            except NotAppliedError as error:
                if not self._takes_instead(error):
                    raise
        return await self._client._call(self._client._take_call(charge.take, headers=True, charge=charge)), None


async def _serve(app: App, scope: Scope, receive: Receive, send: Send) -> None:
    """Run an application in the request's chain. Create that, unless an earlier middleware has."""
    if scope["type"] not in _LIMITED:
        return await app(scope, receive, send)
    chain: _Chain | None = scope.get(CHAIN)
    if chain and chain.users and chain.is_for(scope.get("method"), scope.get("path", "")):
        async with chain.in_use():
            return await app(scope, receive, send)
    chain = scope[CHAIN] = _Chain(scope, receive, send)
    async with chain.in_use():
        try:
            await app(scope, chain.receive, chain.send)
        except Exception:
            await chain.count(500)
            raise


class _Chain(Chain[AsyncClient]):
    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        super().__init__(scope.get("method"), scope.get("path", ""))
        self.users = 0
        self._send, self.inbox = send, Inbox(receive)
        self._released: asyncio.Future[None] | None = None
        self._linger: asyncio.TimerHandle | None = None
        self.receive = self.inbox.receive if scope["type"] == "http" else receive
        # Reading would tell a caller with "Expect: 100-continue" to send its body.
        if scope["type"] == "http" and not any(name == b"expect" for name, _ in scope.get("headers", ())):
            self.inbox.read_ahead()

    @contextlib.asynccontextmanager
    async def in_use(self) -> AsyncIterator[None]:
        """Hold the permits until the last user ends. An inner one can be the last, as behind a timeout."""
        self.users += 1
        try:
            yield
        finally:
            self.users -= 1
            if not self.users:
                await self._end()

    async def send(self, message: Message) -> None:
        kind = message["type"]
        if kind in ("http.response.start", "websocket.accept", "websocket.http.response.start"):
            status, own = message.get("status", 101), list(message.get("headers", ()))
            await self.count(status)
            named = {name.decode("latin-1").lower(): value.decode("latin-1") for name, value in own}
            message = {**message, "headers": [*own, *_encode(self.start_response(status, named))]}
        elif kind == "websocket.close":  # before the handshake, the server answers with 403
            await self.count(403)
        elif kind.startswith("http.response."):
            self.unsent = self.unsent - len(message.get("body", b"")) if message.get("more_body") else 0
        if self.unsent <= 0 and not self._released and (holders := self.holders()):
            self._released = asyncio.get_running_loop().create_future()
            self._linger = asyncio.get_running_loop().call_later(LINGER, self._stop_lingering)
            _lingering[self._released] = {bucket for link in holders for bucket in _buckets(link.charge.take)}
        await self._send(message)

    async def count(self, status: int) -> None:
        """Make the refunds that the response's status earns."""
        links = []
        for link, refund_if in self.pop_conditions():
            try:
                if await _resolved(refund_if(status)):
                    links.append(link)
            except Exception:
                log.exception("refund_if failed, so a take of policy %r stays charged", link.charge.take.policy)
        if links and await self._is_connected():
            await _run(Link.refund, links)

    async def _is_connected(self) -> bool:
        for _ in range(5):  # if the handler has blocked the loop, the server needs that many turns to tell
            await asyncio.sleep(0)
        return not self.inbox.has_left

    async def give_back(self) -> None:
        await _run(Link.give_back, self.pop_links())

    async def _end(self) -> None:
        self.inbox.close()
        if self._linger:
            self._linger.cancel()
        try:
            await _run(Link.release, self.holders())
        finally:
            self._stop_lingering()

    def _stop_lingering(self) -> None:
        if self._released and _lingering.pop(self._released, None):
            self._released.set_result(None)


async def _wait_for_lingering(take: Take) -> None:
    loop, buckets = asyncio.get_running_loop(), _buckets(take)
    earlier = [each for each, held in list(_lingering.items()) if each.get_loop() is loop and held & buckets]
    if earlier:
        await asyncio.wait(earlier)


def _buckets(take: Take) -> set[tuple[str, str]]:
    return {(take.policy, take.key), *(take.also or ())}


async def _run(flow: Callable[[Link[AsyncClient]], Flow], links: list[Link[AsyncClient]]) -> None:
    """The flows go on even if the task is canceled."""
    if links:
        await asyncio.wait([link.client._spawn(flow(link)) for link in links])


async def _resolved(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def _refuse(refusal: Refusal, scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] == "websocket":
        await send({"type": "websocket.close"})  # the server answers the handshake with 403
        return
    headers = _encode(refusal.headers.items())
    with contextlib.suppress(OSError):  # some servers raise it if the caller has left
        await send({"type": "http.response.start", "status": refusal.status, "headers": headers})
        await send({"type": "http.response.body", "body": refusal.body})


def _encode(headers: Iterable[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers]
