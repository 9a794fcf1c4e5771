"""Reads one table in a query. A query cannot write, so rows are not watched for changes, and come in whole pages."""

from collections.abc import Iterator
from sys import maxsize
from typing import Any, Protocol

from .. import host
from ..text import FLOATS, SCAN_ERRORS, scanner_of
from .indexes import Index
from .shapes import Shape
from .store import FIRST_PAGE, MAX_PAGE, Span
from .transaction import Transaction

# The host separates keys with a character that Latin-1 lacks.
KEY_SEPARATOR = "\u0100"
VALUE_SEPARATOR = ",\n"
# A loop may end long before its limit, and the host charges for each row of a page.
MAX_FIRST_PAGE = 64
MISSING = object()

scan_keys = scanner_of(FLOATS)


class StoredTable(Protocol):
    database: Transaction
    shape: Shape
    layout: int

    def decoded(self, key: bytes, layout: int, value: bytes) -> Any: ...
    def check_limit(self, limit: int | None) -> None: ...
    def outlived(self) -> RuntimeError: ...


class QueryRows:
    def __init__(self, rows: StoredTable) -> None:
        self.rows, self.shape, self.database = rows, rows.shape, rows.database
        self.selections: dict[Index | None, Any] = {}

    def prepare(self) -> None:
        """Creates the arguments for the host's scans, once the layout of the rows is known."""
        for index in None, *self.shape.indexes.values():
            described = index and host.rows.Index(index.title, len(index.fields))
            self.selections[index] = host.rows.Selection(self.shape.name, self.rows.layout, described)

    def row(self, key: bytes, default: Any) -> Any:
        loaded, letters = self.database.loaded[self], key.decode("latin-1")
        if letters in loaded:
            return loaded[letters]
        data = self.database.store.get(self.shape.table, key)
        if not data:
            return default
        row = loaded[letters] = self.rows.decoded(key, int.from_bytes(data[:4], "little"), data[4:])
        return row

    def scan(self, index: Index | None, span: Span, limit: int | None) -> Iterator[tuple[Any, Any]]:
        self.rows.check_limit(limit)
        if limit is None:
            return self.pages(index, span, FIRST_PAGE, maxsize, self.database.call)
        return self.pages(index, span, MAX_FIRST_PAGE, limit, self.database.call)

    def pages(self, index: Index | None, span: Span, most: int, left: int, call: object) -> Iterator[tuple[Any, Any]]:
        database, shape = self.database, self.shape
        if call is not database.call:
            raise self.rows.outlived()
        loaded, read, scan, has_plain_keys = database.loaded[self], shape.read, shape.scan, bool(shape.keys.plain)
        while left > 0 and span.start < span.end:
            start, end = span.start.decode("latin-1"), span.end.decode("latin-1")
            page = host.rows.scan_json(self.selections[index], start, end, span.reverse, min(most, left))
            texts = page.values[1:-1].split(VALUE_SEPARATOR)
            for key, letters, text in zip(scan_keys(page.keys, 0)[0], page.stored_keys.split(KEY_SEPARATOR), texts):
                try:
                    row = read(scan(text, 0)[0]) if shape.is_specialised else None
                except SCAN_ERRORS:
                    row = None
                if row is None and (row = self.unusual(letters.encode("latin-1"), text)) is MISSING:
                    continue
                if key is None or not has_plain_keys:
                    key = shape.keys.decode(letters.encode("latin-1"))
                left -= 1
                yield key, loaded.setdefault(letters, row)
                if call is not database.call:
                    raise self.rows.outlived()
            if page.last is None or left <= 0:
                return
            span, most = span.behind(page.last.encode("latin-1")), min(2 * most, MAX_PAGE)

    def unusual(self, key: bytes, text: str) -> Any:
        """Reads a row that the host has left out of a page, or that needs the general codec."""
        return self.row(key, MISSING) if text == "null" else self.rows.decoded(key, self.rows.layout, text.encode())
