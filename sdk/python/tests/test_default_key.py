"""What each adapter does with a request that has no key."""

import asyncio
import socket
import struct
from unittest import mock

import fastapi
import flask
import httpx
import pytest
import uvicorn
from test_chains import ONE_AT_A_TIME

import rlstore
import rlstore.fastapi
import rlstore.flask
from rlstore import asgi, wsgi
from rlstore._transport.http import Exchange

BILLED = {"algorithm": "fixed_window", "rate": 100, "per": "month", "keep": 1}
VISITOR = "198.51.100.1"


def nobody(_):
    return None


@pytest.fixture(params=["wsgi", "flask", "asgi", "fastapi"])
def site(request, client, endpoints):
    """Return a function that sets up a limit. Its result sends a request and returns the status."""

    def in_flask(policy, **options):
        app = flask.Flask(__name__)
        if request.param == "wsgi":
            app.wsgi_app = wsgi.RateLimitMiddleware(flask.Response(), client, policy, **options)
        else:
            app.get("/")(rlstore.flask.rate_limit(client, policy, **options)(lambda: ""))

        def visit(peer, headers):
            return app.test_client().get("/", headers=headers, environ_base={"REMOTE_ADDR": peer}, buffered=True)

        return visit

    def in_fastapi(policy, **options):
        app, limiter = fastapi.FastAPI(), rlstore.AsyncClient(endpoints, timeout=30)
        if request.param == "asgi":
            app = asgi.RateLimitMiddleware(fastapi.Response(), limiter, policy, **options)
        else:
            rlstore.fastapi.install(app)
            app.get("/", dependencies=[rlstore.fastapi.rate_limit(limiter, policy, **options)])(lambda: "")

        async def visit(peer, headers):
            transport = httpx.ASGITransport(app, client=(peer, 80) if peer else None)
            async with limiter, httpx.AsyncClient(transport=transport) as user:
                return await user.get("http://localhost/", headers=headers)  # without a port, like a Unix socket

        return lambda *args: asyncio.run(visit(*args))

    def create(policy, **options):
        visit = (in_flask if request.param in ("wsgi", "flask") else in_fastapi)(policy, **options)
        return lambda peer, header=None: visit(peer, {"X-Forwarded-For": header} if header else {}).status_code

    return create


@pytest.mark.parametrize("key", [None, nobody])
@pytest.mark.parametrize("proxy", ["10.0.0.1", "::1", "::6", "fd00::1"])
def test_an_untrusted_proxy_fails_only_its_forwarded_requests(site, policy, caplog, proxy, key):
    visit = site(policy(1), key=key)
    assert [visit(proxy, VISITOR), visit(proxy), visit(proxy)] == [500, 200, 429]
    assert "--forwarded-allow-ips" in caplog.text and "ProxyFix" in caplog.text


@pytest.mark.parametrize(
    ("peer", "forwarded_for", "key"),
    [
        ("10.0.0.1", VISITOR, lambda _: "10.0.0.1"),
        ("10.0.0.1", f"{VISITOR}, 10.0.0.1", None),  # the server has already replaced the peer
        (VISITOR, "192.0.2.66", None),
    ],
)
def test_a_chosen_key_or_a_callers_own_address_is_accepted(site, policy, caplog, peer, forwarded_for, key):
    visit = site(policy(1), key=key)
    assert [visit(peer, forwarded_for), visit(peer)] == [200, 429]
    assert not caplog.records


def test_a_unix_socket_is_one_trusted_proxy(site, policy):
    visit = site(policy(1))
    headers = ["192.0.2.1", "192.0.2.2", "192.0.2.66, 192.0.2.1", None]
    assert [visit("", header) for header in headers] == [200, 200, 429, 200]


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_reset_connection_does_not_make_a_forged_header_trusted(endpoints, client, policy, is_wrapped):
    def behind_cdn(scope):
        peer, _ = scope.get("client") or (None, None)
        return rlstore.client_address(peer, asgi.header(scope, "CF-Connecting-IP").decode(), ["10.0.0.0/8"])

    async def run(listener):
        async def app(scope, receive, send):
            await limited(scope, (lambda: receive()) if is_wrapped else receive, send)
            handled.set()

        handled = asyncio.Event()
        server = uvicorn.Server(uvicorn.Config(app, proxy_headers=False, lifespan="off", ws="none", log_config=None))
        async with rlstore.AsyncClient(endpoints, timeout=30) as limiter:
            limited = asgi.RateLimitMiddleware(fastapi.Response(), limiter, p, key=behind_cdn)
            serving = asyncio.create_task(server.serve([listener]))
            await asyncio.wait_for(handled.wait(), 30)
            server.should_exit = True
            await serving

    p = policy(5)
    body = "" if is_wrapped else "x" * 66_000  # uvicorn stops reading after 64 KiB, so it misses the reset
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        with socket.create_connection(listener.getsockname()) as visitor:
            visitor.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            head = f"POST / HTTP/1.1\r\nHost: a\r\nCF-Connecting-IP: {VISITOR}\r\nContent-Length: {len(body)}"
            visitor.sendall(f"{head}\r\n\r\n{body}".encode())
        asyncio.run(run(listener))
    assert client.peek(p, VISITOR).remaining == 5


@pytest.mark.parametrize("way", ["take", "permit", "also"])
def test_a_missing_key_does_not_bill_the_address(site, client, policy, caplog, way):
    p = policy(BILLED, ONE_AT_A_TIME) if way == "permit" else policy(BILLED)
    tighter = [(policy(5), VISITOR)] if way == "also" else None
    visit = site(p, key=nobody, permit=way == "permit", also=lambda _: tighter)
    assert [visit(VISITOR), visit(VISITOR)] == [400, 400]
    assert not any(limit.used for limit in client.peek(p, VISITOR, anonymous=True).limits)
    assert "key-required" in caplog.text


def test_other_fallbacks_are_served(site, policy):
    assert site(policy(BILLED))(VISITOR) == 200
    assert site(policy(1), key=nobody)(VISITOR) == 200
    assert site(policy(ONE_AT_A_TIME), key=nobody, permit=True)(VISITOR) == 200
    assert site(policy(BILLED, anonymous={"limits": [BILLED]}), key=nobody)(VISITOR) == 200


def test_a_verdict_lasts_until_the_policy_changes(site, endpoints, policy, monkeypatch):
    paths, answer = [], Exchange.answer
    monkeypatch.setattr(Exchange, "answer", lambda self: paths.append(self.path) or answer(self))
    p = policy(BILLED | {"keep": 0}, ONE_AT_A_TIME)
    visit = site(p, key=nobody, permit=True)
    assert [visit(VISITOR), visit(VISITOR), paths.count("/v1/explain")] == [200, 200, 1]
    edit = {"limits": [BILLED, ONE_AT_A_TIME]}
    httpx.put(f"{endpoints[0]}/v1/policies/{p}", json=edit, trust_env=False).raise_for_status()
    assert [visit(VISITOR), visit(VISITOR), paths.count("/v1/explain")] == [400, 400, 2]


def test_a_failed_check_serves_the_request_and_is_repeated(site, policy):
    visit, call = site(policy(BILLED), key=nobody), rlstore._core.Call
    with mock.patch("rlstore._middleware.chain.Call", lambda path, _, *rest, **more: call(path, {}, *rest, **more)):
        assert visit(VISITOR) == 200
    assert visit(VISITOR) == 400


def test_a_refund_condition_with_swapped_parameters_is_refused(site):
    with pytest.raises(TypeError, match="lambda status, request"):
        site("api", refund_if=lambda request, status: status != 401)


def test_a_refund_condition_may_name_types_that_only_a_type_checker_imports(site):
    def failed(status: int, request: Request) -> bool:  # noqa: F821
        return status >= 500

    site("api", refund_if=failed)
