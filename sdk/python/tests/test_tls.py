import asyncio
import socket
import ssl
import subprocess

import pytest
from conftest import BINARY, eventually, free_ports

import rlstore

TOKEN = "a-root-token-that-is-long-enough-for-rlstore"


async def take_async(url, **options):
    async with rlstore.AsyncClient(url, **options) as client:
        await client.take("none", "k")


def test_plain_text_is_a_tls_error_even_if_python_has_no_name_for_it(endpoints, monkeypatch):
    def handshake(_):
        error = ssl.SSLError(1, "[SSL] record layer failure (_ssl.c:1010)")  # Python 3.12 with OpenSSL 3.5
        error.reason = None
        raise error

    monkeypatch.setattr(ssl.SSLSocket, "do_handshake", handshake)
    client = rlstore.Client(endpoints[0].replace("http:", "https:"), on_unavailable="open")
    with client, pytest.raises(rlstore.NotAppliedError, match=r"^tls: .*speaks http"):
        client.take("demo", "k")


def test_tls_and_tokens(tmp_path, dead, monkeypatch):
    for command in ["ca"], ["node", "n1", "--host", "127.0.0.1,node.invalid"]:
        subprocess.run([BINARY, "cert", *command, "--dir", tmp_path], check=True)
    (tmp_path / "token").write_text(TOKEN)
    port, ca = free_ports(2), tmp_path / "n1" / "ca.crt"
    url = f"https://127.0.0.1:{port}"
    flags = [
        *("--node-id", "n1", "--bootstrap-expect", "1", "--data-dir", tmp_path / "data"),
        *("--http-addr", f"127.0.0.1:{port}", "--raft-addr", f"127.0.0.1:{port + 1}"),
        *("--certs-dir", tmp_path / "n1", "--root-token-file", tmp_path / "token"),
    ]

    def code(url=url, **options):
        with rlstore.Client(url, **options) as client, pytest.raises(rlstore.RlstoreError) as caught:
            client.take("none", "k")
        return caught.value.code

    with subprocess.Popen([BINARY, "serve", *flags]) as node:
        try:
            eventually(lambda: code(ca=ca, token=TOKEN) == "unknown-policy")  # the token was accepted
            assert code(ca=ca, token=f"\ufeff{TOKEN}\r\n") == "unknown-policy"  # as read from a file with a mark
            assert code(ca=ca, token="wrong", on_unavailable="open") == "unauthorized"
            assert code(token=TOKEN, on_unavailable="open") == "tls"

            found = [(socket.AF_INET, 0, 0, "", address) for address in [*dead.addresses, ("127.0.0.1", port)]]
            monkeypatch.setattr(socket, "getaddrinfo", lambda *_: found)
            assert code("https://node.invalid", ca=ca, token=TOKEN) == "unknown-policy"
            assert code("https://node.invalid", token=TOKEN) == "tls"
            with pytest.raises(rlstore.RlstoreError, match="unknown-policy"):
                asyncio.run(take_async("https://node.invalid", ca=ca, token=TOKEN))
        finally:
            node.terminate()
