import asyncio
import contextlib

import flask
import httpx
import pytest
from conftest import serve_asgi
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from starlette.testclient import TestClient

import rlstore
from rlstore import asgi, wsgi


@contextlib.contextmanager
def serve_starlette(endpoints, policy, also=None, priority=None, **options):
    client = rlstore.AsyncClient(endpoints, **options)
    app = Starlette(routes=[Route("/{path}", lambda _: PlainTextResponse("hello"))])
    app.add_middleware(
        asgi.RateLimitMiddleware,
        client=client,
        policy=policy,
        key=lambda scope: rlstore.hashed(asgi.header(scope, "X-Api-Key")),
        cost=lambda scope: int(scope["path"][1:]),
        also=also,
        priority=priority,
    )
    with serve_asgi(app, client) as port, httpx.Client(base_url=f"http://127.0.0.1:{port}", trust_env=False) as user:
        yield user


@contextlib.contextmanager
def serve_flask(endpoints, policy, also=None, priority=None, **options):
    app = flask.Flask(__name__)
    app.get("/<path>")(lambda path: "hello")
    with rlstore.Client(endpoints, **options) as client:
        app.wsgi_app = wsgi.RateLimitMiddleware(
            app.wsgi_app,
            client,
            policy,
            key=lambda environ: rlstore.hashed(wsgi.header(environ, "X-Api-Key")),
            cost=lambda environ: int(environ["PATH_INFO"][1:]),
            also=also,
            priority=priority,
        )
        yield app.test_client()


@pytest.fixture(params=[serve_starlette, serve_flask])
def serve(request):
    """Return a function that serves an application in which the path is the cost."""
    return request.param


def test_further_budgets_and_priority(serve, endpoints, client, policy):
    p, org = policy(10), policy({"rate": 1, "per": "24h", "burst": 2, "headroom": "50%"})
    budget, urgent = rlstore.Budget(org, rlstore.hashed("ann")), iter([False, False, True, True])
    with serve(endpoints, p, also=lambda _: [budget], priority=lambda _: next(urgent)) as user:
        responses = [user.get("/1", headers={"X-Api-Key": "ann"}) for _ in range(4)]
    assert [response.status_code for response in responses] == [200, 429, 200, 429]
    listed = [item.split(";t=")[0] for item in responses[2].headers["RateLimit"].split(", ")]
    assert listed == ['"default";r=8', f'"{org}/default";r=0']
    with pytest.raises(rlstore.DeniedError) as denied, client.reserve(p, budget.key, also=[budget]):
        pass
    assert (denied.value.policy, denied.value.decision.budgets[0].remaining) == (org, 8)


def test_limits_by_address_and_key(serve, endpoints, client, policy):
    p = policy(2)
    with serve(endpoints, p) as user:
        allowed = user.get("/2")
        assert (allowed.status_code, allowed.text) == (200, "hello")
        assert allowed.headers["RateLimit"].startswith('"default";r=0;')
        assert allowed.headers["RateLimit-Policy"].startswith('"default";q=2;')
        assert "Retry-After" not in allowed.headers

        denied = user.get("/1")
        assert denied.status_code == 429
        assert 86000 < int(denied.headers["Retry-After"]) <= 86400
        assert denied.headers["RateLimit"].startswith('"default";r=0;')

        assert user.get("/1", headers={"X-Forwarded-For": "192.0.2.1"}).status_code == 500
        assert user.get("/-1").status_code == 400
        assert user.get("/0").status_code == 200
        assert user.get("/3").status_code == 400
        assert user.get("/1", headers={"X-Api-Key": "secret"}).status_code == 200
    assert client.peek(p, rlstore.hashed("secret")).remaining == 1
    assert client.peek(p, "127.0.0.1", anonymous=True).remaining == 0


def test_requests_without_an_address_share_a_bucket(endpoints, policy, caplog):
    app = Starlette(routes=[Route("/", lambda _: PlainTextResponse("hello"))])
    app.add_middleware(asgi.RateLimitMiddleware, client=rlstore.AsyncClient(endpoints), policy=policy(2))
    with TestClient(app) as user:
        assert [user.get("/").status_code for _ in range(3)] == [200, 200, 429]
    [warning] = [record.getMessage() for record in caplog.records if record.name == "rlstore"]
    assert "'testclient' is not an IP address" in warning


def test_repeated_header_is_refused(endpoints, client, policy):
    p = policy(2)
    with serve_starlette(endpoints, p) as user:
        assert user.get("/1", headers=[("X-Api-Key", "secret")] * 2).status_code == 403
    assert client.peek(p, "127.0.0.1", anonymous=True).remaining == 2


def test_wsgi_charges_a_repeated_header_as_the_application_sees_it(endpoints, client, policy):
    p = policy(2)
    with serve_flask(endpoints, p) as user:
        seen = user.get("/1", headers=[("X-Api-Key", "secret")] * 2).request.headers["X-Api-Key"]
    assert seen != "secret" and client.peek(p, rlstore.hashed(seen)).remaining == 1


def test_failures(serve, endpoints, nowhere):
    with serve(endpoints, "none", on_unavailable="open") as user:
        assert user.get("/1").status_code == 500
    with serve(nowhere, "demo", timeout=0.1) as user:
        response = user.get("/1")
        assert (response.status_code, response.headers["Retry-After"]) == (503, "1")
    with serve(nowhere, "demo", timeout=0.1, on_unavailable="open") as user:
        assert user.get("/1").status_code == 200


def test_websocket_handshakes_are_limited(endpoints, policy):
    p, sent = policy(1), []

    async def app(scope, receive, send):
        await send({"type": "websocket.accept"})

    async def record(message):
        sent.append(message["type"])

    async def main():
        async with rlstore.AsyncClient(endpoints) as client:
            for _ in range(2):
                await asgi.RateLimitMiddleware(app, client, p)(
                    {"type": "websocket", "client": ("::1", 1)}, None, record
                )

    asyncio.run(main())
    assert sent == ["websocket.accept", "websocket.close"]
