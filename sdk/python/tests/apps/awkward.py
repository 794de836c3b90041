"""The same awkward handlers and neighbours in each framework. The header X-Setup chooses among them.

It has a framework, a neighbour and a limit. When a request with X-Notes has ended, that file has what the application
has seen. /generate runs the README's recipes.
"""

import asyncio
import contextlib
import functools
import io
import json
import os
import re
import time
from pathlib import Path
from types import SimpleNamespace

import fastapi
import flask
from django import http, urls
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from starlette.applications import Starlette
from starlette.background import BackgroundTask
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.responses import FileResponse, Response, StreamingResponse

import rlstore
from rlstore import asgi, wsgi

README = (Path(__file__).parents[2] / "README.md").read_text()
METHODS = ["GET", "HEAD", "POST"]
STATUS = {"empty": 204, "redirect": 302}

asgi.MAX_DELAY = wsgi.MAX_DELAY = 120  # as in conftest.py
if hasattr(rlstore._middleware, "outbox"):  # the table also runs against releases
    rlstore._middleware.outbox.GRACE = 120
client = rlstore.Client(os.environ["ENDPOINTS"], timeout=30)
async_client = rlstore.AsyncClient(os.environ["ENDPOINTS"], timeout=30)


class NotLoggedIn(Exception):
    pass


def user(request):
    if (request.get("path") or request["PATH_INFO"]) == "/stranger":
        raise NotLoggedIn
    return "k"


def limits(name, client):
    plain, billed, running = ({"client": client, "policy": p, "key": user} for p in os.environ["POLICY"].split())
    return {
        "none": [],
        "plain": [plain],
        "billed": [billed, billed],
        "wrapper": [{**billed, "client": SimpleNamespace(take=client.take)}],
        "refund_if": [{**plain, "refund_if": lambda status, _: status >= 500}],
        "permit": [{**running, "permit": True}],
    }[name]


def parts(name):
    yield b"a"
    yield b""
    if name == "break":
        raise LookupError
    yield b"b" * 40_000


async def async_parts(name):
    for part in parts(name):
        yield part


def model(_):
    while True:
        yield "word "
        time.sleep(0.01)


async def async_model(_):
    while True:
        yield "word "
        await asyncio.sleep(0.01)


def recipe(text, stream_model, **names):
    [code] = [code for code in re.findall(r"(?s)```python\n(.*?)```", README) if text in code]
    names.update(stream_model=stream_model, StreamingHttpResponse=http.StreamingHttpResponse)
    exec(code, names)
    return SimpleNamespace(**names)


ASYNC_RECIPES = recipe("async def generate_in_starlette", async_model, StreamingResponse=StreamingResponse)
SYNC_RECIPES = recipe("def generate_in_flask", model, flask=flask)


def begin(request, name):
    request["notes"].append("handled")
    request["left_by_router"] = name
    if name == "raise":
        raise LookupError
    return STATUS.get(name, 200)


async def bare_asgi(scope, receive, send):
    name, body = scope["path"][1:], b""
    status = begin(scope, name)
    if name == "echo":
        body = await fastapi.Request(scope, receive).body()
    if name == "nothing":
        return
    await send({"type": "http.response.start", "status": status, "headers": []})
    for part in parts(name) if name in ("stream", "break") else ():
        await send({"type": "http.response.body", "body": part, "more_body": True})
    await send({"type": "http.response.body", "body": body})
    if name == "afterwards":
        raise LookupError


async def starlette_view(request: fastapi.Request):
    name = request.path_params["name"]
    status = begin(request.scope, name)
    match name:
        case "echo":
            return Response(await request.body())
        case "stream" | "break":
            return StreamingResponse(async_parts(name))
        case "file":
            return FileResponse(__file__)
        case "nothing":
            return None
        case "refuse":
            raise fastapi.HTTPException(404)
        case "afterwards":
            return Response("done", background=BackgroundTask(begin, request.scope, "raise"))
        case "generate":
            return await ASYNC_RECIPES.generate_in_starlette(request)
    return Response(None if status == 204 else "hello", status)


def bare_wsgi(environ, start_response):
    name = environ["PATH_INFO"][1:]
    length = [("Content-Length", "1")] if name == "afterwards" else []
    write = start_response(f"{begin(environ, name)} Fine", length)
    match name:
        case "echo":
            write(environ["wsgi.input"].read())
        case "stream" | "break":
            return parts(name)
        case "file":
            return environ["wsgi.file_wrapper"](io.BytesIO(b"a file"))
        case "afterwards":
            return parts("break")
    return []


def flask_view(name):
    status = begin(flask.request.environ, name)
    match name:
        case "echo":
            return flask.request.get_data()
        case "stream" | "break":
            return flask.stream_with_context(parts(name))
        case "file":
            return flask.send_file(__file__)
        case "nothing":
            return None
        case "refuse":
            flask.abort(404)
        case "generate":
            return SYNC_RECIPES.generate_in_flask()
    response = flask.Response("hello", status)
    response.call_on_close(functools.partial(flask.request.environ["notes"].append, "closed"))
    return response


def django_view(request, name):
    is_async = hasattr(request, "scope")
    status = begin(request.scope if is_async else request.environ, name)
    match name:
        case "echo":
            return http.HttpResponse(request.body)
        case "stream" | "break":
            return http.StreamingHttpResponse(async_parts(name) if is_async else parts(name))
        case "file":
            return http.FileResponse(io.BytesIO(b"a file"))
        case "nothing":
            return None
        case "refuse":
            raise http.Http404
        case "generate":
            return (ASYNC_RECIPES if is_async else SYNC_RECIPES).generate_in_django(request)
    return http.HttpResponse("" if status == 204 else "hello", status=status)


urlpatterns = [urls.path("<name>", django_view)]
settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"])


async def asgi_login(app, scope, receive, send):
    user(scope)
    await app(scope, receive, send)


async def asgi_buffer(app, scope, receive, send):
    messages = [{"type": "http.request", "body": await fastapi.Request(scope, receive).body()}]

    async def replay():
        return messages.pop() if messages else {"type": "http.disconnect"}

    await app(scope, replay, send)


async def asgi_logger(request, call_next):
    response = await call_next(request)
    request.scope["notes"].append(len(await request.body()))
    return response


@functools.cache
def build_asgi(framework, neighbour, limit):
    options, app = limits(limit, async_client), bare_asgi
    if framework == "starlette":
        app = Starlette()
        app.add_route("/{name}", starlette_view, METHODS)
    elif framework == "fastapi":
        app = fastapi.FastAPI()
        app.add_api_route("/{name}", starlette_view, methods=METHODS)
    elif framework == "fastapi-route":
        from rlstore.fastapi import install, rate_limit

        app = fastapi.FastAPI()
        if options:
            install(app)
        dependencies, options = [rate_limit(**each) for each in options], []
        app.add_api_route("/{name}", starlette_view, methods=METHODS, dependencies=dependencies)
    elif framework == "django-asgi":
        app = get_asgi_application()
    app = functools.partial(asgi_login, app)
    for each in options:
        app = asgi.RateLimitMiddleware(app, **each)
    if neighbour == "buffer":
        return functools.partial(asgi_buffer, app)
    return BaseHTTPMiddleware(app, asgi_logger) if neighbour == "logger" else app


@functools.cache
def build_wsgi(framework, limit):
    inner = get_wsgi_application() if framework == "django" else bare_wsgi
    if framework == "flask":
        inner = flask.Flask(__name__)
        inner.route("/<name>", methods=METHODS)(flask_view)

    def app(environ, start_response):
        user(environ)
        return inner(environ, start_response)

    for each in limits(limit, client):
        app = wsgi.RateLimitMiddleware(app, **each)
    return app


@contextlib.contextmanager
def noting(request, file):
    notes = request["notes"] = []
    try:
        yield
    except Exception as error:
        notes.append(type(error).__name__)
        raise
    finally:
        if file:
            Path(file.decode()).write_text(json.dumps([*notes, request.get("left_by_router")]))


async def asgi_application(scope, receive, send):
    with noting(scope, asgi.header(scope, "X-Notes")):
        try:
            await build_asgi(*asgi.header(scope, "X-Setup").decode().split())(scope, receive, send)
        except NotLoggedIn:
            await Response(status_code=401)(scope, receive, send)


def wsgi_application(environ, start_response):
    framework, neighbour, limit = environ["HTTP_X_SETUP"].split()
    with noting(environ, wsgi.header(environ, "X-Notes")):
        if neighbour == "buffer":
            environ["wsgi.input"] = io.BytesIO(environ["wsgi.input"].read())
        try:
            body = build_wsgi(framework, limit)(environ, start_response)
        except NotLoggedIn:
            body = flask.Response(status=401)(environ, start_response)
        if neighbour == "logger":
            environ["notes"].append(len(environ["wsgi.input"].read()))
        try:
            for part in body:  # noqa: UP028 (that would close it twice)
                yield part
        finally:
            getattr(body, "close", lambda: None)()
