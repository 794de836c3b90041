"""Middleware for WSGI applications, such as Flask and Django."""

import functools
import inspect
import socket
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from http.client import responses
from typing import Any

from ._charge import Charge
from ._client import AsyncClient, Client
from ._core import Flow
from ._errors import DeniedError, NotAppliedError, RlstoreError
from ._middleware.chain import (
    CHAIN,
    MAX_DELAY,
    PERMIT_TTL,
    Chain,
    Link,
    Middleware,
    Rejection,
    WrongType,
    caller_left,
    checked_response,
    log,
    quota_exceeded,
)
from ._scopes import Permit
from ._types import Decision

__all__ = ["RateLimitMiddleware", "header"]

Environ = dict[str, Any]
StartResponse = Callable[..., Any]
App = Callable[[Environ, StartResponse], Iterable[bytes]]

TAIL = 16 << 10  # bytes at the end of a response that wait until its permits are released
_NEEDS_CLIENT = "the WSGI middleware and the Flask decorator need an rlstore.Client, not an AsyncClient"


def header(environ: Environ, name: str) -> bytes | None:
    """Return the value of a request header as it was sent, or None. The server joins repeated headers."""
    value: str | None = environ.get("HTTP_" + name.upper().replace("-", "_"))
    return None if value is None else value.encode("latin-1").strip()


class RateLimitMiddleware(Middleware[App, Client, Environ]):
    """Charges each request and adds the rate-limit headers to the response. The client's address is REMOTE_ADDR."""

    def __call__(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        if _chain_of(environ):
            return self._limited(environ, start_response)
        return _Chain(environ, start_response).serve(self._limited)

    def _limited(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        rejection = self._admit(environ, environ)
        return (self._app if rejection is None else rejection)(environ, start_response)

    def _admit(self, environ: Environ, request: Any) -> App | None:
        """Return what answers instead of the application, if anything. `request` goes to the callbacks."""
        chain: _Chain = environ[CHAIN]
        peer = environ.get("REMOTE_ADDR") or ""
        try:
            cost = _plain(self._cost(request)) if self._cost else 1
            if cost == 0:
                return None
            values = {name: _plain(function(request)) for name, function in self._functions.items()}
            charge = self._charge_for(peer, environ.get("HTTP_X_FORWARDED_FOR", ""), cost, values)
            try:
                decision, permit = self._decide(charge)
            except RlstoreError as error:
                self._refund_later(error)
                raise (caller_left() if chain.is_abandoned() else self._rejection_for(error)) from error
            link = self._link(charge, decision, permit, request)
            chain.add(link)
            if decision.allowed:
                if self._may_bill_address(link):
                    self._client._host.follow(self._check_fallback(link))
                if chain.is_abandoned():
                    raise caller_left()
                return None
            chain.give_back()
            if self._on_denied is None:
                raise quota_exceeded()
            response: App = checked_response(_plain(self._on_denied(decision, request)))
            return response
        except Exception as error:
            chain.give_back()
            if not isinstance(error, Rejection | WrongType):
                raise
            return functools.partial(_refuse, self._rejection_for(error))
        except BaseException:  # such as gevent.Timeout
            chain.abandon()
            raise

    def _decide(self, charge: Charge) -> tuple[Decision, Permit | None]:
        try:
            return self._acquire_or_take(charge)
        except NotAppliedError as error:
            if not self._retries_permit(error):
                raise
        return self._acquire_or_take(charge)

    def _acquire_or_take(self, charge: Charge) -> tuple[Decision, Permit | None]:
        if self._permit:
            if isinstance(self._client, AsyncClient):
                raise TypeError(_NEEDS_CLIENT)
            permit = Permit(self._client, charge.take, PERMIT_TTL, headers=True)
            try:
                return permit.__enter__().decision, permit
            except DeniedError as denied:
                return denied.decision, None
            except NotAppliedError as error:
                if not self._takes_instead(error):
                    raise
        decision = self._take(charge)
        if inspect.iscoroutine(decision):  # not checked earlier, because a subclass or a mock of AsyncClient may block
            decision.close()
            raise TypeError(_NEEDS_CLIENT)
        return decision, None


class _Chain(Chain[Client]):
    """It is also the response's body, if a refund or a permit depends on that."""

    def __init__(self, environ: Environ, start_response: StartResponse) -> None:
        super().__init__(environ.get("REQUEST_METHOD"), environ.get("PATH_INFO", ""))
        self._environ, self._start_response = environ, start_response
        self._status = 0
        self._body: Iterable[bytes] = ()

    def is_abandoned(self) -> bool:
        """Return whether the caller has left before the handler, and something can go back."""
        return bool(self.links) and _has_left(self._environ)

    def serve(self, app: App) -> Iterable[bytes]:
        self._environ[CHAIN] = self
        try:
            self._body = app(self._environ, self._start)
        except BaseException as error:
            self.abort(error)
            raise
        if self._status and not self._needs_body():
            return self._body  # so the server can still see its length, or that it is a file
        return self

    def abort(self, error: BaseException | None) -> None:
        """End a request that has no response."""
        try:
            if isinstance(error, Exception):
                self._count(500)
        finally:
            self.close()

    def _needs_body(self) -> bool:
        return any(link.permit or link.refund_if for link in self.links)

    def _begin(self, status: int, own: list[tuple[str, str]]) -> list[tuple[str, str]]:
        """Return the headers to add to the response."""
        self._environ.pop(CHAIN, None)
        self._status = status
        return self.start_response(status, {name.lower(): value for name, value in own})

    def _start(self, status: str, own: list[tuple[str, str]], exc_info: Any = None) -> Callable[[bytes], Any]:
        ours = self._begin(int(status[:3]), own)
        write = self._start_response(status, [*own, *ours], exc_info)

        def count_and_write(data: bytes) -> Any:
            self._count(self._status)
            return write(data)

        return count_and_write

    def __iter__(self) -> Iterator[bytes]:
        """The status is final only with the first part of the body, because an error can still replace it."""
        tail = b""
        try:
            for part in self._body:
                if self._status:
                    self._count(self._status)
                self.unsent -= len(part)
                if self.unsent > 0 or not self.holders():
                    yield part
                    continue
                rest = tail + part
                tail = rest[-TAIL:]
                if len(rest) > TAIL:
                    yield rest[:-TAIL]
        except Exception:
            self._count(500)
            self._release()
            if tail:
                yield tail
            raise
        self._count(self._status or 500)
        self._release()
        if tail:
            yield tail

    def close(self) -> None:
        self._environ.pop(CHAIN, None)
        try:
            getattr(self._body, "close", lambda: None)()
        finally:
            self._release()

    def _count(self, status: int, only: list[Link[Client]] | None = None) -> None:
        """Make the refunds that the response's status earns."""
        links = []
        for link, refund_if in self.pop_conditions(only):
            try:
                if _plain(refund_if(status)):
                    links.append(link)
            except Exception:
                log.exception("refund_if failed, so a take of policy %r stays charged", link.charge.take.policy)
        if links and not _has_left(self._environ):
            _run(Link.refund, links)

    def _release(self) -> None:
        _run(Link.release, self.holders())

    def give_back(self) -> None:
        _run(Link.give_back, self.pop_links())


def _chain_of(environ: Environ) -> _Chain | None:
    """Return the chain of the request's earlier limits, if it has any."""
    chain: _Chain | None = environ.get(CHAIN)
    return chain if chain and chain.is_for(environ.get("REQUEST_METHOD"), environ.get("PATH_INFO", "")) else None


def _run(flow: Callable[[Link[Client]], Flow], links: list[Link[Client]]) -> None:
    """The flows go on even if the thread is interrupted. The first usually needs no thread of its own."""
    if not links:
        return
    deadline = time.monotonic() + MAX_DELAY
    threads = [link.client._host.spawn(flow(link)) for link in links[1:]]
    links[0].client._host.hurry(flow(links[0]), deadline)
    for thread in threads:
        if thread.is_alive():
            thread.join(max(deadline - time.monotonic(), 0))


def _has_left(environ: Environ) -> bool:
    """WSGI doesn't tell whether the caller has hung up, but gunicorn, uWSGI and Werkzeug's server let one look."""
    if "uwsgi.version" in environ and (uwsgi := sys.modules.get("uwsgi")):
        with socket.fromfd(uwsgi.connection_fd(), socket.AF_INET, socket.SOCK_STREAM) as copy:
            copy.settimeout(0)  # that also applies to the original, which uWSGI needs to be non-blocking
            return _is_closed(copy)
    connection: socket.socket | None = environ.get("gunicorn.socket") or environ.get("werkzeug.socket")
    return connection is not None and _is_closed(connection)


def _is_closed(connection: socket.socket) -> bool:
    timeout = connection.gettimeout()
    connection.settimeout(0)
    try:
        return not connection.recv(1, socket.MSG_PEEK)
    except (OSError, ValueError) as error:  # there is nothing to read, or TLS allows no look
        return isinstance(error, ConnectionError)
    finally:
        connection.settimeout(timeout)


def _plain(value: Any) -> Any:
    if inspect.iscoroutine(value):
        value.close()
        raise WrongType(f"{value.__qualname__} is async, but WSGI can't await it; use a plain function")
    return value


def _refuse(rejection: Rejection, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
    phrase = responses.get(rejection.status, "Client Closed Request")
    start_response(f"{rejection.status} {phrase}", list(rejection.headers.items()))
    return [] if environ["REQUEST_METHOD"] == "HEAD" else [rejection.body]
