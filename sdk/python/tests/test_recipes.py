"""The manual's recipes for logins, timeouts and client addresses."""

import asyncio
import contextlib
import re
import threading
from concurrent import futures
from pathlib import Path

import fastapi
import flask
import httpx
import pytest
from conftest import serve_asgi

import rlstore
from rlstore import asgi, wsgi
from rlstore.fastapi import install, rate_limit

PASSWORDS = ["right", "wrong", "right", "wrong", "wrong", "wrong"]
STORED_ERROR = 403  # an outer middleware turns it into the response
EXCEPTION = 500
TIMEOUT = 504
STATUSES = [200, 303, 401, STORED_ERROR, EXCEPTION, TIMEOUT]


def recipe(page, text, **names):
    """Run the only code block that has this text, and return its names."""
    source = (Path(__file__).parents[3] / "docs" / page).read_text()
    [code] = [code for code in re.findall(r"(?s)```python\n(.*?)```", source) if text in code]
    exec(code, names)
    return names


@contextlib.contextmanager
def visitor(app, limiter):
    options = {"trust_env": False, "timeout": 120, "headers": {"Connection": "close"}}  # as uvicorn does after a 500
    with serve_asgi(app, limiter) as port, httpx.Client(base_url=f"http://127.0.0.1:{port}", **options) as user:
        yield user


async def timeout(request, call_next):
    """The deadline starts when the handler stalls, so that it can't expire during the take on a busy machine."""
    begun = request.scope["begun"] = asyncio.Event()
    expired = request.scope["expired"] = asyncio.Event()
    response = asyncio.ensure_future(call_next(request))
    response.add_done_callback(lambda _: begun.set())  # a denied request never stalls
    await begun.wait()
    try:
        return await asyncio.wait_for(response, 0.01)
    except TimeoutError:
        expired.set()
        return fastapi.Response(status_code=TIMEOUT)


async def stall(request: fastapi.Request):
    request.scope["begun"].set()
    await request.scope["expired"].wait()


@pytest.mark.parametrize("status", STATUSES)
def test_only_wrong_passwords_count_in_fastapi(endpoints, policy, status):
    app, limiter = fastapi.FastAPI(), rlstore.AsyncClient(endpoints, timeout=30)
    shared_state = {}

    @app.middleware("http")
    async def outer(request, call_next):
        request.scope["state"] = shared_state  # as in Hypercorn 0.17, for the requests of one connection
        response = await timeout(request, call_next)
        return request.scope.get("error", response)

    install(app)
    failures = recipe(
        "choose-a-policy.md",
        "failures =",
        client=limiter,
        account=lambda _: "ann",
        rate_limit=lambda client, _, **options: rate_limit(client, policy(3), **options),
    )["failures"]

    @app.post("/{password}", dependencies=[failures])
    async def login(password: str, request: fastapi.Request):
        if password == "right":
            request.scope["password_verified"] = True
        if status == EXCEPTION:
            raise RuntimeError("a bug")
        if status == TIMEOUT:
            return await stall(request)
        if status == STORED_ERROR:
            request.scope["error"] = fastapi.Response(status_code=status)
            return None
        return fastapi.Response(status_code=status)

    with visitor(app, limiter) as user:
        assert [user.post(f"/{each}").status_code for each in PASSWORDS] == [status] * 5 + [429]


@pytest.mark.parametrize("status", STATUSES)
def test_only_wrong_passwords_count_in_flask(client, policy, status):
    app = flask.Flask(__name__)
    limited = wsgi.RateLimitMiddleware(
        app.wsgi_app, client, policy(3), refund_if=lambda _, environ: environ.get("password_verified")
    )

    def outer(environ, start_response):
        begun = environ["begun"] = threading.Event()
        expired = environ["expired"] = threading.Event()
        errors = environ["errors"] = []
        with futures.ThreadPoolExecutor() as pool:
            work = pool.submit(flask.Response.from_app, limited, environ, buffered=True)
            work.add_done_callback(lambda _: begun.set())
            begun.wait()
            try:
                response = work.result(timeout=0.01)
            except TimeoutError:
                expired.set()
                response = flask.Response(status=TIMEOUT)
        if errors:
            response = flask.Response(status=STORED_ERROR)
        return response(environ, start_response)

    app.wsgi_app = outer

    @app.post("/<password>")
    def login(password):
        environ = flask.request.environ
        environ["password_verified"] = password == "right"
        if status == EXCEPTION:
            raise RuntimeError("a bug")
        if status == TIMEOUT:
            environ["begun"].set()
            environ["expired"].wait()
            return ""
        if status == STORED_ERROR:
            environ["errors"].append("rejected")
            return ""
        return "a page", status

    assert [app.test_client().post(f"/{each}", buffered=True).status_code for each in PASSWORDS] == [status] * 5 + [429]


@pytest.mark.parametrize(
    ("order", "billed"),
    [("timeout install", 0), ("site timeout install", 0), ("install timeout site", 0), ("install timeout", 1)],
)
def test_a_timeout_of_starlette_is_refunded_only_inside_the_limit(endpoints, client, policy, order, billed):
    app, limiter, p = fastapi.FastAPI(), rlstore.AsyncClient(endpoints, timeout=30), policy(3)
    steps = {
        "timeout": lambda: app.middleware("http")(timeout),
        "install": lambda: install(app),
        "site": lambda: app.add_middleware(asgi.RateLimitMiddleware, client=limiter, policy=policy(9)),
    }
    for step in order.split():
        steps[step]()
    quota = rate_limit(limiter, p, key=lambda _: "k", refund_if=lambda status, _: status >= 500)
    app.get("/", dependencies=[quota])(stall)

    with visitor(app, limiter) as user:
        assert user.get("/").status_code == 504
    assert client.peek(p, "k").remaining == 3 - billed


@pytest.mark.parametrize("path", ["sdk/python/README.md", "examples/application/server.py"])
def test_the_recipes_call_install_last(path):
    _, after = (Path(__file__).parents[3] / path).read_text().split("\ninstall(app)")
    assert not re.search(r"app\.(add_)?middleware\(", after.split("```")[0])


@pytest.mark.parametrize(
    ("peer", "value", "want"),
    [
        ("10.0.0.1", "192.0.2.7", "192.0.2.7"),
        ("10.0.0.1", "2001:db8:0:1::5", "2001:db8:0:1::/64"),
        ("10.0.0.1", "junk", "10.0.0.1"),
        ("10.0.0.1", "", "10.0.0.1"),
        ("198.51.100.1", "192.0.2.7", "198.51.100.1"),
    ],
)
def test_client_address_reads_the_header_of_a_cdn(peer, value, want):
    environ = {"REMOTE_ADDR": peer, "HTTP_CF_CONNECTING_IP": value}
    scope = {"client": (peer, 80), "headers": [(b"cf-connecting-ip", value.encode())]}
    assert recipe("client-ip.md", "key(environ)", rlstore=rlstore)["key"](environ) == want
    assert recipe("client-ip.md", "key(scope)", rlstore=rlstore)["key"](scope) == want
