"""Answers with the seconds for which the middleware has held up the request."""

import os
import time

import rlstore
from rlstore.wsgi import RateLimitMiddleware

client = rlstore.Client(os.environ["ENDPOINTS"], timeout=3, on_unavailable="open")


def waited(environ, start_response):
    start_response("200 OK", [])
    return [str(time.monotonic() - environ["arrived"]).encode()]


def application(environ, start_response):
    environ["arrived"] = time.monotonic()
    return RateLimitMiddleware(waited, client, os.environ["POLICY"], key=lambda _: "k")(environ, start_response)
