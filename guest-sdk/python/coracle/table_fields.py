"""The descriptor that represents a table in the class of a machine."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any
from weakref import WeakValueDictionary

from .host import running

# The database of each machine by the machine's `id`, so that a test can inspect tables between calls.
databases: WeakValueDictionary[int, Any] = WeakValueDictionary()


class TableBase:
    """Identifies `Table` in an annotation, for the modules on which `Table` depends."""


@dataclass(eq=False)
class Declaration:
    """The class attribute that declares a table. Instances do not store their tables."""

    indexes: Sequence[str | tuple[str, ...]]
    unique: Sequence[str | tuple[str, ...]]
    version: int
    migrate: Callable[[Any, int], Any] | None
    name: str = ""
    # The annotation, and the class that declares it.
    kind: tuple[Any, type] | None = None
    defer_unique: bool = True

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    def __get__(self, state: object, owner: type | None = None) -> Any:
        if state is None:
            return self
        database = running.database or databases.get(id(state))
        if database is None or not isinstance(state, database.cls):
            raise RuntimeError(
                f"the table {self.name} works only as a field of a running machine: in a test, use a `Harness`"
            )
        return database.tables[self.name]

    def __set__(self, state: object, value: object) -> None:
        raise AttributeError(
            f"the table {self.name} must be a field of the machine, and cannot be replaced: use `clear` and `update`"
        )
