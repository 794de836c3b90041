"""Single HTTP requests to the nodes, and the choice of the node."""

import asyncio
import json
import random
import ssl
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import httpx

from ._wire import Json

AVOID = 5.0  # seconds for which a node that didn't answer is the last choice
CONNECTIONS = 32  # httpx slows down with larger pools


@dataclass(frozen=True)
class Config:
    endpoints: Sequence[str]
    headers: Mapping[str, str] = field(repr=False)  # has the token
    tls: ssl.SSLContext
    timeout: float


class Problem(Exception):
    """An attempt failed. A later one may still succeed."""

    def __init__(self, code: str, detail: str, *, retryable: bool, unknown: bool) -> None:
        self.code, self.detail, self.retryable, self.unknown = code, detail, retryable, unknown

    @classmethod
    def parse(cls, doc: Json) -> "Problem":
        detail = doc.get("detail") or doc["title"]
        return cls(doc["code"], detail, retryable=doc["retryable"], unknown=doc["outcome"] != "not_applied")


class Nodes:
    """Sends all requests to one node until it fails, and then moves on to the next."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._order = random.sample(config.endpoints, len(config.endpoints))  # spreads processes over the nodes
        self._avoid_until = dict.fromkeys(self._order, 0.0)
        # Unlike httpx.AsyncClient, a bare transport ignores proxy variables and doesn't log each request.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=CONNECTIONS)
        self._transport = httpx.AsyncHTTPTransport(verify=config.tls, limits=limits)

    def pick(self) -> str:
        now = time.monotonic()
        return min(self._order, key=lambda node: max(self._avoid_until[node], now))

    def demote(self, node: str) -> None:
        self._order.remove(node)
        self._order.append(node)

    async def send(self, node: str, method: str, path: str, body: Json, seconds: float, limit_headers: bool) -> Json:
        """Return the node's answer, or raise a Problem."""
        headers = {**self._config.headers, "X-Rlstore-Timeout": f"{max(1, int(seconds * 1000))}ms"}
        if limit_headers:
            headers["X-Rlstore-Headers"] = "true"
        layers: set[str] = set()  # that have seen the request: "connection", and then "http11"

        async def trace(event: str, _: object) -> None:
            layers.add(event.partition(".")[0])

        request = httpx.Request(
            method,
            node + path,
            headers=headers,
            content=json.dumps(body, separators=(",", ":"), ensure_ascii=False).encode() if body else b"",
            extensions={"trace": trace},
        )
        try:
            response = await asyncio.wait_for(self._exchange(request), seconds)
        except (httpx.HTTPError, OSError, asyncio.TimeoutError) as error:
            self._avoid_until[node] = time.monotonic() + AVOID
            raise _unanswered(node, error, sent=layers != {"connection"}) from error
        self._avoid_until[node] = 0.0
        return _parse(node, response)

    async def _exchange(self, request: httpx.Request) -> httpx.Response:
        response = await self._transport.handle_async_request(request)
        try:
            await response.aread()
        finally:
            await response.aclose()
        return response

    async def disconnect(self) -> None:
        """Close all connections. A later request opens a new one."""
        await self._transport.aclose()


def _unanswered(node: str, error: BaseException, sent: bool) -> Problem:
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            detail = f"cannot verify the certificate of {node}: {cause}; pass the cluster's CA as ca"
            return Problem("tls", detail, retryable=False, unknown=False)
        cause = cause.__cause__ or cause.__context__
    return Problem("unavailable", f"{node} did not answer: {error!r}", retryable=True, unknown=sent)


def _parse(node: str, response: httpx.Response) -> Json:
    status = response.status_code
    try:
        doc: Json = json.loads(response.content)
        if status == 200:
            return doc
        problem = Problem.parse(doc)
    except (ValueError, LookupError, AttributeError):
        gateway = status in (502, 503, 504)
        problem = Problem(
            "unavailable" if gateway else "bad-response",
            f"the answer from {node} has status {status} and is not from rlstore; check the endpoint and its scheme",
            retryable=gateway,
            unknown=not 300 <= status < 500,
        )
    raise problem
