"""The decorator for Flask."""

import contextlib
import functools
import io
import subprocess
import sys
import threading
from types import SimpleNamespace

import flask
import flask_caching
import flask_restx
import pytest
from werkzeug.exceptions import HTTPException, NotFound

import rlstore
from rlstore.flask import rate_limit
from rlstore.wsgi import RateLimitMiddleware

BILLED = {"algorithm": "fixed_window", "rate": 100, "per": "month", "keep": 1}
ONE_AT_A_TIME = {"algorithm": "concurrency", "max": 1}


def user(_):
    return flask.g.user.id


@pytest.fixture
def limit(client):
    """Return a decorator that limits a view by its user."""
    return functools.partial(rate_limit, client, key=user)


@pytest.fixture(params=["alone", "in a site"])
def app(request, client, policy):
    app = flask.Flask(__name__)
    app.before_request(lambda: setattr(flask.g, "user", SimpleNamespace(id=flask.request.args.get("user", "ann"))))
    app.site = policy(BILLED) if request.param == "in a site" else None
    if app.site:
        app.wsgi_app = RateLimitMiddleware(app.wsgi_app, client, app.site, key=lambda _: "k")
    return app


def statuses(app, paths, method="GET"):
    return [app.test_client().open(path, method=method, buffered=True).status_code for path in paths]


@pytest.mark.parametrize("is_async", [False, True])
def test_each_user_is_limited_and_denials_are_not_billed(app, client, policy, limit, is_async):
    async def in_a_loop(word):
        return {"word": word}

    view = in_a_loop if is_async else lambda word: {"word": word}
    app.get("/<word>")(limit(policy(2))(view))
    responses = [app.test_client().get(f"/a?user={name}") for name in "1112"]
    assert [response.status_code for response in responses] == [200, 200, 429, 200]
    assert responses[0].json == {"word": "a"} and "r=1" in responses[0].headers["RateLimit"]
    assert responses[2].json["title"] == "Quota exceeded" and "Retry-After" in responses[2].headers
    assert not app.site or client.peek(app.site, "k").used == 3


def test_decorators_can_be_stacked(app, client, policy, limit):
    billed = policy(BILLED, ONE_AT_A_TIME)
    app.get("/")(limit(billed, permit=True)(limit(policy(2))(lambda: "hello")))
    first = app.test_client().get("/", buffered=True)
    listed = ",".join(first.headers.getlist("RateLimit"))
    assert (first.text, "r=99" in listed, "r=1;" in listed) == ("hello", True, True)
    assert statuses(app, "//") == [200, 429]
    assert [each.used for each in client.peek(billed, "ann").limits] == [2, 0]


@pytest.mark.parametrize(("error", "status"), [(NotFound(), 404), (PermissionError(), 403), (ValueError(), 500)])
def test_a_view_keeps_its_error_handlers(app, client, policy, limit, error, status):
    billed = policy(BILLED)
    app.register_error_handler(PermissionError, lambda _: ("forbidden", 403))

    @app.get("/")
    @limit(billed, refund_if=lambda status, _: status >= 500)
    def fail():
        raise error

    assert statuses(app, "/") == [status]
    assert client.peek(billed, "ann").used == (0 if status == 500 else 1)


@pytest.mark.parametrize("place", ["g", "environ"])
@pytest.mark.parametrize("ending", ["redirect", "abort", "stream"])
@pytest.mark.parametrize("method", ["POST", "HEAD"])
def test_only_wrong_passwords_count(app, client, policy, place, ending, method):
    def flags(request):
        return vars(flask.g) if place == "g" else request.environ

    @app.route("/<password>", methods=[method])
    @rate_limit(client, policy(3), refund_if=lambda _, request: flags(request)["verified"])
    def login(password):
        flags(flask.request)["verified"] = password == "right"
        if ending == "abort":
            flask.abort(403)
        return flask.redirect("/") if ending == "redirect" else iter(["a page"])

    got = statuses(app, ["/right"] * 5 + ["/wrong"] * 4, method)
    assert got == [{"redirect": 302, "abort": 403, "stream": 200}[ending]] * 8 + [429]


def test_refund_if_sees_the_final_status_before_the_teardown(app, client, policy):
    seen = []
    app.after_request(lambda _: flask.Response("the commit failed", 503))
    app.teardown_request(lambda _: seen.append("teardown"))
    app.get("/")(rate_limit(client, policy(1), refund_if=lambda status, _: seen.append(status))(lambda: "hello"))
    assert (statuses(app, "/"), seen) == ([503], [503, "teardown"])


@pytest.mark.parametrize("failing", ["view", "stream"])
def test_an_exception_that_reaches_the_server_is_refunded_and_frees_the_permit(app, client, policy, failing):
    billed = policy(BILLED, ONE_AT_A_TIME)
    app.config["PROPAGATE_EXCEPTIONS"] = True

    @app.get("/")
    @rate_limit(client, billed, key=user, permit=True, refund_if=lambda status, _: status >= 500)
    def fail():
        parts = (1 / 0 for _ in "a")
        return parts if failing == "stream" else next(parts)

    with pytest.raises(ZeroDivisionError):
        app.test_client().get("/")
    assert [limit.used for limit in client.peek(billed, "ann").limits] == [0, 0]


def test_a_stream_holds_its_permit_until_it_is_closed(app, client, policy):
    closed = []

    @app.get("/")
    @rate_limit(client, policy(ONE_AT_A_TIME), permit=True)
    @flask.stream_with_context
    def stream():
        try:
            yield from [flask.g.user.id, "more"]
        finally:
            closed.append(True)

    with app.test_client().get("/") as first:
        assert next(first.response) == b"ann"
        assert statuses(app, "/") == [429]
    assert closed == [True]
    assert statuses(app, "//", "HEAD") + statuses(app, "//") == [200] * 4


def test_a_response_can_be_reused(app, policy, limit):
    hello, denial = flask.Response("hello"), flask.Response("slow down", 429)
    limited = limit(policy(BILLED | {"rate": 3}, ONE_AT_A_TIME), permit=True, on_denied=lambda *_: denial)
    app.get("/")(limited(lambda: hello))
    responses = [app.test_client().get("/", buffered=True) for _ in range(5)]
    assert [response.text for response in responses] == ["hello"] * 3 + ["slow down"] * 2
    assert [len(response.headers.getlist("RateLimit")) for response in responses] == [1] * 5
    assert "RateLimit" not in hello.headers and "Retry-After" not in denial.headers


def test_after_request_can_substitute_a_reused_response(app, client, policy):
    notice = flask.Response("a notice")
    app.after_request(lambda _: notice)
    p = policy(ONE_AT_A_TIME)
    app.get("/")(rate_limit(client, p, key=user, permit=True)(lambda: "hello"))
    assert [app.test_client().get("/", buffered=True).text for _ in range(2)] == ["a notice"] * 2
    assert client.peek(p, "ann").remaining == 1


@pytest.mark.parametrize("app", ["alone"], indirect=True)  # a site's middleware adds all headers later
def test_after_request_sees_the_headers(app, policy, limit):
    seen = []
    app.after_request(lambda response: seen.append(response.headers.pop("RateLimit", "")) or response)
    app.get("/")(limit(policy(1))(lambda: "hello"))
    assert ["RateLimit" in app.test_client().get("/").headers for _ in range(2)] == [False, False]
    assert ["r=0" in header for header in seen] == [True, True]


def test_a_file_is_sent_whole_and_closed(app, client, policy):
    file = io.BytesIO(bytes(100_000))
    app.get("/")(rate_limit(client, policy(ONE_AT_A_TIME), permit=True)(lambda: flask.send_file(file, "a/b")))
    assert (app.test_client().get("/", buffered=True).data, file.closed) == (bytes(100_000), True)


def test_the_permit_lasts_as_long_as_the_view_in_other_contexts(client, policy):
    app, p = flask.Flask(__name__), policy(ONE_AT_A_TIME)

    @rate_limit(client, p, key=lambda _: "k", permit=True)
    def view():
        thread = threading.Thread(target=flask.copy_current_request_context(lambda: None))
        thread.start()
        thread.join()
        return client.peek(p, "k").remaining

    with app.test_request_context():  # as in a batch endpoint, which dispatches its subrequests itself
        assert view() == 0
    assert client.peek(p, "k").remaining == 1


def test_outer_decorators_get_the_result_or_exception_of_the_view(app, client, policy):
    app.register_error_handler(KeyError, lambda _: ("too late to roll back", 500))
    view = rate_limit(client, policy(2))(lambda name: {"ann": 42}[name])

    @app.get("/<name>")
    def in_a_transaction(name):
        try:
            return {"id": view(name)}
        except KeyError:
            return {"id": None}

    assert [app.test_client().get(path).json for path in ("/ann", "/bob")] == [{"id": 42}, {"id": None}]


def test_the_default_key_is_the_address_and_on_denied_acts_as_a_view(app, client, policy):
    p = policy(1)
    app.get("/")(rate_limit(client, p, on_denied=lambda _, request: ({"path": request.path}, 429))(lambda: "hello"))
    responses = [app.test_client().get("/", environ_base={"REMOTE_ADDR": f"192.0.2.{n}"}) for n in (1, 2, 1)]
    assert [response.status_code for response in responses] == [200, 200, 429]
    assert responses[2].json == {"path": "/"} and "Retry-After" in responses[2].headers
    assert client.peek(p, "192.0.2.1", anonymous=True).remaining == 0


def test_a_decorator_is_set_up_once(app, client, policy, caplog):
    with pytest.raises(TypeError, match="refundIf"):
        rate_limit(client, "api", refundIf=None)
    app.get("/")(rate_limit(client, policy(9))(lambda: "hello"))
    for _ in range(3):
        app.test_client().get("/", environ_base={"REMOTE_ADDR": ""})
    assert caplog.text.count("is not an IP address") == 1


def test_outer_decorators_neither_marshal_nor_cache_a_denial(app, client, policy):
    view, cache = rate_limit(client, policy(1), key=user)(lambda: {"balance": 5}), {}

    @app.get("/<page>")
    def cached(page):
        if page not in cache:
            cache[page] = view()
        return {"marshaled": str(cache[page])}

    assert statuses(app, ["/a", "/b", "/b?user=bob"]) == [200, 429, 200]
    assert cache["b"] == {"balance": 5}


@pytest.mark.parametrize("backend", ["SimpleCache", "FileSystemCache"])
def test_flask_caching_does_not_share_a_denial(app, client, policy, backend, tmp_path, caplog):
    """Flask-Caching caches an HTTPException since 2.5."""
    cache = flask_caching.Cache(app, config={"CACHE_TYPE": backend, "CACHE_DIR": str(tmp_path)})

    @app.get("/<page>")
    @cache.cached()
    @rate_limit(client, policy(1), key=user)
    def show(page):
        return f"rendered for {flask.g.user.id}"

    assert statuses(app, ["/a", "/b", "/b", "/b?user=bob"]) == [200, 429, 429, 200]
    assert app.test_client().get("/b?user=cy").text == "rendered for bob"
    assert not caplog.text


def test_flask_caching_does_not_prolong_an_outage(client, policy, nowhere):
    app = flask.Flask(__name__)
    cache = flask_caching.Cache(app, config={"CACHE_TYPE": "SimpleCache"})
    with rlstore.Client([nowhere], timeout=0.1) as cut_off:
        for path, each in {"/down": cut_off, "/up": client}.items():
            view = rate_limit(each, policy(1))(lambda: "hello")
            app.get(path, endpoint=path)(cache.cached(key_prefix="page")(view))
        assert statuses(app, ["/down", "/up"]) == [503, 200]


@pytest.mark.parametrize("propagates", [False, True])
@pytest.mark.parametrize("handled", [None, HTTPException, Exception])
def test_flask_restx_sends_the_denial(app, client, policy, handled, propagates, caplog):
    app.config["PROPAGATE_EXCEPTIONS"] = propagates
    api = flask_restx.Api(app)
    if handled:
        api.errorhandler(handled)(lambda error: ({"message": error.description}, error.code))

    @api.route("/account")
    class Account(flask_restx.Resource):
        @api.marshal_with(api.model("Account", {"balance": flask_restx.fields.Integer}))
        @rate_limit(client, policy(1), key=user)
        def get(self):
            return {"balance": 5, "secret": 1}

    allowed, denied = [app.test_client().get("/account") for _ in range(2)]
    assert (allowed.json, denied.status_code, denied.json["title"]) == ({"balance": 5}, 429, "Quota exceeded")
    assert "Retry-After" in denied.headers
    assert not caplog.text


def test_a_denial_is_an_http_exception_that_skips_flasks_error_handlers(app, client, policy):
    view, seen = rate_limit(client, policy(1))(lambda: "hello"), []
    app.register_error_handler(HTTPException, seen.append)

    @app.get("/")
    def audited():
        try:
            return view()
        except HTTPException as error:
            seen.append(error.code)
            raise

    assert (statuses(app, "//"), seen) == ([200, 429], [429])


@pytest.mark.parametrize("catcher", ["decorator", "handler", "trap"])
def test_a_catch_all_does_not_replace_a_denial(app, client, policy, catcher):
    view = rate_limit(client, policy(1), on_denied=lambda *_: ("slow down", 429))(lambda: "hello")
    app.config["TRAP_HTTP_EXCEPTIONS"] = catcher == "trap"
    app.register_error_handler(Exception, lambda _: ("sorry", 500))

    @app.get("/")
    def guarded():
        with contextlib.suppress(Exception if catcher == "decorator" else ()):
            return view()
        return "sorry", 500

    _, denied = [app.test_client().get("/") for _ in range(2)]
    assert (denied.status_code, denied.text, "Retry-After" in denied.headers) == (429, "slow down", True)


def exported():
    return "hello"


def test_a_decorator_above_the_route_is_an_error(app, client, policy, caplog):
    limit = rate_limit(client, policy(1))

    @limit
    @app.get("/above")
    def above():
        return "hello"

    @limit
    @flask.stream_with_context
    @app.get("/far-above")
    def far_above():
        yield "hello"

    @app.get("/limited", endpoint="limited")
    @limit
    @app.get("/free")
    def both_ways():
        return "hello"

    flask.Flask("other").get("/")(limit(exported))
    app.get("/exported")(exported)
    assert statuses(app, ["/above", "/far-above"]) == [500, 500]
    assert "@rate_limit is above the route of above" in caplog.text
    assert statuses(app, ["/limited", "/limited", "/free", "/exported"]) == [200, 429, 200, 200]


@pytest.mark.parametrize("hook", ["teardown_request", "teardown_appcontext"])
@pytest.mark.parametrize("ending", ["text", "stream", "error"])
def test_a_teardown_error_frees_the_permit(app, client, policy, hook, ending):
    p = policy(ONE_AT_A_TIME)
    app.config["PROPAGATE_EXCEPTIONS"] = True
    getattr(app, hook)(lambda _: 1 / 0)
    app.get("/")(rate_limit(client, p, key=user, permit=True)(lambda: {"text": "a", "stream": iter("a")}[ending]))
    with pytest.raises(ZeroDivisionError):
        app.test_client().get("/")
    assert client.peek(p, "ann").remaining == 1


def test_flask_is_optional():
    code = "import sys, rlstore, rlstore.asgi, rlstore.wsgi; assert 'flask' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], check=True)
