import asyncio
import contextlib
import time

import httpx
import pytest
from conftest import eventually
from starlette.requests import ClientDisconnect
from starlette.websockets import WebSocketDisconnect
from uvicorn.protocols.utils import ClientDisconnected

import rlstore
from rlstore._transport.http import Exchange

ONE_AT_A_TIME = {"algorithm": "concurrency", "max": 1}


def test_how_a_reservation_ends(client, policy):
    p = policy(100)
    with client.reserve(p, "real", cost=10) as reservation:
        assert reservation.commit(3) == rlstore.Settlement(committed=3, refunded=7)
    with client.reserve(p, "estimate", cost=10):
        pass
    with client.reserve(p, "canceled", cost=10) as reservation:
        assert reservation.cancel() == rlstore.Settlement(refunded=10)
    with pytest.raises(KeyError), client.reserve(p, "raised", cost=10):
        raise KeyError
    with pytest.raises(KeyError), client.reserve(p, "raised later", cost=10) as reservation:
        reservation.commit(4)
        raise KeyError
    keys = ["real", "estimate", "canceled", "raised", "raised later"]
    assert [client.peek(p, key).remaining for key in keys] == [97, 90, 100, 100, 96]


def test_a_stream_that_is_cut_off_stays_charged(client, endpoints, policy):
    p = policy(100)

    def stream():
        with client.reserve(p, "closed", cost=10):
            yield

    async def async_stream(async_client):
        async with async_client.reserve(p, "async closed", cost=10):
            yield

    async def canceled(async_client, key, **options):
        async with async_client.reserve(p, key, cost=10, **options):
            asyncio.current_task().cancel()
            await asyncio.sleep(0)

    async def main():
        async with rlstore.AsyncClient(endpoints) as async_client:
            async with contextlib.aclosing(async_stream(async_client)) as parts:
                await anext(parts)
            tasks = canceled(async_client, "canceled"), canceled(async_client, "own work", on_failure="cancel")
            await asyncio.gather(*tasks, return_exceptions=True)

    with contextlib.closing(stream()) as parts:
        next(parts)
    with pytest.raises(KeyError), client.reserve(p, "raised", cost=10, on_failure="commit"):
        raise KeyError
    for error in (BrokenPipeError, ClientDisconnect, ClientDisconnected, WebSocketDisconnect):
        with pytest.raises(error), client.reserve(p, error.__name__, cost=10):
            raise error
        assert client.peek(p, error.__name__).remaining == 90
    asyncio.run(main())
    keys = ["closed", "async closed", "raised", "canceled", "own work"]
    assert [client.peek(p, key).remaining for key in keys] == [90, 90, 90, 90, 100]
    with pytest.raises(rlstore.NotAppliedError, match="on_failure"), client.reserve(p, "k", on_failure="keep"):
        pass


def test_costs_per_limit(client, policy, caplog):
    p = policy(*({"name": name, "rate": 1, "per": "24h", "burst": 100} for name in ("tokens", "calls")))
    with client.reserve(p, "k", costs={"tokens": 50}) as reservation:
        reservation.commit(costs={"tokens": 20})
    with client.reserve(p, "k", costs={"tokens": 30}):
        pass
    assert client.peek(p, "k").remaining == 50
    assert not caplog.records


def test_scopes_outlive_their_ttl(client, policy):
    p = policy(ONE_AT_A_TIME)
    with client.acquire(p, "a", ttl=1) as permit, client.reserve(p, "b", ttl=1) as reservation:
        end = time.monotonic() + 1.6
        while time.monotonic() < end:
            for key in "ab":
                with pytest.raises(rlstore.DeniedError, match=f"policy '{p}'"), client.acquire(p, key):
                    pass
            time.sleep(0.1)
        assert not permit.lost and not reservation.lost
    assert [client.peek(p, key).remaining for key in "ab"] == [1, 1]


def test_lost_permit(client, endpoints, policy):
    p = policy(ONE_AT_A_TIME)
    with client.acquire(p, "k", ttl=0.6) as permit:
        httpx.post(f"{endpoints[0]}/v1/reset", json={"policy": p, "key": "k"}, trust_env=False).raise_for_status()
        eventually(lambda: permit.lost)


def test_scope_ends_after_close(client, endpoints, policy):
    p, other = policy(ONE_AT_A_TIME), rlstore.Client(endpoints)
    with other.acquire(p, "k"):
        other.close()
    assert client.peek(p, "k").remaining == 1


@pytest.mark.parametrize("stage", ["entering", "inside", "leaving"])
def test_canceled_task_releases_its_permit(client, endpoints, policy, stage):
    p = policy(ONE_AT_A_TIME)

    async def work(async_client):
        def cancel_at(now):
            if now == stage:
                asyncio.current_task().cancel()

        cancel_at("entering")
        async with async_client.acquire(p, "k"):
            cancel_at("inside")
            await asyncio.sleep(0)
            cancel_at("leaving")

    async def main():
        async with rlstore.AsyncClient(endpoints) as async_client:
            with pytest.raises(asyncio.CancelledError):
                await asyncio.create_task(work(async_client))

    asyncio.run(main())
    assert client.peek(p, "k").remaining == 1


@pytest.fixture
def delay_answers(monkeypatch):
    """Return a function that delays the nodes' answers on the routes that end in one of these words."""

    def delay(seconds, *words):
        def late_answer(self, answer=Exchange.answer):
            time.sleep(seconds if self.path.endswith(words) else 0)
            return answer(self)

        monkeypatch.setattr(Exchange, "answer", late_answer)

    return delay


@pytest.mark.parametrize("kind", ["sync", "async"])
@pytest.mark.parametrize(
    ("delay", "routes"), [(0.7, ["permits"]), (0.3, ["permits", "renew"])], ids=["grant", "renewal"]
)
def test_block_does_not_run_with_an_expired_permit(client, endpoints, policy, delay_answers, kind, delay, routes):
    p = policy(ONE_AT_A_TIME)
    delay_answers(delay, *routes)

    async def main():
        if kind == "sync":
            with client.acquire(p, "k", ttl=0.25):
                return
        async with rlstore.AsyncClient(endpoints) as async_client, async_client.acquire(p, "k", ttl=0.25):
            return

    with pytest.raises(rlstore.OutcomeUnknownError, match="granted late"):
        asyncio.run(main())


def test_late_grant_is_renewed_before_the_block(client, policy, delay_answers):
    p = policy(ONE_AT_A_TIME)
    delay_answers(1.05, "permits")
    with client.acquire(p, "k", ttl=2):
        assert client.peek(p, "k").reset_after > 1


@pytest.mark.parametrize("real", [{"cost": 3.5}, {"cost": None}, {"cost": -1}, {"costs": {"typo": 3}}], ids=str)
def test_failed_commit_keeps_the_estimate_and_frees_the_permit(client, endpoints, policy, real):
    p = policy({"name": "tokens", "rate": 1, "per": "24h", "burst": 100}, {"name": "calls", **ONE_AT_A_TIME})
    with pytest.raises(rlstore.NotAppliedError), client.reserve(p, "sync", cost=10) as reservation:
        reservation.commit(**real)
    with client.reserve(p, "corrected", cost=20) as reservation:
        with pytest.raises(rlstore.NotAppliedError):
            reservation.commit(**real)
        reservation.commit(10)

    async def work(async_client, key):
        async with async_client.reserve(p, key, cost=10) as reservation:
            if key == "canceled":
                asyncio.current_task().cancel()
            await reservation.commit(**real)

    async def main():
        async with rlstore.AsyncClient(endpoints) as async_client:
            with pytest.raises(rlstore.NotAppliedError):
                await work(async_client, "async")
            await asyncio.gather(work(async_client, "canceled"), return_exceptions=True)

    asyncio.run(main())
    for key in ("sync", "corrected", "async", "canceled"):
        bucket = httpx.post(f"{endpoints[0]}/v1/peek", json={"policy": p, "key": key}, trust_env=False).json()
        assert {limit["name"]: limit["remaining"] for limit in bucket["limits"]} == {"tokens": 90, "calls": 1}, key
