"""Delays the end of an ASGI response until its permits are released, so that the caller's next request can use them."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from .inbox import Message

Send = Callable[[Message], Awaitable[None]]

GRACE = 0.1  # seconds for a handler to return after its response; one that needs longer is still working
TASK_GRACE = 0.03  # the same if it is known to have background tasks, which are not meant to delay a response


class Outbox:
    """The application goes on while its messages are held. Only its return shows that it has no background tasks."""

    def __init__(self, scope: Message, send: Send) -> None:
        self._scope, self._send = scope, send
        self._held: list[Message] = []
        self._timer: asyncio.TimerHandle | None = None
        self._overdue: asyncio.Task[None] | None = None  # sends the held messages after the grace

    async def send(self, message: Message, hold: bool) -> None:
        grace = _grace(self._scope, message) if hold and not self._overdue else 0
        if grace:
            self._held.append(dict(message))
            self._timer = self._timer or asyncio.get_running_loop().call_later(grace, self._expire)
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


def _grace(scope: Message, message: Message) -> float:
    """An async task may block the loop, and our timer with it. So only the empty end of a stream waits for one."""
    tasks = _background_tasks(scope)
    if not tasks:
        return GRACE
    may_block = any(getattr(task, "is_async", True) for task in tasks)
    ends_stream = message["type"] == "http.response.body" and not message.get("body")
    return 0 if may_block and not ends_stream else TASK_GRACE


def _background_tasks(scope: Message) -> list[Any]:
    """An inner @app.middleware("http") hides the response. Then a FastAPI route that can add tasks stands for them."""
    if response := _sending_response():
        background = getattr(response, "background", None)
        return getattr(background, "tasks", [background]) if background else []
    route = getattr(scope.get("route"), "dependant", None)
    return [route] if getattr(route, "background_tasks_param_name", None) else []


def _sending_response() -> Any:
    """Return the Starlette response among our callers. No ASGI message announces its background tasks."""
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__name__") != "starlette.responses":
        frame = frame.f_back
    return frame.f_locals.get("self") if frame else None
