"""Detects that the caller of an ASGI request has disconnected, which a server reports only through `receive`."""

import asyncio
import inspect
from collections import deque
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from .._transport.asyncio import discard

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]

READ_AHEAD = 4  # messages; an upload that nobody reads must not fill the memory
ITERATIONS = 20  # of the event loop; a server needs five to notice a hang-up, and each middleware a few to pass it on


def _untraced(receive: Any) -> Any:
    """Return what FastAPI's telemetry has wrapped. Its wrapper passes on each message as it is."""
    if inspect.isfunction(receive) and str(receive.__module__).startswith("fastapi.telemetry"):
        cells = dict(zip(receive.__code__.co_freevars, receive.__closure__ or (), strict=True))
        if "receive" in cells:  # inspect.getclosurevars is too slow for every request
            return cells["receive"].cell_contents
    return receive


def is_from_http_middleware(receive: object) -> bool:
    return getattr(_untraced(receive), "__module__", None) == "starlette.middleware.base"


class Inbox:
    """Reads ahead of the application only when it is asked about the caller, and keeps the messages for it."""

    def __init__(self, receive: Receive) -> None:
        self.received = 0  # messages
        self._has_left = False
        self._receive = receive
        self._readers = 0
        self._ahead: deque[asyncio.Task[Message]] = deque()  # all but the last are done

    async def starts_with_disconnect(self) -> bool:
        """A later disconnect proves nothing: many middlewares send one after they have replayed a body."""
        return await self._look(1) and self.received == 1

    async def confirms_reset(self) -> bool:
        """Return whether a TCP request lacks a peer because of a reset, unlike one from a test client or a gateway."""
        if self._is_disconnected() is not None:  # uvicorn reports the peer of every live connection
            return True
        for _ in range(ITERATIONS):  # until the server notices the reset, it would still deliver the request
            await asyncio.sleep(0)
        return await self.starts_with_disconnect()

    def is_known_to_have_left(self) -> bool:
        return self._is_disconnected() is True

    def _is_disconnected(self) -> bool | None:
        """Ask uvicorn through Starlette's middlewares, without reading. With other servers, the answer is None."""
        receive = _untraced(self._receive)
        while is_from_http_middleware(receive) and inspect.isfunction(receive):
            wrapped = inspect.getclosurevars(receive).nonlocals.get("wrapped_receive")
            receive = _untraced(getattr(getattr(wrapped, "__self__", None), "receive", None))
        disconnected = getattr(getattr(receive, "__self__", None), "disconnected", None)
        return disconnected if isinstance(disconnected, bool) else None

    async def has_disconnect(self) -> bool:
        return await self._look(self.received + READ_AHEAD)

    async def _look(self, last: int) -> bool:
        """Read what has arrived, up to the message with the number `last`. Return whether there was a disconnect."""
        for _ in range(ITERATIONS):
            if self._has_left or self.received >= last:
                break
            if not self._readers:
                self._ahead.append(asyncio.create_task(self._read()))
            await asyncio.sleep(0)
            if self._ahead and self._ahead[-1].done() and self._ahead[-1].exception():
                break  # the application gets the error when it reads
        return self._has_left

    async def receive(self) -> Message:
        while self._ahead and not self._ahead[0].done():
            await asyncio.wait([self._ahead[0]])  # unlike a plain await, it loses no message if it is canceled
        return self._ahead.popleft().result() if self._ahead else await self._read()

    async def _read(self) -> Message:
        self._readers += 1
        try:
            message = await self._receive()
        finally:
            self._readers -= 1
        self.received += 1
        self._has_left |= message["type"] == "http.disconnect"
        is_first_disconnect = self._has_left and self.received == 1
        return (self._withheld_body() or message) if is_first_disconnect else message

    def _withheld_body(self) -> Message | None:
        """uvicorn withholds a whole body if its sender has left, as a beacon's does during our take."""
        cycle = getattr(_untraced(self._receive), "__self__", None)
        is_whole = getattr(cycle, "disconnected", False) and not getattr(cycle, "more_body", True)
        body = getattr(cycle, "body", None) if is_whole else None
        return {"type": "http.request", "body": bytes(body), "more_body": False} if body else None

    def close(self) -> None:
        while self._ahead:
            discard(self._ahead.pop())
