"""The two clients. They differ only in their transport, and in how they wait for it."""

import asyncio
import contextlib
import functools
import os
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Generator, Iterable, Mapping, Sequence
from datetime import date
from typing import Any, Literal, TypeVar, cast

from . import _credits, _wire
from ._base import BaseClient
from ._calls import Host
from ._core import Call, Flow, Nap, Problem
from ._credits import CreditChange, CreditList
from ._errors import RlstoreError
from ._retry import Retry
from ._scopes import AsyncPermit, AsyncReservation, Permit, Reservation
from ._transport.asyncio import AsyncTransport
from ._transport.blocking import Bell, BlockingTransport
from ._transport.cleanup import Undo
from ._transport.events import Follower
from ._transport.lookup import start_thread
from ._types import Also, Decision, Event, Key, Override, Refund, State, Take, UsageList
from ._waiting.lines import Waiting
from ._waiting.turns import WaitingTake

T = TypeVar("T")
Costs = Mapping[str, int] | None


class Client(BaseClient[BlockingTransport[Waiting]]):
    """A client for synchronous code. Share one between all threads: it combines their takes into batches."""

    def take(
        self,
        policy: str,
        key: Key,
        *,
        cost: int = 1,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        headers: bool = False,
        overdraw: bool = False,
        also: Also = None,
        priority: bool = False,
        max_wait: float | None = None,
    ) -> Decision:
        """Take tokens from the bucket of `key`. A denial is a decision, not an error.

        If the call is interrupted, the client refunds the take in the background, provided that it has a receipt, and
        neither a `request_id` nor `overdraw`.

        Args:
            costs: A cost for each of the limits with these names, instead of `cost`.
            anonymous: The key is an address, or has no identity for another reason.
            request_id: Makes it safe for you to repeat the call. Without it, a lease or a soft bucket may decide the
                take, and then the client's own retry is charged again.
            headers: Fill in `Decision.headers`.
            overdraw: Charge the cost even if the take is denied, for work that is already done.
            also: Up to seven further budgets, as pairs of a policy and a key. All are charged, or none. All keys need
                the same `{tag}`.
            priority: The take may use the headroom of its limits.
            max_wait: Sleep in a line for up to this many seconds, besides the client's timeout. If the turn is known to
                be further off, the denial comes at once. A take that is interrupted, or whose client is closed, gives
                its turn back.
        """
        take = Take(
            policy,
            key,
            cost=cost,
            costs=costs,
            anonymous=anonymous,
            also=also,
            priority=priority,
            request_id=request_id,
            overdraw=overdraw,
        )
        if max_wait is None:
            return self._call(self._calls.take(take, headers))
        waiting = WaitingTake(self._calls, self._waiting(), take, headers, max_wait)
        try:
            self._follow(waiting.flow())
        except RlstoreError:
            raise
        except BaseException:  # such as KeyboardInterrupt or gevent.Timeout
            self._spawn(waiting.give_back())
            raise
        return waiting.result()

    def pause(self, policy: str, key: Key, seconds: float, *, anonymous: bool = False) -> None:
        """Deny a key's takes, reservations and permits for a while, in all processes. A longer pause stays.

        Use it when a provider says to try again later. Sleeping takes stop at once in this client, and within two
        seconds in others.
        """
        self._call(self._calls.pause(policy, key, seconds, anonymous))
        self._waiting().paused((policy, _wire.key_text(key), bool(anonymous)))

    def take_batch(self, takes: Iterable[Take], *, atomic: bool = False) -> Sequence[Decision | RlstoreError]:
        """Return a decision or an error for each take, in order.

        If `atomic`, one denial denies all takes, and errors are raised. All keys must have the same `{tag}`.
        """
        if atomic:
            return self._call(self._calls.atomic(takes))
        calls = self._calls.takes(takes)
        self._wait(*(call for call in calls if isinstance(call, Call)))
        return [_outcome(call) for call in calls]

    def peek(
        self, policy: str, key: Key, *, anonymous: bool = False, also: Also = None, priority: bool = False
    ) -> State:
        """Return the state of a bucket without changing it."""
        return self._call(Call("/v1/peek", _wire.bucket(policy, key, anonymous, also, priority), _wire.state))

    def usage(
        self,
        policy: str,
        *,
        limit_name: str | None = None,
        prefix: str | None = None,
        key: Key | None = None,
        search: str | None = None,
        above: str | None = None,
        window: _wire.Moment | date | None = None,
        ended_after: _wire.Moment | date | None = None,
        ended_by: _wire.Moment | date | None = None,
        limit: int | None = None,
    ) -> UsageList:
        """List how much each key has used, with the largest share of a limit first. It needs the role read.

        A large list takes seconds, so the client's timeout limits only the retries.

        Args:
            search: Only keys that contain this, in upper or lower case.
            above: Only rows that have used more than this share of their limit, such as "80%".
            window: "current" (the default), "previous", "all", or a date or time inside the window.
            ended_after: Instead of `window`, only finished rows whose end is after this. A job that passes the
                `ended_by` of its last list gets each row once.
            ended_by: Instead of `window`, only finished rows whose end is not after this; now by default.
            limit: How many rows; 1000 by default.
        """
        call = self._calls.usage(
            {"window": window, "ended_after": ended_after, "ended_by": ended_by},
            policy=policy,
            limit_name=limit_name,
            prefix=prefix,
            key=key,
            search=search,
            above=above,
            limit=limit,
        )
        return self._call(call)

    def refund(
        self,
        policy: str,
        key: Key,
        *,
        cost: int | None = None,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        receipt: str | None = None,
        also: Also = None,
        priority: bool = False,
    ) -> Refund:
        """Give tokens back.

        Args:
            cost: By default 1, or with a receipt, the whole cost of its take.
            receipt: `Decision.receipt`. The refund then returns at most that take's cost, to the take's window.
            also: Like `policy` and `key`, the same as in the take.
        """
        take = Take(policy, key, costs=costs, anonymous=anonymous, also=also, priority=priority, request_id=request_id)
        call = self._calls.refund(take, cost, receipt)
        return self._call(call) if call else _wire.open_refund()

    def reserve(
        self,
        policy: str,
        key: Key,
        *,
        cost: int = 1,
        costs: Costs = None,
        anonymous: bool = False,
        ttl: float = 30.0,
        also: Also = None,
        priority: bool = False,
        on_expiry: Literal["commit", "cancel"] = "commit",
        on_failure: Literal["commit", "cancel"] = "cancel",
        max_wait: float | None = None,
    ) -> Reservation:
        """Charge an estimate for a `with` block. Entering the block raises `DeniedError` if the limit is reached.

        Args:
            on_expiry: If the reservation expires, "commit" keeps the estimate charged, and "cancel" gives it back.
            on_failure: The same choice if the block raises an exception, or its task is canceled, before a commit.
                Use "commit" for a streamed answer, or a caller who hangs up pays nothing. If the block is in a
                generator that is closed, the estimate always stays charged.
            max_wait: Wait up to this many seconds for the tokens. The calls for one key wait in order.
        """
        take = Take(policy, key, cost=cost, costs=costs, anonymous=anonymous, also=also, priority=priority)
        return Reservation(self, take, ttl, on_expiry, on_failure, max_wait)

    def acquire(
        self,
        policy: str,
        key: Key,
        *,
        cost: int = 1,
        anonymous: bool = False,
        ttl: float = 30.0,
        also: Also = None,
        priority: bool = False,
        max_wait: float | None = None,
    ) -> Permit:
        """Hold a permit for a `with` block. Entering the block raises `DeniedError` if none is free.

        Args:
            max_wait: Wait up to this many seconds for a permit. The calls for one key wait in order.
        """
        take = Take(policy, key, cost=cost, anonymous=anonymous, also=also, priority=priority)
        return Permit(self, take, ttl, max_wait=max_wait)

    def unblock(self, policy: str, key: Key, *, anonymous: bool = False) -> None:
        """End a key's pause, its block and its escalation, and change nothing else. It needs the role write."""
        self._call(self._calls.unblock(policy, key, anonymous))

    def set_override(
        self,
        policy: str,
        key: Key | None = None,
        *,
        network: str | None = None,
        limits: _wire.Limits = None,
        merge: bool = False,
        plan: str | None = None,
        starts_on: int | str | None = None,
        action: Literal["allow", "deny", "ban"] | None = None,
        ttl: _wire.Lifetime = None,
        until: _wire.Until = None,
        then: str | None = None,
        reason: str | None = None,
    ) -> Override:
        """Give a key, a pattern that ends with `*`, or a network a plan, limits or an action. It needs the role write.

        Args:
            limits: As in a policy, such as `[{"rate": 100, "per": "1m"}]`.
            merge: Change only the named fields of the named limits. Without `ttl` or `until`, the key leaves its plan.
            plan: One of the policy's plans.
            starts_on: With a plan, the day on which the key's month starts. By default, the key keeps its day.
            ttl: The seconds, or the timedelta, after which the override ends. By default, it stays.
            until: Instead of `ttl`, a time, or "renewal" for the end of the key's current window of its billed limit.
            then: With a plan and a ttl, the plan that follows. By default, the key returns to the plan that it has now.
        """
        terms = _wire.override_terms(limits, ttl, until, then, starts_on, plan=plan, action=action, reason=reason)
        body = _wire.override_id(key, network) | terms | _wire.merge_field(merge)
        if then is not None:
            _wire.check_then_works(self._call(self._calls.cluster()))
        return self._call(self._calls.set_override(policy, body))

    def remove_override(
        self, policy: str, key: Key | None = None, *, network: str | None = None, action: Literal["ban"] | None = None
    ) -> None:
        """Remove an override, or fail with the code "not-found". With the action "ban", lift a ban instead."""
        self._call(self._calls.remove_override(policy, _wire.override_id(key, network), action))

    def set_plan(
        self,
        policy: str,
        key: Key,
        plan: str,
        *,
        starts_on: int | str | None = None,
        ttl: _wire.Lifetime = None,
        until: _wire.Until = None,
        then: str | None = None,
        reason: str | None = None,
    ) -> Override:
        """Give one key a plan, in place of any override. It needs the role write.

        A ban stays, and spent tokens stay spent. With `ttl`, the plan is a trial. `set_override` explains the options.
        """
        _wire.check_one_key(key)
        _wire.string("plan", plan)
        return self.set_override(
            policy, key, plan=plan, starts_on=starts_on, ttl=ttl, until=until, then=then, reason=reason
        )

    def ban(
        self, policy: str, key: Key, *, ttl: _wire.Lifetime = None, until: _wire.Until = None, reason: str | None = None
    ) -> Override:
        """Deny all takes of one key until `lift_ban`, or for `ttl` seconds. Its plan stays. It needs the role write."""
        _wire.check_one_key(key)
        return self.set_override(policy, key, action="ban", ttl=ttl, until=until, reason=reason)

    def lift_ban(self, policy: str, key: Key) -> None:
        """End the ban of one key, if there is one. For a pattern, use `remove_override`. It needs the role write."""
        _wire.check_one_key(key, 'remove_override with action="ban"')
        self.remove_override(policy, key, action="ban")

    def get_plan(self, policy: str, key: Key) -> Override | None:
        """Return the override that has the key's `plan`, if any, also beneath a ban or another temporary override."""
        return self._call(Call("/v1/explain", _wire.bucket(policy, key), _wire.explained_plan))

    def add_credits(
        self,
        policy: str,
        key: Key,
        amount: int,
        *,
        id: str,
        expires_at: _wire.Moment | None = None,
        reason: str | None = None,
    ) -> CreditChange:
        """Give a key prepaid credits, once for each `id`, such as that of a payment. It needs the role write."""
        return self._call(self._calls.forgetting(_credits.add_call(policy, key, amount, id, expires_at, reason)))

    def void_credits(self, policy: str, key: Key, id: str) -> CreditChange:
        """Remove what is left of a grant, or fail with the code "not-found". It needs the role write."""
        return self._call(_credits.void_call(policy, key, id))

    def credits(self, policy: str, key: Key) -> CreditList:
        """Return a key's balance and grants."""
        return self._call(_credits.list_call(policy, key))

    def all_credits(self, policy: str) -> CreditList:
        """List the grants of all keys. Like `usage`, it needs the role read, and may take seconds."""
        return self._call(_credits.list_all_call(policy))

    def events(self, *, past: bool = False) -> Generator[Event, None, None]:
        """Yield the cluster's events, such as usage warnings, until the client is closed. It needs the role read.

        If a stream breaks, it continues after the last event, or on another node with an event of type "gap".

        Args:
            past: Start with the events that the node remembers.
        """
        self._calls.check_open()
        follower = Follower(transport := self._transport(), past)
        while not self._closed:
            exchange, problem = follower.next_exchange(), None
            try:
                with contextlib.closing(transport.exchange(exchange, pooled=False)) as parts:
                    for _ in parts:
                        yield from follower.read(exchange)
                        if self._closed:
                            return
                yield from follower.read(exchange)
            except Problem as failure:
                problem = failure
            time.sleep(follower.ended(exchange, problem))

    def close(self) -> None:
        """Wait for the calls in flight. Later calls raise `NotAppliedError`, but open `with` blocks end as usual.

        Calls that wait for a turn or a permit raise that error, too. It gives up the commits and cancels that are
        retried in the background, with a warning for each. Entering the client again reopens it.
        """
        self._calls.is_closed = True
        self._transport().close()

    def __enter__(self) -> "Client":
        self._reopen()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    @property
    def _host(self) -> Host[None, threading.Thread]:
        return Host(
            self._calls, self._waiting, self._call, self._run, self._follow, self._spawn, self._retry, self._replay
        )

    def _transport(self) -> BlockingTransport[Waiting]:
        """A forked child needs its own connections. uWSGI forks without calling Python's hooks."""
        pid = os.getpid()
        if (transport := self._transports.get(pid)) is None:
            transport = self._transports.setdefault(pid, BlockingTransport(self._config, self._outage, Waiting(Bell)))
            for parent in list(self._transports):
                if parent != pid and (inherited := self._transports.pop(parent, None)):
                    inherited.disconnect()
        return transport

    def _run(self, *calls: Call[Any]) -> None:
        transport, thread = self._transport(), threading.get_ident()
        nested = thread in transport.callers  # in a signal handler or a finalizer
        try:
            transport.callers.add(thread)  # first, so that either close waits for it, or it sees that close has begun
            self._submit(*calls)
            if calls:
                transport.run(calls, nested)
        finally:
            if not nested:
                transport.callers.discard(thread)
            if self._closed:  # a scope may outlive its client
                transport.disconnect()

    def _wait(self, *calls: Call[Any]) -> None:
        try:
            self._run(*(call for call in calls if not call.finished))
        except BaseException:  # such as KeyboardInterrupt or gevent.Timeout
            self._abandon(*calls)
            raise

    def _call(self, call: Call[T]) -> T:
        self._wait(call)
        return call.result()

    def _spawn(self, flow: Flow) -> threading.Thread:
        return self._transport().spawn(lambda: self._follow(flow))

    def _waiting(self) -> Waiting:
        return self._transport().waiting

    def _retry(self, retry: Retry) -> None:
        on_close = self._transport().on_close

        def run() -> None:
            self._follow(retry.flow())
            retry.end()
            on_close.discard(retry.end)

        on_close.add(retry.end)
        try:
            threading.Thread(target=run, name="rlstore", daemon=True).start()
        except RuntimeError:  # as at the end of the process
            retry.end()

    def _replay(self, call: Call[Any], undo: Undo | None) -> None:
        self._transport().cleanup.add(call, undo, lambda flow: start_thread(lambda: self._follow(flow)))

    def _follow(self, flow: Flow) -> None:
        with contextlib.closing(flow):
            for step in flow:
                if isinstance(step, Call):
                    self._run(step)
                elif isinstance(step, Nap):
                    cast(Bell, step.alarm).wait(step.seconds)
                else:
                    time.sleep(step)


class AsyncClient(BaseClient[AsyncTransport[Waiting]]):
    """A client for asyncio. Share one between all tasks: it combines their takes into batches."""

    async def take(
        self,
        policy: str,
        key: Key,
        *,
        cost: int = 1,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        headers: bool = False,
        overdraw: bool = False,
        also: Also = None,
        priority: bool = False,
        max_wait: float | None = None,
    ) -> Decision:
        """Take tokens, like `Client.take`. Canceling the task counts as an interruption."""
        take = Take(
            policy,
            key,
            cost=cost,
            costs=costs,
            anonymous=anonymous,
            also=also,
            priority=priority,
            request_id=request_id,
            overdraw=overdraw,
        )
        if max_wait is None:
            return await self._call(self._calls.take(take, headers))
        waiting = WaitingTake(self._calls, self._waiting(), take, headers, max_wait)
        try:
            await self._follow(waiting.flow())
        except asyncio.CancelledError:
            self._spawn(waiting.give_back())
            raise
        return waiting.result()

    async def pause(self, policy: str, key: Key, seconds: float, *, anonymous: bool = False) -> None:
        """Deny a key's takes, reservations and permits for a while, like `Client.pause`."""
        await self._call(self._calls.pause(policy, key, seconds, anonymous))
        self._waiting().paused((policy, _wire.key_text(key), bool(anonymous)))

    async def take_batch(self, takes: Iterable[Take], *, atomic: bool = False) -> Sequence[Decision | RlstoreError]:
        """Return a decision or an error for each take, like `Client.take_batch`."""
        if atomic:
            return await self._call(self._calls.atomic(takes))
        calls = self._calls.takes(takes)
        if valid := [call for call in calls if isinstance(call, Call)]:
            await self._wait(*valid)
        return [_outcome(call) for call in calls]

    async def peek(
        self, policy: str, key: Key, *, anonymous: bool = False, also: Also = None, priority: bool = False
    ) -> State:
        """Return the state of a bucket without changing it."""
        return await self._call(Call("/v1/peek", _wire.bucket(policy, key, anonymous, also, priority), _wire.state))

    async def usage(
        self,
        policy: str,
        *,
        limit_name: str | None = None,
        prefix: str | None = None,
        key: Key | None = None,
        search: str | None = None,
        above: str | None = None,
        window: _wire.Moment | date | None = None,
        ended_after: _wire.Moment | date | None = None,
        ended_by: _wire.Moment | date | None = None,
        limit: int | None = None,
    ) -> UsageList:
        """List how much each key has used, like `Client.usage`."""
        call = self._calls.usage(
            {"window": window, "ended_after": ended_after, "ended_by": ended_by},
            policy=policy,
            limit_name=limit_name,
            prefix=prefix,
            key=key,
            search=search,
            above=above,
            limit=limit,
        )
        return await self._call(call)

    async def refund(
        self,
        policy: str,
        key: Key,
        *,
        cost: int | None = None,
        costs: Costs = None,
        anonymous: bool = False,
        request_id: str | None = None,
        receipt: str | None = None,
        also: Also = None,
        priority: bool = False,
    ) -> Refund:
        """Give tokens back, like `Client.refund`."""
        take = Take(policy, key, costs=costs, anonymous=anonymous, also=also, priority=priority, request_id=request_id)
        call = self._calls.refund(take, cost, receipt)
        return await self._call(call) if call else _wire.open_refund()

    def reserve(
        self,
        policy: str,
        key: Key,
        *,
        cost: int = 1,
        costs: Costs = None,
        anonymous: bool = False,
        ttl: float = 30.0,
        also: Also = None,
        priority: bool = False,
        on_expiry: Literal["commit", "cancel"] = "commit",
        on_failure: Literal["commit", "cancel"] = "cancel",
        max_wait: float | None = None,
    ) -> AsyncReservation:
        """Charge an estimate for an `async with` block, like `Client.reserve`."""
        take = Take(policy, key, cost=cost, costs=costs, anonymous=anonymous, also=also, priority=priority)
        return AsyncReservation(self, take, ttl, on_expiry, on_failure, max_wait)

    def acquire(
        self,
        policy: str,
        key: Key,
        *,
        cost: int = 1,
        anonymous: bool = False,
        ttl: float = 30.0,
        also: Also = None,
        priority: bool = False,
        max_wait: float | None = None,
    ) -> AsyncPermit:
        """Hold a permit for an `async with` block, like `Client.acquire`."""
        take = Take(policy, key, cost=cost, anonymous=anonymous, also=also, priority=priority)
        return AsyncPermit(self, take, ttl, max_wait=max_wait)

    async def unblock(self, policy: str, key: Key, *, anonymous: bool = False) -> None:
        """End a key's pause, its block and its escalation, and change nothing else. It needs the role write."""
        await self._call(self._calls.unblock(policy, key, anonymous))

    async def set_override(
        self,
        policy: str,
        key: Key | None = None,
        *,
        network: str | None = None,
        limits: _wire.Limits = None,
        merge: bool = False,
        plan: str | None = None,
        starts_on: int | str | None = None,
        action: Literal["allow", "deny", "ban"] | None = None,
        ttl: _wire.Lifetime = None,
        until: _wire.Until = None,
        then: str | None = None,
        reason: str | None = None,
    ) -> Override:
        """Give a key or a network a plan, limits or an action, like `Client.set_override`."""
        terms = _wire.override_terms(limits, ttl, until, then, starts_on, plan=plan, action=action, reason=reason)
        body = _wire.override_id(key, network) | terms | _wire.merge_field(merge)
        if then is not None:
            _wire.check_then_works(await self._call(self._calls.cluster()))
        return await self._call(self._calls.set_override(policy, body))

    async def remove_override(
        self, policy: str, key: Key | None = None, *, network: str | None = None, action: Literal["ban"] | None = None
    ) -> None:
        """Remove an override, or fail with the code "not-found". With the action "ban", lift a ban instead."""
        await self._call(self._calls.remove_override(policy, _wire.override_id(key, network), action))

    async def set_plan(
        self,
        policy: str,
        key: Key,
        plan: str,
        *,
        starts_on: int | str | None = None,
        ttl: _wire.Lifetime = None,
        until: _wire.Until = None,
        then: str | None = None,
        reason: str | None = None,
    ) -> Override:
        """Give one key a plan, like `Client.set_plan`."""
        _wire.check_one_key(key)
        _wire.string("plan", plan)
        return await self.set_override(
            policy, key, plan=plan, starts_on=starts_on, ttl=ttl, until=until, then=then, reason=reason
        )

    async def ban(
        self, policy: str, key: Key, *, ttl: _wire.Lifetime = None, until: _wire.Until = None, reason: str | None = None
    ) -> Override:
        """Deny all takes of one key until `lift_ban`, or for `ttl` seconds. Its plan stays. It needs the role write."""
        _wire.check_one_key(key)
        return await self.set_override(policy, key, action="ban", ttl=ttl, until=until, reason=reason)

    async def lift_ban(self, policy: str, key: Key) -> None:
        """End the ban of one key, if there is one. For a pattern, use `remove_override`. It needs the role write."""
        _wire.check_one_key(key, 'remove_override with action="ban"')
        await self.remove_override(policy, key, action="ban")

    async def get_plan(self, policy: str, key: Key) -> Override | None:
        """Return the override that has the key's `plan`, if any, also beneath a ban or another temporary override."""
        return await self._call(Call("/v1/explain", _wire.bucket(policy, key), _wire.explained_plan))

    async def add_credits(
        self,
        policy: str,
        key: Key,
        amount: int,
        *,
        id: str,
        expires_at: _wire.Moment | None = None,
        reason: str | None = None,
    ) -> CreditChange:
        """Give a key prepaid credits, once for each `id`, such as that of a payment. It needs the role write."""
        return await self._call(self._calls.forgetting(_credits.add_call(policy, key, amount, id, expires_at, reason)))

    async def void_credits(self, policy: str, key: Key, id: str) -> CreditChange:
        """Remove what is left of a grant, or fail with the code "not-found". It needs the role write."""
        return await self._call(_credits.void_call(policy, key, id))

    async def credits(self, policy: str, key: Key) -> CreditList:
        """Return a key's balance and grants."""
        return await self._call(_credits.list_call(policy, key))

    async def all_credits(self, policy: str) -> CreditList:
        """List the grants of all keys. Like `usage`, it needs the role read, and may take seconds."""
        return await self._call(_credits.list_all_call(policy))

    async def events(self, *, past: bool = False) -> AsyncGenerator[Event, None]:
        """Yield the cluster's events, like `Client.events`."""
        self._calls.check_open()
        follower = Follower(transport := self._transport(), past)
        while not self._closed:
            exchange, problem = follower.next_exchange(), None
            try:
                async with contextlib.aclosing(transport.exchange(exchange, pooled=False)) as parts:
                    async for _ in parts:
                        for event in follower.read(exchange):
                            yield event
                        if self._closed:
                            return
                for event in follower.read(exchange):
                    yield event
            except Problem as failure:
                problem = failure
            await asyncio.sleep(follower.ended(exchange, problem))

    async def close(self) -> None:
        """Wait for the calls in flight, like `Client.close`."""
        self._calls.is_closed = True
        await self._transport().close()

    aclose = close  # for contextlib.aclosing

    async def __aenter__(self) -> "AsyncClient":
        self._reopen()
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    @property
    def _host(self) -> Host[Awaitable[None], asyncio.Task[None]]:
        follow = functools.partial(self._follow, shield=True)
        return Host(self._calls, self._waiting, self._call, self._start, follow, self._spawn, self._retry, self._replay)

    def _transport(self) -> AsyncTransport[Waiting]:
        loop = asyncio.get_running_loop()
        if (transport := self._transports.get(loop)) is None:
            for old in list(self._transports):
                if isinstance(old, asyncio.AbstractEventLoop) and old.is_closed():
                    self._transports.pop(old, None)
            transport = self._transports[loop] = AsyncTransport(
                self._config, self._outage, Waiting(asyncio.Event), loop
            )
        return transport

    def _start(self, *calls: Call[Any]) -> asyncio.Future[None]:
        self._submit(*calls)
        return self._transport().start(calls)

    async def _wait(self, *calls: Call[Any]) -> None:
        unfinished = [call for call in calls if not call.finished]
        try:
            await (self._start(*unfinished) if unfinished else asyncio.sleep(0))  # so a loop of takes blocks nothing
        except asyncio.CancelledError:
            self._abandon(*calls)
            raise

    async def _call(self, call: Call[T]) -> T:
        await self._wait(call)
        return call.result()

    def _waiting(self) -> Waiting:
        return self._transport().waiting

    def _spawn(self, flow: Flow) -> asyncio.Task[None]:
        return self._transport().spawn(self._follow(flow, shield=True))

    def _retry(self, retry: Retry) -> None:
        task = self._transport().background(self._follow(retry.flow(), shield=True))
        task.add_done_callback(lambda _: retry.end())

    def _replay(self, call: Call[Any], undo: Undo | None) -> None:
        loop = asyncio.get_running_loop()
        self._transport().cleanup.add(call, undo, lambda flow: loop.call_soon(self._advance, flow))

    def _advance(self, flow: Flow) -> None:
        """Run a flow without naps on callbacks, because a task would stall a program that waits for all its tasks."""
        step = next(flow, None)
        if isinstance(step, Call):
            self._start(step).add_done_callback(lambda _: self._advance(flow))
        elif isinstance(step, int | float):
            asyncio.get_running_loop().call_later(step, self._advance, flow)

    async def _follow(self, flow: Flow, shield: bool = False) -> None:
        """With `shield`, the calls go on even if the task is canceled."""
        with contextlib.closing(flow):
            for step in flow:
                if isinstance(step, Call):
                    await (asyncio.shield(self._start(step)) if shield else self._start(step))
                elif isinstance(step, Nap):
                    await _nap(step)
                else:
                    await asyncio.sleep(step)


async def _nap(nap: Nap) -> None:
    """Before Python 3.12, asyncio.wait_for can swallow a cancellation."""
    timer = asyncio.get_running_loop().call_later(nap.seconds, nap.alarm.set)
    try:
        await cast(asyncio.Event, nap.alarm).wait()
    finally:
        timer.cancel()


def _outcome(call: Call[Decision] | RlstoreError) -> Decision | RlstoreError:
    return (call.error or call.value) if isinstance(call, Call) else call
