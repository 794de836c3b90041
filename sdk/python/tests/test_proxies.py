"""The proxy settings of real servers. The test itself plays the proxy, on a loopback address."""

import asyncio
import contextlib
import re
import socket
import subprocess
import sys
from pathlib import Path

import fastapi
import httpx
import pytest
import uvicorn
from conftest import eventually, free_ports
from test_servers import environment

import rlstore
from rlstore import asgi
from rlstore.fastapi import install, rate_limit

GUIDE = (Path(__file__).parents[3] / "docs" / "client-ip.md").read_text()
ANN, BOB, FORGED, CDN = "192.0.2.1", "192.0.2.2", "192.0.2.66", "203.0.113.9"


def setting(server):
    """Return the first code in a row of the guide's table."""
    return re.search(rf"(?m)^\| {server}[^`\n]*`(.*?)`", GUIDE)[1]


def accepts(port):
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


def statuses_from(command, env, forwarded_for):
    """Run a module with `command`, in which {} stands for its address, and send a request with each header."""
    port = free_ports(1)
    address = f"127.0.0.1:{port}"
    command = [sys.executable, "-m", *(each.format(address) for each in command)]
    with subprocess.Popen(command, env=env) as server, httpx.Client(trust_env=False, timeout=60) as proxy:
        try:
            eventually(lambda: server.poll() is not None or accepts(port))
            headers = ({"X-Forwarded-For": each} if each else {} for each in forwarded_for)
            return [proxy.get(f"http://{address}/", headers=each).status_code for each in headers]
        finally:
            server.terminate()


def test_the_guides_proxy_fix_gives_each_user_a_bucket_under_waitress(endpoints, policy):
    command = ["waitress", "--listen={}", setting("Waitress"), "--call", "proxied:in_flask"]
    env = environment(endpoints, policy(1)) | {"RECIPE": setting("Flask")}
    assert statuses_from(command, env, [ANN, BOB, ANN, f"{FORGED}, {ANN}"]) == [200, 200, 429, 429]


def test_gunicorns_uvicorn_worker_must_not_trust_everyone(endpoints, policy):
    command = ["gunicorn", "--bind={}", "--timeout=0", "--forwarded-allow-ips=*", "proxied:in_asgi()"]
    command.append("--worker-class=uvicorn.workers.UvicornWorker")
    assert statuses_from(command, environment(endpoints, policy(1)), [FORGED, None, None]) == [500, 200, 429]


@pytest.fixture(params=["middleware", "route"])
def in_uvicorn(request, endpoints, policy):
    """Return a function that sends a request with each header to a new site, and returns the statuses."""

    def site(limiter, key):
        app = fastapi.FastAPI()
        if request.param == "route":
            install(app)
            app.get("/", dependencies=[rate_limit(limiter, policy(1), key=key)])(lambda: "")
        else:
            app.add_middleware(asgi.RateLimitMiddleware, client=limiter, policy=policy(1), key=key)
            app.get("/")(lambda: "")

        async def traced(scope, receive, send):  # it hides the server, as tracers and timeouts do
            await asyncio.create_task(app(dict(scope), lambda: receive(), lambda message: send(message)))

        return traced

    async def run(listener, path, forwarded_for, key, settings):
        url = "http://localhost/" if path else f"http://127.0.0.1:{listener.getsockname()[1]}/"
        proxy = httpx.AsyncClient(transport=httpx.AsyncHTTPTransport(uds=path), trust_env=False, timeout=60)
        async with rlstore.AsyncClient(endpoints, timeout=30) as limiter, proxy:
            config = uvicorn.Config(site(limiter, key), lifespan="off", ws="none", log_config=None, **settings)
            server = uvicorn.Server(config)
            serving = asyncio.create_task(server.serve([listener]))
            try:
                headers = ({"X-Forwarded-For": each} if each else {} for each in forwarded_for)
                return [(await proxy.get(url, headers=each)).status_code for each in headers]
            finally:
                server.should_exit = True
                await serving

    def statuses(forwarded_for, key=None, path=None, **settings):
        family = socket.AF_UNIX if path else socket.AF_INET
        with socket.create_server(path or ("127.0.0.1", 0), family=family) as listener:
            return asyncio.run(run(listener, path, forwarded_for, key, settings))

    return statuses


@pytest.mark.parametrize("trusted", ["*", "0.0.0.0/0"])
def test_forwarded_requests_fail_if_uvicorn_trusts_everyone(in_uvicorn, caplog, trusted):
    headers = [FORGED, f"{FORGED}, {ANN}", "junk", None, None]
    assert in_uvicorn(headers, forwarded_allow_ips=trusted) == [500, 500, 500, 200, 429]
    assert "permissive-trust-proxy" in caplog.text and "--forwarded-allow-ips" in caplog.text


def test_a_site_behind_a_trusted_cdn_is_served(in_uvicorn):
    headers = [f"{ANN}, {CDN}", f"{BOB}, {CDN}", f"{FORGED}, {ANN}, {CDN}"]
    assert in_uvicorn(headers, forwarded_allow_ips="127.0.0.1,203.0.113.0/24") == [200, 200, 429]


def test_a_key_needs_no_trusted_proxies(in_uvicorn):
    assert in_uvicorn([ANN, BOB], key=lambda _: "ann", forwarded_allow_ips="*") == [200, 429]


def test_on_a_unix_socket_only_a_list_of_addresses_fails(in_uvicorn, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # a socket's path must be short
    headers = [ANN, BOB, ANN, f"{FORGED}, {ANN}"]
    assert in_uvicorn(headers, path="site.sock", forwarded_allow_ips="*") == [200, 200, 429, 500]
