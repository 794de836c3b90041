import asyncio
import math
import signal
import threading
import time
from types import SimpleNamespace

import pytest
from conftest import eventually

import rlstore
from rlstore import _wire
from rlstore._core import Call
from rlstore._waiting.line import Line, Waiter

DAY = 86_400
SLOW = {"rate": 1, "per": "10m", "burst": 10}
ONE = {"algorithm": "concurrency", "max": 1}


async def soon(condition):
    await asyncio.to_thread(eventually, condition)


@pytest.mark.parametrize("asleep", [True, False])
def test_canceled_takes_give_their_turns_back(endpoints, client, policy, asleep):
    name = policy(SLOW)
    client.take(name, "k", cost=9)

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=30) as waiting:
            tasks = [asyncio.create_task(waiting.take(name, "k", cost=2, max_wait=DAY)) for _ in range(40)]
            if asleep:
                await soon(lambda: client.peek(name, "k").retry_after > 600)
            for _ in range(3):  # the batch is on its way
                await asyncio.sleep(0)
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            assert all(task.cancelled() for task in tasks)

    asyncio.run(main())
    assert client.peek(name, "k").remaining == 1


@pytest.mark.parametrize("closes", [True, False])
def test_a_signal_ends_the_sleep(endpoints, client, policy, closes):
    name, waiting, main = policy(SLOW), rlstore.Client(endpoints, timeout=30), threading.get_ident()
    client.take(name, "k", cost=9)

    def interrupt():
        eventually(lambda: client.peek(name, "k").remaining == 0)
        signal.pthread_kill(main, signal.SIGUSR1)

    before = signal.signal(signal.SIGUSR1, (lambda *_: waiting.close()) if closes else signal.default_int_handler)
    interrupter = threading.Thread(target=interrupt)
    interrupter.start()
    try:
        with waiting, pytest.raises(rlstore.NotAppliedError if closes else KeyboardInterrupt):
            waiting.take(name, "k", cost=2, max_wait=DAY)
    finally:
        interrupter.join()
        signal.signal(signal.SIGUSR1, before)
    assert client.peek(name, "k").remaining == 1


def test_a_backlog_keeps_its_order_through_a_pause_and_a_blocked_event_loop(endpoints, policy):
    name, order, starts = policy({"rate": 50, "per": "1s", "burst": 1}), [], []

    async def job(waiting, number):
        assert await waiting.take(name, "k", max_wait=DAY)
        order.append(number)
        starts.append(time.monotonic())
        if number == 20:
            await waiting.pause(name, "k", 0.1)
        if number == 60:
            threading.Event().wait(0.3)

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=30) as waiting:
            await asyncio.gather(*(job(waiting, number) for number in range(100)))

    asyncio.run(main())
    assert order == list(range(100))
    assert starts[70] - starts[61] > 0.1


def test_a_take_that_has_held_its_turn_for_long_notices_the_pause_of_another_process(endpoints, client, policy):
    name = policy({"rate": 1, "per": "3s", "burst": 1})

    def pause():
        eventually(lambda: client.peek(name, "k").retry_after > 3)
        client.pause(name, "k", 300)

    with rlstore.Client(endpoints, timeout=30) as waiting:
        assert waiting.take(name, "k")
        (other := threading.Thread(target=pause)).start()
        assert not waiting.take(name, "k", max_wait=60)
        other.join()


def test_a_backlog_goes_on_when_a_long_pause_is_ended(endpoints, client, policy):
    name = policy({"rate": 50, "per": "1s", "burst": 1})
    client.pause(name, "k", DAY / 2)

    async def main():
        async with rlstore.AsyncClient(endpoints, timeout=30) as waiting:
            jobs = asyncio.gather(*(waiting.take(name, "k", max_wait=DAY) for _ in range(10)))
            await soon(lambda: waiting._transports and next(iter(waiting._transports.values())).waiting.refunds)
            client.unblock(name, "k")
            assert all(await jobs)

    asyncio.run(main())


def test_a_take_waits_for_a_limit_with_headroom_also_through_a_pause(client, policy):
    name = policy({"rate": 50, "per": "1s", "burst": 4, "headroom": "50%"})
    client.pause(name, "k", 0.2)
    assert all(client.take(name, "k", max_wait=DAY) for _ in range(10))


def test_calls_get_permits_in_order_and_only_the_first_one_asks(endpoints, client, policy):
    name, order, askers = policy(ONE), [], []

    class Watched(rlstore.AsyncClient):
        def _submit(self, *calls):
            super()._submit(*calls)
            askers.append(asyncio.current_task())

    async def job(waiting, number):
        async with waiting.acquire(name, "k", max_wait=DAY):
            order.append(number)

    async def main():
        async with Watched(endpoints, timeout=30) as waiting:
            with client.acquire(name, "k"):
                tasks = [asyncio.create_task(job(waiting, number)) for number in range(8)]
                await soon(lambda: len(askers) >= 3)
                assert set(askers) == {tasks[0]}
                for task in tasks[::2]:
                    task.cancel()
            await asyncio.wait(tasks)

    asyncio.run(main())
    assert order == [1, 3, 5, 7]
    assert client.peek(name, "k").remaining == 1


def join(line):
    line.join(call := Waiter(rlstore.Take("p", "k"), None, time.monotonic() + DAY, threading.Event()))
    return call


def deny(line, call):
    line.poll(call, _wire.Turn(rlstore.Decision(0, 0, DAY, DAY, "strict", allowed=False)))


def test_a_reservation_keeps_asking_often_however_far_off_the_refill_is():
    call = join(line := Line())
    assert not list(line.await_ask(call, lambda: None))
    for _ in range(10):
        deny(line, call)
    assert all(nap.seconds < 0.1 for nap in line.await_ask(call, lambda: None))


def test_a_line_without_a_pace_fails_open_once_the_calls_from_before_the_outage_have_left():
    failed_open = Call("/v1/permits", {}, _wire.grant)
    failed_open.value = _wire.Turn(_wire.open_decision())
    old = join(line := Line())
    assert not list(line.await_ask(old, lambda: None))
    deny(line, old)
    later = join(line)
    assert line.sit_out_outage(old, failed_open)
    assert line.sit_out_outage(later, failed_open)
    line.leave(old)
    line.freed()
    assert not list(line.await_ask(later, lambda: None))
    assert not line.sit_out_outage(later, failed_open)


@pytest.mark.parametrize(
    ("is_local", "max_wait", "latest"),
    [(True, DAY, 0.4), (False, DAY, 1.5), (False, 2.6, 1.5)],
    ids=["in this process", "elsewhere", "just before the timeout"],
)
def test_a_wait_for_a_permit_backs_off_but_misses_no_release(endpoints, policy, is_local, max_wait, latest):
    name, other, polls = policy(ONE), policy(9), []

    class Watched(rlstore.AsyncClient):
        def _submit(self, *calls):
            super()._submit(*calls)
            polls.extend(call for call in calls if not call.follow_up)

    async def job(waiting):
        async with waiting.acquire(name, "k", max_wait=max_wait):
            return time.monotonic()

    async def main():
        async with Watched(endpoints, timeout=30) as waiting, rlstore.AsyncClient(endpoints, timeout=30) as elsewhere:
            async with (waiting if is_local else elsewhere).acquire(other, "k", also=[(name, "k")]):
                task = asyncio.create_task(job(waiting))
                await asyncio.sleep(2.1)  # the polls around it are at about 1.8 and 2.7 s
            released = time.monotonic()
            return await task - released

    assert asyncio.run(main()) < latest
    assert len(polls) <= 12


def expiry(now, every):
    return now - now % every + 60


@pytest.mark.parametrize(
    ("expiries", "is_closed", "least", "most"),
    [
        pytest.param(lambda now: (expiry(now, 0.1), expiry(now, 0.1)), False, 450, 601, id="handed over"),
        pytest.param(lambda now: (60, expiry(now, 0.1)), False, 450, 601, id="beside an older one"),
        pytest.param(lambda now: (expiry(now, 0.1), DAY), False, 450, 601, id="beside a longer one"),
        pytest.param(lambda now: (DAY, DAY), False, 30, 40, id="held"),
        pytest.param(lambda now: (expiry(now, 10), expiry(now, 10)), False, 30, 55, id="renewed"),
        pytest.param(lambda now: (now + 60, now + 60), True, 30, 40, id="closed"),
        pytest.param(lambda now: (now, now), False, 30, 40, id="free, but denied by another limit"),
    ],
)
def test_a_wait_backs_off_only_while_no_permit_changes_hands(monkeypatch, expiries, is_closed, least, most):
    now, polls = 0.0, 0
    monkeypatch.setattr("rlstore._waiting.line.time", SimpleNamespace(monotonic=lambda: now))
    call = Waiter(rlstore.Take("p", "k"), None, DAY, threading.Event(), backs_off=True)
    (line := Line()).join(call)
    while now < 30:
        for nap in line.await_ask(call, lambda: None):
            now += nap.seconds + 1e-9
        first, last = (math.ceil((each - now) * 1000) for each in expiries(now))
        gate = {"name": "default", "algorithm": "concurrency", "closed": is_closed, "limit": 1, "remaining": 0}
        gate |= {"window_us": 0, "retry_after_ms": first, "reset_after_ms": last}
        denial = gate | {"allowed": False, "shadowed": False, "duplicate": False, "source": "store", "gates": [gate]}
        line.poll(call, _wire.grant(denial | {"retry_after_ms": 60_000, "commit": {"shard": 1, "time_ns": now * 1e9}}))
        polls += 1
    assert least <= polls <= most
