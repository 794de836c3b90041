"""What the ASGI and WSGI middleware share."""

import json
import logging
import math
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Generic, TypeVar

from ._errors import RlstoreError
from ._keys import address_key
from ._types import Also, Decision, Take

A = TypeVar("A")  # the application
C = TypeVar("C")  # the client
R = TypeVar("R")  # a request

UNKNOWN_SENDER = "unknown"  # the key of all requests that have neither a key nor an address

log = logging.getLogger("rlstore")


class Refusal(Exception):
    """The response to a request that must not reach the application. It names no key and no policy."""

    def __init__(self, status: int, title: str, headers: dict[str, str] | None = None, **fields: str) -> None:
        self.status = HTTPStatus(status)
        self.body = json.dumps({**fields, "title": title, "status": status}).encode()
        self.headers = {
            **(headers or {}),
            "Content-Type": "application/problem+json",
            "Content-Length": str(len(self.body)),
            "Cache-Control": "no-store",
        }


class Middleware(Generic[A, C, R]):
    """Turns a request into a take, and the result into a verdict."""

    def __init__(
        self,
        app: A,
        client: C,
        policy: str,
        *,
        key: Callable[[R], str | None] | None = None,
        cost: Callable[[R], int] | None = None,
        also: Callable[[R], Also] | None = None,
        priority: Callable[[R], bool] | None = None,
    ) -> None:
        """Wrap an application.

        Args:
            key: Returns a request's key. Without a key, the client's address is charged, as an anonymous take.
            cost: Returns a request's cost; 0 exempts it. The default is 1.
            also: Returns further budgets that a request must fit, as pairs of a policy and a key.
            priority: Returns whether a request may use the headroom of its limits.
        """
        self._app, self._client, self._policy, self._key, self._cost = app, client, policy, key, cost
        self._also, self._priority = also, priority
        self._quiet_until = 0.0
        self._warned = False

    def _take_for(self, request: R, address: str | None) -> Take | None:
        """Return the take for a request, or None if the request is free."""
        cost = self._cost(request) if self._cost else 1
        if cost == 0:
            return None
        also = self._also(request) if self._also else None
        priority = self._priority(request) if self._priority else False
        if self._key and (key := self._key(request)):
            return Take(self._policy, key, cost=cost, also=also, priority=priority)
        key = address_key(address)
        if not key and not self._warned:
            self._warned = True
            log.warning(
                "a request has no key, and %.80r is no IP address, so all such requests share the key %r of policy %r; "
                "behind a proxy, let the server or a middleware set the client's address",
                address,
                UNKNOWN_SENDER,
                self._policy,
            )
        return Take(self._policy, key or UNKNOWN_SENDER, cost=cost, also=also, priority=priority, anonymous=True)

    def _admit(self, decision: Decision) -> dict[str, str]:
        """Return the headers for the application's response, or raise a Refusal."""
        headers = dict(decision.headers)
        if decision.allowed:
            return headers
        headers.setdefault("Retry-After", str(max(1, math.ceil(decision.retry_after))))  # older nodes send no headers
        raise Refusal(
            429, "Quota exceeded", headers, type="https://iana.org/assignments/http-problem-types#quota-exceeded"
        )

    def _refusal_for(self, error: RlstoreError) -> Refusal:
        if (now := time.monotonic()) >= self._quiet_until:  # an outage must not flood the log
            self._quiet_until = now + 1
            log.error("refusing requests because a take of policy %r failed: %s", self._policy, error)
        if error.unavailable or error.code in ("too-many-requests", "closed"):
            return Refusal(503, "Rate limiting is unavailable; retry later", {"Retry-After": "1"})
        if error.code in ("invalid-request", "cost-exceeds-burst"):
            return Refusal(400, "The request has an invalid rate limit key or cost")
        return Refusal(500, "Rate limiting is misconfigured")
