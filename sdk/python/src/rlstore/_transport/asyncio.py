"""The transport of `AsyncClient`.

Requests run in the transport's own tasks, so a caller that is canceled never disturbs the others in its batch.
"""

import asyncio
import contextlib
import functools
import ssl
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any

import h11

from .._core import Call, Problem
from .._wire import Json
from .batching import BATCHES_IN_FLIGHT, Attempt, BatchQueue, Core, Sleepers
from .http import FAILURES, MAX_IDLE, Exchange, refuse_http2, reuse
from .lookup import POLL, Trial
from .nodes import Config, Node
from .watch import Health

OTHERS_IN_FLIGHT = 30  # calls that can't join a batch; each needs a connection


class _Waiter:
    __slots__ = ("future", "left")

    def __init__(self, future: asyncio.Future[None], calls: int) -> None:
        self.future, self.left = future, calls

    def wake(self) -> None:
        self.left -= 1
        if not self.left and not self.future.done():
            self.future.set_result(None)

    def gone(self) -> bool:
        return self.future.cancelled()


@dataclass(slots=True)
class _Connection:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    http: h11.Connection = field(default_factory=lambda: h11.Connection(h11.CLIENT))
    used_at: float = 0.0

    def is_open(self, stale_until: float) -> bool:
        is_fresh = self.used_at > max(stale_until, time.monotonic() - MAX_IDLE)
        return is_fresh and not self.reader.at_eof() and not self.writer.is_closing()

    def close(self) -> None:
        self.writer.transport.abort()  # a polite end of TLS would wait for a frozen node


class AsyncTransport[S: Sleepers](Core):
    """Belongs to one event loop."""

    def __init__(self, config: Config, outage: Health, waiting: S, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(config, outage)
        self.waiting = waiting
        self._loop = loop
        self._others = BatchQueue(self, OTHERS_IN_FLIGHT)
        self._takes = BatchQueue(self, BATCHES_IN_FLIGHT)
        self._operations = BatchQueue(self, BATCHES_IN_FLIGHT)
        self._idle: dict[Node, list[_Connection]] = {node: [] for node in config.nodes}
        self._tls: ssl.SSLContext | None = None
        self._tasks: set[asyncio.Task[Any]] = set()  # the loop only has weak references
        self._background: set[asyncio.Task[None]] = set()  # `close` cancels them
        self._due = False  # _dispatch is scheduled for the loop's next iteration
        self._timer: asyncio.TimerHandle | None = None
        self._closed = False

    def start(self, calls: Sequence[Call[Any]]) -> asyncio.Future[None]:
        """Return a future that is done when the calls have finished. Cancel it to drop those that aren't sent yet."""
        if calls[0].batch_queue is not None and isinstance(calls[0].waiter, _Waiter) and not calls[0].waiter.gone():
            return calls[0].waiter.future
        waiter = _Waiter(self._loop.create_future(), len(calls))
        for call in calls:
            if call.batch_queue is None:
                self._queue_for(call).add(call, waiter)
            call.waiter = waiter
        self._dispatch_soon()
        return waiter.future

    def _queue_for(self, call: Call[Any]) -> BatchQueue:
        if not call.can_share:
            return self._others
        return self._operations if call.op else self._takes

    @property
    def _busy(self) -> bool:
        return self._takes.busy or self._operations.busy or self._others.busy

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task that `close` waits for."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def background(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task that `close` cancels."""
        task = self._loop.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)
        return task

    def _dispatch_soon(self) -> None:
        """Let the other tasks of this loop iteration add their calls first."""
        if not self._due:
            self._due = True
            self._loop.call_soon(self._dispatch)

    def _dispatch(self) -> None:
        self._due = False
        for batch_queue in (self._takes, self._operations, self._others):
            batch_queue.advance()
            while attempt := batch_queue.next_attempt():
                task = self.spawn(self._send(attempt.exchange))
                task.add_done_callback(functools.partial(self._settle, batch_queue, attempt))
        if self._busy:
            self._timer = self._timer or self._loop.call_later(self.clock.tick, self._tick)
        elif self._closed:  # a scope may outlive its client
            self._disconnect()

    def _tick(self) -> None:
        self._timer = None
        self.clock.advance()
        self._dispatch()

    async def _send(self, exchange: Exchange) -> Json | Problem:
        try:
            async for _ in self.exchange(exchange):
                pass
        except Problem as problem:
            return problem
        return exchange.answer()

    def send_probe(self, probe: Exchange, ended: Callable[[Exchange], None]) -> None:
        self.background(self._probe(probe, ended))

    def call_later(self, seconds: float, work: Callable[[], None]) -> object:
        return self._loop.call_later(seconds, work)

    async def _probe(self, probe: Exchange, ended: Callable[[Exchange], None]) -> None:
        await self._send(probe)
        ended(probe)

    def _settle(self, batch_queue: BatchQueue, attempt: Attempt, task: asyncio.Task[Json | Problem]) -> None:
        if task.cancelled() or task.exception():  # usually, the loop is shutting down; nobody may wait forever
            why = "it was canceled" if task.cancelled() else repr(task.exception())
            answer: Json | Problem = Problem(
                "bad-response", f"the request failed: {why}", retryable=False, unknown=attempt.exchange.sent
            )
        else:
            answer = task.result()
        batch_queue.settle(attempt, answer)
        self._dispatch_soon()

    async def exchange(self, exchange: Exchange, pooled: bool = True) -> AsyncGenerator[None]:
        """Send a request, and yield after each part of the answer and each tick. It raises only Problem."""
        connection, reading = None, None
        try:
            connection = (self._idle_connection(exchange.node) if pooled else None) or await self._connect(exchange)
            connection.writer.write(exchange.encode(connection.http))
            while not exchange.done:
                reading = reading or self._loop.create_task(connection.reader.read(1 << 16))
                await asyncio.wait([reading], timeout=exchange.clock.tick)
                if reading.done():
                    read, reading = reading, None
                    exchange.receive(connection.http, read.result())
                if not exchange.done:
                    exchange.check_time()
                    yield
            if pooled and reuse(connection.http):
                connection.used_at = time.monotonic()
                self._idle[exchange.node].append(connection)
                connection = None
        except FAILURES as error:
            raise exchange.unanswered(error) from error
        finally:
            if reading is not None:
                discard(reading)
            if connection is not None:
                connection.close()

    def _idle_connection(self, node: Node) -> _Connection | None:
        with contextlib.suppress(IndexError):
            while not (connection := self._idle[node].pop()).is_open(self.watch.stale_until):
                connection.close()
            return connection
        return None

    async def _connect(self, exchange: Exchange) -> _Connection:
        poll = self.lookups.start(exchange)
        while (addresses := poll()) is None:  # noqa: ASYNC110 (a thread can't set an Event)
            await asyncio.sleep(POLL)
        for address in addresses:
            exchange.check_time()
            trial = self.lookups.trial(exchange, address, is_only=len(addresses) == 1)
            opening = self._loop.create_task(self._open(trial))
            try:
                while not (await asyncio.wait([opening], timeout=exchange.clock.tick))[0]:
                    trial.exchange.check_time()
                connection = opening.result()
            except FAILURES as failure:
                self.lookups.failed(exchange.node, trial, failure)
                error = failure
            else:
                self.lookups.answered(exchange.node, trial)
                return connection
            finally:
                discard(opening)
        raise error

    async def _open(self, trial: Trial) -> _Connection:
        exchange, tls = trial.exchange, None
        if exchange.node.secure:
            tls = self._tls = self._tls or self.config.tls()
        sock = trial.address.new_socket()
        try:
            await self._loop.sock_connect(sock, trial.address.target)
        except BaseException:
            sock.close()
            raise
        name = exchange.node.host if tls else None
        connection = _Connection(*await asyncio.open_connection(sock=sock, ssl=tls, server_hostname=name))
        try:
            refuse_http2(connection.writer.get_extra_info("ssl_object"))
            if not trial.needs_ping:
                return connection
            connection.writer.write(exchange.encode(connection.http))
            while not exchange.done:
                exchange.receive(connection.http, await connection.reader.read(1 << 16))
            if reuse(connection.http):
                return connection
        except BaseException:
            connection.close()
            raise
        connection.close()  # a proxy may close the connection after its error page
        return await self._open(trial._replace(needs_ping=False))

    async def close(self) -> None:
        """Wait for all calls, and close the connections."""
        self._closed = True
        self.cleanup.is_closed = True
        self.waiting.wake_all()
        await asyncio.sleep(0)  # lets a canceled scope give back what it has just been granted
        while self._tasks or self._busy or self.waiting.takes:
            await (asyncio.wait(self._tasks) if self._tasks else asyncio.sleep(self.clock.tick))
        self._disconnect()
        await asyncio.gather(*self._background, return_exceptions=True)
        await asyncio.sleep(0)  # asyncio closes sockets in its next iteration

    def _disconnect(self) -> None:
        for task in self._background:
            task.cancel()
        for idle in self._idle.values():
            while idle:
                idle.pop().close()


def discard(task: asyncio.Task[Any]) -> None:
    if not task.cancel() and not task.cancelled():
        task.exception()  # or asyncio would log it
