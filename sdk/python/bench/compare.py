"""Compares the decisions per second of this package with those of `limits` on plain Redis.

It needs version 5.2 or later of the package `redis`. Create a policy named "bench" that allows all takes, and run:

    PYTHONPATH=src python3 bench/compare.py --endpoints http://127.0.0.1:8101 --redis redis://127.0.0.1:6379
"""

import argparse
import asyncio
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import limits
import limits.aio.strategies
from limits.storage import storage_from_string

import rlstore

LIMIT = limits.parse("1000000000/hour")


def with_threads(decide, args):
    start = []
    ready = threading.Barrier(args.callers, lambda: start.append(time.monotonic()))  # starting threads doesn't count

    def caller(n):
        ready.wait()
        count = 0
        while time.monotonic() < start[0] + args.seconds:
            decide(f"user:{n}")
            count += 1
        return count

    with ThreadPoolExecutor(args.callers) as pool:
        return sum(pool.map(caller, range(args.callers))) / (time.monotonic() - start[0])


async def with_tasks(decide, args):
    async def caller(n):
        count = 0
        while time.monotonic() < end:
            await decide(f"user:{n}")
            count += 1
        return count

    start = time.monotonic()
    end = start + args.seconds
    return sum(await asyncio.gather(*map(caller, range(args.callers)))) / (time.monotonic() - start)


def compare(name, measure, ours, theirs, rounds):
    measure(ours), measure(theirs)  # opens the connections
    results = []
    for n in range(1, rounds + 1):
        results.append((measure(ours), measure(theirs)))
        print(f"{name}, round {n}: rlstore {results[-1][0]:.0f}/s, limits {results[-1][1]:.0f}/s", flush=True)
    a, b = map(statistics.median, zip(*results, strict=True))
    print(f"{name}, median: rlstore {a:.0f}/s, limits {b:.0f}/s, ratio {a / b:.2f}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--endpoints", default="http://127.0.0.1:8101", help="URLs of nodes, separated by commas")
    parser.add_argument("--redis", default="redis://127.0.0.1:6379", help="URL or HOST:PORT of plain Redis")
    parser.add_argument("--callers", type=int, default=256)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3, help="length of each measurement")
    args = parser.parse_args()
    redis = args.redis if "://" in args.redis else f"redis://{args.redis}"

    loop = asyncio.new_event_loop()
    async_client = rlstore.AsyncClient(args.endpoints)
    storage = storage_from_string(f"async+{redis}", implementation="redispy", max_connections=args.callers)
    async_limiter = limits.aio.strategies.FixedWindowRateLimiter(storage)
    compare(
        "tasks",
        lambda decide: loop.run_until_complete(with_tasks(decide, args)),
        lambda key: async_client.take("bench", key),
        lambda key: async_limiter.hit(LIMIT, key),
        args.rounds,
    )
    loop.run_until_complete(async_client.close())

    limiter = limits.strategies.FixedWindowRateLimiter(storage_from_string(redis, max_connections=args.callers))
    with rlstore.Client(args.endpoints) as client:
        compare(
            "threads",
            lambda decide: with_threads(decide, args),
            lambda key: client.take("bench", key),
            lambda key: limiter.hit(LIMIT, key),
            args.rounds,
        )


if __name__ == "__main__":
    main()
