"""Imports point down, and the parts know a client only by its Host."""

import ast
import graphlib
import re
from importlib.util import resolve_name
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1] / "src" / "rlstore"
LAYERS = [  # from the bottom up
    "_types _errors _wire _core _clock",
    "_transport",
    "_outage",
    "_waiting",
    "_client _base _calls _charge _credits _retry _scopes _webhook",
    "_middleware",
    "__init__ asgi fastapi flask limits wsgi",
]
HEIGHT = {name: height for height, names in enumerate(LAYERS) for name in names.split()}
SOURCES = {".".join(p.relative_to(PACKAGE.parent).with_suffix("").parts): p.read_text() for p in PACKAGE.rglob("*.py")}


def imports_of(module: str, source: str) -> set[str]:
    """It includes those inside functions, and those for type checkers."""
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            base = resolve_name("." * node.level + (node.module or ""), module.rpartition(".")[0])
            names += [f"{base}.{alias.name}" if f"{base}.{alias.name}" in SOURCES else base for alias in node.names]
    return {name if name in SOURCES else f"{name}.__init__" for name in names if name.split(".")[0] == "rlstore"}


def check_layout(sources: dict[str, str]) -> None:
    graph = {module: imports_of(module, source) for module, source in sources.items()}
    for module, imports in graph.items():
        for other in imports:
            assert HEIGHT[other.split(".")[1]] <= HEIGHT[module.split(".")[1]], f"{module} imports {other} from above"
        if module != "rlstore._base":
            assert not re.search(r"client\._(?!host\b)", sources[module]), f"{module} uses a client's private member"
    graphlib.TopologicalSorter(graph).prepare()


def test_imports_point_down_and_form_no_circle() -> None:
    check_layout(SOURCES)


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("from .._outage import rules", "from above"),
        ("if TYPE_CHECKING: from .. import Client", "from above"),
        ("import rlstore.asgi", "from above"),
        ("from .leaders import Leaders", "cycle"),
        ("client._run()", "private member"),
    ],
)
def test_the_lint_can_fail(line: str, complaint: str) -> None:
    with pytest.raises((AssertionError, graphlib.CycleError), match=complaint):
        check_layout(SOURCES | {"rlstore._transport.slot": line})
