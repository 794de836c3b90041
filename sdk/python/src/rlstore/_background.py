"""The event loop on which all synchronous clients of a process run."""

import asyncio
import os
import selectors
import threading

_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def loop() -> asyncio.AbstractEventLoop:
    """Return the loop. The first call in each process starts its thread."""
    global _loop
    if _loop is None:
        with _lock:
            if _loop is None:
                # A forked child would share an epoll instance with its parent. With poll, there is nothing to share.
                selector = getattr(selectors, "PollSelector", selectors.SelectSelector)()
                started = asyncio.SelectorEventLoop(selector)
                threading.Thread(target=started.run_forever, name="rlstore", daemon=True).start()
                _loop = started
    return _loop


def _forget() -> None:
    """Start over in a forked child. It has no loop thread, and another thread may have held the lock."""
    global _lock, _loop
    _lock, _loop = threading.Lock(), None


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget)
