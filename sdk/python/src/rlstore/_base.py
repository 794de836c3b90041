"""What both clients share: their settings, and the call behind each method."""

import os
import ssl
import time
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from datetime import date
from typing import Any, Generic, Literal, TypeVar
from urllib.parse import urlencode

from . import _wire
from ._charge import Charge
from ._core import BATCH, Call, Core, Flow, abandon
from ._denials import Denials
from ._errors import NotAppliedError, RlstoreError
from ._nodes import Config, Node
from ._outage import LACKS_POLICIES, Outage, Rules
from ._types import Decision, Key, Override, Refund, Take, UsageList
from ._waiting import Waiting

T = TypeVar("T")
C = TypeVar("C", bound=Core)

MAX_TIMEOUT = 240.0  # seconds; a shard forgets a request id after five minutes, and would charge a retry again
DISPOSABLE = "disposable:"  # a take with such an id may be decided by a lease or a soft bucket
DISPOSABLE_TIMEOUT = 20.0  # seconds; a busy shard forgets such an id after 30


class BaseClient(ABC, Generic[C]):
    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        token: str | None = None,
        ca: str | os.PathLike[str] | ssl.SSLContext | None = None,
        timeout: float = 5.0,
        on_unavailable: Literal["closed", "open", "policy"] = "closed",
        plain_token: bool = False,
    ) -> None:
        """Create a client. It connects on its first call.

        Args:
            endpoints: The URLs of the nodes, as a list or separated by commas.
            token: An access token with the role take.
            ca: The path of the cluster's CA certificate, or a TLS context. By default, the system's CAs are trusted.
            timeout: The seconds that a call may take, with all its retries.
            on_unavailable: Whether takes, reservations and permits raise an error ("closed") or are
                allowed ("open") if the cluster is unavailable. With `also`, a call passes only if all its policies
                are open, which only a node or an edge can tell. With "policy", a take that no node answers passes if
                each of its policies was last off or had on_unavailable: open, unless an override last denied its key.
            plain_token: Also send the token to other machines without TLS.
        """
        nodes = [Node.parse(url) for url in (endpoints.split(",") if isinstance(endpoints, str) else endpoints)]
        if not nodes:
            raise ValueError('endpoints is empty; pass the URLs of the nodes, such as ["http://127.0.0.1:8101"]')
        if not _wire.is_number(timeout) or not 0 < timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout is {timeout!r}; it must be a number above 0 and at most {MAX_TIMEOUT:g} seconds")
        if on_unavailable not in ("closed", "open", "policy"):
            raise ValueError(f'on_unavailable is {on_unavailable!r}; it must be "closed", "open" or "policy"')
        headers = {"Content-Type": "application/json", "User-Agent": "rlstore-python"}
        if token := (token or "").strip():
            if not (token.isascii() and token.isprintable()):
                raise ValueError("token must be one line of ASCII")
            if not plain_token and not all(node.private for node in nodes):
                raise ValueError("the token would be sent unencrypted; use https, or set plain_token")
            headers["Authorization"] = f"Bearer {token}"
        self._config = Config(nodes, headers, _tls(ca), timeout)
        self._fails_open = on_unavailable == "open"
        me = weakref.ref(self)  # the probes must end with a client that nobody closes, too
        self._outage = Outage(nodes, lambda: (client := me()) is not None and not client._closed)
        self._rules = Rules(self._outage) if on_unavailable == "policy" else None
        self._denials = Denials()
        self._transports: dict[object, C] = {}  # by process or event loop
        self._closed = False

    @abstractmethod
    def _transport(self) -> C: ...

    @abstractmethod
    def _waiting(self) -> Waiting: ...

    @abstractmethod
    def _spawn(self, flow: Flow) -> object:
        """Run a flow in the background. `close` waits for it."""

    def _abandon(self, *calls: Call[Any]) -> None:
        if sent := [call for call in calls if call.undo and call.was_sent]:
            self._spawn(abandon(sent))

    def _reopen(self) -> None:
        if self._closed:
            self._transports, self._closed = {}, False

    def _check_open(self) -> None:
        if self._closed:
            raise NotAppliedError("closed", "the client is closed; create a new one, or enter it again")

    def _submit(self, *calls: Call[Any]) -> None:
        for call in calls:
            if call.lane is None and not call.follow_up:
                self._check_open()
            disposable = call.body.get("request_id", "").startswith(DISPOSABLE)
            call.id_lifetime = DISPOSABLE_TIMEOUT if disposable else MAX_TIMEOUT

    def _charge(self, take: Take, id_prefix: str = "") -> _wire.Json:
        return _wire.charge(take, id_prefix + self._transport().request_id())

    def _if_open(self, result: Callable[[], T], *requests: _wire.Json) -> Callable[[RlstoreError], T] | None:
        return (lambda _: result()) if self._fails_open and not any("also" in each for each in requests) else None

    def _decision_call(
        self, body: _wire.Json, headers: bool, decode: Callable[[_wire.Json], T], wrap: Callable[[Decision], T]
    ) -> Call[T]:
        """`wrap` makes the result from a decision of the client's own."""
        rules = self._rules
        if rules is None:
            return Call(None, body, decode, self._if_open(lambda: wrap(_wire.open_decision()), body), headers)

        def learn(answer: _wire.Json) -> T:
            rules.learn(body, answer)
            return decode(answer)

        def decide(error: RlstoreError) -> T | None:
            is_undecided = error.code == "unavailable" or LACKS_POLICIES in str(error)
            decision = rules.decide(body) if is_undecided else None  # a node's answer wins
            return None if decision is None else wrap(decision)

        return Call(None, body, learn, decide, headers)

    def _take_call(self, take: Take, headers: bool = False, charge: Charge | None = None) -> Call[Decision]:
        """The call is finished already if the client repeats a denial."""
        body, sent = self._charge(take, DISPOSABLE), time.monotonic()
        if answer := self._denials.repeat(take, headers):
            self._check_open()
            return Call.done(_wire.decision(answer))

        def decode(answer: _wire.Json) -> Decision:
            self._denials.learn(take, answer, sent)
            return _wire.decision(answer)

        call = self._decision_call(body | self._denials.report(take), headers, decode, lambda decision: decision)
        call.undo = (charge or Charge(self, take)).refund
        return call

    def _turn_call(self, take: Take, headers: bool, max_wait_ms: int) -> Call[_wire.Turn]:
        body = self._charge(take, DISPOSABLE) | {"max_wait_ms": max_wait_ms}
        return self._decision_call(body, headers, _wire.turn, _wire.Turn)

    def _pause_call(self, policy: str, key: Key, seconds: float, anonymous: bool) -> Call[None]:
        duration = {"duration": f"{_wire.millis('a pause', seconds, 1)}ms"}
        return Call("/v1/pause", _wire.bucket(policy, key, anonymous) | duration, _wire.nothing)

    def _take_calls(self, takes: Iterable[Take]) -> list[Call[Decision] | RlstoreError]:
        calls: list[Call[Decision] | RlstoreError] = []
        for take in takes:
            try:
                calls.append(self._take_call(take))
            except RlstoreError as error:
                calls.append(error)
        return calls

    def _atomic_call(self, takes: Iterable[Take]) -> Call[list[Decision]]:
        charges = [Charge(self, take) for take in takes]
        requests = [self._charge(charge.take) for charge in charges]

        def undo(decisions: list[Decision]) -> Flow:
            for charge, decision in zip(charges, decisions, strict=True):
                yield from charge.refund(decision)

        fail_open = self._if_open(lambda: [_wire.open_decision() for _ in requests], *requests)
        return Call(BATCH, {"atomic": True, "requests": requests}, _wire.decisions, fail_open, undo=undo)

    def _usage_call(self, times: dict[str, _wire.Moment | date | None], **filters: str | int | None) -> Call[UsageList]:
        filters.update({name: _wire.local_moment(name, value) for name, value in times.items() if value is not None})
        query = urlencode({name: value for name, value in filters.items() if value is not None})
        return Call(f"/v1/usage?{query}", {}, _wire.usage_list, method="GET", slow=True)

    def _refund_call(self, take: Take, cost: int | None, receipt: str | None) -> Call[Refund] | None:
        """Return None if there is nothing to give back."""
        body = self._charge(take if cost is None else replace(take, cost=cost)) | _wire.undo(receipt, cost)
        return None if receipt == _wire.OPEN_RECEIPT else self._forgetting(Call("/v1/refund", body, _wire.refund))

    def _forgetting(self, call: Call[T]) -> Call[T]:
        """Let a call that gives its keys tokens end their remembered denials. An override may concern any key."""
        decode = call.decode

        def forget(answer: _wire.Json) -> T:
            if "policy" in call.body:
                for budget in (call.body, *call.body.get("also", ())):
                    self._denials.forget(budget["policy"], budget["key"])
            else:
                self._denials.forget_all()
            return decode(answer)

        call.decode = forget
        return call

    def _unblock_call(self, policy: str, key: Key, anonymous: bool) -> Call[None]:
        body = _wire.bucket(policy, key, anonymous)
        return self._forgetting(Call("/v1/unblock", body, _wire.nothing, repeatable=False))

    def _cluster_call(self) -> Call[_wire.Json]:
        return Call("/v1/cluster", {}, dict, method="GET")

    def _set_override_call(self, policy: str, body: _wire.Json) -> Call[Override]:
        # A late repetition could undo someone else's edit.
        call = Call(_wire.overrides_path(policy), body, _wire.override, method="PUT", repeatable=False)
        return self._forgetting(call)

    def _remove_override_call(self, policy: str, query: _wire.Json, action: str | None) -> Call[None]:
        if action is not None:
            query["action"] = _wire.string("action", action)
        path = f"{_wire.overrides_path(policy)}?{urlencode(query)}"
        return self._forgetting(Call(path, {}, _wire.nothing, method="DELETE", repeatable=False))


def _tls(ca: str | os.PathLike[str] | ssl.SSLContext | None) -> Callable[[], ssl.SSLContext]:
    """Each process makes its own context, because gevent can't use one from before its patches."""
    if isinstance(ca, ssl.SSLContext):
        return lambda: ca
    if not ca:
        return lambda: ssl.create_default_context()
    with open(ca, errors="ignore") as file:
        pem = file.read().encode("ascii", "ignore").decode()  # comments may have other characters
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)  # fails now, and not in a call
    return lambda: ssl.create_default_context(cadata=pem)
