"""Logic shared by the ASGI and WSGI middleware."""

import inspect
import json
import logging
import math
import re
import time
from annotationlib import Format
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any
from uuid import UUID

from .. import _wire
from .._calls import Host
from .._charge import UNCOUNTED, Charge
from .._client import AsyncClient, Client
from .._core import Call, Flow
from .._errors import NotAppliedError, RlstoreError
from .._scopes import AsyncPermit, Permit
from .._types import Decision, Take
from .headers import merged
from .keys import client_address, is_untrusted_proxy

CHAIN = "rlstore.chain"  # the key of the Chain in a scope or an environment
UNKNOWN_SENDER = "unknown"  # the key of all requests that have neither a key nor an address
PERMIT_TTL = 30.0  # seconds
MAX_DELAY = 1.0  # seconds for which a response waits for refunds or releases; they then go on in the background
BAD_INPUT = "The request has an invalid rate limit key or cost"
UNTRUSTED_PROXY = (
    "a request with X-Forwarded-For came from {}, so all users of that proxy would share one bucket; trust it with "
    "uvicorn's --forwarded-allow-ips and its network, such as 10.0.0.0/8, or in WSGI with app.wsgi_app = "
    "ProxyFix(app.wsgi_app, x_for=1) after adding the middleware, or pass a key function (see docs/client-ip.md)"
)

_NOT_IN_KEYS = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")

log = logging.getLogger("rlstore")


class Rejection(Exception):
    """The response to a request that must not reach the application. It names no key and no policy."""

    def __init__(self, status: int, title: str, headers: dict[str, str] | None = None, **fields: str) -> None:
        self.status = status
        self.body = json.dumps({**fields, "title": title, "status": status}).encode()
        self.headers = {
            **(headers or {}),
            "Content-Type": "application/problem+json",
            "Content-Length": str(len(self.body)),
            "Cache-Control": "no-store",
        }


class WrongType(TypeError):
    """One of the application's functions has returned something that the middleware can't use."""


def quota_exceeded() -> Rejection:
    return Rejection(429, "Quota exceeded", type="https://iana.org/assignments/http-problem-types#quota-exceeded")


def caller_left() -> Rejection:
    """Nobody reads it, but servers need a response, and their logs must not show an error."""
    return Rejection(499, "The caller has hung up")


@dataclass(eq=False)
class Link[C: (Client, AsyncClient)]:
    """What one middleware has got for a request."""

    client: C
    charge: Charge
    decision: Decision
    permit: Permit | AsyncPermit | None
    refund_if: Callable[[int], Any] | None

    def can_go_back(self) -> bool:
        if not isinstance(getattr(self.client, "_host", None), Host):  # a stub or a wrapper may have only `take`
            return False
        if self.permit and self.permit._may_hold:
            return True
        return isinstance(self.decision, Decision) and self.charge.is_refundable(self.decision)

    def refund(self) -> Flow:
        host = self.client._host
        return host.keep_refunding(self.charge.refund(host.calls.refund, self.decision))

    def release(self) -> Flow:
        permit, self.permit = self.permit, None
        if permit:
            yield from permit._exit()

    def give_back(self) -> Flow:
        yield from self.release()
        yield from self.refund()


class Chain[C: (Client, AsyncClient)]:
    """The middlewares of one request. The first one creates it, adds the headers of all, and watches the response."""

    def __init__(self, method: str | None, path: str) -> None:
        self._method, self._path = method, path
        self._decided: list[tuple[str, Decision]] = []
        self.links: list[Link[C]] = []  # only those that hold something that could go back
        self.unsent = math.inf  # bytes; the caller has the whole response after that many more

    def is_for(self, method: str | None, path: str) -> bool:
        """A handler's own requests, as for a batch, may inherit the chain. Their denials must not refund the batch."""
        is_same_path = self._path.endswith(path) or path.endswith(self._path)  # mounts move a prefix
        return method == self._method and is_same_path

    def add(self, link: Link[C]) -> None:
        self._decided.append((link.charge.take.policy, link.decision))
        if link.can_go_back():
            self.links.append(link)

    def pop_links(self) -> list[Link[C]]:
        links, self.links = self.links, []
        return links

    def pop_conditions(self, only: list[Link[C]] | None = None) -> list[tuple[Link[C], Callable[[int], Any]]]:
        """Return each `refund_if` that matters, only once. `only` restricts that to some links."""
        conditions = []
        for link in self.links:
            if only is not None and link not in only:
                continue
            refund_if, link.refund_if = link.refund_if, None
            if refund_if and link.charge.is_refundable(link.decision):
                conditions.append((link, refund_if))
        return conditions

    def abandon(self) -> None:
        """Give everything back in the background, because the request was interrupted before its handler."""
        for link in self.pop_links():
            link.client._host.spawn(link.give_back())

    def holders(self) -> list[Link[C]]:
        return [link for link in self.links if link.permit]

    def start_response(self, status: int, own: Mapping[str, str]) -> list[tuple[str, str]]:
        """Return the headers to add to `own`, whose names are in lower case. Only lists may be repeated."""
        length = "0" if self._method == "HEAD" or status in (204, 304) else str(own.get("content-length"))
        self.unsent = int(length) if length.isdecimal() else math.inf
        ours = merged(self._decided).items()
        return [(name, value) for name, value in ours if name.startswith("RateLimit") or name.lower() not in own]


class Middleware[A, C: (Client, AsyncClient), R]:  # A is the application, and R is a request
    """Turns a request into a take, and a failure into a response."""

    def __init__(
        self,
        app: A,
        client: C,
        policy: str | Callable[[R], Any],
        *,
        key: Callable[[R], Any] | None = None,
        cost: Callable[[R], Any] | None = None,
        also: Callable[[R], Any] | None = None,
        priority: Callable[[R], Any] | None = None,
        on_denied: Callable[[Decision, R], Any] | None = None,
        refund_if: Callable[[int, R], Any] | None = None,
        permit: bool = False,
    ) -> None:
        """Wrap an application. Several middlewares on one request coordinate. With ASGI, each callback may be async.

        Args:
            policy: The name of the policy, or a function that returns it for a request.
            key: Returns a request's key: text, bytes, an integer, a UUID or an ObjectId. A request without a key is
                charged to the client's address as an anonymous take. It is rejected if the policy has `keep` but no
                `anonymous` section, or if the address belongs to a proxy that the server doesn't trust.
            cost: Returns a request's cost; 0 exempts it. The default is 1.
            also: Returns additional budgets to check and charge, as (policy, key) pairs.
            priority: Returns whether a request may use the headroom that its limits reserve for priority traffic.
            on_denied: Returns the application that responds to a denied request, such as a Starlette or Flask response.
            refund_if: Returns whether to refund a request, given its response status. A caller who disconnects is not
                refunded.
            permit: Hold a permit from the policy's concurrency limit until the handler and the response have finished.
        """
        if refund_if and _takes_request_first(refund_if):
            raise TypeError("refund_if receives the status first; write refund_if=lambda status, request: ...")
        self._app, self._policy, self._cost = app, policy, cost
        self._client: C = client
        functions = {"also": also, "priority": priority, "key": key, "policy": policy if callable(policy) else None}
        self._functions = {name: function for name, function in functions.items() if function}
        self._on_denied, self._refund_if, self._permit = on_denied, refund_if, permit
        self._quiet_until: dict[int, float] = {}  # by status
        self._warned = False
        self._fallbacks: dict[str, tuple[int, str | None]] = {}  # by policy: its revision, and why it needs a key

    def _charge_for(self, peer: str, forwarded_for: str, cost: Any, values: Mapping[str, Any]) -> Charge:
        """`values` has the result of each of `_functions`. Only what a sender can cause gets status 400."""
        if _wire.is_number(cost) and not 0 <= cost <= _wire.MAX_COST:
            raise Rejection(400, BAD_INPUT)
        policy, key = values.get("policy", self._policy), _key(values.get("key"))
        also = values.get("also")
        if isinstance(also, Iterable):
            also = [_budget(each) for each in also]
        take = Take(policy, key, cost=cost, also=also, priority=values.get("priority", False))
        if not key:
            take.key, take.anonymous = self._sender(peer, forwarded_for, policy), True
        return Charge(take, needs_receipt=self._refund_if is None)

    def _sender(self, peer: str, forwarded_for: str, policy: str) -> str:
        if is_untrusted_proxy(peer, forwarded_for):
            raise self._rejection_for(NotAppliedError("untrusted-proxy", UNTRUSTED_PROXY.format(peer)))
        key = client_address(peer, forwarded_for)
        if not key and not self._warned:
            self._warned = True
            log.warning(
                "a request has no key, and %.80r is not an IP address, so all such requests share the key %r of "
                "policy %r; behind a proxy, have the proxy set X-Forwarded-For",
                peer,
                UNKNOWN_SENDER,
                policy,
            )
        return key or UNKNOWN_SENDER

    def _may_bill_address(self, link: Link[C]) -> bool:
        """Return whether the key function has found nothing, and the address may have been billed instead."""
        is_fallback = "key" in self._functions and link.charge.take.anonymous
        if not (is_fallback and link.can_go_back()):
            return False
        own = link.decision._own
        if not own or own["source"] in UNCOUNTED or own["policy"].endswith(":anonymous"):
            return False
        return bool(link.decision.receipt or link.permit)

    def _check_fallback(self, link: Link[C]) -> Flow:
        """Reject the request if its policy bills customers and has no limits for anonymous requests."""
        take, revision = link.charge.take, (link.decision._own or {}).get("policy_revision", 0)
        checked, reason = self._fallbacks.get(take.policy, (None, None))
        if checked != revision:
            body = _wire.bucket(take.policy, take.key, anonymous=True) | {"fallback": True}
            yield (call := Call("/v1/explain", body, _wire.nothing, follow_up=True))
            if call.error and call.error.code != "key-required":
                return
            reason = call.error.detail if call.error else None
            self._fallbacks[take.policy] = revision, reason
        if reason:
            raise self._rejection_for(NotAppliedError("key-required", reason))

    def _take(self, charge: Charge) -> Any:
        """Return the decision, or with ASGI, an awaitable."""
        take = charge.take
        if self._refund_if:  # an interrupted `take` would refund only what has a receipt
            host = self._client._host
            return host.call(host.calls.take(take, headers=True, charge=charge))
        options = {name: getattr(take, name) for name in ("cost", "anonymous", "also", "priority")}
        return self._client.take(take.policy, take.key, headers=True, **options)

    def _refund_later(self, error: RlstoreError) -> None:
        """Refund the take of a rejected request, in case the cluster applies it after its timeout."""
        host = getattr(self._client, "_host", None)
        if not isinstance(host, Host) or error not in host.calls.unknown_takes:
            return
        take, body, sent = host.calls.unknown_takes.pop(error)

        def undo(decision: Decision, replayed_at: float) -> None:
            counts_attempts = decision.duplicate and self._refund_if is None
            charge = Charge(take, needs_receipt=counts_attempts, sent=sent if decision.duplicate else replayed_at)
            host.spawn(host.keep_refunding(charge.refund(host.calls.refund, decision)))

        if not (take.request_id or take.overdraw):  # a subclass of the client may add them
            host.replay(Call(None, body, _wire.decision), undo)

    def _link(self, charge: Charge, decision: Decision, permit: Permit | AsyncPermit | None, request: R) -> Link[C]:
        charge.needs_receipt &= permit is None  # a permit never has one, but may be billed
        refund_if = self._refund_if
        condition = (lambda status: refund_if(status, request)) if refund_if else None
        return Link(self._client, charge, decision, permit, condition)

    def _takes_instead(self, error: NotAppliedError) -> bool:
        """Return whether to make a take after a permit has failed, because the key may have no concurrency limit."""
        return error.code == "invalid-request" or (
            error.unavailable and self._client._host.calls.rules.follows_policies
        )

    def _retries_permit(self, error: NotAppliedError) -> bool:
        """Return whether the cluster has recovered between a failed permit and the take that replaced it."""
        return self._permit and error.code == "permit-required"

    def _rejection_for(self, error: Rejection | WrongType | RlstoreError) -> Rejection:
        if isinstance(error, Rejection):
            return error
        rejection, cause = Rejection(500, "Rate limiting is misconfigured"), str(error)
        if not isinstance(error, RlstoreError):
            cause = repr(error)
        elif error.unavailable or error.code in ("too-many-requests", "closed"):
            rejection = Rejection(503, "Rate limiting is unavailable; retry later", {"Retry-After": "1"})
        elif error.code in ("cost-exceeds-burst", "key-required"):
            rejection = Rejection(400, BAD_INPUT)
        elif error.code == "permit-required":
            cause = "permit-required: the policy has a concurrency limit; pass permit=True to the middleware"
        now = time.monotonic()
        if now >= self._quiet_until.get(rejection.status, 0.0):  # an outage must not flood the log
            self._quiet_until[rejection.status] = now + 1
            trace = None if isinstance(error, RlstoreError) else error
            log.error("rejecting requests because a take of policy %r failed: %s", self._policy, cause, exc_info=trace)
        return rejection


def checked_response(response: Any) -> Any:
    if hasattr(response, "content") and not callable(response):  # Django's responses are no applications
        rejection = Rejection(response.status_code, "")
        rejection.body, rejection.headers = response.content, dict(response.items())
        raise rejection
    if not callable(response):
        raise WrongType(
            f"on_denied must return an application, or a framework's response, not {type(response).__name__}"
        )
    return response


def _takes_request_first(function: Callable[..., Any]) -> bool:
    """With swapped parameters, a condition such as `status != 401` would refund every request."""
    if not inspect.isfunction(function):
        return False
    # Evaluating the annotations would fail for types that are imported only under TYPE_CHECKING.
    names = list(inspect.signature(function, annotation_format=Format.STRING).parameters)
    return bool(names) and names[0] in ("request", "req", "scope", "environ")


def _key(value: object) -> str:
    """Return an id as a key, or "" if there is none."""
    if value is None or value is False:
        return ""
    is_object_id = any(kind.__name__ == "ObjectId" for kind in type(value).__mro__)
    if isinstance(value, bytes | bytearray | memoryview):
        text = bytes(value).decode(errors="surrogateescape")
        value = value.hex() if _NOT_IN_KEYS.search(text) else text  # a binary id is the same key as in Node.js
    elif isinstance(value, int) and value is not True:
        value = str(int(value))
    elif isinstance(value, UUID) or is_object_id:
        value = str(value)
    if not isinstance(value, str):
        raise WrongType(f"a key must be text, bytes, an integer, a UUID or an ObjectId, not {type(value).__name__}")
    if _NOT_IN_KEYS.search(value) or len(value.encode()) > _wire.MAX_KEY:
        raise Rejection(400, BAD_INPUT)
    return value


def _budget(budget: Any) -> Any:
    match budget:
        case (policy, key) | {"policy": policy, "key": key}:
            return policy, _key(key)
    return budget  # the client says what is wrong with it
