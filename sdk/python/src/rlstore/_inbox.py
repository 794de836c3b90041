"""Shows whether the caller of an ASGI request has hung up. A server tells that only to someone who reads."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from ._asyncio import discard

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]

READ_AHEAD = 4  # messages; an upload that nobody reads must not fill the memory


class Inbox:
    """Reads a request's messages ahead of the application, and keeps them for it."""

    def __init__(self, receive: Receive) -> None:
        self.has_left = False
        self._receive = receive
        self._reads: deque[asyncio.Task[Message]] = deque()  # all but the last are done
        self._closed = False

    def read_ahead(self) -> None:
        is_reading = self._reads and not self._reads[-1].done()
        if not (is_reading or self.has_left or self._closed) and len(self._reads) < READ_AHEAD:
            self._reads.append(asyncio.create_task(self._read()))

    async def receive(self) -> Message:
        self.read_ahead()
        while self._reads and not self._reads[0].done():
            await asyncio.wait([self._reads[0]])  # unlike a plain await, it loses no message if it is canceled
        if not self._reads:
            return {"type": "http.disconnect"}
        read = self._reads.popleft()
        self.read_ahead()
        return read.result()

    async def _read(self) -> Message:
        message = await self._receive()
        self.has_left = message["type"] == "http.disconnect"
        asyncio.get_running_loop().call_soon(self.read_ahead)
        return message

    def close(self) -> None:
        self._closed = True
        while self._reads:
            discard(self._reads.pop())
