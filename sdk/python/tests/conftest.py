import asyncio
import atexit
import contextlib
import itertools
import os
import random
import socket
import subprocess
import threading
import time
import types
from pathlib import Path

import httpx
import pytest
import uvicorn

import rlstore

BINARY = os.environ.get("RLSTORE_BIN") or Path(__file__).parents[3] / "bin" / "rlstore"

_names = itertools.count()


def free_ports(count):
    """Return the first of `count` free ports in a row, and reserve them until this process ends.

    As in the Go tests, they lie below the ports of outgoing connections, and a UDP socket keeps other tests away.
    """
    for _ in range(100):
        first = random.SystemRandom().randrange(12_000, 32_000)
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            for port in range(first, first + count):
                stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", port))
                socket.create_server(("127.0.0.1", port)).close()
            atexit.register(stack.pop_all().close)
            return first
    raise RuntimeError("no free ports")


def eventually(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true in time"
        time.sleep(0.02)


@contextlib.contextmanager
def serve_asgi(app, client):
    """Run an application in uvicorn, and yield its port. Then close the application's client."""
    server = uvicorn.Server(uvicorn.Config(app, proxy_headers=False, lifespan="off", ws="none", log_config=None))

    async def run(listener):
        async with client:
            await server.serve([listener])

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=asyncio.run, args=(run(listener),))
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            server.should_exit = True
            thread.join()


@pytest.fixture(scope="session")
def endpoints():
    port = free_ports(6)
    urls = [f"http://127.0.0.1:{port + n}" for n in range(3)]
    dev = ["dev", "--shards", "3", "--http-port", str(port), "--raft-port", str(port + 3)]
    with subprocess.Popen([BINARY, *dev]) as process:
        try:
            with rlstore.Client(urls, timeout=30) as client:
                eventually(lambda: isinstance(client.take_batch([rlstore.Take("demo", "up")])[0], rlstore.Decision))
            yield urls
        finally:
            process.terminate()


@pytest.fixture(autouse=True)
def patient_middleware(monkeypatch):
    """A slow machine must not look like an outage, in which a response overtakes its refund or release."""
    for module in ("asgi", "wsgi"):
        monkeypatch.setattr(f"rlstore.{module}.MAX_DELAY", 120)


@pytest.fixture
def client(endpoints):
    with rlstore.Client(endpoints) as client:
        yield client


@pytest.fixture(scope="session")
def policy(endpoints):
    """Return a function that creates a policy: with its limits, or with a size that doesn't refill during a test."""

    def create(*limits, **fields):
        name = f"p{next(_names)}"
        limits = [{"rate": 1, "per": "24h", "burst": n} if isinstance(n, int) else n for n in limits]
        body = {"limits": limits, **fields}
        httpx.put(f"{endpoints[0]}/v1/policies/{name}", json=body, trust_env=False).raise_for_status()
        return name

    return create


@pytest.fixture
def nowhere():
    """Return a URL that refuses connections."""
    with socket.socket() as reserved:  # bound, so that nobody else gets the port, but not listening
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def dead(nowhere):
    """Return addresses that refuse connections, drop packets, and are frozen, and what the last one has received."""
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
        socket.create_server(("127.0.0.1", 0)) as frozen,
    ):

        def received():
            frozen.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                while True:
                    with frozen.accept()[0] as connection:
                        yield connection.recv(100)

        refusing = ("127.0.0.1", int(nowhere.rpartition(":")[2]))
        yield types.SimpleNamespace(addresses=[refusing, full.getsockname(), frozen.getsockname()], received=received)
