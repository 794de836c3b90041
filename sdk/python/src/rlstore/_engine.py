"""Batches, retries and deadlines, for both clients.

An engine belongs to one event loop. Any thread may call `submit` and `request_id`; the rest runs on the loop.
Requests run in the engine's own tasks, so a caller that is canceled never disturbs the others in its batch.
"""

import asyncio
import concurrent.futures
import itertools
import random
import secrets
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from ._errors import NotAppliedError, OutcomeUnknownError
from ._nodes import CONNECTIONS, Config, Nodes, Problem
from ._wire import Json

T = TypeVar("T")

BATCH = "/v1/take/batch"
ATTEMPT = 1.0  # seconds until a silent node counts as frozen
LISTING_ATTEMPT = 60.0  # seconds; millions of keys take several
GRACE = 0.1  # seconds by which a call may overrun its deadline to learn the outcome of an attempt
MAX_BATCH = 1000  # takes; with the longest keys, this is still well below a node's 4 MiB
BATCHES_IN_FLIGHT = 2  # takes that arrive meanwhile form the next batch

# A single take can make a node refuse its whole batch with these codes.
_CONTAGIOUS = frozenset({"invalid-request", "forbidden", "payload-too-large"})


@dataclass(slots=True, eq=False)
class Call(Generic[T]):
    """A request that is safe to repeat, and its progress."""

    path: str | None  # None for a take, which joins a batch
    body: Json
    decode: Callable[[Json], T]
    fail_open: Callable[[], T] | None = None  # gives the result if the cluster is unavailable
    limit_headers: bool = False
    follow_up: bool = False  # renews or ends a scope, so it skips the queue and works after close
    listing: bool = False  # a slow GET, whose attempts may outlast the deadline

    future: "asyncio.Future[T] | concurrent.futures.Future[T]" = field(init=False)
    deadline: float = 0.0  # in time.monotonic
    timer: asyncio.TimerHandle | None = None
    attempts: int = 0
    problem: Problem | None = None
    in_flight: bool = False
    unknown: bool = False  # an attempt may have been applied; no later refusal changes that
    finished: bool = False


@dataclass
class _Queue:
    per_request: int
    free: int  # how many more requests may be in flight
    calls: deque[Call[Any]] = field(default_factory=deque)


class Engine:
    def __init__(self, config: Config, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._timeout = config.timeout
        self._nodes = Nodes(config)
        self._id_prefix, self._ids = secrets.token_urlsafe(15), itertools.count()
        self._inbox: deque[Call[Any]] = deque()
        self._woken = False
        self._takes = _Queue(MAX_BATCH, BATCHES_IN_FLIGHT)
        self._others = _Queue(1, CONNECTIONS - BATCHES_IN_FLIGHT)
        self._tasks: set[asyncio.Task[None]] = set()  # the loop only has weak references
        self._unfinished = 0
        self._idle = asyncio.Event()
        self._closed = False
        self._jitter = random.uniform(0.5, 1)  # keeps processes from retrying in step

    def request_id(self) -> str:
        return f"{self._id_prefix}{next(self._ids):x}"

    def submit(self, calls: Iterable[Call[Any]]) -> None:
        self._inbox.extend(calls)
        if not self._woken:
            self._woken = True
            self.loop.call_soon_threadsafe(self._receive)

    async def close(self) -> None:
        """Wait for all calls, and close the connections."""
        self._closed = True
        await asyncio.sleep(0)  # lets a canceled scope give back what it has just been granted
        while self._busy():
            self._idle.clear()
            await self._idle.wait()
        if self._tasks:
            await asyncio.wait(self._tasks)
        if not self._busy():
            await self._nodes.disconnect()

    def _busy(self) -> bool:
        return bool(self._inbox or self._unfinished)

    def _receive(self) -> None:
        self._woken = False  # before reading the inbox, so that no call is left in it
        while self._inbox:
            self._unfinished += 1
            self._enqueue(self._inbox.popleft())
        self._dispatch()

    def _enqueue(self, call: Call[Any]) -> None:
        queue = self._takes if call.path is None else self._others
        if call.follow_up:
            queue.calls.appendleft(call)
        else:
            queue.calls.append(call)

    def _dispatch(self) -> None:
        for queue in (self._takes, self._others):
            while queue.calls and queue.free:
                calls = [queue.calls.popleft() for _ in range(min(len(queue.calls), queue.per_request))]
                queue.free -= 1
                self._spawn(self._send(queue, calls))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _send(self, queue: _Queue, calls: list[Call[Any]]) -> None:
        try:
            await self._attempt(calls)
        except BaseException as error:  # a malformed answer, or the loop is shutting down; nobody may wait forever
            for call in calls:
                call.problem = Problem("bad-response", f"the request failed: {error!r}", retryable=False, unknown=True)
                self._give_up(call)
            if not isinstance(error, Exception):
                raise
        finally:
            queue.free += 1
        self._dispatch()
        if self._closed and not self._busy():  # a scope may outlive its client
            await self._nodes.disconnect()

    async def _attempt(self, calls: list[Call[Any]]) -> None:
        now = time.monotonic()
        for call in calls:
            if call.deadline <= now or call.future.cancelled():
                self._give_up(call)
        calls = [call for call in calls if not call.finished]
        if not calls:
            return
        end = min(now + ATTEMPT, max(call.deadline for call in calls))
        if calls[0].listing:
            end = now + LISTING_ATTEMPT
        for call in calls:
            call.in_flight = True
            if call.deadline + GRACE < end and not call.listing:
                self._watch(call)
            elif call.timer is not None:
                call.timer.cancel()
                call.timer = None

        node, first = self._nodes.pick(), calls[0]
        body = first.body if first.path else {"requests": [call.body for call in calls]}
        limit_headers = any(call.limit_headers for call in calls)
        method = "GET" if first.listing else "POST"
        try:
            answer = await self._nodes.send(node, method, first.path or BATCH, body, end - now, limit_headers)
        except Problem as problem:
            if problem.code in _CONTAGIOUS and len(calls) > 1:
                await self._split(calls)
            else:
                for call in calls:
                    self._failed(call, node, problem)
            return
        for call, result in zip(calls, [answer] if first.path else answer["results"], strict=True):
            if error := _error_in(result):
                self._failed(call, node, Problem.parse(error))
            else:
                self._finish(call, call.decode(result))

    async def _split(self, calls: list[Call[Any]]) -> None:
        """Send each half of a refused batch by itself, until only the takes at fault fail."""
        for call in calls:
            call.in_flight = False
            self._watch(call)
        await self._attempt(calls[: len(calls) // 2])
        await self._attempt(calls[len(calls) // 2 :])

    def _failed(self, call: Call[Any], node: str, problem: Problem) -> None:
        call.in_flight = False
        call.unknown |= problem.unknown and not call.listing
        call.attempts += 1
        # A node's answer says more than another node's silence, and a throttled caller must not fail open.
        if call.problem is None or problem.code != "unavailable":
            call.problem = problem
        if problem.retryable:
            self._nodes.demote(node)
        # The pause is the same for all calls of a batch, so that they stay together.
        pause = min(0.005 * 2 ** min(call.attempts, 6), 0.2) * self._jitter
        # An attempt with hardly any time left could only turn "not applied" into "unknown".
        if not problem.retryable or call.deadline - time.monotonic() < pause + min(0.2, self._timeout / 10):
            self._give_up(call)
        elif not call.finished:
            self._watch(call)
            self.loop.call_later(pause, self._retry, call)

    def _retry(self, call: Call[Any]) -> None:
        self._enqueue(call)
        self.submit(())  # dispatches once the other calls that are due have joined

    def _watch(self, call: Call[Any]) -> None:
        """Enforce the deadline. Most calls end with their first attempt and need no timer."""
        if call.timer is None:
            call.timer = self.loop.call_later(call.deadline - time.monotonic(), self._give_up, call)

    def _give_up(self, call: Call[Any]) -> None:
        kind = OutcomeUnknownError if call.unknown or call.in_flight else NotAppliedError
        if call.problem is None:
            error = kind("unavailable", f"no node answered within {self._timeout:g} s")
        else:
            error = kind(call.problem.code, call.problem.detail)
        self._finish(call, call.fail_open() if call.fail_open and error.unavailable else error)

    def _finish(self, call: Call[T], result: T | Exception) -> None:
        if call.finished:
            return
        call.finished = True
        if call.timer is not None:
            call.timer.cancel()
        if not call.future.cancelled():
            if isinstance(result, Exception):
                call.future.set_exception(result)
            else:
                call.future.set_result(result)
        self._unfinished -= 1
        if not self._unfinished:
            self._idle.set()  # last, so that the future's callbacks can still add a call before close ends


def _error_in(result: Json) -> Json | None:
    """Return the problem of a take, or the first problem of an atomic batch."""
    if "results" in result:
        return next((r["error"] for r in result["results"] if "error" in r), None)
    return result.get("error")
