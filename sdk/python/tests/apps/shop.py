"""A Django site that uses its client at import, in the middleware, in a view that queries a database, and at exit."""

import atexit
import os
import time

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path

import rlstore
from rlstore.wsgi import RateLimitMiddleware

POLICY = os.environ["POLICY"]

client = rlstore.Client(os.environ["ENDPOINTS"], timeout=30)
client.take(POLICY, "import")
atexit.register(client.take, POLICY, "exit")


def home(request):
    with client.reserve(POLICY, "view", cost=5) as reservation, connection.cursor() as cursor:
        cursor.execute("select 1")
        reservation.commit(cursor.fetchone()[0])
    return HttpResponse("hello")


def user(environ):
    while not os.path.exists(environ.get("HTTP_X_WAIT_FOR", ".")):
        time.sleep(0.01)
    return environ.get("HTTP_X_USER")


urlpatterns = [path("", home)]
settings.configure(
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
application = RateLimitMiddleware(get_wsgi_application(), client, POLICY, key=user)
