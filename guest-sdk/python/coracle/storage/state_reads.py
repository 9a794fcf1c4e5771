"""Tells the host which fields of the state a conversion reads, so that the host repeats it if they change."""

from collections.abc import Callable
from dataclasses import fields
from typing import Any, TypeVar

from ..forms import snapshot
from .store import Store

T = TypeVar("T")

# The table that stands for the state (docs/reference/contract-tables.md).
STATE = b".state"
MAX_TABLE_NAME_BYTES = 128


class StateReads:
    def __init__(self, state: Any, store: Store) -> None:
        self.state, self.store = state, store
        # The host remembers a read for as long as this instance exists.
        self.unreported = {"__dict__", *(field.name for field in fields(state))}

    def watch(self, convert: Callable[[], T]) -> T:
        cls: Any = type(self.state)
        original, is_inherited = cls.__getattribute__, "__getattribute__" not in vars(cls)

        def read(instance: Any, name: str) -> Any:
            if instance is self.state and name in self.unreported:
                self.unreported.remove(name)
                table = STATE + b"." + name.encode()
                self.store.count(table if cls.snapshot is snapshot and len(table) <= MAX_TABLE_NAME_BYTES else STATE)
            return original(instance, name)

        cls.__getattribute__ = read
        try:
            return convert()
        finally:
            if is_inherited:
                del cls.__getattribute__
            else:
                cls.__getattribute__ = original
