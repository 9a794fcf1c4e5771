"""Errors in a machine's declarations, with their source locations."""

import re
import sys
from collections import abc
from os.path import basename
from typing import Any, NamedTuple, get_origin


def title(kind: Any) -> str:
    """Returns the name of a type as it appears in source code."""
    if isinstance(kind, type) and not get_origin(kind):
        return kind.__name__
    return re.sub(r"(\w+\.|<locals>\.)+(?=[\w<])", "", str(kind))


def no_form(kind: Any) -> str:
    name = title(kind)
    if getattr(kind, "__module__", None) in (f"{__package__}.tables", f"{__package__}.table_fields"):
        return (
            "a table cannot be part of another value: "
            "make it a field of the machine, such as `stock: Table[str, int] = table()`"
        )
    if not isinstance(kind, type) or kind.__module__ in ("builtins", "collections.abc", "typing", "functools"):
        return f"the type {name} cannot be saved: store its underlying data instead"
    save = "dict" if issubclass(kind, abc.Mapping) else "list" if issubclass(kind, abc.Collection) else "..."
    return (
        f"cannot save the unregistered class {name}. Add these lines above the class of the machine:\n"
        f"    from coracle import register\n"
        f"    register({name}, save={save}, load={'...' if save == '...' else name})"
    )


class Fault(NamedTuple):
    # A class and its field, or a method and its parameter.
    owner: Any
    name: str
    text: str
    # True if the error concerns a name that the module may define later.
    unresolved: bool = False

    def __str__(self) -> str:
        if self.owner is None:
            return self.text
        name = self.owner.__qualname__.rpartition("<locals>.")[2]
        return f"{self.where()}{name}{'.' + self.name if self.name else ''}: {self.text}"

    def where(self) -> str:
        path = getattr(sys.modules.get(self.owner.__module__), "__file__", None) or ""
        try:
            with open(path, encoding="utf-8") as file:
                source = file.read()
        except (OSError, ValueError):
            return ""
        field = rf".*?\b{re.escape(self.name)}\s*[:=]" if self.name else ""
        found = re.search(rf"\b(class|def) {re.escape(self.owner.__name__)}\b{field}", source, re.DOTALL)
        line = source.count("\n", 0, found.end()) + 1 if found else None
        return f"{basename(path)}, line {line}: " if line else ""


class Faults(TypeError):
    def __init__(self, faults: list[Fault]) -> None:
        self.faults = [*dict.fromkeys(faults)]
        # Format the message now, because a module's file cannot be found after its import has failed.
        self.text = "\n".join(map(str, self.faults))

    def __str__(self) -> str:
        return self.text
