"""Reservations and permits, which are renewed while their `with` block runs and end when it exits."""

import asyncio
import json
import logging
import threading
import time
from collections.abc import Awaitable, Callable, Generator, Mapping
from typing import Any, ClassVar, Protocol, Self

from . import _wire
from ._calls import Host
from ._charge import Charge
from ._core import PERMITS, RESERVATIONS, Call, Flow
from ._errors import DeniedError, NotAppliedError, OutcomeUnknownError, RlstoreError
from ._retry import Retry
from ._transport.batching import DEFERRAL
from ._types import Decision, Settlement, Take
from ._waiting.forecast import is_refused_for, stays_late

GONE = ("not-found", "already-settled")  # the cluster no longer holds the reservation or permit
TOP_UP = 60.0  # the wait that the cluster names if it takes a top-up, which may come at any time
HELD_EVERY = 1.0  # seconds after which a reservation that depends on others asks again what they hold
LONG_TTL = 10 * DEFERRAL  # seconds; with such a ttl, renewals that start after DEFERRAL are still in time
# How asyncio, sockets, Starlette and uvicorn report that a caller has left. Names avoid importing the frameworks.
HANG_UPS = ("CancelledError", "BrokenPipeError", "ClientDisconnect", "ClientDisconnected", "WebSocketDisconnect")

log = logging.getLogger("rlstore")


class HasHost[H: Host[Any, Any]](Protocol):
    @property
    def _host(self) -> H: ...


class _Scope[H: Host[Any, Any]]:
    """The rules of a scope, as flows without I/O."""

    _route: ClassVar[str]

    decision: Decision
    """The decision that allowed the block."""

    def __init__(
        self,
        client: HasHost[H],
        take: Take,
        ttl: float,
        on_expiry: str = "commit",
        on_failure: str | None = None,
        max_wait: float | None = None,
        headers: bool = False,
    ) -> None:
        self._host = client._host
        self._max_wait, self._headers = max_wait, headers
        self._entered = False
        self._take, self._ttl, self._on_expiry, self._on_failure = take, ttl, on_expiry, on_failure
        self._begun: Call[_wire.Turn] | None = None  # the latest request for it
        self._begun_at = 0.0  # in time.monotonic
        self._peek_at = 0.0  # likewise
        self._admitted: Call[_wire.Turn] | None = None  # the request after which the block has begun
        self._worked = False  # the block has called commit, so an exception must not give the estimate back
        self._end: Call[Any] | None = None  # the latest commit, cancel or release
        self._end_by = 0.0  # in time.monotonic; the cluster has expired the scope by then, unless `_end` was applied
        self._retry: Retry | None = None  # of the latest commit or cancel that has failed
        self._expires = 0.0  # in time.monotonic; never later than in the cluster
        self._cancel_deferred: Callable[[], None] | None = None

    @property
    def lost(self) -> bool:
        """Whether renewals have failed, in which case the cluster may have expired this reservation or permit."""
        return self._id is not None and not self._ended and time.monotonic() >= self._expires

    @property
    def _id(self) -> str | None:
        """None if the cluster holds nothing, for example after failing open."""
        begun = self._begun
        return begun.value.hold_id if begun and begun.finished and not begun.error else None

    @property
    def _may_hold(self) -> bool:
        is_pending = self._begun and self._begun.batch_queue and not self._begun.finished
        return bool(is_pending) or self._id is not None  # in this order, because another thread may finish the call

    @property
    def _ended(self) -> bool:
        """Whether a call has ended the scope, or may do so. After a rejection, the scope is still open."""
        error = self._end and self._end.error
        refused = isinstance(error, NotAppliedError) and not error.unavailable and error.code not in GONE
        return self._end is not None and not refused

    def _check_new(self) -> None:
        if self._entered:
            raise RuntimeError("a reservation or permit can be entered only once; call reserve or acquire again")
        self._entered = True

    def _request(self, is_poll: bool = False) -> Call[_wire.Turn]:
        if self._on_failure is not None:
            _wire.check_ending("on_failure", self._on_failure)
        terms = _wire.ttl(self._ttl) | _wire.on_expiry(self._on_expiry)
        self._begun_at = time.monotonic()
        self._expires = self._begun_at + self._ttl
        self._begun = self._host.calls.hold(self._route, self._take, terms, self._headers, is_poll)
        self._begun.on_unknown = self._undo_later
        return self._begun

    def _undo_later(self, call: Call[_wire.Turn], _: RlstoreError) -> None:
        begun_at = self._begun_at

        def undo(grant: _wire.Turn, replayed_at: float) -> None:
            is_original = grant.decision.duplicate
            was_served = is_original and call is self._admitted  # by failing open
            if grant.hold_id:
                self._host.spawn(self._end_late(grant, begun_at if is_original else replayed_at, was_served))

        self._host.replay(call, undo)

    def _end_late(self, grant: _wire.Turn, sent: float, was_served: bool) -> Flow:
        """End a grant that came after its timeout. If its block has run, it costs what its expiry would."""
        late: _Scope[H] = type(self)(self, self._take, self._ttl)
        late._begun = Call.done(grant)
        late._begun_at = sent
        if was_served:
            return late._leave(cancel=self._on_expiry == "cancel")
        return late._abandon()

    def _ask(self) -> Flow:
        yield (call := self._request())
        self.decision = call.result().decision

    def _ask_in_line(self, max_wait_ms: int) -> Flow:
        """Ask until it is granted or the time is up, but only while no earlier call of this client waits."""
        self._request()  # checks it
        with self._host.waiting().in_line(self._take, max_wait_ms) as (line, me):
            # With `also`, this client may release the permit under another name, which doesn't wake the line.
            me.backs_off = self._route == PERMITS and not self._take.also
            while left_ms := (yield from line.await_ask(me, self._host.calls.check_open)):
                yield (call := self._request(is_poll=line.denial is not None))
                if line.sit_out_outage(me, call):
                    continue
                self.decision = call.result().decision
                if self.decision.allowed:
                    line.allowed(me, call, time.monotonic())
                    return
                if self._route == RESERVATIONS and (yield from self._is_hopeless(call.value, left_ms / 1000)):
                    return
                line.poll(me, call.value)
            if (denial := line.denial) is None or self._route == RESERVATIONS:  # a smaller one may still pass
                yield (call := self._request())
                self.decision = line.last_answer(me, call)
            else:
                self.decision = denial

    def _is_hopeless(self, denial: _wire.Turn, left: float) -> Generator[Call[Any], None, bool]:
        """Return whether a reservation couldn't go in time, even if all others were canceled."""
        if is_refused_for(denial, left):
            return True
        late = [g for g in denial.gates if g.algorithm != "concurrency" and g.retry_after > max(left, TOP_UP)]
        if not late or left < HELD_EVERY or time.monotonic() < self._peek_at:
            return False
        take = self._take
        body = _wire.bucket(take.policy, take.key, take.anonymous, take.also, take.priority)
        peek: Call[_wire.Json] = Call(f"/v1/peek?held=true&after_ms={round(left * 1000)}", body, dict, follow_up=True)
        peek.until = time.monotonic() + HELD_EVERY  # the whole line waits for it
        yield peek
        self._peek_at = time.monotonic() + HELD_EVERY
        return not peek.error and any(stays_late(gate, peek.value, take) for gate in late)

    def _begin(self) -> Flow:
        max_wait_ms = 0 if self._max_wait is None else _wire.millis("max_wait", self._max_wait, 0)
        yield from self._ask_in_line(max_wait_ms) if max_wait_ms else self._ask()
        if not self.decision.allowed:
            raise DeniedError(self.decision, self.decision.policy or self._take.policy)
        self._admitted = self._begun
        if self._id is None or self._expires - time.monotonic() >= self._ttl / 2:
            return
        # The grant came late, so it may have expired.
        renewal = self._renewal()
        yield from self._renew(renewal)
        error = renewal.error
        if self.lost:
            error = error or OutcomeUnknownError("unavailable", "the renewal took longer than the ttl")
        fail_open = self._begun.fail_open if self._begun and error and error.unavailable else None
        if fail_open and (passed := fail_open(renewal.problem)):
            self.decision = passed.decision
        elif error:
            detail = f"it was granted late and may stay charged, but can't be renewed: {error.detail}"
            raise OutcomeUnknownError(error.code, detail) from error

    def _follow_up(self, action: str, body: _wire.Json, decode: Callable[[_wire.Json], Any]) -> Call[Any]:
        key = _wire.key_text(self._take.key)
        return Call(f"{self._route}/{self._id}/{action}", body, decode, follow_up=True, key=key)

    def _renewal(self) -> Call[None]:
        return self._follow_up("renew", _wire.ttl(self._ttl), _wire.nothing)

    def _renew(self, call: Call[None]) -> Flow:
        sent = time.monotonic()
        yield call
        if not call.error:
            self._expires = sent + self._ttl

    def _keep_renewing(self) -> Flow:
        while True:
            # Renew when a third of the ttl has passed, which leaves time for a failover.
            yield max(self._expires - time.monotonic() - self._ttl * 2 / 3, min(self._ttl / 10, 1))
            yield from self._renew(call := self._renewal())
            if call.error and self._ended:
                return
            if call.error:
                log.warning("cannot renew a reservation or permit of policy %r: %s", self._take.policy, call.error)
                if call.error.code in GONE:
                    self._expires = 0.0
                    return

    def _end_call(self, action: str, body: _wire.Json) -> Call[Settlement] | None:
        """Return None if the cluster holds nothing."""
        if not self._begun:
            raise RuntimeError("the reservation has not begun; use it in a with statement")
        if self._id is not None:
            if self._retry:
                self._retry.stop()
            self._end_by = time.monotonic() + self._ttl
            self._end = self._follow_up(action, body, _wire.nothing if self._route == PERMITS else _wire.settled)
        return self._end

    def _commit_call(self, cost: int | None, costs: Mapping[str, int] | None) -> Call[Settlement] | None:
        self._worked = True  # even if the cost is invalid
        return self._end_call("commit", _wire.settlement(cost, costs))

    def _keep_trying(self) -> bool:
        """Retry a commit or cancel that has failed in an outage. Return whether this has begun to."""
        call = self._end
        if self._route == PERMITS or call is None or call.error is None:
            return False
        if self._retry and self._retry.first is call:
            return False
        action = f"commit {json.dumps(call.body)}" if call.body else "cancel"
        what = f"the {action} of a reservation for key {self._take.key!r} of policy {self._take.policy!r}"
        self._retry = Retry(call, what, self._end_by, self._retry)
        if self._host.calls.is_closed or not self._retry.worthwhile:
            return False
        detail = f"{what} is not confirmed, and the client keeps trying: {call.error.detail}"
        call.error = OutcomeUnknownError(call.error.code, detail)  # it may yet be applied
        self._host.retry(self._retry)
        return True

    def _cancels(self, raised: type[BaseException] | None) -> bool:
        """Return whether a block that ends like this gets its estimate back."""
        if raised is None or issubclass(raised, GeneratorExit):  # a closed generator has delivered some of its work
            return False
        if self._on_failure is None:
            return not any(kind.__name__ in HANG_UPS for kind in raised.__mro__)
        return self._on_failure == "cancel"

    def _renew_later(self) -> None:
        """Most blocks end long before their first renewal, so they need no thread or task for it."""
        if self._ttl >= LONG_TTL:
            self._cancel_deferred = self._host.defer(self._start_renewing)
        else:
            self._start_renewing()

    def _start_renewing(self) -> None:
        raise NotImplementedError

    def _stop_renewing(self) -> None:
        if self._cancel_deferred:
            self._cancel_deferred()

    def _abandon(self) -> Flow:
        """Give back what was granted for a block that never runs. A permit may be billed, but has no receipt."""
        yield from self._leave(cancel=True)
        if self._route == PERMITS and self._begun and self._id:
            charge = Charge(self._take, needs_receipt=False, sent=self._begun_at)
            yield from self._host.keep_refunding(charge.refund(self._host.calls.refund, self._begun.value.decision))

    def _exit(self) -> Flow:
        """End a permit that has no block."""
        self._stop_renewing()
        yield from self._leave(cancel=False)

    def _leave(self, cancel: bool) -> Flow:
        """End the scope, unless the block has done so."""
        for interrupted in (self._begun, self._end):  # a grant may yet arrive, or a commit be rejected
            if interrupted and not interrupted.finished:
                yield interrupted
        self._keep_trying()
        if self._ended:
            return
        if self._route == PERMITS:
            call = self._end_call("release", {})
        elif cancel and not self._worked:
            call = self._end_call("cancel", {})
        else:
            call = self._commit_call(None if self._take.costs else self._take.cost, self._take.costs or None)
        if call is None:
            return
        yield call
        self._host.waiting().freed(self._take)
        if not call.error or self._keep_trying():
            return
        # Raising would hide the block's own result or exception, and the ttl ends the scope anyway.
        if self._retry:
            self._retry.end()
            return
        if call.may_succeed_later:
            self._host.replay(call, None)
        log.warning("a permit of policy %r may be left to expire: %s", self._take.policy, call.error)


class _SyncScope(_Scope[Host[None, threading.Thread]]):
    _left: threading.Event

    def __enter__(self) -> Self:
        self._check_new()
        self._left = threading.Event()
        try:
            self._host.follow(self._begin())
            if self._id is not None:
                self._renew_later()
        except BaseException:  # including KeyboardInterrupt and gevent.Timeout
            self._stop_renewing()
            if self._may_hold:
                self._host.spawn(self._abandon())
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._stop_renewing()
        self._run(self._leave(self._cancels(kind)))

    def _stop_renewing(self) -> None:
        super()._stop_renewing()
        self._left.set()

    def _run(self, flow: Flow) -> None:
        for step in flow:
            if isinstance(step, Call):
                self._host.run(step)
            elif isinstance(step, float | int) and self._left.wait(step):
                return

    def _start_renewing(self) -> None:
        try:
            threading.Thread(target=self._run, args=(self._keep_renewing(),), name="rlstore", daemon=True).start()
        except RuntimeError as error:  # as at the end of the process
            log.warning("a reservation or permit of policy %r lasts only for its ttl: %s", self._take.policy, error)


class _AsyncScope(_Scope[Host[Awaitable[None], asyncio.Task[None]]]):
    _renewer: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        self._check_new()
        try:
            await self._host.follow(self._begin())
        except BaseException:  # including CancelledError
            if self._may_hold:
                self._host.spawn(self._abandon())
            raise
        if self._id is not None:
            self._renew_later()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._stop_renewing()
        await asyncio.shield(self._host.spawn(self._leave(self._cancels(kind))))

    def _start_renewing(self) -> None:
        self._renewer = asyncio.ensure_future(self._host.follow(self._keep_renewing()))

    def _stop_renewing(self) -> None:
        super()._stop_renewing()
        if self._renewer is not None:
            self._renewer.cancel()


class Permit(_SyncScope):
    """A slot in a concurrency limit, held during a `with` block. Get one from `Client.acquire`."""

    _route = PERMITS


class AsyncPermit(_AsyncScope):
    """A slot in a concurrency limit, held during an `async with` block. Get one from `AsyncClient.acquire`."""

    _route = PERMITS


class Reservation(_SyncScope):
    """An estimated charge from `Client.reserve`. Call `commit` once you know the real cost.

    Without a commit, the estimate stays charged, unless the block fails and `on_failure` refunds it.
    """

    _route = RESERVATIONS

    def commit(self, cost: int | None = None, *, costs: Mapping[str, int] | None = None) -> Settlement:
        """Replace the estimate with the real cost and end the reservation.

        During an outage, it raises an error and the client keeps retrying in the background.
        """
        return self._settle(self._commit_call(cost, costs))

    def cancel(self) -> Settlement:
        """Refund the estimate and end the reservation. Call it if the work wasn't done."""
        return self._settle(self._end_call("cancel", {}))

    def _settle(self, call: Call[Settlement] | None) -> Settlement:
        if call is None:
            return Settlement()
        self._host.run(call)
        self._host.waiting().freed(self._take)
        self._keep_trying()
        return call.result()


class AsyncReservation(_AsyncScope):
    """An estimated charge from `AsyncClient.reserve`. Call `commit` once you know the real cost.

    Without a commit, the estimate stays charged, unless the block fails and `on_failure` refunds it.
    """

    _route = RESERVATIONS

    async def commit(self, cost: int | None = None, *, costs: Mapping[str, int] | None = None) -> Settlement:
        """Replace the estimate with the real cost. The commit continues even if the task is canceled."""
        return await self._settle(self._commit_call(cost, costs))

    async def cancel(self) -> Settlement:
        """Refund the estimate and end the reservation. Call it if the work wasn't done."""
        return await self._settle(self._end_call("cancel", {}))

    async def _settle(self, call: Call[Settlement] | None) -> Settlement:
        if call is None:
            return Settlement()
        await asyncio.shield(self._host.run(call))
        self._host.waiting().freed(self._take)
        self._keep_trying()
        return call.result()
