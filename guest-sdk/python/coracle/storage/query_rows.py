"""Reads one table in a query. A query cannot write, so rows are not watched for changes, and come in whole pages."""

from collections.abc import Iterable, Iterator
from itertools import repeat
from math import ceil
from sys import maxsize
from typing import Any, Protocol

from .. import host
from ..text import SCAN_ERRORS, scan_value
from .indexes import Index
from .shapes import Shape
from .store import MAX_PAGE, NUMBER, Span
from .transaction import Transaction
from .values import MARKED

# The host separates keys with a character that Latin-1 lacks.
KEY_SEPARATOR = "\u0100"
VALUE_SEPARATOR = ",\n"
# A loop may end long before its limit, and the host charges for each row of a page.
MAX_FIRST_PAGE = 64
FIRST_PAGE_WITHOUT_LIMIT = 4
# A longer page is parsed row by row, as far as the loop gets.
MAX_PARSED_AT_ONCE = 32 << 10
MISSING = object()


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
        # The start of a stored JSON object that has the current layout.
        self.object_prefix = b""

    def prepare(self) -> None:
        """Creates the arguments for the host's scans, once the layout of the rows is known."""
        self.object_prefix = NUMBER.pack(self.rows.layout) + b"{"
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
        # This is `Shape.decode` without the calls that only other layouts need.
        if self.shape.is_specialised and data.startswith(self.object_prefix):
            try:
                text = data[4:].decode().removeprefix(MARKED)
                json, end = scan_value(text, 0)
                if end == len(text) and (row := self.shape.read(json)) is not None:
                    loaded[letters] = row
                    return row
            except SCAN_ERRORS:
                pass  # The general codec reads the row, or reports the error.
        row = loaded[letters] = self.rows.decoded(key, NUMBER.unpack_from(data)[0], data[4:])
        return row

    def scan(self, index: Index | None, span: Span, limit: int | None) -> Iterator[tuple[Any, Any]]:
        self.rows.check_limit(limit)
        if limit is None:
            return self.pages(index, span, FIRST_PAGE_WITHOUT_LIMIT, maxsize, self.database.call)
        return self.pages(index, span, MAX_FIRST_PAGE, limit, self.database.call)

    def pages(self, index: Index | None, span: Span, most: int, left: int, call: object) -> Iterator[tuple[Any, Any]]:
        database, shape = self.database, self.shape
        if call is not database.call:
            raise self.rows.outlived()
        loaded, has_plain_keys = database.loaded[self], bool(shape.keys.plain)
        while left > 0 and span.start < span.end:
            start, end = span.start.decode("latin-1"), span.end.decode("latin-1")
            # A limit may be a float, such as `math.inf`.
            page = host.rows.scan_json(self.selections[index], start, end, span.reverse, ceil(min(most, left)))
            stored_keys, texts = page.stored_keys.split(KEY_SEPARATOR), None
            for key, letters, row in zip(scan_value(page.keys, 0)[0], stored_keys, self.parse(page.values)):
                if row is None:
                    texts = texts or dict(zip(stored_keys, page.values[1:-1].split(VALUE_SEPARATOR)))
                    if (row := self.read_singly(letters, texts[letters])) is MISSING:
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

    def parse(self, values: str) -> Iterable[Any]:
        """Returns the rows of a page, with None for each row that must be read singly."""
        if not self.shape.is_specialised or len(values) > MAX_PARSED_AT_ONCE:
            return repeat(None)
        if rows := self.shape.read_page(values):
            return rows
        try:
            parsed: list[Any] = scan_value(values, 0)[0]
        except SCAN_ERRORS:
            return repeat(None)
        read = self.shape.read
        return (None if json is None else read(json) for json in parsed)

    def read_singly(self, letters: str, text: str) -> Any:
        key = letters.encode("latin-1")
        # The host writes `null` for a row that a page cannot hold.
        if text == "null" or letters in self.database.loaded[self]:
            return self.row(key, MISSING)
        return self.rows.decoded(key, self.rows.layout, text.encode())
