"""The two clients. They differ only in where their engine runs and how they wait for it."""

import asyncio
import concurrent.futures
from collections.abc import Iterable, Mapping, Sequence
from typing import TypeVar

from . import _background, _wire
from ._base import BaseClient
from ._engine import Call
from ._errors import RlstoreError
from ._scopes import AsyncPermit, AsyncReservation, Permit, Reservation
from ._types import Decision, Refund, State, Take, UsageList

T = TypeVar("T")
Costs = Mapping[str, int] | None


class Client(BaseClient):
    """A client for synchronous code. Share one between all threads: it combines their takes into batches."""

    def take(
        self,
        policy: str,
        key: str,
        *,
        cost: int = 1,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        headers: bool = False,
    ) -> Decision:
        """Take tokens from the bucket of `key`. A denial is a decision, not an error.

        Args:
            costs: A cost for each of the limits with these names, instead of `cost`.
            anonymous: The key is an address, or has no identity for another reason.
            request_id: Makes it safe for you to repeat the call. Without it, a lease or a soft bucket may decide the
                take, and then the client's own retry is charged again.
            headers: Fill in `Decision.headers`.
        """
        take = Take(policy, key, cost=cost, costs=costs, anonymous=anonymous, request_id=request_id)
        return self._start(self._take_call(take, headers)).result()

    def take_batch(self, takes: Iterable[Take], *, atomic: bool = False) -> Sequence[Decision | RlstoreError]:
        """Return a decision or an error for each take, in order.

        If `atomic`, one denial denies all takes, and errors are raised. All keys must have the same `{tag}`.
        """
        if atomic:
            return self._start(self._atomic_call(takes)).result()
        calls = self._take_calls(takes)
        concurrent.futures.wait(self._start_all([call for call in calls if isinstance(call, Call)]))
        return [_outcome(call) for call in calls]

    def peek(self, policy: str, key: str, *, anonymous: bool = False) -> State:
        """Return the state of a bucket without changing it."""
        return self._start(Call("/v1/peek", _wire.bucket(policy, key, anonymous), _wire.state)).result()

    def usage(
        self,
        policy: str,
        *,
        limit_name: str | None = None,
        prefix: str | None = None,
        key: str | None = None,
        search: str | None = None,
        above: str | None = None,
        window: str | None = None,
        limit: int | None = None,
    ) -> UsageList:
        """List how much each key has used, with the largest share of a limit first. It needs the role read.

        A large list takes seconds, so the client's timeout limits only the retries.

        Args:
            search: Only keys that contain this, in upper or lower case.
            above: Only rows that have used more than this share of their limit, such as "80%".
            window: "current" (the default), "previous", "all", or a date or time inside the window.
            limit: How many rows; 1000 by default.
        """
        call = self._usage_call(
            policy=policy,
            limit_name=limit_name,
            prefix=prefix,
            key=key,
            search=search,
            above=above,
            window=window,
            limit=limit,
        )
        return self._start(call).result()

    def refund(
        self,
        policy: str,
        key: str,
        *,
        cost: int | None = None,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        receipt: str | None = None,
    ) -> Refund:
        """Give tokens back.

        Args:
            cost: By default 1, or with a receipt, the whole cost of its take.
            receipt: `Decision.receipt`. The refund then undoes only what that take has charged and recorded.
        """
        take = Take(policy, key, costs=costs, anonymous=anonymous, request_id=request_id)
        call = self._refund_call(take, cost, receipt)
        return self._start(call).result() if call else _wire.open_refund()

    def reserve(
        self, policy: str, key: str, *, cost: int = 1, costs: Costs = None, anonymous: bool = False, ttl: float = 30.0
    ) -> Reservation:
        """Charge an estimate for a `with` block. Entering the block raises `DeniedError` if the limit is reached."""
        return Reservation(self, Take(policy, key, cost=cost, costs=costs, anonymous=anonymous), ttl)

    def acquire(self, policy: str, key: str, *, cost: int = 1, anonymous: bool = False, ttl: float = 30.0) -> Permit:
        """Hold a permit for a `with` block. Entering the block raises `DeniedError` if none is free."""
        return Permit(self, Take(policy, key, cost=cost, anonymous=anonymous), ttl)

    def close(self) -> None:
        """Wait for the calls in flight. Later calls raise `NotAppliedError`, but open `with` blocks end as usual."""
        self._closed = True
        if self._engines:
            asyncio.run_coroutine_threadsafe(self._engine().close(), self._loop()).result()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _loop(self) -> asyncio.AbstractEventLoop:
        return _background.loop()

    def _start(self, call: Call[T]) -> concurrent.futures.Future[T]:
        return self._start_all([call])[0]

    def _start_all(self, calls: list[Call[T]]) -> list[concurrent.futures.Future[T]]:
        futures: list[concurrent.futures.Future[T]] = [concurrent.futures.Future() for _ in calls]
        for call, future in zip(calls, futures, strict=True):
            call.future = future
        self._submit(*calls)
        return futures


class AsyncClient(BaseClient):
    """A client for asyncio. Share one between all tasks: it combines their takes into batches."""

    async def take(
        self,
        policy: str,
        key: str,
        *,
        cost: int = 1,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        headers: bool = False,
    ) -> Decision:
        """Take tokens, like `Client.take`. If you cancel the call after it was sent, it may still be charged."""
        take = Take(policy, key, cost=cost, costs=costs, anonymous=anonymous, request_id=request_id)
        return await self._start(self._take_call(take, headers))

    async def take_batch(self, takes: Iterable[Take], *, atomic: bool = False) -> Sequence[Decision | RlstoreError]:
        """Return a decision or an error for each take, like `Client.take_batch`."""
        if atomic:
            return await self._start(self._atomic_call(takes))
        calls = self._take_calls(takes)
        await asyncio.gather(*(self._start(call) for call in calls if isinstance(call, Call)), return_exceptions=True)
        return [_outcome(call) for call in calls]

    async def peek(self, policy: str, key: str, *, anonymous: bool = False) -> State:
        """Return the state of a bucket without changing it."""
        return await self._start(Call("/v1/peek", _wire.bucket(policy, key, anonymous), _wire.state))

    async def usage(
        self,
        policy: str,
        *,
        limit_name: str | None = None,
        prefix: str | None = None,
        key: str | None = None,
        search: str | None = None,
        above: str | None = None,
        window: str | None = None,
        limit: int | None = None,
    ) -> UsageList:
        """List how much each key has used, like `Client.usage`."""
        call = self._usage_call(
            policy=policy,
            limit_name=limit_name,
            prefix=prefix,
            key=key,
            search=search,
            above=above,
            window=window,
            limit=limit,
        )
        return await self._start(call)

    async def refund(
        self,
        policy: str,
        key: str,
        *,
        cost: int | None = None,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        receipt: str | None = None,
    ) -> Refund:
        """Give tokens back, like `Client.refund`."""
        take = Take(policy, key, costs=costs, anonymous=anonymous, request_id=request_id)
        call = self._refund_call(take, cost, receipt)
        return await self._start(call) if call else _wire.open_refund()

    def reserve(
        self, policy: str, key: str, *, cost: int = 1, costs: Costs = None, anonymous: bool = False, ttl: float = 30.0
    ) -> AsyncReservation:
        """Charge an estimate for an `async with` block, like `Client.reserve`."""
        return AsyncReservation(self, Take(policy, key, cost=cost, costs=costs, anonymous=anonymous), ttl)

    def acquire(
        self, policy: str, key: str, *, cost: int = 1, anonymous: bool = False, ttl: float = 30.0
    ) -> AsyncPermit:
        """Hold a permit for an `async with` block, like `Client.acquire`."""
        return AsyncPermit(self, Take(policy, key, cost=cost, anonymous=anonymous), ttl)

    async def close(self) -> None:
        """Wait for the calls in flight, like `Client.close`."""
        self._closed = True
        await self._engine().close()

    aclose = close  # for contextlib.aclosing

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def _start(self, call: Call[T]) -> asyncio.Future[T]:
        future: asyncio.Future[T] = self._loop().create_future()
        call.future = future
        self._submit(call)
        return future


def _outcome(call: Call[Decision] | RlstoreError) -> Decision | RlstoreError:
    try:
        return call.future.result() if isinstance(call, Call) else call
    except RlstoreError as error:
        return error
