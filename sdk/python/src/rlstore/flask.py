"""Per-route limits for Flask 2.3 or later. They are decorators, so they can run after authentication.

A view's result or exception passes through unchanged, because outer decorators and error handlers depend on it. The
final response and the end of the request are observed through Flask's signals. A rejection is raised, because an outer
decorator would marshal or cache a returned one.
"""

import contextvars
import copy
import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any, cast
from weakref import WeakSet

import flask
from werkzeug.exceptions import HTTPException
from werkzeug.routing import RoutingException
from werkzeug.wsgi import ClosingIterator

from ._client import Client
from ._middleware.chain import CHAIN, Link
from .wsgi import App, Environ, RateLimitMiddleware, _Chain, _chain_of, _plain

__all__ = ["rate_limit"]

View = Callable[..., Any]

_STATE = "_rlstore"  # an attribute of the request, because subrequests may share `g` or copy the environment

_decorated: WeakSet[View] = WeakSet()  # the functions below a decorator, which a route must not call directly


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
        # A function that its module already exports isn't being defined, and another application may route it as is.
        module = sys.modules.get(getattr(view, "__module__", ""))
        if getattr(module, getattr(view, "__name__", ""), None) is not view:
            _decorated.update(_layers(view))

        @functools.wraps(view)
        def limited(*args: Any, **kwargs: Any) -> Any:
            request = cast(Any, flask.request)._get_current_object()
            if not hasattr(request, _STATE):
                setattr(request, _STATE, _State(request.environ))
            state: _State = getattr(request, _STATE)
            state.running += 1
            try:
                rejection = limiter._admit(request.environ, request)
                if rejection is not None:
                    state.rejection = flask.make_response(rejection)
                    state.rejection.make_sequence()  # Flask reads the raised response, too
                    raise _Rejected(state.rejection)
                return flask.current_app.ensure_sync(view)(*args, **kwargs)
            finally:
                state.running -= 1

        return limited

    return decorate


def _layers(view: object) -> list[View]:
    """Return a function and the functions that it wraps."""
    return [view, *_layers(getattr(view, "__wrapped__", None))] if inspect.isfunction(view) else []


class _Rejected(HTTPException, RoutingException):
    """Carries a rejection. Flask's error handlers skip a RoutingException, but Flask-RESTX's handlers read its code."""

    def __init__(self, response: flask.Response) -> None:
        super().__init__(response.status, response)
        self.code = response.status_code

    def __reduce__(self) -> tuple[type[None], tuple[()]]:
        """Unpickle as None, which means a cache miss, because Flask-Caching 2.5 stores any HTTPException."""
        return type(None), ()


class _State:
    """What the decorators of one request share."""

    def __init__(self, environ: Environ) -> None:
        self.links: list[Link[Client]] = []  # those of decorators with refund_if
        self.running = 0  # the number of decorators that haven't returned
        self.rejection: flask.Response | None = None  # it is sent even if a catch-all handler has replaced it
        flask.after_this_request(lambda response: self.rejection or response)
        self.chain = _chain_of(environ) or _ViewChain(environ)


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
        self._context = cast(Any, flask.globals.request_ctx)._get_current_object()
        self._context.pop = self._pop

    def _pop(self, *args: Any, **kwargs: Any) -> None:
        """If a teardown function fails, Flask drops the response without closing it or sending a signal."""
        vars(self._context).pop("pop", None)
        try:
            self._context.pop(*args, **kwargs)
        except BaseException as error:
            self.abort(error)
            raise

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


@flask.request_started.connect
def _check_order(app: flask.Flask, **_: Any) -> None:
    """Fail a route that bypasses its decorator, unless the application also routes the decorated function."""
    view = app.view_functions.get(flask.request.endpoint or "")
    if not inspect.isfunction(view) or view not in _decorated:
        return
    if not any(view in _layers(other)[1:] for other in app.view_functions.values()):
        raise RuntimeError(f"@rate_limit is above the route of {view.__name__}, so it limits nothing; move it below")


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
