"""What both clients share: their settings, and the call behind each method."""

import asyncio
import ipaddress
import os
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any, Literal, TypeVar
from urllib.parse import urlencode

import httpx

from . import _wire
from ._engine import BATCH, Call, Engine
from ._errors import NotAppliedError, RlstoreError
from ._nodes import Config
from ._types import Decision, Refund, Take, UsageList

T = TypeVar("T")

MAX_TIMEOUT = 240.0  # seconds; a shard forgets a request id after five minutes, and would charge a retry again
DISPOSABLE = "disposable:"  # a take with such an id may be decided by a lease or a soft bucket
DISPOSABLE_TIMEOUT = 20.0  # seconds; a busy shard forgets such an id after 30


class BaseClient(ABC):
    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        token: str | None = None,
        ca: str | os.PathLike[str] | ssl.SSLContext | None = None,
        timeout: float = 5.0,
        on_unavailable: Literal["closed", "open"] = "closed",
        plain_token: bool = False,
    ) -> None:
        """Create a client. It connects on its first call.

        Args:
            endpoints: The URLs of the nodes, as a list or separated by commas.
            token: An access token with the role take.
            ca: The path of the cluster's CA certificate, or a TLS context. By default, the system's CAs are trusted.
            timeout: The seconds that a call may take, with all its retries.
            on_unavailable: Whether takes, reservations and permits raise an error ("closed") or are
                allowed ("open") if the cluster is unavailable.
            plain_token: Also send the token to other machines without TLS.
        """
        urls = [_endpoint(url) for url in (endpoints.split(",") if isinstance(endpoints, str) else endpoints)]
        if not urls:
            raise ValueError('endpoints is empty; pass the URLs of the nodes, such as ["http://127.0.0.1:8101"]')
        if not 0 < timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout is {timeout}; it must be above 0 and at most {MAX_TIMEOUT:g} seconds")
        if on_unavailable not in ("closed", "open"):
            raise ValueError(f'on_unavailable is {on_unavailable!r}; it must be "closed" or "open"')
        headers = {"Content-Type": "application/json", "User-Agent": "rlstore-python"}
        if token := (token or "").strip():
            if not (token.isascii() and token.isprintable()):
                raise ValueError("token must be one line of ASCII")
            if not plain_token and not all(map(_private, urls)):
                raise ValueError("the token would be sent unencrypted; use https, or set plain_token")
            headers["Authorization"] = f"Bearer {token}"
        tls = ca if isinstance(ca, ssl.SSLContext) else ssl.create_default_context(cafile=ca and os.fspath(ca))
        self._config = Config([str(url).rstrip("/") for url in urls], headers, tls, timeout)
        self._fails_open = on_unavailable == "open"
        self._engines: dict[asyncio.AbstractEventLoop, Engine] = {}
        self._closed = False

    @abstractmethod
    def _loop(self) -> asyncio.AbstractEventLoop: ...

    def _engine(self) -> Engine:
        """Return the engine of the current loop. A forked child has a new loop, and so its own connections and ids."""
        loop = self._loop()
        if engine := self._engines.get(loop):
            return engine
        for old in list(self._engines):
            if old.is_closed():
                self._engines.pop(old, None)
        return self._engines.setdefault(loop, Engine(self._config, loop))

    def _submit(self, *calls: Call[Any]) -> None:
        now, timeout = time.monotonic(), self._config.timeout
        for call in calls:
            if self._closed and not call.follow_up:
                raise NotAppliedError("closed", "the client is closed; create a new one")
            disposable = call.body.get("request_id", "").startswith(DISPOSABLE)
            call.deadline = now + (min(timeout, DISPOSABLE_TIMEOUT) if disposable else timeout)
        self._engine().submit(calls)

    def _charge(self, take: Take, id_prefix: str = "") -> _wire.Json:
        return _wire.charge(take, id_prefix + self._engine().request_id())

    def _if_open(self, result: Callable[[], T]) -> Callable[[], T] | None:
        return result if self._fails_open else None

    def _take_call(self, take: Take, headers: bool = False) -> Call[Decision]:
        return Call(None, self._charge(take, DISPOSABLE), _wire.decision, self._if_open(_wire.open_decision), headers)

    def _take_calls(self, takes: Iterable[Take]) -> list[Call[Decision] | RlstoreError]:
        calls: list[Call[Decision] | RlstoreError] = []
        for take in takes:
            try:
                calls.append(self._take_call(take))
            except RlstoreError as error:
                calls.append(error)
        return calls

    def _atomic_call(self, takes: Iterable[Take]) -> Call[list[Decision]]:
        requests = [self._charge(take) for take in takes]
        fail_open = self._if_open(lambda: [_wire.open_decision() for _ in requests])
        return Call(BATCH, {"atomic": True, "requests": requests}, _wire.decisions, fail_open)

    def _usage_call(self, **filters: str | int | None) -> Call[UsageList]:
        query = urlencode({name: value for name, value in filters.items() if value is not None})
        return Call(f"/v1/usage?{query}", {}, _wire.usage_list, listing=True)

    def _refund_call(self, take: Take, cost: int | None, receipt: str | None) -> Call[Refund] | None:
        """Return None if there is nothing to give back."""
        body = self._charge(take if cost is None else replace(take, cost=cost)) | _wire.undo(receipt, cost)
        return None if receipt == _wire.OPEN_RECEIPT else Call("/v1/refund", body, _wire.refund)


def _endpoint(text: str) -> httpx.URL:
    try:
        url = httpx.URL(text.strip())
        if url.scheme in ("http", "https") and url.host and not (url.userinfo or url.query or url.fragment):
            return url
    except httpx.InvalidURL:
        pass
    raise ValueError('each endpoint must be a URL without a user or a query, such as "http://127.0.0.1:8101"')


def _private(url: httpx.URL) -> bool:
    try:
        return url.scheme == "https" or url.host == "localhost" or ipaddress.ip_address(url.host).is_loopback
    except ValueError:
        return False
