"""The middleware without a socket, as in test clients and the adapters of serverless functions."""

import asyncio
import threading
from types import SimpleNamespace
from unittest import mock

import fastapi
import flask
import pytest
import werkzeug.test
from conftest import eventually
from fastapi.responses import FileResponse, Response
from fastapi.testclient import TestClient
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from starlette.background import BackgroundTask
from starlette.exceptions import HTTPException
from test_chains import BILLED, ONE_AT_A_TIME, left

import rlstore
from rlstore import asgi, wsgi
from rlstore._middleware.chain import Link
from rlstore._middleware.inbox import Inbox
from rlstore.fastapi import install, rate_limit

REQUEST, DISCONNECT = {"type": "http.request"}, {"type": "http.disconnect"}


def key(_):
    return "k"


async def invoke(app, *messages, **scope):
    """Like an adapter, queue the request, and report a disconnect after the response. Return the sent messages."""
    inbox, sent = asyncio.Queue(), []
    for message in messages:
        inbox.put_nowait(message)

    async def send(message):
        sent.append(message)
        if message["type"] == "http.response.body" and not message.get("more_body"):
            inbox.put_nowait(DISCONNECT)

    scope = {"type": "http", "method": "GET", "path": "/", "headers": [], "asgi": {"spec_version": "2.4"}, **scope}
    await asyncio.wait_for(app(scope, inbox.get, send), 60)
    return sent


def invoke_limited(endpoints, app, limit, *messages, **scope):
    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=30) as client:
            return await invoke(asgi.RateLimitMiddleware(app, client, **limit), *messages, **scope)

    return asyncio.run(main())


@pytest.mark.parametrize("messages", [[REQUEST], [], [REQUEST, DISCONNECT]], ids=["whole", "late", "replayed"])
def test_an_adapter_gets_the_response_and_frees_the_permit(endpoints, client, policy, messages):
    async def app(scope, receive, send):
        await Response("hello")(scope, receive, send)
        while await receive() != DISCONNECT:
            pass

    p = policy(ONE_AT_A_TIME)
    sent = invoke_limited(endpoints, app, {"policy": p, "key": key, "permit": True}, *messages)
    assert (sent[-1]["body"], left(client, p)) == (b"hello", [1])


def test_a_background_task_may_delete_the_file_that_was_sent(endpoints, policy, tmp_path):
    file = tmp_path / "export"
    file.write_text("rows")
    app = FileResponse(file, background=BackgroundTask(file.unlink))
    limit = {"policy": policy(ONE_AT_A_TIME), "permit": True}
    sent = invoke_limited(endpoints, app, limit, REQUEST, extensions={"http.response.pathsend": {}})
    assert sent[-1]["body"] == b"rows"


def test_a_response_goes_out_before_a_background_task_that_may_block_the_loop(endpoints, policy):
    app, events = fastapi.FastAPI(), []

    async def export():
        events.append("task")

    app.add_middleware(asgi.RateLimitMiddleware, rlstore.AsyncClient(endpoints), policy(ONE_AT_A_TIME), permit=True)

    @app.get("/")
    def start(tasks: fastapi.BackgroundTasks):
        tasks.add_task(export)

    async def watched(scope, receive, send):
        async def record(message):
            events.append(message["type"])
            await send(message)

        await app(scope, receive, record)

    assert TestClient(watched).get("/").status_code == 200
    assert events == ["http.response.start", "http.response.body", "task"]


@pytest.mark.parametrize(("server", "status"), [(("127.0.0.1", 80), 499), (("site.sock", None), 200)])
@pytest.mark.parametrize("key", [None, lambda scope: rlstore.client_address(scope["client"], "192.0.2.66")])
def test_a_hang_up_that_erases_the_address_evades_no_limit(endpoints, policy, server, status, key):
    limit = {"policy": policy(5), "key": key}
    sent = invoke_limited(endpoints, Response(), limit, DISCONNECT, server=server, client=None)
    assert sent[0]["status"] == status


def test_a_tcp_peer_without_an_address_is_not_a_trusted_proxy(endpoints, client, policy):
    p, forged = policy(5), [(b"x-forwarded-for", b"192.0.2.66")]
    invoke_limited(endpoints, Response(), {"policy": p}, REQUEST, server=("127.0.0.1", 80), headers=forged)
    assert client.peek(p, "unknown", anonymous=True).remaining == 4


def test_a_websocket_works_and_holds_its_permit(endpoints, client, policy):
    app, p = fastapi.FastAPI(), policy(ONE_AT_A_TIME)
    app.add_middleware(asgi.RateLimitMiddleware, rlstore.AsyncClient(endpoints, timeout=30), p, key=key, permit=True)

    @app.websocket("/")
    async def echo(socket: fastapi.WebSocket):
        await socket.accept("chat")
        async for text in socket.iter_text():
            await socket.send_text(text)

    with TestClient(app) as user:
        with user.websocket_connect("/", ["chat"]) as socket:
            socket.send_text("hello")
            assert (socket.receive_text(), socket.accepted_subprotocol) == ("hello", "chat")
            with pytest.raises(fastapi.WebSocketDisconnect), user.websocket_connect("/"):
                pass
        eventually(lambda: left(client, p) == [1])


def test_a_release_that_gets_no_answer_does_not_hold_the_response_back(endpoints, client, policy, monkeypatch):
    answered, release = threading.Event(), Link.release
    first, second = policy(ONE_AT_A_TIME), policy(ONE_AT_A_TIME)

    def stuck(link):
        flow = release(link)
        call = next(flow)
        while not answered.is_set():
            yield 0.01
        yield call
        yield from flow

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=30) as limiter:
            try:
                app = wsgi.RateLimitMiddleware(flask.Response("hello"), client, first, key=key, permit=True)
                response = await asyncio.wait_for(asyncio.to_thread(werkzeug.test.Client(app).get, buffered=True), 60)
                sent = await invoke(asgi.RateLimitMiddleware(Response("hello"), limiter, second, key=key, permit=True))
                assert response.data == sent[-1]["body"] == b"hello"
            finally:
                answered.set()

    monkeypatch.undo()  # restores MAX_DELAY
    monkeypatch.setattr(Link, "release", stuck)
    asyncio.run(main())
    eventually(lambda: left(client, first, second) == [1, 1])


@pytest.mark.parametrize("error", [TypeError("mine"), rlstore.NotAppliedError("unavailable", "mine")], ids=repr)
@pytest.mark.parametrize("function", ["key", "cost", "also", "priority", "policy", "on_denied"])
def test_an_exception_reaches_the_framework_after_the_refunds(endpoints, client, policy, function, error):
    billed, spent = policy(BILLED), policy(1)
    client.take(spent, "k")
    failing = {"policy": spent, "key": key, function: mock.Mock(side_effect=error)}

    site = wsgi.RateLimitMiddleware(wsgi.RateLimitMiddleware(None, client, **failing), client, billed, key=key)
    with pytest.raises(type(error)) as raised:
        werkzeug.test.Client(site).get()
    assert (raised.value, left(client, billed)) == (error, [100])

    app, limiter = fastapi.FastAPI(), rlstore.AsyncClient(endpoints, timeout=30)
    install(app)
    app.get("/", dependencies=[rate_limit(limiter, billed, key=key), rate_limit(limiter, **failing)])(lambda: "")
    app.add_exception_handler(type(error), lambda *_: Response(str(left(client, billed)), 401))
    response = TestClient(app).get("/")
    assert (response.status_code, response.text) == (401, "[100]")


@pytest.mark.parametrize(("allowed", "status"), [(True, 200), (False, 429)])
def test_a_stub_needs_only_take(allowed, status):
    def limited(module, app, stub):
        billed = rlstore.Decision(1, 0, 0, 0, "store", allowed=True, receipt="r")
        stub.take.side_effect = [billed, SimpleNamespace(allowed=allowed, headers={}, retry_after=1)]
        return module.RateLimitMiddleware(module.RateLimitMiddleware(app, stub, "inner"), stub, "outer")

    assert werkzeug.test.Client(limited(wsgi, flask.Response(), mock.Mock())).get().status_code == status
    assert TestClient(limited(asgi, Response(), mock.AsyncMock())).get("/").status_code == status


def test_stacked_stubs_report_the_tightest_limit():
    def decision(limit):
        headers = {"X-RateLimit-Limit": str(limit), "X-RateLimit-Remaining": str(limit - 1), "X-RateLimit-Reset": "9"}
        return SimpleNamespace(allowed=True, headers=headers)

    stub = mock.Mock(take=mock.Mock(side_effect=[decision(3), decision(1000)]))
    site = wsgi.RateLimitMiddleware(wsgi.RateLimitMiddleware(flask.Response(), stub, "inner"), stub, "outer")
    assert werkzeug.test.Client(site).get().headers["X-RateLimit-Limit"] == "3"


@pytest.mark.parametrize("options", [{}, {"refund_if": lambda *_: True}, {"permit": True}])
def test_the_wrong_kind_of_client_names_the_right_one(endpoints, client, policy, options):
    site = asgi.RateLimitMiddleware(Response(), client, policy(9), key=key, **options)
    with pytest.raises(TypeError, match=r"needs an rlstore\.AsyncClient"):
        TestClient(site).get("/")
    site = wsgi.RateLimitMiddleware(flask.Response(), rlstore.AsyncClient(endpoints), "api", key=key, **options)
    with pytest.raises(TypeError, match=r"need an rlstore\.Client"):
        werkzeug.test.Client(site).get()


def test_a_mock_of_the_other_kind_of_client_works_if_its_take_fits():
    allowed = SimpleNamespace(allowed=True, headers={})
    stub = mock.Mock(spec=rlstore.Client, take=mock.AsyncMock(return_value=allowed))
    assert TestClient(asgi.RateLimitMiddleware(Response(), stub, "api")).get("/").status_code == 200
    stub = mock.Mock(spec=rlstore.AsyncClient, take=mock.Mock(return_value=allowed))
    assert werkzeug.test.Client(wsgi.RateLimitMiddleware(flask.Response(), stub, "api")).get().status_code == 200


def test_fastapi_neither_traces_nor_handles_a_denial_as_an_error(endpoints, policy):
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    handlers = dict.fromkeys([429, HTTPException], lambda *_: Response(status_code=418))
    app = fastapi.FastAPI(telemetry={"tracer_provider": provider}, exception_handlers=handlers)

    class Catching(fastapi.routing.APIRoute):
        def get_route_handler(self):
            handle = super().get_route_handler()

            async def catch(request):
                try:
                    return await handle(request)
                except HTTPException:
                    return Response(status_code=418)

            return catch

    app.router.route_class = Catching
    install(app)
    limiter = rlstore.AsyncClient(endpoints, timeout=30)
    app.get("/", dependencies=[rate_limit(limiter, policy(1), key=key)])(lambda: "")
    with TestClient(app) as user, user.portal.wrap_async_context_manager(limiter):
        assert [user.get("/").status_code for _ in range(2)] == [200, 429]
    spans = exporter.get_finished_spans()
    assert spans and [span.name for span in spans if not span.status.is_ok] == []


@pytest.mark.parametrize("wrapped", [False, True], ids=["alone", "in an http middleware"])
def test_tracing_hides_neither_a_hang_up_nor_the_body_of_a_beacon(wrapped):
    class Cycle:  # uvicorn's, after the caller has left
        disconnected, more_body, body = True, False, b"abc"

        async def receive(self):
            return DISCONNECT

    async def look(scope, receive, send):
        inbox = Inbox(receive)
        assert inbox.is_known_to_have_left()
        assert wrapped or (await inbox.receive())["body"] == b"abc"
        await Response()(scope, receive, send)

    app = fastapi.FastAPI(telemetry={"tracer_provider": TracerProvider()})
    app.add_middleware(lambda _: look)
    if wrapped:
        app.middleware("http")(lambda request, call_next: call_next(request))
    scope = {"type": "http", "method": "GET", "path": "/", "headers": [], "query_string": b""}
    asyncio.run(app(scope, Cycle().receive, mock.AsyncMock()))
