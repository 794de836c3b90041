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
from ._errors import DeniedError, RlstoreError
from ._types import Decision, Take

if TYPE_CHECKING:
    from ._client import AsyncClient, Client

C = TypeVar("C", "Client", "AsyncClient")
S = TypeVar("S", bound="_SyncScope")
A = TypeVar("A", bound="_AsyncScope")
Grant = tuple[Decision, str | None]

RESERVATIONS, PERMITS = "/v1/reservations", "/v1/permits"

log = logging.getLogger("rlstore")


class _Scope(Generic[C]):
    _route: ClassVar[str]

    decision: Decision
    """The decision that allowed the block."""

    def __init__(self, client: C, take: Take, ttl: float) -> None:
        self._client: C = client
        self._take, self._ttl = take, ttl
        self._id: str | None = None  # None if the cluster holds nothing, for example after failing open
        self._entered = self._ended = False
        self._expires = 0.0  # in time.monotonic; never later than in the cluster
        self._renewer: concurrent.futures.Future[None] | None = None

    @property
    def lost(self) -> bool:
        """Whether renewals have failed, so that the cluster may no longer count this block."""
        return self._id is not None and not self._ended and time.monotonic() >= self._expires

    def _begin_call(self) -> Call[Grant]:
        if self._entered:
            raise RuntimeError("a reservation or permit is for one block; ask the client for a new one")
        self._entered = True
        body = self._client._charge(self._take) | _wire.ttl(self._ttl)
        self._expires = time.monotonic() + self._ttl
        return Call(self._route, body, _wire.grant, self._client._if_open(lambda: (_wire.open_decision(), None)))

    def _begin(self, grant: Grant) -> None:
        self.decision, self._id = grant
        if not self.decision.allowed:
            raise DeniedError(self.decision)
        if self._id is not None:
            self._renewer = asyncio.run_coroutine_threadsafe(self._renew(), self._client._loop())

    def _abandon(self, begun: asyncio.Future[Grant] | concurrent.futures.Future[Grant]) -> None:
        """Give back what the cluster granted to a caller who had stopped waiting."""
        if begun.exception() is None:
            self._id = begun.result()[1]
            self._leave(failed=True)

    def _follow_up(self, action: str, body: _wire.Json) -> Call[None]:
        return Call(f"{self._route}/{self._id}/{action}", body, lambda _: None, follow_up=True)

    async def _renew(self) -> None:
        while True:
            # Renew when a third of the ttl has passed, which leaves time for a failover.
            await asyncio.sleep(max(self._expires - time.monotonic() - self._ttl * 2 / 3, min(self._ttl / 10, 1)))
            sent = time.monotonic()
            try:
                await asyncio.wrap_future(self._client._start(self._follow_up("renew", _wire.ttl(self._ttl))))
                self._expires = sent + self._ttl
            except RlstoreError as error:
                if self._ended:
                    return
                log.warning("cannot renew a reservation or permit of policy %r: %s", self._take.policy, error)
                if error.code in ("not-found", "already-settled"):
                    self._expires = 0.0
                    return

    def _end_call(self, action: str, body: _wire.Json) -> Call[None] | None:
        if not self._entered:
            raise RuntimeError("the reservation has not begun; use it in a with statement")
        self._ended = True
        if self._renewer is not None:
            self._renewer.cancel()
        return None if self._id is None else self._follow_up(action, body)

    def _leave(self, failed: bool) -> Call[None] | None:
        """Start the call that ends the scope, unless the block has done so."""
        if self._ended:
            return None
        if self._route == PERMITS:
            call = self._end_call("release", {})
        elif failed:
            call = self._end_call("cancel", {})
        else:
            costs = self._take.costs
            call = self._end_call("commit", _wire.settlement(None if costs else self._take.cost, costs or None))
        if call is not None:
            self._client._start(call).add_done_callback(self._log_failure)
        return call

    def _log_failure(self, ended: asyncio.Future[None] | concurrent.futures.Future[None]) -> None:
        # Raising would hide the block's own result or exception, and the ttl ends the scope anyway.
        if error := ended.exception():
            log.warning("a reservation or permit of policy %r is left to expire: %s", self._take.policy, error)


class _SyncScope(_Scope["Client"]):
    def __enter__(self: S) -> S:
        begun = self._client._start(self._begin_call())
        try:
            grant = begun.result()
        except BaseException:  # such as KeyboardInterrupt
            begun.add_done_callback(self._abandon)
            raise
        self._begin(grant)
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if call := self._leave(failed=kind is not None):
            with contextlib.suppress(RlstoreError):
                call.future.result()


class _AsyncScope(_Scope["AsyncClient"]):
    async def __aenter__(self: A) -> A:
        begun = self._client._start(self._begin_call())
        try:
            grant = await asyncio.shield(begun)
        except asyncio.CancelledError:
            begun.add_done_callback(self._abandon)
            raise
        self._begin(grant)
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
        if call := self._end_call("commit", _wire.settlement(cost, costs)):
            self._client._start(call).result()

    def cancel(self) -> None:
        """Give the estimate back."""
        if call := self._end_call("cancel", {}):
            self._client._start(call).result()


class AsyncReservation(_AsyncScope):
    """An estimated charge. Without a commit, the estimate stays charged, unless the block raises an exception."""

    _route = RESERVATIONS

    async def commit(self, cost: int | None = None, *, costs: Mapping[str, int] | None = None) -> None:
        """Replace the estimate with the real cost. The commit goes on even if the task is canceled."""
        if call := self._end_call("commit", _wire.settlement(cost, costs)):
            await asyncio.shield(self._client._start(call))

    async def cancel(self) -> None:
        """Give the estimate back."""
        if call := self._end_call("cancel", {}):
            await asyncio.shield(self._client._start(call))
