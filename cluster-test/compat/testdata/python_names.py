"""Prints the public names of the package in the directory sys.argv[1], with their members and parameters."""

import importlib
import inspect
import pkgutil
import sys
from unittest.mock import MagicMock


def show(path: str, value: object) -> None:
    print(path)
    if inspect.isclass(value):
        for base in value.__mro__:
            if base.__module__.startswith("rlstore"):
                for name in {*vars(base), *vars(base).get("__annotations__", ())}:
                    if not name.startswith("_") or name == "__init__":
                        show(f"{path} {name}", getattr(value, name, None))
    elif inspect.isfunction(value):
        for position, parameter in enumerate(inspect.signature(value).parameters.values()):
            print(path, parameter.name)
            if parameter.kind == parameter.POSITIONAL_OR_KEYWORD:
                print(path, parameter.name, "at position", position)
            if parameter.default is not parameter.empty:
                print(path, parameter.name, "with a default")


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
    for name, value in vars(module).items():
        defined_here = getattr(value, "__module__", "") == module.__name__ and not name.startswith("_")
        if defined_here or name in getattr(module, "__all__", ()):
            show(f"{module.__name__}.{name}", value)
