import subprocess

import pytest
from conftest import BINARY, eventually, free_ports

import rlstore

TOKEN = "a-root-token-that-is-long-enough-for-rlstore"


def test_tls_and_tokens(tmp_path):
    for command in ["ca"], ["node", "n1", "--host", "127.0.0.1"]:
        subprocess.run([BINARY, "cert", *command, "--dir", tmp_path], check=True)
    (tmp_path / "token").write_text(TOKEN)
    port, ca = free_ports(2), tmp_path / "n1" / "ca.crt"
    url = f"https://127.0.0.1:{port}"
    flags = [
        *("--node-id", "n1", "--bootstrap-expect", "1", "--data-dir", tmp_path / "data"),
        *("--http-addr", f"127.0.0.1:{port}", "--raft-addr", f"127.0.0.1:{port + 1}"),
        *("--certs-dir", tmp_path / "n1", "--root-token-file", tmp_path / "token"),
    ]

    def code(**options):
        with rlstore.Client(url, **options) as client, pytest.raises(rlstore.RlstoreError) as caught:
            client.take("none", "k")
        return caught.value.code

    with subprocess.Popen([BINARY, "serve", *flags]) as node:
        try:
            eventually(lambda: code(ca=ca, token=TOKEN) == "unknown-policy")  # the token was accepted
            assert code(ca=ca, token="wrong", on_unavailable="open") == "unauthorized"
            assert code(token=TOKEN, on_unavailable="open") == "tls"
        finally:
            node.terminate()
