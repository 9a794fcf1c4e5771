"""An in-memory implementation of the host's store, with the same limits and with undo."""

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from ..schema import Json
from ..signatures import CONTROL
from ..storage import store
from ..storage.store import COUNT, NUMBER, PAIR


@dataclass
class Contents:
    rows: dict[bytes, tuple[int, bytes]] = field(default_factory=dict)
    order: list[bytes] = field(default_factory=list)
    versions: Counter[int] = field(default_factory=Counter)

    def set(self, key: bytes, row: tuple[int, bytes] | None) -> None:
        if key in self.rows:
            self.versions[self.rows.pop(key)[0]] -= 1
            del self.order[bisect_left(self.order, key)]
        if row:
            self.rows[key] = row
            self.versions[row[0]] += 1
            insort(self.order, key)


@dataclass(frozen=True)
class Replaced:
    """A table before its conversion, with its record in the catalog, and the rows that the conversion made."""

    record: Json
    contents: Contents
    converted: dict[bytes, tuple[int, bytes]]


class MemoryStore:
    def __init__(self) -> None:
        self.contents: dict[bytes, Contents] = {}
        self.replaced: dict[bytes, Replaced] = {}
        # The functions that undo the writes since `begin`.
        self.journal: list[Callable[[], None]] = []
        self.may_write = True

    def begin(self, may_write: bool) -> None:
        self.journal, self.may_write = [], may_write

    def undo(self) -> None:
        while self.journal:
            self.journal.pop()()

    def copy(self) -> "MemoryStore":
        other = MemoryStore()
        other.contents = {
            name: Contents(table.rows.copy(), table.order.copy(), table.versions.copy())
            for name, table in self.contents.items()
        }
        other.replaced = self.replaced.copy()
        return other

    def of(self, table: bytes) -> Contents:
        if table not in self.contents:
            if not 0 < len(table) <= store.MAX_NAME_BYTES or CONTROL.search(table):
                raise RuntimeError(
                    f"{table!r} is not a valid table name: "
                    f"expected 1 to {store.MAX_NAME_BYTES} bytes without control characters"
                )
            self.contents[table] = Contents()
        return self.contents[table]

    def to_write(self, table: bytes) -> Contents:
        if not self.may_write:
            raise RuntimeError(f"only a command can write to {table!r}")
        return self.of(table)

    def set(self, table: bytes, key: bytes, row: tuple[int, bytes] | None) -> None:
        contents = self.to_write(table)
        self.journal.append(partial(contents.set, key, contents.rows.get(key)))
        contents.set(key, row)

    def get(self, table: bytes, key: bytes) -> bytes:
        row = self.of(table).rows.get(key)
        return NUMBER.pack(row[0]) + row[1] if row else b""

    def put(self, table: bytes, key: bytes, version: int, value: bytes) -> None:
        within(table, "bytes in a key", len(key), store.MAX_KEY_BYTES)
        within(table, "bytes in a value", len(value), store.MAX_VALUE_BYTES)
        self.set(table, key, (version, value))
        within(table, "versions", len(+self.of(table).versions), store.MAX_LAYOUTS)
        within(table, "tables", sum(bool(each.rows) for each in self.contents.values()), store.MAX_TABLES)

    def remove(self, table: bytes, key: bytes) -> bool:
        was_there = key in self.of(table).rows
        self.set(table, key, None)
        return was_there

    def scan(self, table: bytes, start: bytes, end: bytes, reverse: bool, most: int) -> bytes:
        contents, answer = self.of(table), bytearray()
        places = range(
            bisect_left(contents.order, start), bisect_left(contents.order, end) if end else len(contents.order)
        )
        for place in (places[::-1] if reverse else places)[:most]:
            version, value = contents.rows[key := contents.order[place]]
            answer += NUMBER.pack(len(key)) + key + PAIR.pack(version, len(value)) + value
            if len(answer) >= store.MAX_ANSWER_BYTES:
                break
        return bytes(answer)

    def count(self, table: bytes) -> int:
        return len(self.of(table).rows)

    def clear(self, table: bytes) -> None:
        self.journal.append(partial(self.contents.__setitem__, table, self.to_write(table)))
        self.contents[table] = Contents()

    def tables(self) -> bytes:
        answer = b""
        for name in sorted(self.contents):
            if versions := sorted((+self.contents[name].versions).items()):
                answer += (
                    NUMBER.pack(len(name))
                    + name
                    + NUMBER.pack(len(versions))
                    + b"".join(COUNT.pack(*each) for each in versions)
                )
        return answer


def within(table: bytes, what: str, count: int, most: int) -> None:
    if count > most:
        raise RuntimeError(f"a write to {table!r} results in {count} {what}, which exceeds the limit of {most}")
