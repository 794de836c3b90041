import asyncio
import time

import httpx
import pytest
from conftest import eventually

import rlstore

ONE_AT_A_TIME = {"algorithm": "concurrency", "max": 1}


def test_how_a_reservation_ends(client, policy):
    p = policy(100)
    with client.reserve(p, "real", cost=10) as reservation:
        reservation.commit(3)
    with client.reserve(p, "estimate", cost=10):
        pass
    with client.reserve(p, "canceled", cost=10) as reservation:
        reservation.cancel()
    with pytest.raises(KeyError), client.reserve(p, "raised", cost=10):
        raise KeyError
    with pytest.raises(KeyError), client.reserve(p, "raised later", cost=10) as reservation:
        reservation.commit(4)
        raise KeyError
    keys = ["real", "estimate", "canceled", "raised", "raised later"]
    assert [client.peek(p, key).remaining for key in keys] == [97, 90, 100, 100, 96]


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
                with pytest.raises(rlstore.DeniedError), client.acquire(p, key):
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
