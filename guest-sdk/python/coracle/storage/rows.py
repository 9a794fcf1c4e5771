"""Reads the rows of one table during a call, and writes the changed rows and their index entries."""

from collections.abc import Iterator
from reprlib import repr as short
from typing import Any

from ..plugin import TableRefused
from ..schema import Json
from . import keys, values
from .held import Held, Watch
from .indexes import Index, Indexed
from .query_rows import QueryRows
from .row_types import renumbering
from .shapes import Shape, Unreadable
from .store import FIRST_PAGE, MAX_VALUE_BYTES, NUMBER, Span, scanned
from .transaction import Transaction
from .unbuilt import UnbuiltIndex

DEFERRED = "checked when the command ends, unless the table has `defer_unique=False`"


class Rows:
    def __init__(self, database: Transaction, shape: Shape) -> None:
        self.database, self.store, self.shape = database, database.store, shape
        # The layout that this build writes, and the author's version for each layout in the catalog.
        self.layout = 0
        self.versions: dict[int, int] = {}
        # The reason to refuse a conversion, if an enum was renumbered.
        self.renumbered: str | None = None
        self.unbuilt: dict[Index, UnbuiltIndex] = {}
        self.for_queries = QueryRows(self)
        # The loaded rows by key. None marks a deleted row, which the page of a running scan may still contain.
        self.held: dict[bytes, Held | None] = {}
        self.unwritten: dict[bytes, Held] = {}
        self.watch = Watch()
        # The index ranges to check for duplicates. The check is deferred, so that a command can swap two values.
        self.claims: dict[tuple[Index, Span], None] = {}
        self.added = 0

    def use_catalog(self, record: Json) -> None:
        self.layout = record["current"]
        self.versions = {int(number): layout["version"] for number, layout in record["layouts"].items()}
        current = record["layouts"][str(self.layout)]
        self.renumbered = next(filter(None, (renumbering(old, current) for old in record["layouts"].values())), None)
        filling = {name for name, entry in record.get("indexes", {}).items() if entry.get("state") == "filling"}
        indexes = self.shape.indexes.values()
        self.unbuilt = {index: UnbuiltIndex(self, index) for index in indexes if index.name in filling}

    def is_rewritten(self) -> bool:
        """True if an upgrade is converting the rows to another layout."""
        return len(self.versions) > 1

    def reader(self) -> "Rows | QueryRows":
        return self.for_queries if self.database.is_untracked else self

    def forget(self) -> None:
        self.held, self.added = {}, 0
        self.unwritten.clear()
        self.watch.clear()
        self.claims.clear()

    def title(self, key: bytes) -> str:
        return f"{self.shape.name}[{self.shape.keys.shown(key)}]"

    def decoded(self, key: bytes, layout: int, value: bytes) -> Any:
        version = self.versions[layout]
        # Rows have another layout only during a conversion. If the version is the same, unknown fields can only result
        # from a rollback to an older row type, so they are dropped.
        drops_unknown = layout != self.layout and version == self.shape.version
        try:
            if draws := self.database.draws:
                return draws.look_up(self.shape.table, key, lambda: self.shape.decode(value, version, drops_unknown))
            return self.shape.decode(value, version, drops_unknown)
        except Unreadable as error:
            raise Unreadable(f"{self.title(key)} cannot be read ({error})") from error.__cause__

    def hold(self, key: bytes, layout: int, value: bytes) -> Held:
        shape, lookups = self.shape, self.database.lookups
        if lookups is None or layout == self.layout:
            row = self.decoded(key, layout, value)
        elif (shape, key) in lookups:
            row = self.decoded(key, self.layout, lookups[shape, key])
        else:
            row = self.decoded(key, layout, value)
            lookups[shape, key] = shape.encode(row)
        if self.database.may_write:
            self.database.parts.note(row)
        # Changes are detected by comparing with this SDK's encoding. The general codec is slow, so `write` computes
        # that encoding only if the stored value differs.
        is_foreign = layout == self.layout and not shape.is_specialised
        held = Held(row, value if is_foreign else shape.encode(row), shape.indexed(row))
        held.is_foreign = is_foreign
        if self.database.call:
            self.held[key] = self.watch.rows[key] = held
        return held

    def get(self, key: bytes) -> Held | None:
        if key in self.held:
            if held := self.held[key]:
                self.watch.rows[key] = held
            return held
        data = self.store.get(self.shape.table, key)
        return self.hold(key, NUMBER.unpack_from(data)[0], data[4:]) if data else None

    def row(self, key: bytes, default: Any) -> Any:
        held = self.get(key)
        return default if held is None else held.row

    def has(self, key: bytes) -> bool:
        return bool(self.held[key] if key in self.held else self.store.get(self.shape.table, key))

    def outgoing(self, key: bytes) -> Held | None:
        """Returns the row that is about to be replaced or deleted. It is decoded only to find its index entries."""
        self.database.must_write(self.shape.name)
        if key not in self.held and not self.shape.indexes:
            return Held(None) if self.has(key) else None
        try:
            return self.get(key)
        except Unreadable:
            value = self.store.get(self.shape.table, key)[4:]
            return Held(None, None, values.decode_fields(self.shape.form, value, self.shape.indexed_fields))

    def put(self, key: bytes, row: Any) -> None:
        if not isinstance(row, self.shape.classes):
            raise TypeError(f"{self.title(key)} cannot be {short(row)}: expected a {self.shape.form.name}")
        held = self.outgoing(key)
        if not self.shape.defer_unique:
            self.check_unique(key, row)
        if held is None:
            held = self.unwritten[key] = Held(row)
            held.added = self.added = self.added + 1
        held.row = row
        self.database.parts.note(row)
        self.held[key] = self.watch.rows[key] = held

    def check_unique(self, key: bytes, row: Any) -> None:
        """Refuses a row that is about to be stored if a row with another key has one of its unique values."""
        for index in self.shape.indexes.values():
            claim = index.claim(self.shape.indexed(row))
            if claim and any(other != key for other, _ in self.by_index(index, claim, 2)):
                raise index.duplicate(claim)

    def delete(self, key: bytes) -> bool:
        held = self.outgoing(key)
        if held is None:
            return False
        if self.unwritten.pop(key, None) is None:
            self.reindex(key, held.indexed, None)
            self.store.remove(self.shape.table, key)
        self.held[key] = None
        self.watch.rows.pop(key, None)
        return True

    def clear(self) -> None:
        self.database.must_write(self.shape.name)
        for table in self.shape.table, *(index.table for index in self.shape.indexes.values()):
            self.store.clear(table)
        self.forget()

    def count(self) -> int:
        return self.store.count(self.shape.table) + len(self.unwritten)

    def write(self, key: bytes, held: Held) -> None:
        """Stores a row if it has changed."""
        shape = self.shape
        value = shape.encode(held.row)
        if held.is_foreign and held.value and value != held.value:
            held.value, held.is_foreign = shape.encode(self.decoded(key, self.layout, held.value)), False
        if value == held.value:
            return
        self.database.must_write(shape.name)
        stored_row = held.row
        # `in` is slow on bytes, because it first tries to read its operand as an integer.
        if value.find(values.MISTYPED) >= 0:
            checked = values.type_checked(shape.form, held.row, value, held.value, self.title(key))
            if checked != value:
                # Index entries must match the stored row, in which `1` may have become `True`, for example.
                value, stored_row = checked, self.decoded(key, self.layout, checked)
        if len(value) > MAX_VALUE_BYTES:
            raise TableRefused(f"{self.title(key)} takes {len(value)} bytes: want at most {MAX_VALUE_BYTES}")
        indexed = shape.indexed(stored_row)
        if shape.indexes:
            self.reindex(key, held.indexed, indexed)
        self.store.put(shape.table, key, self.layout, value)
        held.value, held.indexed = value, indexed
        self.unwritten.pop(key, None)

    def reindex(self, key: bytes, old: Indexed | None, new: Indexed | None) -> None:
        """Updates a row's index entries. Validates all entries first, because the machine may catch a refusal."""
        moves = [
            (index, index.entry_if_any(old, key), index.entry(new, key) if new else None)
            for index in self.shape.indexes.values()
        ]
        for index, before, after in moves:
            if before and before != after:
                self.store.remove(index.table, before)
            if new and after and before != after:
                self.store.put(index.table, after, 0, b"")
                if claim := index.claim(new):
                    self.claims[index, claim] = None

    def write_order(self, index: Index | None) -> None:
        """Writes the changes that affect which keys a scan finds. The scan sees other changes in the loaded rows."""
        if index:
            for key in self.watch.moved(self.shape.indexed):
                self.write(key, self.watch.rows[key])
            # When a zone repeats an hour, two different instants with the same local time compare equal.
            for place in self.shape.datetime_places:
                for key in self.watch.reassigned(self.shape.indexed, place):
                    self.write(key, self.watch.rows[key])
            self.watch.thin()
        for key, held in [*self.unwritten.items()]:
            self.write(key, held)

    def commit(self) -> None:
        for key, held in self.held.items():
            if held:
                self.write(key, held)
        for index, claim in self.claims:
            if index.has_duplicate(self.store, claim):
                refusal = index.duplicate(claim)
                raise TableRefused(f"{refusal} ({DEFERRED})") if self.shape.defer_unique else refusal

    def row_at(self, index: Index, entry: bytes) -> tuple[bytes, Held] | None:
        """Returns the key and the row of an index entry, or None if the entry is out of date."""
        _, key = keys.decode(entry, len(index.fields))
        held = self.get(key)
        if held is None:
            return None
        indexed = self.shape.indexed(held.row)
        if index.entry_if_any(indexed, key) == entry:
            return key, held
        # A field may have been stored as an equal value of its declared type, which has another encoding.
        return (key, held) if indexed == held.indexed and index.entry_if_any(held.indexed, key) == entry else None

    def check_limit(self, limit: int | None) -> None:
        if limit is not None and limit < 0:
            raise TableRefused(f"{self.shape.name}: the limit is {limit}: want 0 or more")

    def outlived(self) -> RuntimeError:
        remedy = "keep the last key, and continue with `after`"
        return RuntimeError(f"a scan of {self.shape.name} has outlived its call: {remedy}")

    def scan(self, index: Index | None, span: Span, limit: int | None) -> Iterator[tuple[Any, Any]]:
        self.check_limit(limit)
        most = min(limit or FIRST_PAGE, FIRST_PAGE)
        return self.limited(
            self.by_index(index, span, most) if index else self.by_key(span, most), limit, self.database.call
        )

    def limited(self, rows: Iterator[tuple[bytes, Held]], limit: int | None, call: object) -> Iterator[tuple[Any, Any]]:
        began_with, added, count = self.held, self.added, 0
        while limit is None or count < limit:
            if call is not self.database.call:
                raise self.outlived()
            # `clear` replaces `self.held`, which ends the scan.
            found = next(rows, None) if self.held is began_with else None
            if found is None:
                return
            if found[1].added <= added:
                count += 1
                yield self.shape.keys.decode(found[0]), found[1].row

    def by_key(self, span: Span, most: int) -> Iterator[tuple[bytes, Held]]:
        self.write_order(None)
        for key, layout, value in scanned(self.store, self.shape.table, span, most):
            if held := self.get(key) if key in self.held else self.hold(key, layout, value):
                yield key, held

    def by_index(self, index: Index, span: Span, most: int) -> Iterator[tuple[bytes, Held]]:
        if index in self.unbuilt:
            yield from filter(None, (self.row_at(index, entry) for entry in self.unbuilt[index].scan(span)))
            return
        seen: set[bytes] = set()
        while True:
            if self.database.may_write:
                self.write_order(index)
            for entry, _, _ in scanned(self.store, index.table, span, most):
                found = self.row_at(index, entry)
                if found is None:
                    # The page is out of date, and the row may have moved ahead.
                    span = span.behind(entry)
                    break
                if found[0] not in seen:
                    seen.add(found[0])
                    yield found
            else:
                return
