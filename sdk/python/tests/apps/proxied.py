"""Sites that limit each address, for tests of the servers' proxy settings."""

import os

import fastapi
import flask
from werkzeug.middleware.proxy_fix import ProxyFix

import rlstore
from rlstore import asgi, wsgi

ENDPOINTS, POLICY = os.environ["ENDPOINTS"], os.environ["POLICY"]


def in_flask():
    app = flask.Flask(__name__)
    app.get("/")(lambda: "")
    app.wsgi_app = wsgi.RateLimitMiddleware(app.wsgi_app, rlstore.Client(ENDPOINTS, timeout=30), POLICY)
    exec(os.environ["RECIPE"], {"app": app, "ProxyFix": ProxyFix})
    return app


def in_asgi():
    return asgi.RateLimitMiddleware(fastapi.Response(), rlstore.AsyncClient(ENDPOINTS, timeout=30), POLICY)
