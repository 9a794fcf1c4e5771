"""Tracks the rows that a call has loaded and the references to them, because Python cannot report mutations.

A machine may retain a part of a row, such as a list, after its command, but must not change it. A list cannot be
frozen, so each later command compares the retained parts with copies.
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
from operator import attrgetter, call, gt, is_not, itemgetter, ne
from sys import getrefcount, maxsize
from types import FunctionType, ModuleType
from typing import Any, Protocol
from uuid import UUID

from ..base import SCALARS
from ..layouts import attributes_of, is_frozen, slots_of
from .indexes import Indexed

# The number of watched rows above which unreferenced rows are pruned.
MIN_WATCHED = 16
# The maximum number of references to follow when searching the state for a row.
MAX_SEARCHED = 10_000
LEAVES = SCALARS | {bytes, type, Decimal, UUID, date, datetime, timedelta}
NO_DATA = type, ModuleType, FunctionType, Enum
# Every command compares the retained parts, so their total weight is limited. A part weighs `PART_WEIGHT` plus 1 per
# item.
PART_WEIGHT = 16
MAX_WEIGHT = 1 << 17
# Parts that the machine has released are forgotten whenever the weight has doubled, but not below this weight.
MIN_THINNED_WEIGHT = 2048
KEEPS_PART = (
    "the machine keeps a part of %s after its command. Changing that part never changes the table, "
    "and is not detected after an upgrade or a restore: keep the key or a `deepcopy`"
)
TOO_MANY = (
    "the state keeps more parts of rows than can be watched, and changing a part does not update its table: "
    "keep keys or copies"
)
# The result of `map(getrefcount, ...)` for an object that only the mapped list refers to. A variable would be
# unreliable, because Python may not count it.
LISTED = max(map(getrefcount, [object()]))


class Held:
    __slots__ = "added", "indexed", "is_foreign", "row", "value"

    def __init__(self, row: Any, value: bytes | None = None, indexed: Indexed | None = None) -> None:
        self.row = row
        # The stored value and the indexed fields. None if nothing is stored, or nothing was read to compare with.
        self.value, self.indexed = value, indexed
        # True if another SDK may have encoded the value, with different bytes.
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


# The reference count of a row that only its `Held` refers to. It depends on the Python version.
ALONE = references(Held(object()))


class Watch:
    """The rows whose indexed fields the machine can still change. Each index scan must check these rows."""

    def __init__(self) -> None:
        self.rows: dict[bytes, Held] = {}
        self.most = MIN_WATCHED

    def clear(self) -> None:
        self.rows.clear()
        self.most = MIN_WATCHED

    def moved(self, indexed: Callable[[Any], Indexed]) -> list[bytes]:
        rows = self.rows.values()
        return sorted(compress(self.rows, map(ne, map(indexed, map(ROW, rows)), map(INDEXED, rows))))

    def reassigned(self, indexed: Callable[[Any], Indexed], place: int) -> list[bytes]:
        """Returns the rows that have another object in one indexed field. New rows must be written first."""
        rows, field = self.rows.values(), itemgetter(place)
        current, stored = map(field, map(indexed, map(ROW, rows))), map(field, map(INDEXED, rows))
        return sorted(compress(self.rows, map(is_not, current, stored)))

    def thin(self) -> None:
        """Drops the rows that the machine no longer refers to. Changes to indexed fields must be written first."""
        if len(self.rows) > self.most:
            self.rows = {key: held for key, held in self.rows.items() if references(held) > ALONE}
            self.most = 2 * len(self.rows) + MIN_WATCHED


def kept_by(state: object, rows: dict[bytes, Held]) -> bytes | None:
    """Returns the key of a mutable row that the state refers to, or None if none is found."""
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
    """The objects nested in the running command's rows, excluding objects that were already referenced elsewhere."""

    def __init__(self) -> None:
        self.objects: list[Any] = []
        self.counts: list[int] = []

    def note(self, row: object) -> None:
        """Records the objects that only this row refers to."""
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
        """True if an object has gained a reference since it was recorded."""
        if not any(map(gt, map(getrefcount, self.objects), self.counts)):
            return False
        # A list that was replaced by a filtered copy still refers to its items until it is released here.
        for at, count in enumerate(map(getrefcount, self.objects)):
            if count == LISTED:
                self.objects[at], self.counts[at] = None, maxsize
        return any(map(gt, map(getrefcount, self.objects), self.counts))

    def clear(self) -> None:
        self.objects.clear()
        self.counts.clear()


def owned(level: list[Any], met: dict[int, int]) -> list[Any]:
    """Returns the objects in `level` whose references have all been visited. `met` counts the visits by `id`."""
    for address in map(id, level):
        met[address] = met.get(address, 0) + 1
    level[:] = dict(zip(map(id, level), level)).values()
    return [each for count, each in zip([*map(getrefcount, level)], level) if count == LISTED + met[id(each)]]


def reached(root: object, seen: set[int]) -> list[Any]:
    """Returns the objects that are reachable from `root` and not in `seen`, parents first."""
    found: list[Any] = []
    level = [root]
    while level:
        fresh = {id(each): each for each in level if id(each) not in seen and not isinstance(each, NO_DATA)}
        seen.update(fresh)
        found += fresh.values()
        level = contents(fresh.values())
    return found


def escaped(tables: Sequence[HeldRows], parts: Parts) -> list[tuple[str, Any]]:
    """Returns the parts of rows that are also referenced from elsewhere, each with its row's display name."""
    own = {*map(id, parts.objects)}
    # Free the objects that were removed from rows, because they may refer to parts that remain.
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
    """Returns a function that makes a shallow copy for comparison, or None if the part is immutable."""
    if isinstance(part, dict):
        return dict
    if isinstance(part, (list, deque, set, bytearray, array)):
        return list
    # Attributes that are added later are ignored, because reading a `cached_property` adds one.
    names = attributes_of(part, slots_of(type(part)))
    return attrgetter("__class__", *names) if names and not is_frozen(type(part)) else None


class Kept:
    """The parts of rows that earlier commands have retained, oldest first."""

    def __init__(self) -> None:
        self.has_warned = self.has_kept = False
        self.thin_above = MIN_THINNED_WEIGHT
        self.forget()

    def forget(self) -> None:
        # These four collections have the same order. `titles` is keyed by the `id` of each part.
        self.parts: list[Any] = []
        self.copiers: list[Callable[[Any], Any]] = []
        self.copies: list[Any] = []
        self.titles: dict[int, str] = {}
        self.weight = 0

    def check(self) -> None:
        """Raises `RuntimeError` if the running command has changed a retained part."""
        if self.parts and (now := [*map(call, self.copiers, self.parts)]) != self.copies:
            title = next(title for title, copy, before in zip(self.titles.values(), now, self.copies) if copy != before)
            raise RuntimeError(
                f"cannot change a value that an earlier command read from {title}, as the change would not be stored: "
                "fetch the row again, or keep a `deepcopy`"
            )

    def take(self, state: object, tables: Sequence[HeldRows], parts: Parts) -> None:
        """Tracks the parts that a command has retained. Raises `RuntimeError` if the state retains a whole row."""
        is_shared = bool(parts.objects) and parts.are_shared()
        for rows in tables:
            if shared := {
                key: held
                for key, held in rows.held.items()
                if held and references(held) > ALONE and type(held.row) not in LEAVES
            }:
                is_shared = True
                if key := kept_by(state, shared):
                    raise RuntimeError(
                        f"the state keeps {rows.title(key)}, where later changes would be lost: keep its key or a copy"
                    )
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
        """Drops the parts that the machine no longer refers to, and then the oldest parts if too many remain."""
        old, others = self.parts[::-1], [*zip(self.titles.values(), self.copiers, map(len, self.copies))]
        self.forget()
        alive = []
        # Release each part before counting the references to its contents.
        for title, copy, size in others:
            last = [old.pop()]
            if max(map(getrefcount, last)) > LISTED:
                alive.append((last[0], title, copy, PART_WEIGHT + size))
        left = sum(weight for *_, weight in alive)
        for part, title, copy, weight in alive:
            # Leave half of the limit free, or every later command would prune again.
            if left <= MAX_WEIGHT // 2:
                self.add(part, title, copy)
            else:
                left -= weight
        if len(self.parts) < len(alive) and not self.has_warned:
            self.has_warned = True
            logging.getLogger(__package__).warning(TOO_MANY)
