"""Reservations and permits. They renew themselves while their `with` block runs, and end with it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import logging
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Generic, TypeVar

from . import _wire
from ._engine import Call
from ._errors import DeniedError, NotAppliedError, OutcomeUnknownError, RlstoreError
from ._types import Decision, Take

if TYPE_CHECKING:
    from ._client import AsyncClient, Client

C = TypeVar("C", "Client", "AsyncClient")
S = TypeVar("S", bound="_SyncScope")
A = TypeVar("A", bound="_AsyncScope")
Grant = tuple[Decision, str | None]

RESERVATIONS, PERMITS = "/v1/reservations", "/v1/permits"
GONE = ("not-found", "already-settled")  # the cluster no longer holds the reservation or permit

log = logging.getLogger("rlstore")


class _Scope(Generic[C]):
    _route: ClassVar[str]

    decision: Decision
    """The decision that allowed the block."""

    def __init__(self, client: C, take: Take, ttl: float) -> None:
        self._client: C = client
        self._take, self._ttl = take, ttl
        self._id: str | None = None  # None if the cluster holds nothing, for example after failing open
        self._entered = False
        self._worked = False  # the block has called commit, so an exception must not give the estimate back
        self._end: Call[None] | None = None  # the latest commit, cancel or release
        self._expires = 0.0  # in time.monotonic; never later than in the cluster
        self._renewer: concurrent.futures.Future[None] | None = None

    @property
    def lost(self) -> bool:
        """Whether renewals have failed, so that the cluster may no longer count this block."""
        return self._id is not None and not self._ended and time.monotonic() >= self._expires

    @property
    def _ended(self) -> bool:
        """Whether a call has ended the scope, or may do so. After a refusal, the scope is still open."""
        error = self._end.future.exception() if self._end and self._end.future.done() else None
        refused = isinstance(error, NotAppliedError) and not error.unavailable and error.code not in GONE
        return self._end is not None and not refused

    def _begin_call(self) -> Call[Grant]:
        if self._entered:
            raise RuntimeError("a reservation or permit is for one block; ask the client for a new one")
        self._entered = True
        body = self._client._charge(self._take) | _wire.ttl(self._ttl)
        self._expires = time.monotonic() + self._ttl
        return Call(self._route, body, _wire.grant, self._client._if_open(lambda: (_wire.open_decision(), None)))

    def _begin(self, grant: Grant) -> concurrent.futures.Future[None] | None:
        """Start the renewals. If the grant came late, it may have expired: the block must wait for the result."""
        self.decision, self._id = grant
        if not self.decision.allowed:
            raise DeniedError(self.decision)
        if self._id is None:
            return None
        loop = self._client._loop()
        self._renewer = asyncio.run_coroutine_threadsafe(self._keep_renewing(), loop)
        late = self._expires - time.monotonic() < self._ttl / 2
        return asyncio.run_coroutine_threadsafe(self._confirm(), loop) if late else None

    async def _confirm(self) -> None:
        try:
            await self._renew()
            if self.lost:
                raise OutcomeUnknownError("unavailable", "the renewal took longer than the ttl")
        except RlstoreError as error:
            if not (error.unavailable and self._client._fails_open):
                detail = f"it was granted late and may stay charged, but can't be renewed: {error.detail}"
                raise OutcomeUnknownError(error.code, detail) from error
            self.decision = _wire.open_decision()

    def _abandon(self, begun: asyncio.Future[Grant] | concurrent.futures.Future[Grant]) -> None:
        """Give back what the cluster granted to a block that won't run."""
        if begun.exception() is None:
            self._id = begun.result()[1]
            self._leave(failed=True)

    def _follow_up(self, action: str, body: _wire.Json) -> Call[None]:
        return Call(f"{self._route}/{self._id}/{action}", body, lambda _: None, follow_up=True)

    async def _renew(self) -> None:
        sent = time.monotonic()
        await asyncio.wrap_future(self._client._start(self._follow_up("renew", _wire.ttl(self._ttl))))
        self._expires = sent + self._ttl

    async def _keep_renewing(self) -> None:
        while True:
            # Renew when a third of the ttl has passed, which leaves time for a failover.
            await asyncio.sleep(max(self._expires - time.monotonic() - self._ttl * 2 / 3, min(self._ttl / 10, 1)))
            try:
                await self._renew()
            except RlstoreError as error:
                if self._ended:
                    return
                log.warning("cannot renew a reservation or permit of policy %r: %s", self._take.policy, error)
                if error.code in GONE:
                    self._expires = 0.0
                    return

    def _start_end(self, action: str, body: _wire.Json) -> Call[None] | None:
        if not self._entered:
            raise RuntimeError("the reservation has not begun; use it in a with statement")
        if self._id is not None:
            call = self._follow_up(action, body)
            self._client._start(call)
            self._end = call
        return self._end

    def _start_commit(self, cost: int | None, costs: Mapping[str, int] | None) -> Call[None] | None:
        self._worked = True  # even if the cost is invalid
        return self._start_end("commit", _wire.settlement(cost, costs))

    def _leave(self, failed: bool) -> Call[None] | None:
        """Start the call that ends the scope, unless the block has done so."""
        if self._renewer is not None:
            self._renewer.cancel()
        if self._end and not self._end.future.done():  # the block stopped waiting for it, and it may yet be refused
            self._end.future.add_done_callback(lambda _: self._leave(failed))
            return None
        if self._ended:
            return None
        if self._route == PERMITS:
            call = self._start_end("release", {})
        elif failed and not self._worked:
            call = self._start_end("cancel", {})
        else:
            call = self._start_commit(None if self._take.costs else self._take.cost, self._take.costs or None)
        if call is not None:
            call.future.add_done_callback(self._log_failure)
        return call

    def _log_failure(self, ended: asyncio.Future[None] | concurrent.futures.Future[None]) -> None:
        # Raising would hide the block's own result or exception, and the ttl ends the scope anyway.
        if error := ended.exception():
            log.warning("a reservation or permit of policy %r is left to expire: %s", self._take.policy, error)


class _SyncScope(_Scope["Client"]):
    def __enter__(self: S) -> S:
        begun = self._client._start(self._begin_call())
        try:
            if confirmed := self._begin(begun.result()):
                confirmed.result()
        except BaseException:  # including KeyboardInterrupt
            begun.add_done_callback(self._abandon)
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if call := self._leave(failed=kind is not None):
            with contextlib.suppress(RlstoreError):
                call.future.result()


class _AsyncScope(_Scope["AsyncClient"]):
    async def __aenter__(self: A) -> A:
        begun = self._client._start(self._begin_call())
        try:
            if confirmed := self._begin(await asyncio.shield(begun)):
                await asyncio.wrap_future(confirmed)
        except BaseException:  # including CancelledError
            begun.add_done_callback(self._abandon)
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if call := self._leave(failed=kind is not None):
            with contextlib.suppress(RlstoreError):
                await asyncio.shield(asyncio.wrap_future(call.future))


class Permit(_SyncScope):
    """One place in a concurrency limit."""

    _route = PERMITS


class AsyncPermit(_AsyncScope):
    """One place in a concurrency limit."""

    _route = PERMITS


class Reservation(_SyncScope):
    """An estimated charge. Without a commit, the estimate stays charged, unless the block raises an exception."""

    _route = RESERVATIONS

    def commit(self, cost: int | None = None, *, costs: Mapping[str, int] | None = None) -> None:
        """Replace the estimate with the real cost. If this fails, you can safely repeat it."""
        if call := self._start_commit(cost, costs):
            call.future.result()

    def cancel(self) -> None:
        """Give the estimate back."""
        if call := self._start_end("cancel", {}):
            call.future.result()


class AsyncReservation(_AsyncScope):
    """An estimated charge. Without a commit, the estimate stays charged, unless the block raises an exception."""

    _route = RESERVATIONS

    async def commit(self, cost: int | None = None, *, costs: Mapping[str, int] | None = None) -> None:
        """Replace the estimate with the real cost. The commit goes on even if the task is canceled."""
        if call := self._start_commit(cost, costs):
            await asyncio.shield(asyncio.wrap_future(call.future))

    async def cancel(self) -> None:
        """Give the estimate back."""
        if call := self._start_end("cancel", {}):
            await asyncio.shield(asyncio.wrap_future(call.future))
