"""Per-route limits for Flask 2.3 or later. They are decorators, so they can run after authentication.

A view's result or exception passes through unchanged, because outer decorators and error handlers depend on it. The
final response and the end of the request are observed through Flask's signals.
"""

import contextvars
import copy
import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, cast

import flask
from werkzeug.wsgi import ClosingIterator

from ._client import Client
from ._middleware.chain import CHAIN, Link
from .wsgi import App, Environ, RateLimitMiddleware, _Chain, _chain_of, _plain

__all__ = ["rate_limit"]

View = Callable[..., Any]

_STATE = "_rlstore"  # an attribute of the request, because subrequests may share `g` or copy the environment


def rate_limit(client: Client, policy: str | Callable[[flask.Request], Any], **options: Any) -> Callable[[View], View]:
    """Return a decorator that limits a view. It coordinates with the request's other limits.

    Args:
        options: The options of `rlstore.wsgi.RateLimitMiddleware`. Callbacks receive the `flask.Request` and run in its
            context. `on_denied` may return anything that a view can.
    """
    if on_denied := options.get("on_denied"):
        options["on_denied"] = lambda decision, request: flask.make_response(_plain(on_denied(decision, request)))
    limiter = _Limiter(cast(App, None), client, cast(Any, policy), **options)

    def decorate(view: View) -> View:
        @functools.wraps(view)
        def limited(*args: Any, **kwargs: Any) -> Any:
            request = cast(Any, flask.request)._get_current_object()
            if not hasattr(request, _STATE):
                setattr(request, _STATE, _State(_chain_of(request.environ) or _ViewChain(request.environ)))
            state: _State = getattr(request, _STATE)
            state.running += 1
            try:
                rejection = limiter._admit(request.environ, request)
                if rejection is not None:
                    return flask.make_response(rejection)
                return flask.current_app.ensure_sync(view)(*args, **kwargs)
            finally:
                state.running -= 1

        return limited

    return decorate


@dataclass
class _State:
    """What the decorators of one request share."""

    chain: _Chain
    links: list[Link[Client]] = field(default_factory=list)  # those of decorators with refund_if
    running: int = 0  # the number of decorators that haven't returned


class _Limiter(RateLimitMiddleware):
    def _link(self, charge: Any, decision: Any, permit: Any, request: Any) -> Link[Client]:
        link = super()._link(charge, decision, permit, request)
        if refund_if := link.refund_if:
            context = contextvars.copy_context()  # a stream's status is final only after Flask has left it
            link.refund_if = lambda status: context.run(refund_if, status)
            getattr(request, _STATE).links.append(link)
        return link


class _ViewChain(_Chain):
    """The chain of a request without a middleware. It copies the response instead of calling start_response."""

    def __init__(self, environ: Environ) -> None:
        super().__init__(environ, cast(Any, None))
        environ[CHAIN] = self
        self._copy: flask.Response | None = None
        flask.after_this_request(self._with_headers)  # it runs before the after_request functions

    def _with_headers(self, response: flask.Response) -> flask.Response:
        """Return a copy, because the application may reuse its response for other requests."""
        self._copy = copy.copy(response)
        self._copy.headers = response.headers.copy()
        self._copy.headers.extend(self._begin(response.status_code, list(response.headers)))
        return self._copy

    def finish(self, response: flask.Response) -> None:
        self._begin(response.status_code, list(response.headers))  # after_request may change the status and length
        may_be_reused = response is not self._copy and response.is_sequence
        if self.unsent == 0 or may_be_reused:  # Flask may never read an empty body, as for HEAD
            self._count(response.status_code)
            self._release()
        if self._needs_body():
            self._body = ClosingIterator(response.iter_encoded(), getattr(response.response, "close", None))
            response.response = self


@flask.request_finished.connect
def _on_response(app: flask.Flask, response: flask.Response, **_: Any) -> None:
    state: _State | None = vars(flask.request).pop(_STATE, None)
    if state is None:
        return
    may_still_fail = response.is_streamed and response.status_code < 400
    if not may_still_fail:  # call refund_if before the teardown closes what it may need, such as a database session
        state.chain._count(response.status_code, state.links)
    if isinstance(state.chain, _ViewChain):
        state.chain.finish(response)


@flask.request_tearing_down.connect
def _on_teardown(app: flask.Flask, exc: BaseException | None = None, **_: Any) -> None:
    """End a request without a response, as with PROPAGATE_EXCEPTIONS."""
    state: _State | None = getattr(flask.request, _STATE, None)
    if state is None or state.running:  # a thread of the view may have used copy_current_request_context
        return
    if isinstance(state.chain, _ViewChain):
        state.chain.abort(exc)
