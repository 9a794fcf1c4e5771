"""Lets a migration read an index that the same upgrade builds, by computing the entries from the rows."""

from bisect import bisect_left
from typing import Any, Protocol

from ..plugin import TableRefused
from .indexes import Index
from .shapes import Shape
from .store import Span, Store, scanned

# Each step of an upgrade reads the whole table again, with the fuel of one call.
MAX_ROWS = 2000


class RowSource(Protocol):
    store: Store
    shape: Shape

    def count(self) -> int: ...
    def decoded(self, key: bytes, layout: int, value: bytes) -> Any: ...


class UnbuiltIndex:
    """An index computed in memory. It stays valid, because no row changes in an instance that converts rows."""

    def __init__(self, rows: RowSource, index: Index) -> None:
        self.rows, self.index = rows, index
        self.entries: list[bytes] | None = None
        self.is_computing = False

    def scan(self, span: Span) -> list[bytes]:
        if self.entries is None:
            self.entries = self.compute()
        found = self.entries[bisect_left(self.entries, span.start) : bisect_left(self.entries, span.end)]
        return found[::-1] if span.reverse else found

    def compute(self) -> list[bytes]:
        rows, index = self.rows, self.index
        if self.is_computing:
            raise TableRefused(f"the index {index.title} depends on the migration that reads it: use `on_start`")
        if rows.count() > MAX_ROWS:
            raise TableRefused(
                f"the index {index.title} is being built, and has more than {MAX_ROWS} rows: "
                "add the migration that reads it in a separate upgrade"
            )
        self.is_computing = True
        try:
            return sorted(
                index.entry(rows.shape.indexed(rows.decoded(key, layout, value)), key)
                for key, layout, value in scanned(rows.store, rows.shape.table, Span())
            )
        finally:
            self.is_computing = False
