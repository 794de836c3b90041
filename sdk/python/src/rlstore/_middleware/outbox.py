"""Holds back the end of an ASGI response, so that the caller's next request finds the permits released."""

import asyncio
from collections.abc import Awaitable, Callable

from .inbox import Message

Send = Callable[[Message], Awaitable[None]]

GRACE = 0.1  # seconds for a handler to return after its response; one that needs longer is still working


class Outbox:
    """The application goes on while its messages are held. Only its return shows that it has no background tasks."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self._held: list[Message] = []
        self._timer: asyncio.TimerHandle | None = None
        self._overdue: asyncio.Task[None] | None = None  # sends the held messages after GRACE

    async def send(self, message: Message, hold: bool) -> None:
        if hold and not self._overdue:
            self._held.append(dict(message))
            self._timer = self._timer or asyncio.get_running_loop().call_later(GRACE, self._expire)
            return
        await self.flush()
        await self._send(message)

    def stop_timer(self) -> None:
        if self._timer:
            self._timer.cancel()

    async def flush(self) -> None:
        self.stop_timer()
        await (asyncio.shield(self._overdue) if self._overdue else self._send_held())

    def _expire(self) -> None:
        self._overdue = asyncio.create_task(self._send_held())

    async def _send_held(self) -> None:
        while self._held:
            await self._send(self._held.pop(0))
