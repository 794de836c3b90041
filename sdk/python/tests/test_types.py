"""Users' programs keep passing their type checks."""

import subprocess
import sys
from pathlib import Path

PROGRAM = """
from rlstore import Budget, Take
keys: list[str] = [Take("api", "a").key, Budget("team", "b").key.upper()]
Take("api", 42, also=[Budget("team", 7)])
"""

TAGS = """
from rlstore import Client
def upgrade(client: Client) -> None:
    client.set_tag_plan("api", "acme", "pro", starts_on=17, ttl=60)
    client.ban_tag("api", "acme", starts_on=17)  # type: ignore[call-arg]
"""

FRAMEWORKS = """
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from starlette.applications import Starlette
from rlstore import AsyncClient, Client, asgi, wsgi
def wrap(client: Client, async_client: AsyncClient) -> None:
    asgi.RateLimitMiddleware(get_asgi_application(), async_client, "api")
    wsgi.RateLimitMiddleware(get_wsgi_application(), client, "api")
    Starlette().add_middleware(asgi.RateLimitMiddleware, client=async_client, policy="api")
"""


def test_a_key_field_accepts_an_integer_and_can_be_read_as_text(tmp_path):
    check_types(PROGRAM, tmp_path)


def test_the_options_of_tag_methods_are_checked(tmp_path):
    check_types(TAGS, tmp_path)


def test_the_middleware_fits_django_and_starlette(tmp_path):
    check_types(FRAMEWORKS, tmp_path)


def check_types(program, tmp_path):
    command = [sys.executable, "-m", "mypy", "--strict", f"--cache-dir={tmp_path}", "-c", program]
    result = subprocess.run(command, cwd=Path(__file__).parents[1] / "src", capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
