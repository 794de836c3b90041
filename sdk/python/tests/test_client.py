import asyncio
import contextlib
import hashlib
import os
import pickle
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from conftest import free_ports

import rlstore
from rlstore import Take
from rlstore._transport.http import Exchange
from rlstore._transport.slot import slot


def test_take_peek_refund(client, policy):
    p = policy(5)
    first = client.take(p, "k", cost=4, request_id="order-1")
    assert (first.allowed, first.limit, first.remaining, first.retry_after) == (True, 5, 1, 0)
    assert first.reset_after == pytest.approx(4 * 86400, abs=60)
    assert client.take(p, "k", cost=4, request_id="order-1").duplicate
    denied = client.take(p, "k", cost=2)
    assert not denied
    assert denied.retry_after == pytest.approx(86400, abs=60)
    assert client.refund(p, "k", cost=2).refunded == 2
    assert client.peek(p, "k").remaining == 3


def test_results_list_every_limit(client, policy):
    month = {"name": "month", "algorithm": "fixed_window", "rate": 1000, "per": "month"}
    p, org = policy({"name": "burst", "rate": 1, "per": "24h", "burst": 5}, month), policy(50)

    def left(state):
        return {limit.name: limit.remaining for limit in state.limits}

    assert left(client.take(p, "{a}", cost=2)) == {"burst": 3, "month": 998}
    assert left(client.refund(p, "{a}")) == {"burst": 4, "month": 999}
    with client.reserve(p, "{a}") as reservation:
        assert left(reservation.decision) == {"burst": 3, "month": 998}
    assert [(limit.limit, limit.used) for limit in client.peek(p, "{a}").limits] == [(5, 2), (1000, 2)]
    budgets = client.peek(org, "{a}", also=[(p, "{a}")]).budgets
    assert [left(budget) for budget in budgets] == [{"default": 50}, {"burst": 3, "month": 998}]


def test_usage(client, endpoints, policy):
    p = policy({"name": "month", "algorithm": "fixed_window", "rate": 10, "per": "month"})
    for key, cost in {"a+&1": 9, "a+&2": 8, "a+&3": 1, "b": 10}.items():
        client.take(p, key, cost=cost)
    found = client.usage(p, limit_name="month", prefix="a+&", above="50%", limit=1)
    [row] = found.usage
    assert (found.total, row.key, row.limit_name, row.used, row.limit) == (2, "a+&1", "month", 9, 10)
    assert (row.window_start.day, row.window_end.day, row.overflow) == (1, 1, False)
    assert client.peek(p, "b").used == 10
    with pytest.raises(rlstore.NotAppliedError):
        client.usage(p, window="previous")

    async def one_key():
        async with rlstore.AsyncClient(endpoints) as other:
            return await other.usage(p, key="a+&1")

    assert asyncio.run(one_key()).usage == [row]


@pytest.mark.parametrize("value", [None, ""])
@pytest.mark.parametrize(
    "name", ["limit_name", "prefix", "key", "search", "above", "window", "ended_after", "ended_by"]
)
def test_a_usage_filter_without_a_value_does_not_list_everything(client, endpoints, name, value):
    async def list_usage():
        async with rlstore.AsyncClient(endpoints) as other:
            await other.usage("demo", **{name: value})

    with pytest.raises(rlstore.NotAppliedError, match="invalid-request"):
        client.usage("demo", **{name: value})
    with pytest.raises(rlstore.NotAppliedError, match="invalid-request"):
        asyncio.run(list_usage())


def test_keys_have_the_same_slots_as_in_a_node(endpoints):
    keys = [("user:é" * 20)[:n] for n in range(1, 70)] + ["a{b}c{d}", "{}{x}", "a{b", "a}b{c}", "{{x}}"]
    with httpx.Client(base_url=endpoints[0], trust_env=False) as http:
        for key in keys:
            assert slot(key) == http.post("/v1/explain", json={"policy": "demo", "key": key}).json()["slot"], key


def test_threads_admit_exactly_the_limit(client, policy):
    p = policy(100)
    with ThreadPoolExecutor(64) as pool:
        assert sum(pool.map(lambda _: client.take(p, "k").allowed, range(500))) == 100


def test_bad_takes_do_not_fail_their_neighbours(client, policy):
    p = policy(100)
    bad = [Take(p, key) for key in ("", 7.5, None, "x" * 5_000_000, "\ud800", "a\nb")]
    bad += [Take(p, "k", cost=cost) for cost in (0, -1, 1.5, float("nan"), "1", True, 2**64, 101)]
    bad += [Take("none", "k"), Take("a b", "k"), Take(p, "k", request_id=""), Take(p, "k", costs={"x": None})]
    bad += [Take(p, "k", costs={f"{n:0500}": 1 for n in range(9000)})]  # above a node's limit for a body
    results = client.take_batch([take for b in bad for take in (b, Take(p, "k"))])
    assert [type(r) for r in results] == [rlstore.NotAppliedError, rlstore.Decision] * len(bad)
    assert client.peek(p, "k").remaining == 100 - len(bad)


def test_a_take_without_cost_is_sent_to_peek(client):
    with pytest.raises(rlstore.NotAppliedError, match="use peek"):
        client.take("api", "k", cost=0)


def test_batch_above_a_nodes_maximum(endpoints, policy):
    p = policy(10_000)
    with rlstore.Client(endpoints, timeout=60) as client:
        assert sum(d.allowed for d in client.take_batch([Take(p, "k")] * 10_001)) == 10_000


def test_forked_children_have_their_own_connections_and_request_ids(client, policy):
    p = policy(100)
    client.take(p, "k")

    def child():
        if pid := os.fork():
            return pid
        try:
            signal.alarm(20)
            os._exit(sum(client.take(p, "k").duplicate for _ in range(10)))
        finally:
            os._exit(99)

    children = [child() for _ in range(3)]
    assert all(client.take(p, "k") for _ in range(10))
    assert [os.waitpid(pid, 0)[1] for pid in children] == [0, 0, 0]
    assert client.peek(p, "k").remaining == 100 - 41


def test_canceled_tasks_do_not_disturb_their_batch(endpoints, policy):
    p = policy(100)

    async def main():
        async with rlstore.AsyncClient(endpoints) as client:
            tasks = [asyncio.create_task(client.take(p, f"k{n}")) for n in range(20)]
            for task in tasks[:10]:  # each at a later stage
                await asyncio.sleep(0)
                task.cancel()
            assert all(await asyncio.gather(*tasks[10:]))
            assert (await client.peek(p, "k0")).remaining == 100  # it was never sent

    asyncio.run(main())


@pytest.mark.parametrize("turns", [0, 1, 2, 3, 5, 8])
def test_a_busy_loop_is_no_outage(endpoints, client, policy, turns):
    """The loop is blocked before the take is sent, while it connects, or once its answer is on the way."""
    p = policy(1)
    client.take(p, "k")

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=1, on_unavailable="open") as hasty:
            take = asyncio.create_task(hasty.take(p, "k"))
            for _ in range(1 + turns):
                await asyncio.sleep(0)
            time.sleep(1.1)  # noqa: ASYNC251 (it is meant to block)
            return await take

    decision = asyncio.run(main())
    assert (decision.allowed, decision.source) == (False, "store")


def test_many_busy_tasks_are_no_outage(endpoints, client, policy):
    p = policy(1)
    client.take(p, "k")

    async def handler(hasty):
        time.sleep(0.03)  # noqa: ASYNC251 (it is meant to block)
        return (await hasty.take(p, "k")).source

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=1, on_unavailable="open") as hasty:
            return await asyncio.gather(*(handler(hasty) for _ in range(50)))

    assert set(asyncio.run(main())) == {"store"}


def test_an_interrupted_thread_leaves_its_batch_to_the_others(client, policy, monkeypatch):
    p, interrupted = policy(100), []

    def interrupt_once(self, answer=Exchange.answer):
        if len(self.body.get("requests", ())) > 1 and not interrupted:
            interrupted.append(self)
            raise KeyboardInterrupt
        return answer(self)

    def take(_):
        with contextlib.suppress(KeyboardInterrupt):
            return client.take(p, "k").allowed

    monkeypatch.setattr(Exchange, "answer", interrupt_once)
    with ThreadPoolExecutor(32) as pool:
        results = list(pool.map(take, range(100)))
    assert (results.count(True), results.count(None)) == (99, 1)
    assert client.peek(p, "k").remaining == 0  # the interrupted take was sent, and no retry was charged


@pytest.mark.parametrize("atomic", [False, True])
def test_an_interrupted_batch_is_refunded_unless_its_caller_may_repeat_it(
    endpoints, client, policy, monkeypatch, atomic
):
    p = policy({"algorithm": "fixed_window", "rate": 100, "per": "month", "keep": 1})

    def interrupt(_, answer=Exchange.answer):
        monkeypatch.setattr(Exchange, "answer", answer)
        raise KeyboardInterrupt

    takes = [Take(p, "{t}a"), Take(p, "{t}b", cost=5), Take(p, "{t}c", request_id=f"order-{p}")]
    takes += [] if atomic else [Take(p, "{t}d", overdraw=True)]
    monkeypatch.setattr(Exchange, "answer", interrupt)
    with rlstore.Client(endpoints, timeout=30) as interrupted, pytest.raises(KeyboardInterrupt):
        interrupted.take_batch(takes, atomic=atomic)
    assert [client.peek(p, take.key).used for take in takes] == [0, 0, 1, 1][: len(takes)]


def test_async_client_outlives_a_loop(endpoints, policy):
    p, client = policy(5), rlstore.AsyncClient(endpoints)
    assert asyncio.run(client.take(p, "k")).remaining == 4
    good, bad = asyncio.run(client.take_batch([Take(p, "k"), Take("none", "k")]))
    assert (good.remaining, bad.code) == (3, "unknown-policy")


def test_a_take_is_not_retried_once_its_id_may_be_forgotten(nowhere, monkeypatch):
    monkeypatch.setattr("rlstore._base.DISPOSABLE_TIMEOUT", 0.2)

    async def take():
        async with rlstore.AsyncClient(nowhere, timeout=60) as client:
            await asyncio.wait_for(client.take("demo", "k"), 30)

    with pytest.raises(rlstore.NotAppliedError, match="unavailable"):
        asyncio.run(take())


def test_only_an_unavailable_cluster_fails_open(endpoints, nowhere):
    with rlstore.Client(nowhere, timeout=0.2) as client, pytest.raises(rlstore.NotAppliedError, match="unavailable"):
        client.take("demo", "k")
    with rlstore.Client(nowhere, timeout=0.2, on_unavailable="open") as client:
        assert client.take("demo", "k").source == "open"
        with client.reserve("demo", "k") as reservation:
            reservation.commit(3)
        with pytest.raises(rlstore.NotAppliedError):
            client.refund("demo", "k")
    with rlstore.Client(endpoints, on_unavailable="open") as client, pytest.raises(rlstore.NotAppliedError):
        client.take("none", "k")


@pytest.mark.parametrize(
    "options",
    [
        {"endpoints": []},
        {"endpoints": "127.0.0.1:8101"},
        {"timeout": 0},
        {"timeout": float("nan")},
        {"on_unavailable": "yes"},
        {"token": "a\nb"},
        {"token": "secret", "endpoints": "http://rlstore.invalid"},
    ],
)
def test_bad_settings(options):
    with pytest.raises(ValueError, match=next(iter(options)).rstrip("s")):
        rlstore.Client(**{"endpoints": "http://127.0.0.1:8101", **options})


def test_errors_survive_pickle():
    for error in (
        rlstore.OutcomeUnknownError("a", "b"),
        rlstore.DeniedError(rlstore.Decision(1, 0, 2, 2, "store", False), "api"),
    ):
        assert vars(pickle.loads(pickle.dumps(error))) == vars(error)


@pytest.mark.parametrize(
    ("address", "key"),
    [
        ("192.0.2.7", "192.0.2.7"),
        ("192.0.2.7:80", "192.0.2.7"),
        ("::ffff:192.0.2.7", "192.0.2.7"),
        ("[2001:DB8:0:1::5]:80", "2001:db8:0:1::/64"),
        ("fe80::1%eth0", "fe80::/64"),
        ("example.com", ""),
        (None, ""),
    ],
)
def test_address_key(address, key):
    assert rlstore.address_key(address) == key


@pytest.mark.parametrize(
    ("peer", "forwarded_for", "key"),
    [
        ("192.0.2.7", "198.51.100.1", "192.0.2.7"),
        ("10.0.0.1", "198.51.100.1, 192.0.2.7,10.0.0.2", "192.0.2.7"),
        ("::ffff:10.0.0.1", "[2001:db8::5]:80", "2001:db8::/64"),
        ("10.0.0.1", "192.0.2.7, junk, 10.0.0.2", "10.0.0.2"),
        ("10.0.0.1", None, "10.0.0.1"),
        ("", "198.51.100.1, 192.0.2.7", "192.0.2.7"),
        ("unix:", "192.0.2.7, 10.0.0.2", "192.0.2.7"),
        ("", "192.0.2.7, junk", None),
        (None, None, None),
    ],
)
def test_client_address(peer, forwarded_for, key):
    assert rlstore.client_address(peer, forwarded_for, trusted=["10.0.0.0/8"]) == key


@pytest.mark.parametrize(
    ("secret", "normalized"),
    [
        ("Bearer k", "Bearer k"),
        ("bEARER \t k", "Bearer k"),
        ("BASIC\tK  k ", "Basic K  k "),
        ("bearerk", "bearerk"),
        ("digest  k", "digest  k"),
        ("a bearer  k", "a bearer  k"),
        ("ba\u017fic k", "ba\u017fic k"),
    ],
)
def test_spellings_of_a_scheme_share_a_key(secret, normalized):
    want = hashlib.sha256(normalized.encode()).hexdigest()[:32]
    assert rlstore.hashed(secret) == rlstore.hashed(secret.encode()) == want


def test_errors_in_a_batch_are_false_until_they_are_raised(client, endpoints, nowhere, policy):
    takes = [rlstore.Take(policy(9), "k"), rlstore.Take("none", "k"), rlstore.Take("demo", "k" * 600)]

    async def take_batch(urls, timeout):  # noqa: ASYNC109 (it is the client's option)
        async with rlstore.AsyncClient(urls, timeout=timeout) as async_client:
            return await async_client.take_batch(takes)

    for results in (client.take_batch(takes), asyncio.run(take_batch(endpoints, 30))):
        assert [bool(result) for result in results] == [True, False, False]
    assert not any(asyncio.run(take_batch(nowhere, 0.1)))

    def fail():
        raise results[1]

    with ThreadPoolExecutor() as pool, pytest.raises(rlstore.NotAppliedError):
        pool.submit(fail).result()


def test_hashed():
    assert rlstore.hashed("abc") == rlstore.hashed(b"abc") == "ba7816bf8f01cfea414140de5dae2223"
    assert rlstore.hashed("") == rlstore.hashed(None) == ""


def test_silent_node_leaves_the_outcome_unknown():
    port = free_ports(1)
    with (
        socket.create_server(("127.0.0.1", port)),
        rlstore.Client(f"http://127.0.0.1:{port}", timeout=0.5) as client,
        pytest.raises(rlstore.OutcomeUnknownError, match="unavailable"),
    ):
        client.take("demo", "k")


@pytest.mark.parametrize("kind", [TimeoutError, ConnectionError])
def test_an_alarm_interrupts_a_call(kind):
    def give_up(*_):
        raise kind("the alarm")

    port, before = free_ports(1), signal.signal(signal.SIGALRM, give_up)
    try:
        with (
            socket.create_server(("127.0.0.1", port)),
            rlstore.Client(f"http://127.0.0.1:{port}", on_unavailable="open") as client,
            pytest.raises(kind, match="the alarm"),
        ):
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            client.take("demo", "k")
    finally:
        signal.signal(signal.SIGALRM, before)


def test_a_shadow_limit_is_named(client, policy):
    name = policy(5, {"name": "new", "rate": 1, "per": "24h", "enforcement": "shadow"})
    assert [client.take(name, "k").shadowed_by for _ in range(2)] == [None, "new"]


def test_entering_a_client_again_reopens_it(endpoints, policy):
    p, client, async_client = policy(9), rlstore.Client(endpoints), rlstore.AsyncClient(endpoints)

    async def twice():
        for _ in range(2):
            async with async_client:
                assert await async_client.take(p, "k")

    for remaining in (6, 3):
        asyncio.run(twice())
        with client:
            assert client.take(p, "k").remaining == remaining
        with pytest.raises(rlstore.NotAppliedError, match="closed"):
            client.take(p, "k")


def test_an_integer_is_the_same_key_as_its_digits(client, policy):
    month = {"name": "month", "algorithm": "fixed_window", "rate": 10, "per": "month", "keep": 1, "credits": True}
    p, team = policy(month, plans={"pro": [{"name": "month", "rate": 20}]}), policy(9)
    running = policy({"algorithm": "concurrency", "max": 1})
    assert client.refund(p, 0, receipt=client.take(p, 0).receipt).refunded == 1
    client.take(p, 0, also=[(team, 0)], max_wait=1)
    client.take_batch([rlstore.Take(p, 0)], atomic=True)
    with client.reserve(p, 0), client.acquire(running, 0, max_wait=1):
        assert client.peek(running, "0").remaining == 0
    assert client.peek(p, "0").used == client.peek(p, 0).used == client.usage(p, key=0).usage[0].used == 3
    assert client.add_credits(p, 0, 5, id="pack").balance == client.credits(p, 0).balance == 5
    assert client.void_credits(p, 0, "pack").key == "0"
    assert client.set_plan(p, 0, "pro").key == client.get_plan(p, 0).key == client.ban(p, 0).key == "0"
    client.lift_ban(p, 0)
    client.remove_override(p, 0)
    client.pause(team, 0, 600)
    assert not any(client.take(team, 0) for _ in range(10))  # so the client remembers the denial
    client.unblock(team, 0)
    assert client.take(team, 0).remaining == 7
    with pytest.raises(rlstore.NotAppliedError, match="key must be"):
        client.take(p, True)
