"""Reads uvicorn's proxy setting.

A request doesn't reveal it: the client is the first entry of X-Forwarded-For both if a visitor has forged that entry
under `--forwarded-allow-ips '*'`, and if the later entries belong to a trusted CDN.
"""

import asyncio

PERMISSIVE_PROXY = (
    "uvicorn trusts every proxy, so anyone can bypass a limit by forging X-Forwarded-For; set --forwarded-allow-ips to "
    "your proxies' network, such as 10.0.0.0/8 or 127.0.0.1, or on a Unix socket have the proxy overwrite the header "
    "(see docs/client-ip.md)"
)

_STRANGERS = ("192.0.2.251", "198.51.100.1")  # documentation addresses, which no real proxy has


def trusts_everyone(server: tuple[object, ...]) -> bool:
    """Return whether the uvicorn with this `scope["server"]` does. With other servers, the answer is False.

    It looks for the task in which uvicorn runs a request, because middlewares can wrap everything that we receive.
    """
    for task in asyncio.all_tasks():
        frame = getattr(task.get_coro(), "cr_frame", None)
        names = frame.f_locals if frame and frame.f_code.co_name == "run_asgi" else {}
        handler = names.get("self")
        if getattr(handler, "scope", {}).get("server") == server:
            app = names.get("app", getattr(handler, "app", None))  # the second is for WebSockets
            trusted = getattr(app, "trusted_hosts", None) or ()
            return all(address in trusted for address in _STRANGERS)
    return False
