"""Runs the shared scenarios (see ../../TESTING.md) with the client named by the argument: sync or async."""

import asyncio
import contextlib
import json
import sys
import threading
import time

import rlstore
from rlstore import asgi, wsgi
from rlstore._clock import Clock
from rlstore._core import Nap

output = threading.Lock()


class Failure(Exception):
    """What a scope raises if its call has "fail"."""


class Interrupt(BaseException):
    """What a thread gets if its caller leaves. Like gevent.Timeout, it comes where the thread has waited."""


def interrupt_if_left(seconds=0):
    left = getattr(threading.current_thread(), "left", None)
    if left and left.wait(seconds):
        raise Interrupt


def configure(kind):
    config = json.loads(sys.stdin.readline())
    return kind(
        config["endpoints"],
        token=config.get("token"),
        ca=config.get("ca_file"),
        timeout=config.get("timeout_ms", 5000) / 1000,
        **{name: config[name] for name in ["on_unavailable"] if name in config},
    )


def visit_wsgi(client, call):
    """Pass a mock request through the middleware, and return the status."""

    def app(_, start_response):
        start_response("200 OK", [])
        return []

    statuses = []
    environ = {"REQUEST_METHOD": "GET", "REMOTE_ADDR": call["peer"], "HTTP_X_FORWARDED_FOR": call["forwarded_for"]}
    list(wsgi.RateLimitMiddleware(app, client, call["policy"])(environ, lambda status, *_: statuses.append(status)))
    return int(statuses[0].split()[0])


async def visit_asgi(client, call):
    async def app(_scope, _receive, send):
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body"})

    sent, headers = asyncio.Queue(), [(b"x-forwarded-for", call["forwarded_for"].encode())]
    scope = {"type": "http", "method": "GET", "path": "/", "client": (call["peer"], 80), "headers": headers}
    await asgi.RateLimitMiddleware(app, client, call["policy"])(scope, asyncio.Queue().get, sent.put)
    return sent.get_nowait()["status"]


def invoke(client, call):
    if call["op"] == "visit":
        return (visit_asgi if isinstance(client, rlstore.AsyncClient) else visit_wsgi)(client, call)
    if call["op"] == "close":
        return client.close()
    if call["op"] == "leave":
        return asyncio.sleep(0) if isinstance(client, rlstore.AsyncClient) else None
    if call["op"] == "atomic":
        budgets = [call, *(call.get("with") or ())]
        takes = [rlstore.Take(each["policy"], each["key"], cost=call.get("cost", 1)) for each in budgets]
        return client.take_batch(takes, atomic=True)
    names = ("cost", "receipt", "also", "priority", "plan", "then", "action", "limits", "kind", "amount", "on_expiry")
    options = {name: call[name] for name in names if name in call}
    if "grant" in call:
        options["id"] = call["grant"]
    for name, in_ms in {"ttl": "ttl_ms", "max_wait": "max_wait_ms", "seconds": "duration_ms"}.items():
        if in_ms in call:
            options[name] = call[in_ms] / 1000
    method = getattr(client, "acquire" if call["op"] == "permit" else call["op"])
    return method(call["policy"], call["key"], **options)


def describe(result):
    if result is None:
        return {"result": "ok"}
    if isinstance(result, int):
        return {"result": str(result)}
    if isinstance(result, list):
        return describe(result[0])
    if isinstance(result, rlstore.Override):
        replaced = ",".join(each.plan or each.action or each.kind for each in result.replaced)
        return {"result": "ok", "plan": result.plan, "replaced": replaced}
    if isinstance(result, rlstore.CreditChange | rlstore.CreditList):
        return {"result": "ok", "credits": result.balance}
    details = {"credits": result.credits, "key": result.key, "budgets": [each.remaining for each in result.budgets]}
    word = ("allowed" if result.allowed else "denied") if isinstance(result, rlstore.Decision) else "ok"
    receipt = getattr(result, "receipt", None)
    return {"result": word, "remaining": result.remaining, "source": result.source, "receipt": receipt} | details


@contextlib.contextmanager
def answering(call):
    answer = {"id": call["id"]}
    try:
        yield lambda result: answer.update(describe(result))
    except rlstore.DeniedError as error:
        answer.update(describe(error.decision))
    except rlstore.RlstoreError as error:
        answer.update(result=error.outcome, code=error.code, message=error.detail)
    except Failure:
        answer.update(result="failed")
    except Interrupt, asyncio.CancelledError:
        answer.update(result="left")
    with output:
        print(json.dumps(answer), flush=True)


def report_start():
    if started := getattr(threading.current_thread(), "started", None):
        started.set()


class ObservedClient(rlstore.Client):
    """Reports when a thread's call is in flight or in a line, so that a later close can't overtake it."""

    def _submit(self, *calls):
        super()._submit(*calls)
        report_start()

    def _follow(self, flow):
        def interruptible():
            with contextlib.closing(flow):
                for step in flow:
                    interrupt_if_left()
                    if isinstance(step, Nap):
                        report_start()
                    yield step

        super()._follow(interruptible())


def run_sync(client, call):
    with answering(call) as report:
        if call["op"] in ("reserve", "permit"):
            with invoke(client, call) as scope:
                interrupt_if_left(call.get("hold_ms", 0) / 1000)
                if "commit" in call:
                    scope.commit(call["commit"])
                if call.get("fail"):
                    raise Failure
            report(scope.decision)
        else:
            report(invoke(client, call))
    threading.current_thread().started.set()


def main_sync():
    Clock.advance = lambda self, advance=Clock.advance: (interrupt_if_left(), advance(self))
    with configure(ObservedClient) as client:
        threads = []
        for line in sys.stdin:
            call = json.loads(line)
            thread = threading.Thread(target=run_sync, args=(client, call))
            thread.started, thread.left = threading.Event(), threading.Event()
            if call["op"] in ("close", "leave"):
                for earlier in threads:
                    earlier.started.wait()
            if call["op"] == "leave":
                for earlier in threads:
                    earlier.left.set()
                client._waiting().wake_all()
            thread.start()
            threads.append(thread)
            while call["op"] == "close" and not client._closed:  # later calls must not overtake it either
                time.sleep(0.001)
        for thread in threads:
            thread.join()


async def run_async(client, call):
    with answering(call) as report:
        if call["op"] in ("reserve", "permit"):
            async with invoke(client, call) as scope:
                await asyncio.sleep(call.get("hold_ms", 0) / 1000)
                if "commit" in call:
                    await scope.commit(call["commit"])
                if call.get("fail"):
                    raise Failure
            report(scope.decision)
        else:
            report(await invoke(client, call))


def read_lines():
    """One thread reads ahead, because handing each read to a thread takes long on a busy machine."""
    loop, lines = asyncio.get_running_loop(), asyncio.Queue()

    def read():
        for line in sys.stdin:
            loop.call_soon_threadsafe(lines.put_nowait, line)
        loop.call_soon_threadsafe(lines.put_nowait, None)

    threading.Thread(target=read, daemon=True).start()
    return lines


async def main_async():
    async with configure(rlstore.AsyncClient) as client:
        tasks, lines = [], read_lines()
        while line := await lines.get():
            call = json.loads(line)
            if call["op"] == "leave":
                await asyncio.sleep(0)  # so that each task has begun
                for task in tasks:
                    task.cancel()
            tasks.append(asyncio.create_task(run_async(client, call)))
        await asyncio.gather(*tasks)


if __name__ == "__main__":
    {"sync": main_sync, "async": lambda: asyncio.run(main_async())}[sys.argv[1]]()
