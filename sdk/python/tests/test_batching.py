"""Peeks, refunds, reservations and permits share requests, and each keeps its own outcome."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import test_stalls
from conftest import eventually
from test_stalls import MONTH, RUNNING, Caller, both_clients, connect, until, wsgi_app

import rlstore
from rlstore import wsgi
from rlstore._transport.batching import BatchQueue
from rlstore._transport.http import Exchange

relay = test_stalls.relay


class Gate:
    """Holds calls in their queues, and records the requests that carry them."""

    def __init__(self):
        self.needs = 0  # queued calls; the gate stays open once a queue has that many
        self.requests = []

    def ops(self):
        mixed = (body["requests"] for path, body in self.requests if path == "/v1/batch")
        return [sorted(request["op"] for request in requests) for requests in mixed]


@pytest.fixture
def gate(monkeypatch):
    def has_room(queue, has_room=BatchQueue._has_room):
        if len(queue._queue) >= gate.needs:
            gate.needs = 0
        return not gate.needs and has_room(queue)

    def encode(exchange, http, encode=Exchange.encode):
        gate.requests.append((exchange.path, exchange.body))
        return encode(exchange, http)

    gate = Gate()
    monkeypatch.setattr(BatchQueue, "_has_room", has_room)
    monkeypatch.setattr(Exchange, "encode", encode)
    monkeypatch.setattr("rlstore._transport.batching.ATTEMPT", 1000)  # so that a slow machine causes no retries
    return gate


def stall(relay, word):
    """Withhold the answers that contain a word, until the returned event is set."""

    def wait(body):
        if word in body:
            resumed.wait(30)
        return body

    resumed, relay.rewrite = threading.Event(), wait
    return resumed


async def invoke(caller, function, *args, **options):
    return await (function(*args, **options) if caller.is_async else asyncio.to_thread(function, *args, **options))


def enter(caller, scope):
    return invoke(caller, scope.__aenter__ if caller.is_async else scope.__enter__)


def leave(caller, scope):
    return invoke(caller, scope.__aexit__ if caller.is_async else scope.__exit__, None)


async def together(gate, *calls):
    gate.needs = len(calls)
    return await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), 60)


@both_clients
def test_operations_share_a_request_and_get_their_own_results(kind, relay, gate, client, policy):
    tokens, slots = policy(100), policy(RUNNING)
    client.take(tokens, "refunded", cost=5)

    async def run():
        async with connect(kind, relay, timeout=30) as caller:
            c = caller.client
            committed, canceled = c.reserve(tokens, "committed", cost=10), c.reserve(tokens, "canceled", cost=10)
            mistaken, permit = c.reserve(tokens, "mistaken"), c.acquire(slots, "k")
            *_, state, refund, unknown, denied = await together(
                gate,
                *(enter(caller, scope) for scope in (committed, canceled, mistaken, permit)),
                caller.call("peek", tokens, "new"),
                invoke(caller, c.refund, tokens, "refunded", cost=2),
                caller.call("peek", "none", "k"),
                enter(caller, c.acquire(slots, "full")),
            )
            assert (state.remaining, refund.remaining, unknown.code) == (100, 97, "unknown-policy")
            assert isinstance(denied, rlstore.DeniedError)
            commit, cancel, mistake, _ = await together(
                gate,
                invoke(caller, committed.commit, 3),
                invoke(caller, canceled.cancel),
                invoke(caller, mistaken.commit, costs={"typo": 1}),
                leave(caller, permit),
            )
            assert (commit.committed, cancel.refunded, mistake.outcome) == (3, 10, "not_applied")
            for scope in (committed, canceled, mistaken):
                await leave(caller, scope)

    with client.acquire(slots, "full"):
        asyncio.run(run())
    assert gate.ops() == [
        ["acquire", "acquire", "peek", "peek", "refund", "reserve", "reserve", "reserve"],
        ["permit-release", "reservation-cancel", "reservation-commit", "reservation-commit"],
    ]
    assert client.peek(slots, "k").remaining == 1


def test_a_thread_renews_a_permit_with_a_long_ttl(client, policy):
    with client.acquire(policy(RUNNING), "k", ttl=10) as permit:
        granted = permit._expires
        eventually(lambda: permit._expires > granted)


def test_renewals_share_a_request(endpoints, gate, policy):
    async def run(slots):
        c = rlstore.AsyncClient(endpoints, timeout=30)
        async with c, c.acquire(slots, "a", ttl=10) as permit, c.reserve(slots, "b", ttl=10) as reservation:
            gate.needs, granted = 2, reservation._expires
            await until(lambda: min(permit._expires, reservation._expires) > granted)

    asyncio.run(run(policy(RUNNING)))
    assert gate.ops() == [["permit-renew", "reservation-renew"]]


@both_clients
def test_a_take_does_not_wait_for_stalled_operations(kind, relay, gate, policy, monkeypatch):
    monkeypatch.setattr("rlstore._transport.batching.BUSY_BATCHES_IN_FLIGHT", 1)
    monkeypatch.setattr("rlstore._transport.pace.Pace.should_wait", lambda *_: True)
    resumed = stall(relay, b'"used"')

    async def run(tokens):
        async with connect(kind, relay, timeout=120) as caller:
            peeks = asyncio.create_task(together(gate, *(caller.call("peek", tokens, key) for key in "ab")))
            await until(gate.ops)
            try:
                assert await asyncio.wait_for(caller.call("take", tokens, "k"), 20)
            finally:
                resumed.set()
            await peeks

    asyncio.run(run(policy(9)))
    assert [path for path, _ in gate.requests if path.startswith("/v1/")] == ["/v1/batch", "/v1/take/batch"]


FORBIDDEN = b'{"code": "forbidden", "title": "Forbidden", "outcome": "not_applied", "retryable": false}'


@both_clients
@pytest.mark.parametrize("refusal", [(403, FORBIDDEN), (403, b"denied"), (404, b"no route")])
def test_a_refused_batch_does_not_fail_calls_that_pass_alone(kind, refusal, relay, gate, policy, monkeypatch):
    def refuse(exchange, answer=Exchange.answer):
        if exchange.path == "/v1/batch":
            exchange.status, exchange.content = refusal
        return answer(exchange)

    async def run(tokens):
        async with connect(kind, relay, timeout=30) as caller:
            return await together(gate, *(caller.call("peek", tokens, key) for key in "abc"))

    monkeypatch.setattr(Exchange, "answer", refuse)
    assert [state.remaining for state in asyncio.run(run(policy(9)))] == [9, 9, 9]
    assert gate.ops()


def test_only_the_call_that_asks_for_headers_gets_them(endpoints, gate, policy):
    async def run(slots):
        async with rlstore.AsyncClient(endpoints, timeout=30) as c:
            caller, plain = Caller(c), c.acquire(slots, "a")
            middleware = rlstore.AsyncPermit(c, rlstore.Take(slots, "b"), 30, headers=True)
            await together(gate, enter(caller, plain), enter(caller, middleware))
            await together(gate, leave(caller, plain), leave(caller, middleware))
            assert middleware.decision.headers and not plain.decision.headers

    asyncio.run(run(policy(9, RUNNING)))


def test_a_canceled_permit_leaves_its_batch_to_the_others(relay, gate, client, policy):
    resumed = stall(relay, b"permit_id")

    async def run(slots):
        async with connect(rlstore.AsyncClient, relay, timeout=120) as caller:
            canceled, other = (asyncio.create_task(caller.hold("acquire", slots, key)) for key in "ab")
            await until(lambda: relay.received)
            canceled.cancel()
            resumed.set()
            await other
        assert [client.peek(slots, key).remaining for key in "ab"] == [1, 1]

    asyncio.run(run(policy(RUNNING)))
    assert gate.ops()[0] == ["acquire", "acquire"]


def test_a_release_is_sent_although_its_thread_is_interrupted_in_the_queue(endpoints, client, policy, monkeypatch):
    def interrupt(_, next_attempt=BatchQueue.next_attempt):
        monkeypatch.setattr(BatchQueue, "next_attempt", next_attempt)
        raise KeyboardInterrupt

    slots = policy(RUNNING)
    with rlstore.Client(endpoints, timeout=30) as c, pytest.raises(KeyboardInterrupt), c.acquire(slots, "k", ttl=600):
        monkeypatch.setattr(BatchQueue, "next_attempt", interrupt)
    assert client.peek(slots, "k").remaining == 1


@both_clients
def test_a_queued_refund_skips_only_the_limit_that_has_refilled(kind, relay, gate, client, policy, caplog):
    def hold_back(*_):
        gate.needs = 2
        return True

    async def run(name):
        async with connect(kind, relay, timeout=30) as caller:
            visit = asyncio.create_task(caller.visit(name, "k", refund_if=hold_back))
            await until(lambda: gate.needs or visit.done())
            await asyncio.sleep(1.1)
            gate.needs = 0
            await visit
        assert client.peek(name, "k").limits[1].remaining == 9

    asyncio.run(run(policy({"name": "second", "rate": 1, "per": "1s"}, {"name": "day", "rate": 9, "per": "24h"})))
    assert not caplog.records


@pytest.mark.parametrize("options", [{"permit": True}, {"refund_if": lambda *_: True}], ids=["permit", "refund"])
def test_concurrent_wsgi_requests_share_requests_and_need_no_thread_each(options, gate, client, policy, monkeypatch):
    def visit(number):
        environ = {"REQUEST_METHOD": "GET", "REMOTE_ADDR": f"192.0.2.{number}"}
        with contextlib.closing(app(environ, lambda *_: None)) as body:
            responding.wait()
            list(body)

    def start(thread, start=threading.Thread.start):
        started.append(thread.name)
        start(thread)

    name = policy(9, RUNNING) if "permit" in options else policy(9)
    app, started = wsgi.RateLimitMiddleware(wsgi_app, client, name, **options), []
    responding = threading.Barrier(8, lambda: setattr(gate, "needs", 8))
    monkeypatch.setattr("rlstore._transport.batching.DEFERRAL", 60)
    monkeypatch.setattr(threading.Thread, "start", start)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(visit, range(8)))
    assert "rlstore" not in started
    assert gate.ops()[-1] == ["permit-release" if "permit" in options else "refund"] * 8


def test_a_wsgi_response_overtakes_a_stalled_refund(relay, client, policy, monkeypatch):
    monkeypatch.setattr(wsgi, "MAX_DELAY", 0.2)
    monkeypatch.setattr("rlstore._transport.watch.PATIENCE", 1000)
    monkeypatch.setattr("rlstore._transport.batching.ATTEMPT", 1000)
    resumed, billed = stall(relay, b'"refunded"'), policy(MONTH)

    async def run():
        async with connect(rlstore.Client, relay, timeout=120) as caller:
            began = time.monotonic()
            assert await caller.visit(billed, "k", refund_if=lambda *_: True) == 200
            assert time.monotonic() - began < 20
            resumed.set()

    asyncio.run(run())
    eventually(lambda: client.peek(billed, "k").used == 0)
