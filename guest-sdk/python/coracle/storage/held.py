"""The rows that a call has in hand, and who else refers to them. Python tells nobody when an object changes."""

from collections.abc import Callable
from gc import get_referents
from itertools import compress
from operator import attrgetter, ne
from sys import getrefcount
from types import FunctionType, ModuleType
from typing import Any

from .indexes import Indexed

# So many rows are watched before it is worth asking which of them the machine has let go.
MIN_WATCHED = 16
# The search for a row in the state ends after so many references.
MAX_SEARCHED = 10_000


class Held:
    __slots__ = "added", "indexed", "is_foreign", "row", "value"

    def __init__(self, row: Any, value: bytes | None = None, indexed: Indexed | None = None) -> None:
        self.row = row
        # What the host has of it, and what the indexes have. None if they have nothing, or nothing to compare with.
        self.value, self.indexed = value, indexed
        # Whether the value may be spelled as another SDK does.
        self.is_foreign = False
        # Its number among the keys that this call has added, or 0.
        self.added = 0


ROW, INDEXED = attrgetter("row"), attrgetter("indexed")


def references(held: Held) -> int:
    return getrefcount(held.row)


# The count of a row that nobody else has. It depends on Python's release.
ALONE = references(Held(object()))


class Watch:
    """The rows whose indexed fields the machine can still assign to. Each scan of an index has to look at those."""

    def __init__(self) -> None:
        self.rows: dict[bytes, Held] = {}
        self.most = MIN_WATCHED

    def moved(self, indexed: Callable[[Any], Indexed]) -> list[bytes]:
        rows = self.rows.values()
        return sorted(compress(self.rows, map(ne, map(indexed, map(ROW, rows)), map(INDEXED, rows))))

    def thin(self) -> None:
        """Is called when all that have moved are written."""
        if len(self.rows) > self.most:
            self.rows = {key: held for key, held in self.rows.items() if references(held) > ALONE}
            self.most = 2 * len(self.rows) + MIN_WATCHED


def kept_by(state: object, rows: dict[bytes, Held | None]) -> bytes | None:
    """The key of a mutable row that the state refers to. After most commands nothing refers to any, and there is no search."""
    wanted = {id(held.row): key for key, held in rows.items() if held and references(held) > ALONE and is_mutable(held.row)}
    level, seen, left = [state], {id(state)}, MAX_SEARCHED
    while wanted and level and left:
        # From the end, where a container has what was added last.
        found, level = get_referents(*level)[-left:], []
        left -= len(found)
        for each in found:
            if id(each) in wanted:
                return wanted[id(each)]
            if id(each) not in seen and not isinstance(each, (type, ModuleType, FunctionType)):
                seen.add(id(each))
                level.append(each)
    return None


def is_mutable(row: Any) -> bool:
    hashes: object = type(row).__hash__
    return row is not None and hashes in (None, object.__hash__)
