"""The rows that a call has in hand, and who else refers to them. Python tells nobody when an object changes.

A machine may keep a part of a row past its command, and read it. A list cannot be frozen, so each later command compares such
parts with copies.
"""

import logging
from array import array
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from gc import get_referents
from itertools import compress
from operator import attrgetter, call, gt, ne
from sys import getrefcount, maxsize
from types import FunctionType, ModuleType
from typing import Any, Protocol
from uuid import UUID

from ..base import SCALARS
from ..layouts import attributes_of, is_frozen, slots_of
from .indexes import Indexed

# So many rows are watched before it is worth asking which of them the machine has let go.
MIN_WATCHED = 16
# The search for a row in the state ends after so many references.
MAX_SEARCHED = 10_000
LEAVES = SCALARS | {bytes, type, Decimal, UUID, date, datetime, timedelta}
NO_DATA = type, ModuleType, FunctionType, Enum
# Each command pays for the watch, so it has a limit. An item weighs 1, and a part this much more than its items.
PART_WEIGHT = 16
MAX_WEIGHT = 1 << 17
# Parts that the machine has released are forgotten whenever the weight has doubled, but not below this weight.
MIN_THINNED_WEIGHT = 2048
KEEPS_PART = (
    "the machine keeps a part of %s after its command. Changing that part never changes the table, "
    "and is not detected after an upgrade or a restore: keep the key or a `deepcopy`"
)
TOO_MANY = "the state keeps more parts of rows than can be watched, and a change to one does not reach its table: keep keys or copies"
# The count that `map(getrefcount, ...)` gives for an object that only the mapped list holds. Python may not count a variable.
LISTED = max(map(getrefcount, [object()]))


class Held:
    __slots__ = "added", "indexed", "is_foreign", "row", "value"

    def __init__(self, row: Any, value: bytes | None = None, indexed: Indexed | None = None) -> None:
        self.row = row
        # The stored value and the indexed fields. None if nothing is stored, or nothing was read to compare with.
        self.value, self.indexed = value, indexed
        # True if the value may be spelled as another SDK does.
        self.is_foreign = False
        # The row's number among the keys that this call has added, or 0.
        self.added = 0


class HeldRows(Protocol):
    """The rows of one table that the running call has read or written."""

    held: dict[bytes, Held | None]

    def title(self, key: bytes) -> str: ...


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

    def clear(self) -> None:
        self.rows.clear()
        self.most = MIN_WATCHED

    def moved(self, indexed: Callable[[Any], Indexed]) -> list[bytes]:
        rows = self.rows.values()
        return sorted(compress(self.rows, map(ne, map(indexed, map(ROW, rows)), map(INDEXED, rows))))

    def thin(self) -> None:
        """Drops the rows that the machine has let go. All that have moved must be written before."""
        if len(self.rows) > self.most:
            self.rows = {key: held for key, held in self.rows.items() if references(held) > ALONE}
            self.most = 2 * len(self.rows) + MIN_WATCHED


def kept_by(state: object, rows: dict[bytes, Held]) -> bytes | None:
    """The key of one of these rows that is mutable, and that the state refers to."""
    wanted = {id(held.row): key for key, held in rows.items() if is_mutable(held.row)}
    level, seen, left = [state], {id(state)}, MAX_SEARCHED
    while wanted and level and left:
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
    return hashes in (None, object.__hash__)


def contents(values: Iterable[object]) -> list[Any]:
    found = get_referents(*values)
    return [] if LEAVES.issuperset(map(type, found)) else [each for each in found if type(each) not in LEAVES]


def is_flat(row: object) -> bool:
    """True if a row contains no other containers or records."""
    for part in get_referents(row):
        if type(part) not in LEAVES:
            return False
    return True


class Parts:
    """The objects within the rows of the running command, unless the machine had them before a row did."""

    def __init__(self) -> None:
        self.objects: list[Any] = []
        self.counts: list[int] = []

    def note(self, row: object) -> None:
        """Adds the objects that nothing holds but this row."""
        if is_flat(row):
            return
        level = contents([row])
        met: dict[int, int] = {}
        while level:
            counts = [*map(getrefcount, level)]
            if max(counts) > LISTED + 1:
                level = owned(level, met)
                counts = [*map(getrefcount, level)]
            self.objects += level
            self.counts += counts
            level = contents(level)

    def are_shared(self) -> bool:
        """True if an object has got another holder since it was noted."""
        if not any(map(gt, map(getrefcount, self.objects), self.counts)):
            return False
        # A list that was replaced by a filtered one still holds its items, until it is let go here.
        for at, count in enumerate(map(getrefcount, self.objects)):
            if count == LISTED:
                self.objects[at], self.counts[at] = None, maxsize
        return any(map(gt, map(getrefcount, self.objects), self.counts))

    def clear(self) -> None:
        self.objects.clear()
        self.counts.clear()


def owned(level: list[Any], met: dict[int, int]) -> list[Any]:
    """The objects of a level whose holders have all been met. `met` counts those by address."""
    for address in map(id, level):
        met[address] = met.get(address, 0) + 1
    level[:] = dict(zip(map(id, level), level)).values()
    return [each for count, each in zip([*map(getrefcount, level)], level) if count == LISTED + met[id(each)]]


def reached(root: object, seen: set[int]) -> list[Any]:
    """The objects that are not in `seen` yet, each before its contents."""
    found: list[Any] = []
    level = [root]
    while level:
        fresh = {id(each): each for each in level if id(each) not in seen and not isinstance(each, NO_DATA)}
        seen.update(fresh)
        found += fresh.values()
        level = contents(fresh.values())
    return found


def escaped(tables: Sequence[HeldRows], parts: Parts) -> list[tuple[str, Any]]:
    """The objects of rows that something else reaches too, each with the title of its row."""
    own = {*map(id, parts.objects)}
    # This frees what the rows have dropped, which may hold parts that they still have.
    parts.clear()
    found: list[Any] = []
    places: list[tuple[HeldRows, bytes]] = []
    roots: list[int] = []
    seen: set[int] = set()
    for rows in tables:
        for key, held in rows.held.items():
            if held and type(held.row) not in LEAVES:
                roots.append(id(held.row))
                found += reached(held.row, seen)
                places += [(rows, key)] * (len(found) - len(places))
    own.update(roots)
    inside = Counter([*roots, *map(id, get_referents(*found))])
    kept: list[tuple[str, Any]] = []
    seen.clear()
    for count, part, (rows, key) in zip([*map(getrefcount, found)], found, places):
        if count > LISTED + inside[id(part)] and id(part) in own:
            title = rows.title(key)
            kept += [(title, each) for each in reached(part, seen) if id(each) in own]
    return kept


def copier(part: object) -> Callable[[Any], Any] | None:
    """The function that makes a shallow copy to compare with. None if the part has nothing that could change."""
    if isinstance(part, dict):
        return dict
    if isinstance(part, (list, deque, set, bytearray, array)):
        return list
    # Later attributes do not count, since to read a `cached_property` makes one.
    names = attributes_of(part, slots_of(type(part)))
    return attrgetter("__class__", *names) if names and not is_frozen(type(part)) else None


class Kept:
    """The parts that earlier commands have kept, oldest first."""

    def __init__(self) -> None:
        self.has_warned = self.has_kept = False
        self.thin_above = MIN_THINNED_WEIGHT
        self.forget()

    def forget(self) -> None:
        # The parts, copiers, copies and titles have the same order. The titles are by the addresses of the parts.
        self.parts: list[Any] = []
        self.copiers: list[Callable[[Any], Any]] = []
        self.copies: list[Any] = []
        self.titles: dict[int, str] = {}
        self.weight = 0

    def check(self) -> None:
        """Raises if the running command has changed a part."""
        if self.parts and (now := [*map(call, self.copiers, self.parts)]) != self.copies:
            title = next(title for title, copy, before in zip(self.titles.values(), now, self.copies) if copy != before)
            raise RuntimeError(
                f"the command changes what an earlier one has kept of {title}, which cannot reach the table: "
                "fetch the row again, or keep a `deepcopy`"
            )

    def take(self, state: object, tables: Sequence[HeldRows], parts: Parts) -> None:
        """Watches what a command has kept, once its rows are written. Raises if the state keeps a whole row."""
        is_shared = bool(parts.objects) and parts.are_shared()
        for rows in tables:
            if shared := {key: held for key, held in rows.held.items() if held and references(held) > ALONE and type(held.row) not in LEAVES}:
                is_shared = True
                if key := kept_by(state, shared):
                    raise RuntimeError(f"the state keeps {rows.title(key)}, where later changes would be lost: keep its key or a copy")
        if not is_shared:
            return
        instance_dicts = set()
        for title, part in escaped(tables, parts):
            instance_dicts.add(id(getattr(part, "__dict__", None)))
            if id(part) not in self.titles and id(part) not in instance_dicts and (copy := copier(part)):
                self.add(part, title, copy)
        if self.parts and not self.has_kept:
            self.has_kept = True
            logging.getLogger(__package__).warning(KEEPS_PART, self.titles[id(self.parts[0])])
        if self.weight > self.thin_above:
            self.thin()
            self.thin_above = max(2 * self.weight, MIN_THINNED_WEIGHT)

    def add(self, part: object, title: str, copy: Callable[[Any], Any]) -> None:
        self.parts.append(part)
        self.copiers.append(copy)
        self.copies.append(copy(part))
        self.titles[id(part)] = title
        self.weight += PART_WEIGHT + len(self.copies[-1])

    def thin(self) -> None:
        """Forgets the parts that the machine has let go. If that is not enough, the oldest go too."""
        old, others = self.parts[::-1], [*zip(self.titles.values(), self.copiers, map(len, self.copies))]
        self.forget()
        alive = []
        # A part goes before its contents are counted.
        for title, copy, size in others:
            last = [old.pop()]
            if max(map(getrefcount, last)) > LISTED:
                alive.append((last[0], title, copy, PART_WEIGHT + size))
        left = sum(weight for *_, weight in alive)
        for part, title, copy, weight in alive:
            # Half stays free, or each later command would come here.
            if left <= MAX_WEIGHT // 2:
                self.add(part, title, copy)
            else:
                left -= weight
        if len(self.parts) < len(alive) and not self.has_warned:
            self.has_warned = True
            logging.getLogger(__package__).warning(TOO_MANY)
