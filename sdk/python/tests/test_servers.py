"""The synchronous client inside real servers, and at the end of a process."""

import contextlib
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest
from conftest import eventually

import rlstore

TESTS = Path(__file__).parent
GUNICORN = [sys.executable, "-m", "gunicorn", "--bind=unix:site.sock", "--timeout=0", "shop:application"]
UWSGI = [Path(sys.executable).with_name("uwsgi"), "--http-socket=site.sock", "--module=shop", "--die-on-term"]


def environment(endpoints, policy):
    path = f"{Path(rlstore.__file__).parents[1]}:{TESTS / 'apps'}"
    return {**os.environ, "PYTHONPATH": path, "ENDPOINTS": ",".join(endpoints), "POLICY": policy}


@contextlib.contextmanager
def run_server(command, directory, env):
    transport = httpx.HTTPTransport(uds=str(directory / "site.sock"), retries=5)
    with (
        (directory / "log").open("w") as output,
        subprocess.Popen(command, cwd=directory, env=env, stdout=output, stderr=output) as server,
        httpx.Client(transport=transport, timeout=60, headers={"Connection": "close"}) as user,
    ):
        try:
            eventually(lambda: server.poll() is not None or (directory / "site.sock").exists())
            yield user
        finally:
            server.terminate()
            try:
                server.wait(60)
            finally:
                server.kill()  # uWSGI can deadlock if SIGTERM interrupts a request


@pytest.mark.parametrize(
    ("command", "sender"),  # a Unix socket has no addresses, but uWSGI invents one
    [
        pytest.param([*GUNICORN, "--worker-class=gevent"], "unknown", id="gevent"),
        pytest.param([*UWSGI, "--master", "--processes=2", "--threads=2"], "0.0.0.0", id="uwsgi"),
    ],
)
def test_django_admits_exactly_the_limit(client, endpoints, policy, tmp_path, command, sender):
    p, log = policy(1000), tmp_path / "log"
    client.set_override(p, sender, limits=[{"rate": 20, "per": "24h"}])
    with run_server(command, tmp_path, environment(endpoints, p)) as user, ThreadPoolExecutor(10) as pool:
        statuses = sorted(pool.map(lambda _: user.get("http://site/").status_code, range(30)))
    assert statuses == [200] * 20 + [429] * 10, log.read_text()
    assert client.peek(p, "view").remaining == 980
    assert client.peek(p, "exit").remaining < 1000
    assert log.read_text().count("is not an IP address") == (sender == "unknown")


@pytest.mark.parametrize("command", [GUNICORN, UWSGI], ids=["gunicorn", "uwsgi"])
def test_users_behind_a_unix_socket_have_a_bucket_each(client, endpoints, policy, tmp_path, command):
    p = policy(1)
    client.set_override(p, "view", limits=[{"rate": 100, "per": "24h"}])
    with run_server(command, tmp_path, environment(endpoints, p)) as user:
        responses = [user.get("http://site/", headers={"X-Forwarded-For": f"192.0.2.{n}"}) for n in (1, 2, 1)]
    assert [response.status_code for response in responses] == [200, 200, 429]


@pytest.mark.parametrize("workers", ["sync", "gevent"])
def test_only_the_first_request_of_a_worker_waits_in_an_outage(nowhere, tmp_path, workers):
    command = [*GUNICORN[:-1], "--preload", f"--worker-class={workers}", "outage:application"]
    with run_server(command, tmp_path, environment([nowhere], "demo")) as user:
        waits = [float(user.get("http://site/").text) for _ in range(8)]
    assert waits[0] > 2 and max(waits[1:]) < 2, waits
    assert (tmp_path / "log").read_text().count("no node is ready") == 1


@pytest.mark.parametrize(
    "command", [GUNICORN, [*GUNICORN, "--worker-class=gevent"], UWSGI], ids=["gunicorn", "gevent", "uwsgi"]
)
def test_a_caller_who_has_hung_up_is_neither_served_nor_billed(client, endpoints, policy, tmp_path, command):
    p = policy({"algorithm": "fixed_window", "rate": 100, "per": "month", "keep": 1})
    with run_server(command, tmp_path, environment(endpoints, p)) as user, socket.socket(socket.AF_UNIX) as caller:
        assert user.get("http://site/", headers={"X-User": "ann"}).status_code == 200
        caller.connect(str(tmp_path / "site.sock"))
        caller.sendall(b"GET / HTTP/1.1\r\nHost: site\r\nX-User: ann\r\nX-Wait-For: hung-up\r\n\r\n")
        caller.shutdown(socket.SHUT_WR)
        (tmp_path / "hung-up").touch()
        assert caller.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 499"
    used = {row.key: row.used for row in client.usage(p).usage if row.key not in ("import", "exit")}
    assert used.pop("view") == 1 and sum(used.values()) == 1


SCRIPTS = {
    "a finalizer at the end": """
class Last:
    def __del__(self, take=client.take, policy=policy):
        take(policy, "k")
last = Last()
""",
    "a block at exit": """
import atexit
@atexit.register
def block():
    with client.reserve(policy, "k", cost=3) as reservation:
        reservation.commit(1)
""",
    "a signal handler": """
import signal
from rlstore._transport.batching import BatchQueue
def add(*args, add=BatchQueue.add):
    BatchQueue.add = add
    signal.raise_signal(signal.SIGALRM)  # while this thread holds the lock
    add(*args)
BatchQueue.add = add
signal.signal(signal.SIGALRM, lambda *_: client.take(policy, "k"))
client.take(policy, "other")
""",
    "a busy greenlet": """
from gevent import monkey; monkey.patch_all()
import gevent
client = rlstore.Client(os.environ["ENDPOINTS"], timeout=1, on_unavailable="open")
take = gevent.spawn(client.take, policy, "k")
gevent.sleep(0)
monkey.get_original("time", "sleep")(1.1)
assert take.get().source == "store"
""",
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_take_works_in(client, endpoints, policy, name):
    p = policy(5)
    start = 'import os, rlstore\nclient, policy = rlstore.Client(os.environ["ENDPOINTS"]), os.environ["POLICY"]'
    subprocess.run([sys.executable, "-c", start + SCRIPTS[name]], env=environment(endpoints, p), check=True, timeout=60)
    assert client.peek(p, "k").remaining == 4
