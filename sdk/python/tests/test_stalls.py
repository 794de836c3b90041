"""What a stall, a cancellation or an interruption leaves behind. A relay in front of a real node withholds answers."""

import asyncio
import contextlib
import json
import logging
import subprocess
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest.mock import Mock

import httpx
import pytest
from conftest import BINARY, eventually, free_ports

import rlstore
from rlstore import asgi, wsgi
from rlstore._core import Call
from rlstore._transport import cleanup
from rlstore._transport.batching import BatchQueue
from rlstore._transport.blocking import BlockingTransport

MONTH = {"name": "month", "algorithm": "fixed_window", "rate": 9, "per": "month", "keep": 1}
RUNNING = {"name": "running", "algorithm": "concurrency", "max": 1}

Policy = Callable[..., str]
both_clients = pytest.mark.parametrize("kind", [rlstore.Client, rlstore.AsyncClient])


class Relay(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, node: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.node = node.removeprefix("http://")
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.loses = ""  # "requests" or "answers"
        self.loses_refunds = False
        self.rewrite: Callable[[bytes], bytes] = lambda body: body  # of each answer
        self.received: list[str] = []  # the keys of the calls, except refunds
        self.answered: list[str] = []  # likewise

    def handle_error(self, *_: object) -> None:
        pass  # the client has left


class Handler(BaseHTTPRequestHandler):
    server: Relay

    def do_POST(self) -> None:
        relay = self.server
        body = self.rfile.read(int(self.headers["Content-Length"]))
        request = json.loads(body or "{}")
        calls = request.get("requests", [request])
        loses = "requests" if relay.loses_refunds and any(map(self.is_refund, calls)) else relay.loses
        keys = [call["key"] for call in calls if "key" in call and not self.is_refund(call)]
        relay.received.extend(keys)
        if loses != "requests":
            with contextlib.closing(HTTPConnection(relay.node)) as node:
                node.request(self.command, self.path, body, {"Content-Type": "application/json"})
                response = node.getresponse()
                answer = b"HTTP/1.0 %d -\r\n\r\n%s" % (response.status, relay.rewrite(response.read()))
        if loses:
            self.rfile.read()  # until the client gives up
        else:
            relay.answered.extend(keys)
            self.wfile.write(answer)

    do_GET = do_POST

    def is_refund(self, call: dict[str, Any]) -> bool:
        is_lookup = call.get("receipt") == cleanup.FOREIGN_RECEIPT
        return (self.path == "/v1/refund" or call.get("op") == "refund") and not is_lookup


@pytest.fixture
def relay(endpoints: list[str]) -> Iterator[Relay]:
    with Relay(endpoints[0]) as relay:
        threading.Thread(target=relay.serve_forever, args=(0.01,)).start()
        yield relay
        relay.shutdown()


class Caller:
    """Gives both clients one interface."""

    def __init__(self, client: Any) -> None:
        self.client = client
        self.is_async = isinstance(client, rlstore.AsyncClient)

    async def call(self, method: str, *args: str) -> Any:
        function = getattr(self.client, method)
        return await (function(*args) if self.is_async else asyncio.to_thread(function, *args))

    async def hold(self, method: str, *args: str, work: Callable[[], None] = lambda: None) -> None:
        scope = getattr(self.client, method)(*args, ttl=600)
        if self.is_async:
            async with scope:
                return work()
        await asyncio.to_thread(scope.__enter__)
        work()
        await asyncio.to_thread(scope.__exit__, None)

    async def visit(self, policy: str, key: str, **options: Any) -> int:
        middleware, app = (asgi, asgi_app) if self.is_async else (wsgi, wsgi_app)
        app = middleware.RateLimitMiddleware(app, self.client, policy, key=lambda _: key, **options)
        if self.is_async:
            return (await httpx.AsyncClient(transport=httpx.ASGITransport(app)).get("http://app/")).status_code
        return (
            await asyncio.to_thread(httpx.Client(transport=httpx.WSGITransport(app)).get, "http://app/")
        ).status_code


async def asgi_app(scope: Any, receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body"})


def wsgi_app(environ: Any, start_response: Any) -> list[bytes]:
    start_response("200 OK", [])
    return [b""]


@contextlib.asynccontextmanager
async def connect(kind: type, relay: Relay, **options: Any) -> AsyncIterator[Caller]:
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(32))
    caller = Caller(kind(relay.url, **{"timeout": 2} | options))
    yield caller
    await caller.call("close")


@contextlib.contextmanager
def running(*args: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([BINARY, *args]) as process:
        try:
            yield process
        finally:
            process.kill()


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(eventually, condition)


@both_clients
@pytest.mark.parametrize("mode", ["closed", "open"])
@pytest.mark.parametrize("loses", ["answers", "requests"])
def test_late_grants_end_and_rejected_requests_are_refunded(
    kind: type, mode: str, loses: str, relay: Relay, client: rlstore.Client, policy: Policy, monkeypatch: Any
) -> None:
    monkeypatch.setattr("rlstore._transport.batching.BUSY_BATCHES_IN_FLIGHT", 32)  # so that all takes are sent
    jobs, billed, attempts = policy(MONTH, RUNNING), policy(MONTH), policy(9)
    kept = 8
    if_served = kept if mode == "open" else 9
    holds = {"permit", "reservation", "visit with permit"}
    replayed = holds if mode == "open" else holds | {"visit", "attempt", "refund_if"}
    if_applied = {(jobs, key): [if_served, 1] for key in holds} | {
        (billed, "visit"): [if_served],
        (billed, "take"): [kept],
        (attempts, "attempt"): [kept],
        (attempts, "refund_if"): [if_served],
    }

    def left() -> object:
        return {bucket: [limit.remaining for limit in client.peek(*bucket).limits] for bucket in if_applied}

    def want() -> object:
        if loses == "answers":
            return if_applied
        return {bucket: [9, *balances[1:]] for bucket, balances in if_applied.items()}

    async def run() -> None:
        async with connect(kind, relay, on_unavailable=mode) as caller:
            relay.loses = loses
            results = await asyncio.gather(
                caller.visit(jobs, "visit with permit", permit=True),
                caller.visit(billed, "visit"),
                caller.visit(attempts, "attempt"),
                caller.visit(attempts, "refund_if", refund_if=lambda *_: False),
                caller.hold("acquire", jobs, "permit"),
                caller.hold("reserve", jobs, "reservation"),
                caller.call("take", billed, "take"),
                return_exceptions=True,
            )
            assert results[:4] == [200 if mode == "open" else 503] * 4
            assert mode == "open" or all(isinstance(each, rlstore.OutcomeUnknownError) for each in results[4:])
            relay.loses = ""
            await until(lambda: set(relay.answered) >= replayed)
            await until(lambda: left() == want())
            workers = caller.client._transport().cleanup._workers
            await until(lambda: not workers)

    asyncio.run(run())
    assert (set(relay.answered), left()) == (replayed, want())


@both_clients
def test_a_lost_take_does_not_block_a_customer_who_has_tried_again(
    kind: type, relay: Relay, client: rlstore.Client, policy: Policy
) -> None:
    async def run(codes: str) -> None:
        async with connect(kind, relay) as caller:
            relay.loses = "requests"
            assert await caller.visit(codes, "k") == 503
            assert client.take(codes, "k").allowed
            relay.loses = ""
            workers = caller.client._transport().cleanup._workers
            await until(lambda: relay.answered and not workers)
        assert client.peek(codes, "k").retry_after <= 60

    asyncio.run(run(policy({"rate": 1, "per": "1m"}, block_for="15m")))


@both_clients
def test_a_permit_that_arrives_after_three_lookups_is_released(
    kind: type, relay: Relay, endpoints: list[str], client: rlstore.Client, policy: Policy
) -> None:
    async def run(jobs: str) -> None:
        async with connect(kind, relay) as caller:
            call = (scope := caller.client.acquire(jobs, "k", ttl=600))._request()
            scope._undo_later(call, None)  # as if it had timed out
            await until(lambda: len(relay.answered) >= 3)  # they span four seconds, and a node may hold a call for five
            late = await asyncio.to_thread(httpx.post, endpoints[0] + call.path, json=call.body, trust_env=False)
            assert late.json()["allowed"]
            await until(lambda: [limit.remaining for limit in client.peek(jobs, "k").limits] == [9, 1])

    asyncio.run(run(policy(MONTH, RUNNING)))


def test_a_late_permit_is_released_if_only_its_second_budget_counts(
    relay: Relay, client: rlstore.Client, policy: Policy
) -> None:
    def left() -> list[int]:
        return [limit.remaining for limit in client.peek(jobs, "k").limits]

    off, jobs = policy(MONTH, enforcement="off"), policy(MONTH, RUNNING)
    with rlstore.Client(relay.url, timeout=2) as stalled:
        relay.loses = "answers"
        with pytest.raises(rlstore.OutcomeUnknownError):
            stalled.acquire(off, "k", ttl=600, also=[rlstore.Budget(jobs, "k")]).__enter__()
        eventually(lambda: left() == [8, 0])
        relay.loses = ""
        eventually(lambda: left() == [9, 1])


def test_a_lookup_takes_no_permit_of_a_policy_that_counts_nothing_else(
    relay: Relay, client: rlstore.Client, policy: Policy
) -> None:
    slots = policy(RUNNING)
    with rlstore.Client(relay.url, timeout=30) as stalled:
        scope = stalled.acquire(slots, "k")
        scope._undo_later(scope._request(), None)  # as if it had timed out
        eventually(lambda: relay.answered)
        assert client.peek(slots, "k").remaining == 1


def is_ready(address: str) -> bool:
    with contextlib.suppress(httpx.TransportError):
        return httpx.get(f"http://{address}/readyz", trust_env=False).is_success
    return False


def test_a_lookup_spends_nothing_from_the_local_bucket_of_an_edge(relay: Relay, tmp_path: Any) -> None:
    port = free_ports(3)
    upstream, relay.node = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"
    serve = ["serve", "--node-id=n1", "--bootstrap-expect=1", "--shards=1", f"--data-dir={tmp_path}"]
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(running(*serve, f"--http-addr={upstream}", f"--raft-addr=127.0.0.1:{port + 2}"))
        stack.enter_context(running("edge", f"--endpoints=http://{upstream}", f"--http-addr={relay.node}"))
        direct = stack.enter_context(rlstore.Client(f"http://{relay.node}", timeout=30))
        eventually(lambda: is_ready(upstream) and is_ready(relay.node))
        with pytest.raises(rlstore.NotAppliedError, match="local"):
            direct.take("local", "first")
        body = {"limits": [MONTH], "on_unavailable": "local"}
        httpx.put(f"http://{upstream}/v1/policies/local", json=body, trust_env=False).raise_for_status()
        eventually(lambda: isinstance(direct.take_batch([rlstore.Take("local", "first")])[0], rlstore.Decision))
        node.kill()
        eventually(lambda: direct.take("local", "first").source == "local")

        stalled = stack.enter_context(rlstore.Client(relay.url, timeout=30))
        scope = stalled.reserve("local", "k")
        scope._undo_later(scope._request(), None)  # as if it had timed out
        eventually(lambda: relay.answered)
        assert direct.take("local", "k").remaining == 8


@both_clients
def test_a_lost_release_is_repeated(kind: type, relay: Relay, client: rlstore.Client, policy: Policy) -> None:
    async def run(jobs: str) -> None:
        async with connect(kind, relay) as caller:
            await caller.hold("acquire", jobs, "k", work=lambda: setattr(relay, "loses", "requests"))
            relay.loses = ""
            await until(lambda: client.peek(jobs, "k").remaining == 1)

    asyncio.run(run(policy(RUNNING)))


@both_clients
def test_a_lost_refund_is_repeated(
    kind: type, relay: Relay, client: rlstore.Client, policy: Policy, caplog: Any
) -> None:
    async def run(jobs: str, billed: str) -> None:
        async with connect(kind, relay, timeout=1) as caller:
            relay.loses = "answers"
            await asyncio.gather(caller.visit(jobs, "k", permit=True), caller.visit(billed, "k"))
            relay.loses_refunds = True
            relay.loses = ""
            await until(lambda: caplog.text.count("cannot refund") == 2)
            relay.loses_refunds = False
            await until(lambda: not any(client.peek(name, "k").limits[0].used for name in (jobs, billed)))

    asyncio.run(run(policy(MONTH, RUNNING), policy(MONTH)))


@both_clients
def test_a_lost_refund_of_a_served_request_is_repeated(
    kind: type, relay: Relay, client: rlstore.Client, policy: Policy, caplog: Any
) -> None:
    async def run(billed: str) -> None:
        async with connect(kind, relay) as caller:
            relay.loses_refunds = True
            assert await caller.visit(billed, "k", refund_if=lambda *_: True) == 200
            await until(lambda: "cannot refund" in caplog.text)
            relay.loses_refunds = False
            await until(lambda: client.peek(billed, "k").used == 0)

    asyncio.run(run(policy(MONTH)))


@both_clients
@pytest.mark.parametrize(("moment", "want"), [("first", 9), ("last", 8)])
def test_a_late_permit_is_refunded_only_to_its_own_window(
    kind: type, moment: str, want: int, relay: Relay, client: rlstore.Client, policy: Policy
) -> None:
    def move_grant(body: bytes) -> bytes:
        """Make the grant look as if it was applied in the first or last millisecond of its window."""
        if b"permit_id" not in body:
            return body
        answer = json.loads(body)
        gate, limit = (next(x for x in answer[field] if x["name"] == "month") for field in ("gates", "limits"))
        gate["reset_after_ms"] = limit["reset_after_ms"] = gate["window_us"] // 1000 - 1 if moment == "first" else 1
        return json.dumps(answer).encode()

    def left() -> list[int]:
        return [limit.remaining for limit in client.peek(jobs, "k").limits]

    async def run() -> None:
        async with connect(kind, relay) as caller:
            relay.loses = "answers"
            with pytest.raises(rlstore.OutcomeUnknownError):
                await caller.hold("acquire", jobs, "k")
            await until(lambda: left() == [8, 0])
            relay.rewrite, relay.loses = move_grant, ""
            await until(lambda: left()[1] == 1)

    jobs = policy(MONTH, RUNNING)
    asyncio.run(run())  # closing the client waits for any refund
    assert left() == [want, 1]


def test_a_program_can_wait_for_all_its_tasks_in_a_stall(relay: Relay, client: rlstore.Client, policy: Policy) -> None:
    async def run(jobs: str) -> None:
        async with connect(rlstore.AsyncClient, relay) as caller:
            relay.loses = "answers"
            with pytest.raises(rlstore.OutcomeUnknownError):
                await caller.hold("acquire", jobs, "k")
            others = asyncio.all_tasks() - {asyncio.current_task()}
            await asyncio.wait_for(asyncio.gather(*others, return_exceptions=True), 30)
            relay.loses = ""
            await until(lambda: client.peek(jobs, "k").remaining == 1)

    asyncio.run(run(policy(RUNNING)))


@both_clients
def test_timeouts_reach_the_breaker_and_leave_bounded_work(kind: type, relay: Relay, monkeypatch: Any) -> None:
    monkeypatch.setattr(cleanup, "MAX_PENDING", 3)
    monkeypatch.setattr(cleanup, "MAX_WORKERS", 2)

    async def run() -> None:
        async with connect(kind, relay, timeout=1) as caller:
            relay.loses = "requests"
            await asyncio.gather(*(caller.hold("acquire", "p", str(n)) for n in range(20)), return_exceptions=True)
            assert caller.client._outage.since is not None
            workers = caller.client._transport().cleanup._workers
            assert 0 < len(workers) < 10  # racing threads may exceed each bound a little
            relay.loses = ""
            await until(lambda: not workers)
            assert 3 <= len(set(relay.answered)) < 10

    asyncio.run(run())


@both_clients
def test_a_full_queue_drops_the_replays_of_the_key_that_has_the_most(
    kind: type, relay: Relay, policy: Policy, monkeypatch: Any
) -> None:
    monkeypatch.setattr(cleanup, "MAX_PENDING", 5)
    monkeypatch.setattr(cleanup, "MAX_WORKERS", 0)  # so that the queue stays as it is

    async def run(jobs: str) -> None:
        async with connect(kind, relay) as caller:

            def time_out(key: str) -> None:
                scope = caller.client.acquire(jobs, key)
                scope._undo_later(scope._request(), None)

            for key in ["early", *["flood"] * 20, "late"]:
                time_out(key)
            await caller.hold("acquire", jobs, "holder", work=lambda: setattr(relay, "loses", "requests"))
            keys = [replay.key for replay in caller.client._transport().cleanup._pending]
            assert keys == ["early", "flood", "flood", "late", "holder"]

    asyncio.run(run(policy(RUNNING)))


def test_a_full_queue_is_not_scanned_for_each_replay() -> None:
    hashes = 0

    class Key(str):
        def __hash__(self) -> int:
            nonlocal hashes
            hashes += 1
            return super().__hash__()

    queue = cleanup.Cleanup(Mock())
    for n in range(2000):
        queue.add(Call("/v1/permits", {"key": Key(n)}, len), None, lambda _: True)
    assert 900 < len(queue._pending) <= cleanup.MAX_PENDING
    assert hashes < 100 * 2000


@both_clients
def test_close_does_not_wait_for_a_replay(kind: type, relay: Relay) -> None:
    async def run() -> None:
        async with connect(kind, relay, timeout=240) as caller:
            relay.loses = "requests"
            caller.client._host.replay(caller.client.acquire("p", "k")._request(), None)
            await until(lambda: relay.received)
            await asyncio.wait_for(caller.call("close"), 60)

    asyncio.run(run())


@pytest.mark.parametrize(("timeout", "opens"), [(120, False), (1, True)])
def test_canceled_calls_open_the_breaker_only_at_their_timeout(relay: Relay, timeout: int, opens: bool) -> None:
    async def run() -> None:
        async with connect(rlstore.AsyncClient, relay, timeout=timeout, on_unavailable="open") as caller:
            relay.loses = "requests"
            with pytest.raises(TimeoutError):  # a tiny deadline isn't blamed on the cluster
                await asyncio.wait_for(caller.call("take", "demo", "hasty"), 1e-6)
            canceled = asyncio.create_task(caller.call("take", "demo", "canceled"))
            await until(lambda: "canceled" in relay.received)
            canceled.cancel()
            await until(lambda: caller.client._outage.is_on if opens else relay.received.count("canceled") > 1)
            assert (caller.client._outage.since is not None) == opens
            relay.loses = ""

    asyncio.run(run())


@both_clients
def test_a_log_handler_that_raises_stops_neither_calls_nor_probes(kind: type, relay: Relay, monkeypatch: Any) -> None:
    class Broken(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            raised.append(record.getMessage())
            raise RuntimeError("the log is broken")

    async def run() -> None:
        async with connect(kind, relay, timeout=0.3, on_unavailable="open") as caller:
            relay.loses = "requests"
            assert (await asyncio.wait_for(caller.call("take", "demo", "k"), 60)).source == "open"
            await until(lambda: "no node is ready" in str(raised))
            relay.loses = ""
            await until(lambda: "the outage is over" in str(raised))

    raised: list[str] = []
    monkeypatch.setattr(logging.getLogger("rlstore"), "handlers", [Broken()])
    asyncio.run(run())


@pytest.mark.parametrize(
    ("owner", "method"), [(BatchQueue, "_exchange"), (BlockingTransport, "_send"), (BatchQueue, "settle")]
)
def test_close_returns_after_ctrl_c(
    owner: type, method: str, endpoints: list[str], client: rlstore.Client, policy: Policy, monkeypatch: Any
) -> None:
    def interrupt(*_: object) -> None:
        monkeypatch.setattr(owner, method, original)
        raise KeyboardInterrupt

    billed = policy(MONTH)
    interrupted = rlstore.Client(endpoints, timeout=30)
    original = getattr(owner, method)
    monkeypatch.setattr(owner, method, interrupt)
    with pytest.raises(KeyboardInterrupt):
        interrupted.take(billed, "k")
    closing = threading.Thread(target=interrupted.close, daemon=True)
    closing.start()
    eventually(lambda: not closing.is_alive())
    assert client.peek(billed, "k").used == 0


@both_clients
def test_a_request_gets_its_permit_if_the_cluster_recovers_before_the_fallback_take(
    kind: type, relay: Relay, policy: Policy, monkeypatch: Any
) -> None:
    module, name = (asgi, "AsyncPermit") if kind is rlstore.AsyncClient else (wsgi, "Permit")
    permit = getattr(module, name)

    async def run(jobs: str) -> None:
        async with connect(kind, relay, on_unavailable="policy") as caller:
            unreachable = Caller(kind("http://127.0.0.1:1", timeout=0.05))
            clients = [caller.client, unreachable.client]  # only the first permit meets an outage
            monkeypatch.setattr(module, name, lambda _, *args, **options: permit(clients.pop(), *args, **options))
            status = await caller.visit(jobs, "k", permit=True)
            await unreachable.call("close")
            assert (status, clients) == (200, [])

    asyncio.run(run(policy(RUNNING)))
