"""The transport of `Client`, which uses blocking sockets on the callers' own threads.

It has no event loop and no long-lived thread, so forks, gevent and process exit need little special handling. A thread
that finds spare capacity in its queue sends the calls of all threads waiting there and delivers their results. Only
name lookups and probes get their own threads, and no caller has to wait for those.

gevent may patch `socket`, `threading` and `time` after this module is imported, so their names are looked up late.
"""

import contextlib
import errno
import math
import os
import selectors
import socket
import ssl
import threading
import time
from collections.abc import Callable, Generator, Sequence
from typing import Any

import h11

from .._core import Call, Problem
from .._wire import Json
from .batching import BATCHES_IN_FLIGHT, Attempt, BatchQueue, Core, Sleepers
from .http import FAILURES, MAX_IDLE, Exchange, refuse_http2, reuse
from .lookup import POLL, Address, Trial, start_thread
from .nodes import Config, Node
from .watch import Health

DOZE = 0.25  # seconds after which a thread looks at its `BatchQueue` although nobody has woken it
LONGEST_NAP = 1.0  # seconds; the handler of a signal that comes just before a sleep runs only after it
FRESH = 0.05  # seconds in which a connection is reused without the system calls that show whether it is still open
IDLE_CONNECTIONS = 32  # for each node


class _Waiter:
    __slots__ = ("_asleep", "interrupted", "until")

    def __init__(self, until: float = math.inf) -> None:
        self.until = until  # in time.monotonic
        self._asleep = threading.Lock()  # much cheaper than an Event
        self._asleep.acquire()
        self.interrupted = False

    def sleep(self, seconds: float) -> bool:
        """Return whether someone has woken it."""
        return self._asleep.acquire(True, max(min(seconds, self.until - time.monotonic()), 0))

    def wake(self) -> None:
        if self._asleep.locked():  # the `BatchQueue`'s lock keeps out other wakers
            self._asleep.release()

    def gone(self) -> bool:
        return self.interrupted


class Bell:
    """An alarm that a signal handler may set. An Event's own lock could be held by the code that it has interrupted."""

    def __init__(self) -> None:
        self._silent = threading.Lock()
        self._silent.acquire()

    def set(self) -> None:
        with contextlib.suppress(RuntimeError):  # it is set already
            self._silent.release()

    def clear(self) -> None:
        self._silent.acquire(False)

    def wait(self, seconds: float) -> None:
        """Return once it is set, or after LONGEST_NAP at the latest."""
        self._silent.acquire(True, min(max(seconds, 0), LONGEST_NAP))


class _BatchQueue(BatchQueue):
    def __init__(self, core: Core, width: int) -> None:
        super().__init__(core, width)
        self.lock = threading.Lock()  # never held during I/O

    def wake_next(self, me: _Waiter) -> bool:
        """Make sure that a thread attends to the `BatchQueue`, and return whether that is this one."""
        call = self.next_up()
        if call is not None and call.waiter is not me:
            call.waiter.wake()
        return call is not None and call.waiter is me


class BlockingTransport[S: Sleepers](Core):
    """Belongs to one process. Any thread may use it."""

    def __init__(self, config: Config, outage: Health, waiting: S) -> None:
        super().__init__(config, outage)
        self.callers: set[int] = set()  # the threads that are in a call
        self.on_close: set[Callable[[], None]] = set()  # each ends some work in the background
        self._workers: set[threading.Thread] = set()
        self.waiting = waiting
        self._takes = _BatchQueue(self, BATCHES_IN_FLIGHT)
        self._operations = _BatchQueue(self, BATCHES_IN_FLIGHT)
        self._idle: dict[Node, list[_Connection]] = {node: [] for node in config.nodes}
        self._tls: ssl.SSLContext | None = None
        self._closed = False

    def run(self, calls: Sequence[Call[Any]], nested: bool, until: float) -> None:
        """Return when the calls have finished. They are takes, or a single other call, which may have begun.

        It also returns at `until`, in time.monotonic. Another thread must then resume the calls.
        A nested call has interrupted its own thread, which may hold the shared `BatchQueue`'s lock.
        """
        batch_queue = calls[0].batch_queue
        is_resumed = batch_queue is not None  # after an interruption, so no sender may be left to advance the clock
        if not isinstance(batch_queue, _BatchQueue):
            batch_queue = self._queue_for(calls[0], nested)
        me = _Waiter(until)
        try:
            with batch_queue.lock:
                for call in calls:
                    if call.batch_queue is None:
                        batch_queue.add(call, me)
                    call.waiter = me
            for call in calls:
                while not call.finished and time.monotonic() < until:
                    self._step(batch_queue, call, me, is_resumed)
        except BaseException:  # such as KeyboardInterrupt or gevent.Timeout
            me.interrupted = True
            if batch_queue in (self._takes, self._operations):
                with batch_queue.lock:
                    batch_queue.advance()
                    batch_queue.wake_next(me)
            raise

    def _queue_for(self, call: Call[Any], nested: bool) -> _BatchQueue:
        if nested or not call.can_share:
            return _BatchQueue(self, 1)
        return self._operations if call.op else self._takes

    def _step(self, batch_queue: _BatchQueue, call: Call[Any], me: _Waiter, is_resumed: bool) -> None:
        with batch_queue.lock:
            batch_queue.advance()
            attempt = batch_queue.next_attempt() if call.queued else None
            attends = batch_queue.wake_next(me) or is_resumed
        if attempt is not None:
            # A thread that must return by `until` can't send, because leaving would cut off the whole batch.
            is_delegated = me.until < math.inf and start_thread(lambda: self._send_for_others(batch_queue, attempt))
            if not is_delegated:
                self._send(batch_queue, attempt, me)
        elif not call.finished:
            woken = me.sleep(self.clock.tick if attends else DOZE)
            if (attends or not woken) and not call.finished:
                self.clock.advance()
                with batch_queue.lock:
                    batch_queue.reclaim(call)

    def _send_for_others(self, batch_queue: _BatchQueue, attempt: Attempt) -> None:
        self.callers.add(threading.get_ident())  # a finalizer may make a nested call on this thread, too
        try:
            self._send(batch_queue, attempt, _Waiter())
        finally:
            self.callers.discard(threading.get_ident())

    def _send(self, batch_queue: _BatchQueue, attempt: Attempt, me: _Waiter) -> None:
        answer: Json | Problem | None = None
        try:
            for _ in self.exchange(attempt.exchange):
                pass
            answer = attempt.exchange.answer()
        except Problem as problem:
            answer = problem
        finally:
            if answer is None:  # the other threads retry
                answer = attempt.exchange.unanswered(InterruptedError("the sending thread was interrupted"))
            with batch_queue.lock:
                batch_queue.settle(attempt, answer)
                batch_queue.wake_next(me)

    def spawn(self, work: Callable[[], None]) -> threading.Thread:
        """Start a thread that `close` and the end of the process wait for."""

        def run() -> None:
            try:
                work()
            finally:
                self._workers.discard(thread)

        thread = threading.Thread(target=run, name="rlstore", daemon=False)
        self._workers.add(thread)
        try:
            thread.start()
        except RuntimeError:  # as at the end of the process
            run()
        return thread

    def send_probe(self, probe: Exchange, ended: Callable[[Exchange], None]) -> None:
        start_thread(lambda: self._probe(probe, ended))

    def call_later(self, seconds: float, work: Callable[[], None]) -> bool:
        def sleep_and_work() -> None:
            time.sleep(seconds)
            work()

        return start_thread(sleep_and_work)

    def _probe(self, probe: Exchange, ended: Callable[[Exchange], None]) -> None:
        with contextlib.suppress(Problem):
            for _ in self.exchange(probe):
                if self._closed:
                    break
        ended(probe)
        if self._closed:
            self.disconnect()

    def exchange(self, exchange: Exchange, pooled: bool = True) -> Generator[None]:
        """Send a request, and yield after each part of the answer and each tick. Its own errors are Problems."""
        connection = None
        try:
            connection = (self._idle_connection(exchange.node) if pooled else None) or self._connect(exchange)
            yield from connection.converse(exchange)
            idle = self._idle[exchange.node]
            if pooled and len(idle) < IDLE_CONNECTIONS and reuse(connection.http):
                kept, connection = connection, None
                kept.used_at = time.monotonic()
                idle.append(kept)
        except FAILURES as error:
            if _is_from_signal_handler(error):
                raise
            raise exchange.unanswered(error) from error
        finally:
            if connection is not None:
                connection.socket.close()

    def _idle_connection(self, node: Node) -> _Connection | None:
        with contextlib.suppress(IndexError):
            while not (connection := self._idle[node].pop()).is_open(self.watch.stale_until):
                connection.socket.close()
            return connection
        return None

    def _connect(self, exchange: Exchange) -> _Connection:
        poll = self.lookups.start(exchange)
        while (addresses := poll()) is None:
            time.sleep(POLL)
        for address in addresses:
            exchange.check_time()
            trial = self.lookups.trial(exchange, address, is_only=len(addresses) == 1)
            try:
                connection = self._open(trial)
            except FAILURES as failure:
                if _is_from_signal_handler(failure):
                    raise
                self.lookups.failed(exchange.node, trial, failure)
                error = failure
            else:
                self.lookups.answered(exchange.node, trial)
                return connection
        raise error

    def _open(self, trial: Trial) -> _Connection:
        exchange = trial.exchange
        sock = _dial(trial.address, exchange)
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.settimeout(exchange.clock.tick)
            if exchange.node.secure:
                self._tls = self._tls or self.config.tls()
                sock = self._tls.wrap_socket(sock, server_hostname=exchange.node.host, do_handshake_on_connect=False)
                _patiently(sock.do_handshake, exchange)
                refuse_http2(sock)
            connection = _Connection(sock)
            if not trial.needs_ping:
                return connection
            for _ in connection.converse(exchange):
                pass
            if reuse(connection.http):
                return connection
        except BaseException:
            sock.close()
            raise
        sock.close()  # a proxy may close the connection after its error page
        return self._open(trial._replace(needs_ping=False))

    def close(self) -> None:
        """Wait for the calls of other threads, and close the connections."""
        me = threading.get_ident()
        self.cleanup.is_closed = True
        self.waiting.wake_all()
        sleepers = {waiter for waiter in list(self.waiting.takes) if waiter.thread != me}
        while sleepers := sleepers & self.waiting.takes:  # they give their turns back
            time.sleep(0.005)
        others = self.callers - {me}
        while others := others & self.callers:
            time.sleep(0.005)
        while any(thread.is_alive() for thread in list(self._workers)):
            time.sleep(0.005)
        for end in list(self.on_close):
            end()
        self._closed = True
        self.disconnect()

    def disconnect(self) -> None:
        """Close the idle connections. It sends nothing, so a forked child may call it for those of its parent."""
        for idle in self._idle.values():
            with contextlib.suppress(IndexError):
                while True:
                    idle.pop().socket.close()


class _Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.socket, self.http, self.used_at = sock, h11.Connection(h11.CLIENT), 0.0

    def converse(self, exchange: Exchange) -> Generator[None]:
        self.write(exchange.encode(self.http), exchange)
        while not exchange.done:
            try:
                exchange.receive(self.http, self.socket.recv(1 << 16))
            except TimeoutError as error:
                _raise_unless_tick(error)
            if not exchange.done:
                exchange.check_time()
                yield

    def write(self, data: bytes, exchange: Exchange) -> None:
        rest = memoryview(data)
        with contextlib.suppress(ConnectionError):  # the node may have said why it has closed the connection
            while rest:
                rest = rest[_patiently(self.socket.send, exchange, rest) :]
                if rest:
                    exchange.check_time()

    def is_open(self, stale_until: float) -> bool:
        """A request on a connection that the node has closed would have an unknown outcome."""
        if self.used_at <= stale_until:
            return False
        idle_for = time.monotonic() - self.used_at
        if not FRESH < idle_for < MAX_IDLE:
            return idle_for <= FRESH
        tick = self.socket.gettimeout()
        try:
            self.socket.settimeout(0)
            self.socket.recv(1)
        except BlockingIOError, ssl.SSLWantReadError:
            self.socket.settimeout(tick)
            return True
        except OSError:
            pass
        return False


def _raise_unless_tick(error: TimeoutError) -> None:
    if error.errno is not None or _is_from_signal_handler(error):  # with errno, the kernel has given up
        raise error


def _is_from_signal_handler(error: BaseException) -> bool:
    """A caller's alarm may raise the same errors as a socket. Only a handler has its caller's frame as an argument."""
    step = error.__traceback__
    while step is not None and step.tb_next is not None:
        for value in step.tb_next.tb_frame.f_locals.values():
            if any(each is step.tb_frame for each in (value if type(value) is tuple else (value,))):
                return True
        step = step.tb_next
    return False


def _patiently[T](operation: Callable[..., T], exchange: Exchange, *args: object) -> T:
    """Repeat an operation on a socket, which times out after each tick."""
    while True:
        try:
            return operation(*args)
        except TimeoutError as error:
            _raise_unless_tick(error)
        exchange.check_time()


def _dial(address: Address, exchange: Exchange) -> socket.socket:
    """Like socket.create_connection, but with the exchange's clock."""
    sock = address.new_socket()
    try:  # ExitStack would import a module, which fails while Python shuts down
        if (code := sock.connect_ex(address.target)) in (errno.EINPROGRESS, errno.EWOULDBLOCK):
            with selectors.DefaultSelector() as selector:
                selector.register(sock, selectors.EVENT_WRITE)
                while not selector.select(exchange.clock.tick):
                    exchange.check_time()
            code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))
    except BaseException:
        sock.close()
        raise
    return sock
