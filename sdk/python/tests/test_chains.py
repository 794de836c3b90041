"""Several middlewares, refunds and permits, in real servers."""

import asyncio
import contextlib
import socket
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import flask
import httpx
import pytest
import werkzeug.serving
from conftest import eventually, serve_asgi
from django.http import HttpResponse
from starlette.applications import Starlette
from starlette.background import BackgroundTask
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Route

import rlstore
from rlstore import asgi, wsgi
from rlstore._middleware import lingering, outbox
from rlstore._transport.http import Exchange

BILLED = {"algorithm": "fixed_window", "rate": 100, "per": "month", "keep": 1}
DAILY = {"rate": 1, "per": "24h", "burst": 100}
ONE_AT_A_TIME = {"name": "running", "algorithm": "concurrency", "max": 1}


def download():
    """Return more than the buffers of a socket hold."""
    return b"0123456789" * 3_200_000


class Site:
    """/N answers with the status N, and /0 raises. /slow and /stream wait for `go`. All keys default to "k"."""

    def __init__(self, endpoints):
        self.endpoints, self.go = endpoints, threading.Event()
        self.begun = self.ended = 0  # handlers; whole requests

    def handle(self, name):
        self.begun += 1
        if name == "slow":
            assert self.go.wait(120)
            return 500
        return int(name) or 1 / 0

    def parts(self):
        yield "a"
        assert self.go.wait(120)
        yield "b"

    @contextlib.contextmanager
    def __call__(self, *limits, **options):
        """Each limit has the arguments of a middleware, and the first one runs first."""
        limits = [{"key": lambda _: "k", **limit} for limit in reversed(limits)]
        with (
            self.serve(limits, {"timeout": 30, **options}) as self.port,
            httpx.Client(base_url=f"http://127.0.0.1:{self.port}", trust_env=False, timeout=120) as user,
        ):
            try:
                yield user
            finally:
                self.go.set()

    @contextlib.contextmanager
    def hang_up_after(self, path):
        with socket.create_connection(("127.0.0.1", self.port)) as caller:
            caller.sendall(f"GET {path} HTTP/1.1\r\nHost: site\r\n\r\n".encode())
            yield


class AsgiSite(Site):
    header, response = staticmethod(asgi.header), staticmethod(PlainTextResponse)

    def __init__(self, endpoints, wrappers=0):
        super().__init__(endpoints)
        self.wrappers = wrappers  # the number of @app.middleware("http") outside the limits

    def serve(self, limits, options):
        async def echo(request):
            return PlainTextResponse(await request.body())

        routes = [
            Route("/echo", echo, methods=["POST"]),
            Route("/stream", lambda _: StreamingResponse(self.parts())),
            Route("/large", lambda _: PlainTextResponse(download())),
            Route("/large-part", lambda _: StreamingResponse([download()])),
            Route("/later", lambda _: PlainTextResponse("hello", background=BackgroundTask(self.handle, "slow"))),
            Route("/{name}", lambda request: PlainTextResponse("", self.handle(request.path_params["name"]))),
        ]
        app, client = Starlette(routes=routes), rlstore.AsyncClient(self.endpoints, **options)
        for limit in limits:
            app.add_middleware(asgi.RateLimitMiddleware, client=client, **limit)
        for _ in range(self.wrappers):
            app.add_middleware(BaseHTTPMiddleware, lambda request, call_next: call_next(request))

        async def counted(scope, receive, send):
            try:
                await app(scope, receive, send)
            finally:
                self.ended += 1

        return serve_asgi(counted, client)


class WsgiSite(Site):
    header, response = staticmethod(wsgi.header), staticmethod(flask.Response)

    @contextlib.contextmanager
    def serve(self, limits, options):
        app, client = flask.Flask(__name__), rlstore.Client(self.endpoints, **options)
        app.config["PROPAGATE_EXCEPTIONS"] = True
        app.post("/echo", endpoint="echo")(lambda: flask.request.get_data())
        app.get("/stream", endpoint="stream")(self.parts)
        app.get("/large", endpoint="large")(download)
        app.get("/large-part", endpoint="part")(lambda: iter([download()]))
        app.get("/<name>")(lambda name: ("", self.handle(name)))
        for limit in limits:
            app.wsgi_app = wsgi.RateLimitMiddleware(app.wsgi_app, client, **limit)
        server = werkzeug.serving.make_server("127.0.0.1", 0, app, threaded=True)

        def count(_):
            self.ended += 1

        server.close_request = lambda request: count(request.close())
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()
            client.close()


@pytest.fixture(params=[AsgiSite, WsgiSite], ids=["asgi", "wsgi"])
def site(request, endpoints):
    return request.param(endpoints)


def left(client, *policies):
    return [client.peek(policy, "k").remaining for policy in policies]


def listed(response, header="RateLimit"):
    [line] = response.headers.get_list(header)
    return [";".join(item.split(";")[:2]) for item in line.split(", ")]


def x_ratelimit(response):
    return [response.headers.get_list(f"X-RateLimit-{name}") for name in ("Limit", "Remaining")]


def logged(caplog):
    return "\n".join(record.getMessage() for record in caplog.records if record.name == "rlstore")


def test_nobody_is_billed_for_a_later_denial(site, client, policy):
    address, quota, failures, search = policy(50), policy(BILLED, headers=["x-ratelimit"]), policy(40), policy(3)
    limits = [{"policy": p} for p in (address, quota, failures, search)]
    limits[2]["refund_if"] = lambda status, _: False
    with site(*limits) as user:
        responses = [user.get("/200") for _ in range(10)]
    assert [response.status_code for response in responses] == [200] * 3 + [429] * 7
    assert left(client, address, quota, failures) == [40, 97, 37]
    names = ['"default"', *(f'"{p}/default"' for p in (quota, failures, search))]
    assert listed(responses[-1]) == [f"{name};r={r}" for name, r in zip(names, [40, 96, 36, 0], strict=True)]
    assert [item.split(";")[0] for item in listed(responses[-1], "RateLimit-Policy")] == names
    assert x_ratelimit(responses[0]) == [["3"], ["2"]]
    assert x_ratelimit(responses[-1]) == [["3"], ["0"]]
    assert 86000 < int(responses[-1].headers["X-RateLimit-Reset"]) <= 86400


def test_the_tightest_limit_is_enforced_and_compared_by_its_share_across_units(site, policy):
    shadow, calls = policy(1, enforcement="shadow", headers=["x-ratelimit-unix"]), policy(10)
    tokens = policy({**DAILY, "unit": "tokens"})
    limits = [{"policy": shadow}, {"policy": calls}, {"policy": tokens, "cost": lambda _: 50}, {"policy": calls}]
    with site(*limits) as user:
        response = user.get("/200")
    assert x_ratelimit(response) == [["100"], ["50"]]
    assert int(response.headers["X-RateLimit-Reset"]) == pytest.approx(time.time() + 50 * 86400, abs=200)
    assert listed(response)[3] == f'"{calls}#3/default";r=8'


class ObjectId:
    """Like that of bson, which is recognized by its name."""

    def __str__(self):
        return "65f0c0ffee0ddba11ca7f00d"


def test_ids_are_keys_and_a_function_chooses_the_policy(site, client, policy):
    tiers, ids = {b"free": policy(1), b"pro": policy(9)}, [0, uuid.uuid4(), ObjectId()]
    keys = iter(ids)
    limit = {
        "policy": lambda r: tiers[site.header(r, "X-Tier")],
        "key": lambda r: site.header(r, "X-User") or next(keys),
    }
    with site(limit) as user:
        for headers in [{"X-User": "zoë".encode()}, {}, {}, {}]:
            assert user.get("/200", headers={"X-Tier": "pro", **headers}).status_code == 200
        assert [user.get("/200", headers={"X-Tier": "free", "X-User": "a"}).status_code for _ in "12"] == [200, 429]
        assert user.get("/200", headers={"X-Tier": "pro", "X-User": b"x" * 513}).status_code == 400
    assert [client.peek(tiers[b"pro"], str(key)).remaining for key in ["zoë", *ids]] == [8] * 4


MISTAKES = {
    "not object": {"key": lambda _: object()},
    "also must be a list": {"also": lambda _: 5},
    "policy must be a string": {"policy": lambda _: None},
    "a b": {"policy": lambda _: "a b"},
    "a cost must be an integer": {"cost": lambda _: "1"},
    "tag": {"also": lambda _: [("demo", "other")]},
    "must be a pair": {"also": lambda _: ["demo"], "permit": True},
    "permit=True": {},
}


@pytest.mark.parametrize("cause", MISTAKES)
def test_a_mistake_is_a_500_with_a_logged_cause(site, client, policy, caplog, cause):
    quota = policy(BILLED)
    with site({"policy": quota}, {"policy": policy(5, ONE_AT_A_TIME), **MISTAKES[cause]}) as user:
        response = user.get("/200")
    assert (response.status_code, listed(response), left(client, quota)) == (500, ['"default";r=99'], [100])
    assert cause in logged(caplog)


def test_only_asgi_awaits_functions(site, client, policy, caplog):
    def later(value):
        async def function(*_):
            await asyncio.sleep(0)
            return value

        return function

    p = policy(5)
    values = {"policy": p, "key": "k", "cost": 2, "also": [], "priority": False, "refund_if": False}
    values["on_denied"] = site.response("no", 418)
    with site({name: later(value) for name, value in values.items()}) as user:
        statuses = [user.get("/200").status_code for _ in range(3)]
    if isinstance(site, AsgiSite):
        assert (statuses, left(client, p)) == ([200, 200, 418], [1])
    else:
        assert statuses == [500] * 3 and "WSGI can't await it" in logged(caplog)


def test_your_own_429_has_the_headers(site, policy):
    def on_denied(decision, request):
        return site.response(f"{site.header(request, 'X-User').decode()} has {decision.remaining}", 429)

    p = policy(1)
    with site({"policy": policy(9)}, {"policy": p, "on_denied": on_denied}) as user:
        user.get("/200")
        denied = user.get("/200", headers={"X-User": "ann"})
    assert (denied.status_code, denied.text) == (429, "ann has 0")
    assert listed(denied) == ['"default";r=7', f'"{p}/default";r=0']
    assert 86000 < int(denied.headers["Retry-After"]) <= 86400


@pytest.mark.parametrize("limit", [BILLED, DAILY], ids=["receipt", "no receipt"])
def test_refund_if_applies_before_the_response(site, client, policy, limit):
    p, seen = policy(limit), []
    with site({"policy": p, "cost": lambda _: 2, "refund_if": lambda status, _: status != 401}) as user:
        for path in ("/200", "/401", "/0", "/204"):
            seen.append((user.get(path, headers={"Connection": "close"}).status_code, *left(client, p)))
    assert seen == [(200, 100), (401, 98), (500, 98), (204, 98)]


def test_a_refund_if_that_fails_changes_no_response(site, client, policy, caplog):
    p = policy(5)
    with site({"policy": p, "refund_if": lambda *_: 1 / 0}) as user:
        assert (user.get("/200").status_code, left(client, p)) == (200, [4])
    assert "refund_if failed" in logged(caplog)


def test_a_shadowed_take_gets_no_tokens(site, client, policy):
    p = policy(1, enforcement="shadow")
    client.take(p, "k")
    with site({"policy": p, "refund_if": lambda *_: True}) as user:
        assert (user.get("/200").status_code, left(client, p)) == (200, [0])


@pytest.mark.parametrize("shape", ["alone", "beside another limit", "beside another budget"])
def test_no_refund_reaches_a_later_window(site, client, policy, shape):
    """The limit is full again after a second, and then others use it for a long time."""
    short = {"name": "short", "rate": 1, "per": "1s", "burst": 1000}
    p, daily = policy(short, *[{"name": "daily", **DAILY}] * (shape == "beside another limit")), policy(DAILY)
    also = [(daily, "k")] * (shape == "beside another budget")
    with (
        site({"policy": p, "also": lambda _: also, "refund_if": lambda *_: True}) as user,
        ThreadPoolExecutor() as pool,
    ):
        response = pool.submit(user.get, "/slow")
        eventually(lambda: site.begun and client.peek(p, "k").limits[0].remaining == 1000)
        client.take(p, "k", costs={"short": 500})
        full_at = time.monotonic() + client.peek(p, "k").limits[0].reset_after
        site.go.set()
        assert response.result().status_code == 500
    state = client.peek(p, "k")
    assert time.monotonic() + state.limits[0].reset_after > full_at - 0.9  # a refund would be worth a second
    assert [limit.remaining for limit in state.limits[1:]] == [99] * (shape == "beside another limit")
    assert left(client, daily) == [100]


def test_hanging_up_earns_no_refund_and_frees_no_permit(site, client, policy):
    p, running = policy(BILLED), policy(ONE_AT_A_TIME)
    with site({"policy": running, "permit": True}, {"policy": p, "refund_if": lambda *_: True}) as user:
        with site.hang_up_after("/slow"):
            eventually(lambda: site.begun)
        assert user.get("/200").status_code == 429
        site.go.set()
        eventually(lambda: left(client, running) == [1])
    assert left(client, p) == [99]


@pytest.mark.parametrize("hangs_up", [False, True])
def test_a_permit_lasts_for_the_whole_stream(site, client, policy, hangs_up):
    p = policy(ONE_AT_A_TIME)
    with site({"policy": p, "permit": True}) as user:
        with user.stream("GET", "/stream") as stream:
            parts = stream.iter_text()
            assert next(parts) == "a"
            assert stream.headers["RateLimit-Policy"] == '"running";q=1;qu="concurrent-requests"'
            if hangs_up:
                stream.close()
            assert user.get("/200").status_code == 429
            site.go.set()
            assert hangs_up or list(parts) == ["b"]
        eventually(lambda: left(client, p) == [1])


@pytest.mark.parametrize("path", ["/large", "/large-part"])
def test_a_large_download_holds_its_permit_until_it_is_sent(site, client, policy, monkeypatch, path):
    monkeypatch.setattr(outbox, "GRACE", 120)
    p = policy(ONE_AT_A_TIME)
    with site({"policy": p, "permit": True}) as user:
        with user.stream("GET", path) as response:
            parts = response.iter_bytes()
            first = next(parts)
            assert user.get("/200").status_code == 429
            is_intact = b"".join([first, *parts]) == download()
        assert (is_intact, left(client, p)) == (True, [1])
        with user.stream("GET", path):  # this caller leaves
            assert left(client, p) == [0]
        eventually(lambda: left(client, p) == [1])


def test_the_next_request_finds_the_permit_released(site, policy, monkeypatch, caplog):
    monkeypatch.setattr(outbox, "GRACE", 120)
    site.go.set()
    body = b"x" * 1_000_000
    with site({"policy": policy(ONE_AT_A_TIME), "permit": True, "refund_if": lambda *_: True}) as user:
        for _ in range(5):
            assert [user.get(path).status_code for path in ("/200", "/204", "/stream")] == [200, 204, 200]
            assert user.head("/200").status_code == 200
            assert user.post("/echo", content=body).content == body
            assert user.get("/0", headers={"Connection": "close"}).status_code == 500
    assert not logged(caplog)


def test_a_permit_covers_background_tasks(endpoints, client, policy):
    p, site = policy(ONE_AT_A_TIME), AsgiSite(endpoints)
    with site({"policy": p, "permit": True}) as user:
        assert [user.get(path).status_code for path in ("/later", "/200")] == [200, 429]
        site.go.set()
        eventually(lambda: left(client, p) == [1])


def test_the_next_request_waits_for_a_short_background_task(endpoints, policy, monkeypatch):
    monkeypatch.setattr(lingering, "LINGER", 120)
    site = AsgiSite(endpoints)
    with site({"policy": policy(ONE_AT_A_TIME), "permit": True}) as user:
        assert user.get("/later").status_code == 200
        threading.Timer(0.2, site.go.set).start()
        assert user.get("/200").status_code == 200


def test_a_beacon_keeps_its_body(endpoints, policy):
    bodies, client = [], rlstore.AsyncClient(endpoints, timeout=30)

    async def app(scope, receive, send):
        bodies.append((await receive()).get("body"))

    with serve_asgi(asgi.RateLimitMiddleware(app, client, policy(50)), client) as port:
        with socket.create_connection(("127.0.0.1", port)) as sender:
            sender.sendall(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nbye")
        eventually(lambda: bodies)
    assert bodies == [b"bye"]


@pytest.mark.parametrize("last", ["take", "permit", "failure"])
def test_a_caller_who_hangs_up_before_the_handler_costs_nothing(site, client, policy, caplog, last):
    address, quota, failures = policy(50), policy(BILLED), policy(40)
    reached = threading.Event()

    def wait_for_the_hang_up(_):
        reached.set()
        assert site.go.wait(120)
        return "missing" if last == "failure" else failures

    running = policy(ONE_AT_A_TIME)
    limits = [{"policy": address}, {"policy": quota}, {"policy": running, "permit": True}]
    limits.append({"policy": wait_for_the_hang_up, "refund_if": lambda *_: False, "permit": last == "permit"})
    with site(*limits):
        with site.hang_up_after("/200"):
            assert reached.wait(120)
        site.go.set()
        eventually(lambda: site.ended)
    assert (site.begun, left(client, address, quota, running, failures)) == (0, [49, 100, 1, 40])
    assert [record.getMessage() for record in caplog.records if record.levelname != "INFO"] == []


@pytest.mark.parametrize("wrappers", [1, 5])
@pytest.mark.parametrize("kind", ["take", "permit", "before an exemption"])
def test_an_outer_http_middleware_hides_no_hang_up_from_a_billed_limit(endpoints, client, policy, wrappers, kind):
    site, permit = AsgiSite(endpoints, wrappers), kind == "permit"
    p = policy({"name": "month", **BILLED}, *[ONE_AT_A_TIME] * permit)
    reached = threading.Event()

    def wait_for_the_hang_up(_):
        reached.set()
        assert site.go.wait(120)
        return p

    inner = [{"policy": p, "cost": lambda _: 0}] * (kind == "before an exemption")
    with site({"policy": wait_for_the_hang_up, "permit": permit}, *inner):
        with site.hang_up_after("/200"):
            assert reached.wait(120)
        site.go.set()
        eventually(lambda: site.ended)
    assert (site.begun, client.peek(p, "k").limits[0].remaining) == (0, 100)


@pytest.mark.parametrize("method", ["GET", "DELETE"])
def test_an_outer_logger_can_read_an_empty_body_after_the_handler(endpoints, policy, method):
    logged, client = [], rlstore.AsyncClient(endpoints)

    async def log(request, call_next):
        response = await call_next(request)
        logged.append(await request.body())
        return response

    app = Starlette(routes=[Route("/", lambda _: PlainTextResponse("hello"), methods=[method])])
    app.add_middleware(asgi.RateLimitMiddleware, client=client, policy=policy(BILLED))
    app.add_middleware(BaseHTTPMiddleware, log)
    with serve_asgi(app, client) as port:
        assert (httpx.request(method, f"http://127.0.0.1:{port}", timeout=120).text, logged) == ("hello", [b""])


@pytest.mark.parametrize("permit", [False, True])
@pytest.mark.parametrize("kind", ["asgi", "wsgi"])
def test_a_request_that_is_interrupted_during_a_take_costs_nothing(
    endpoints, client, policy, monkeypatch, kind, permit
):
    quota, last = policy(BILLED), policy({"name": "day", **DAILY}, *[ONE_AT_A_TIME] * permit)
    tasks, answer = [], Exchange.answer

    def interrupt(exchange):
        if last in str(exchange.body):
            monkeypatch.setattr(Exchange, "answer", answer)
            if kind == "wsgi":
                raise KeyboardInterrupt
            tasks[0].cancel()
        return answer(exchange)

    def limited(module, limiter):
        inner = module.RateLimitMiddleware(None, limiter, last, key=lambda _: "k", refund_if=min, permit=permit)
        return module.RateLimitMiddleware(inner, limiter, quota, key=lambda _: "k")

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=30) as limiter:
            tasks.append(asyncio.create_task(limited(asgi, limiter)({"type": "http"}, asyncio.Event().wait, None)))
            await asyncio.wait(tasks)
            assert tasks[0].cancelled()

    monkeypatch.setattr(Exchange, "answer", interrupt)
    if kind == "asgi":
        asyncio.run(main())
    else:
        with rlstore.Client(endpoints, timeout=30) as limiter, pytest.raises(KeyboardInterrupt):
            limited(wsgi, limiter)({}, None)
    assert left(client, quota) == [100]
    assert [limit.remaining for limit in client.peek(last, "k").limits] == [100, *[1] * permit]


def test_a_later_denial_releases_and_refunds_a_permit(site, client, policy):
    both, tier = policy({"name": "month", **BILLED}, ONE_AT_A_TIME), policy(1)
    with site({"policy": both, "permit": True}, {"policy": tier, "permit": True}) as user:
        assert [user.get("/200").status_code for _ in range(3)] == [200, 429, 429]
    assert {limit.name: limit.remaining for limit in client.peek(both, "k").limits} == {"month": 99, "running": 1}


def test_a_permit_that_was_never_used_returns_its_credits(site, client, policy):
    prepaid = policy({"name": "month", **BILLED, "rate": 0, "credits": True}, ONE_AT_A_TIME)
    client.add_credits(prepaid, "k", 50, id="pack")
    with site({"policy": prepaid, "permit": True}, {"policy": policy(1)}) as user:
        assert [user.get("/200").status_code for _ in range(3)] == [200, 429, 429]
    assert client.peek(prepaid, "k").credits == 49


def test_a_budget_that_is_full_again_does_not_stop_the_refund_of_others(site, client, policy):
    slow, fast = policy(DAILY), policy({"rate": 1_000_000, "per": "1s"})  # both limits are called default
    with site({"policy": slow, "also": lambda _: [(fast, "k")], "refund_if": lambda *_: True}) as user:
        assert user.get("/200").status_code == 200
    assert left(client, slow) == [100]


def test_a_denied_caller_is_not_told_to_send_its_body(endpoints, client, policy):
    p, site = policy(1), AsgiSite(endpoints)
    with site({"policy": p}):
        for first_line in (b"HTTP/1.1 100", b"HTTP/1.1 429"):
            with socket.create_connection(("127.0.0.1", site.port)) as caller:
                caller.sendall(b"POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n")
                assert caller.recv(12, socket.MSG_WAITALL) == first_line


def test_flasks_test_client_releases_permits(client, policy):
    app = flask.Flask(__name__)
    app.get("/")(lambda: "hello")
    app.wsgi_app = wsgi.RateLimitMiddleware(app.wsgi_app, client, policy(ONE_AT_A_TIME), permit=True)
    assert [app.test_client().get("/").status_code for _ in range(2)] == [200, 200]


def test_a_denied_part_does_not_refund_a_batch_in_wsgi(client, policy):
    billed, app = policy(BILLED), flask.Flask(__name__)
    item = wsgi.RateLimitMiddleware(flask.Response("item"), client, policy(1), key=lambda _: "k")

    @app.get("/batch")
    def batch():
        return flask.Response.from_app(item, {**flask.request.environ, "PATH_INFO": "/item"}, buffered=True).status

    app.wsgi_app = wsgi.RateLimitMiddleware(app.wsgi_app, client, billed, key=lambda _: "k")
    assert [app.test_client().get("/batch").text[:3] for _ in range(3)] == ["200", "429", "429"]
    assert left(client, billed) == [97]


def test_a_denied_part_does_not_refund_a_batch_in_asgi(endpoints, client, policy):
    billed, limiter = policy(BILLED), rlstore.AsyncClient(endpoints, timeout=30)
    item = asgi.RateLimitMiddleware(PlainTextResponse("item"), limiter, policy(1), key=lambda _: "k")

    async def batch(scope, receive, send):
        messages = asyncio.Queue()
        await item({**scope, "path": "/item"}, receive, messages.put)
        await PlainTextResponse(str(messages.get_nowait()["status"]))(scope, receive, send)

    with serve_asgi(asgi.RateLimitMiddleware(batch, limiter, billed, key=lambda _: "k"), limiter) as port:
        parts = [httpx.get(f"http://127.0.0.1:{port}/batch", trust_env=False, timeout=60).text for _ in range(3)]
    assert parts == ["200", "429", "429"]
    assert left(client, billed) == [97]


def test_on_denied_may_return_a_response_of_django(site, policy):
    def too_many(*_):
        return HttpResponse("slow down", status=429, content_type="text/html", charset="utf-8")

    with site({"policy": policy(1), "on_denied": too_many}) as user:
        user.get("/200")
        denial = user.get("/200")
    assert (denial.status_code, denial.text, denial.headers["Content-Type"]) == (429, "slow down", "text/html")
    assert "Retry-After" in denial.headers


def test_a_binary_id_is_a_key(site, client, policy):
    p, user_id = policy(5), uuid.UUID(int=0xFF00).bytes
    with site({"policy": p, "key": lambda _: user_id}) as user:
        assert user.get("/200").status_code == 200
    assert client.peek(p, user_id.hex()).remaining == 4
