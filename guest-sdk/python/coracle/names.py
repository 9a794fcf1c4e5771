"""Identifies the project's own modules, and names the classes and functions that a snapshot refers to."""

import sys
from collections.abc import Iterable, Iterator
from os.path import dirname
from types import ModuleType
from typing import Any

from .base import Unfit

roots: set[str] = set()
# A class is saved under its unqualified name, as in other languages, unless that name is ambiguous.
classes: dict[str, set[type]] = {}
# In a unit test of an upgrade, the classes that replace those of the earlier versions.
successors: dict[type, type] = {}


def root_of(module: ModuleType | None) -> str | None:
    """Returns the directory from which a module's package was imported."""
    path: str | None = getattr(module, "__file__", None)
    if module is None or path is None:
        return None
    for _ in range(module.__name__.count(".") + 1 + hasattr(module, "__path__")):
        path = dirname(path)
    return path


def is_own(module: str) -> bool:
    return module.partition(".")[0] != __package__ and root_of(sys.modules.get(module)) in roots


def own_modules() -> list[ModuleType]:
    return [module for name, module in [*sys.modules.items()] if is_own(name)]


def own_classes(holder: Any) -> Iterator[type]:
    """Yields the classes that are defined in a module or a class."""
    prefix = f"{holder.__qualname__}." if isinstance(holder, type) else ""
    for value in [*vars(holder).values()]:
        if isinstance(value, type) and is_own(value.__module__) and value.__qualname__ == prefix + value.__name__:
            yield value
            yield from own_classes(value)


def adopt(module: ModuleType) -> None:
    """Registers the directory of this module as part of the project."""
    root = root_of(module)
    if root is not None:
        roots.add(root)


def declare(more: Iterable[type]) -> None:
    for cls in more:
        classes.setdefault(cls.__name__, set()).add(cls)


def name_of(thing: Any) -> str:
    """Returns the name under which `find` resolves a class or a function."""
    module = getattr(thing, "__module__", None)
    for name in getattr(thing, "__name__", ""), f"{module}:{getattr(thing, '__qualname__', '')}":
        if find(name) is thing:
            return name
    raise Unfit(f"a restore could not find {thing!r} by its name: define it at the top of a module")


def find(name: str) -> Any:
    module, _, path = name.rpartition(":")
    if not module and len(classes.get(name, ())) == 1:
        return next(iter(classes[name]))
    found: Any = sys.modules.get(module or "builtins")
    for part in path.split("."):
        found = getattr(found, part, None)
    return successors.get(found, found) if isinstance(found, type) else found
