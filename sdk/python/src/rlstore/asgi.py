"""Middleware for ASGI applications, such as Starlette, FastAPI and Django."""

from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any

from ._client import AsyncClient
from ._errors import RlstoreError
from ._middleware import Middleware, Refusal

__all__ = ["RateLimitMiddleware", "header"]

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]


def header(scope: Scope, name: str) -> bytes | None:
    """Return the value of a request header, or None. If it is repeated, the middleware refuses the request."""
    values = [value for key, value in scope["headers"] if key.lower() == name.lower().encode()]
    if len(values) > 1:  # the application may pick any of them, so no key is safe to charge
        raise Refusal(403, f"The request has more than one {name} header")
    return values[0].strip() if values else None


class RateLimitMiddleware(Middleware[App, AsyncClient, Scope]):
    """Charges each HTTP request and WebSocket handshake, and adds the rate-limit headers to the response."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            return await self._app(scope, receive, send)
        try:
            headers = await self._charge(scope)
        except Refusal as refusal:
            return await _refuse(scope, send, refusal)

        async def send_with_headers(message: Message) -> None:
            if message["type"] in ("http.response.start", "websocket.accept"):
                message = {**message, "headers": [*message.get("headers", ()), *_encode(headers)]}
            await send(message)

        await self._app(scope, receive, send_with_headers)

    async def _charge(self, scope: Scope) -> dict[str, str]:
        address, _ = scope.get("client") or (None, None)
        take = self._take_for(scope, address)
        if take is None:
            return {}
        try:
            decision = await self._client.take(
                take.policy,
                take.key,
                cost=take.cost,
                anonymous=take.anonymous,
                also=take.also,
                priority=take.priority,
                headers=True,
            )
        except RlstoreError as error:
            raise self._refusal_for(error) from error
        return self._admit(decision)


async def _refuse(scope: Scope, send: Send, refusal: Refusal) -> None:
    if scope["type"] == "websocket":
        await send({"type": "websocket.close"})  # the server answers the handshake with 403
        return
    await send({"type": "http.response.start", "status": refusal.status.value, "headers": _encode(refusal.headers)})
    await send({"type": "http.response.body", "body": refusal.body})


def _encode(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers.items()]
