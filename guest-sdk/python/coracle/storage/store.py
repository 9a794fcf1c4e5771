"""The limits and response formats of the host's `store` interface."""

from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple, Protocol

MAX_NAME_BYTES = 128
MAX_KEY_BYTES = 1 << 10
MAX_VALUE_BYTES = 1 << 20
MAX_ANSWER_BYTES = 1 << 20
MAX_TABLES = 256
MAX_LAYOUTS = 64
# The page size of a scan starts at `FIRST_PAGE` rows, and doubles up to `MAX_PAGE`.
FIRST_PAGE, MAX_PAGE = 16, 1024

NUMBER, PAIR, COUNT = Struct("<I"), Struct("<II"), Struct("<IQ")


class Store(Protocol):
    def get(self, table: bytes, key: bytes) -> bytes: ...
    def put(self, table: bytes, key: bytes, version: int, value: bytes) -> None: ...
    def remove(self, table: bytes, key: bytes) -> bool: ...
    def scan(self, table: bytes, start: bytes, end: bytes, reverse: bool, most: int) -> bytes: ...
    def count(self, table: bytes) -> int: ...
    def clear(self, table: bytes) -> None: ...
    def tables(self) -> bytes: ...


class Span(NamedTuple):
    """A key range from `start` (inclusive) to `end` (exclusive). No key starts with the byte 0xff."""

    start: bytes = b""
    end: bytes = b"\xff"
    reverse: bool = False

    def behind(self, key: bytes) -> "Span":
        return Span(self.start, key, True) if self.reverse else Span(key + b"\0", self.end)


def scanned(store: Store, table: bytes, span: Span, most: int = FIRST_PAGE) -> Iterator[tuple[bytes, int, bytes]]:
    """Yields the key, layout and value of each row. `most` is the size of the first page."""
    while span.start < span.end:
        page, at, count = store.scan(table, *span, most), 0, 0
        while at < len(page):
            end = at + 4 + NUMBER.unpack_from(page, at)[0]
            key = page[at + 4 : end]
            layout, length = PAIR.unpack_from(page, end)
            at, count = end + 8 + length, count + 1
            yield key, layout, page[end + 8 : at]
        if count < most and len(page) < MAX_ANSWER_BYTES:
            return
        span, most = span.behind(key), min(2 * most, MAX_PAGE)
