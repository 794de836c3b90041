"""Prints the public names of the package in the directory sys.argv[1], with their members and parameters."""

import importlib
import inspect
import pkgutil
import sys
from annotationlib import Format
from types import ModuleType
from unittest.mock import MagicMock


def show(path: str, value: object) -> None:
    print(path)
    if inspect.isclass(value):
        for base in value.__mro__:
            if base.__module__.startswith("rlstore"):
                for name in {*vars(base), *inspect.get_annotations(base, format=Format.STRING)}:
                    if not name.startswith("_") or name == "__init__":
                        show(f"{path} {name}", getattr(value, name, None))
    elif inspect.isfunction(value):
        signature = inspect.signature(value, annotation_format=Format.STRING)
        for position, parameter in enumerate(signature.parameters.values()):
            print(path, parameter.name)
            if parameter.kind == parameter.POSITIONAL_OR_KEYWORD:
                print(path, parameter.name, "at position", position)
            if parameter.default is not parameter.empty:
                print(path, parameter.name, "with a default")


def show_module(module: ModuleType) -> None:
    """Reading a lazy import from a global variable would load it, so these variables must be local."""
    for name, value in vars(module).items():
        defined_here = getattr(value, "__module__", "") == module.__name__ and not name.startswith("_")
        if defined_here or name in getattr(module, "__all__", ()):
            show(f"{module.__name__}.{name}", value)


# Mocks replace the libraries that any version imports, so a bare Python will do. No public name comes from them.
limits = ("limits", "limits.errors", "limits.limits", "limits.storage", "limits.storage.base")
werkzeug = ("werkzeug.exceptions", "werkzeug.routing", "werkzeug.wsgi")
base_classes = {name: type(name, (), {}) for name in ("HTTPException", "RoutingException", "Storage")}
for module_name in ("flask", "h11", "httpx", *limits, *werkzeug):
    sys.modules[module_name] = MagicMock(**base_classes)
sys.path.insert(0, sys.argv[1])
package = importlib.import_module("rlstore")
public = [m.name for m in pkgutil.iter_modules(package.__path__, "rlstore.") if "._" not in m.name]
for module in [package, *map(importlib.import_module, public)]:
    show_module(module)
