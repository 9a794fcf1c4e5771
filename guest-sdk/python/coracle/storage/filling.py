"""Fills a new index, a slice in each command."""

from ..plugin import TableRefused
from .indexes import FAILED, FILLING, READY, Index
from .rows import Rows
from .store import Span, scanned
from .takeover import save

# A slice ends with the row that reaches either number.
SLICE_ROWS = 100
SLICE_BYTES = 32 << 10
MAX_REASON = 1000


def fill_slice(rows: Rows, index: Index) -> None:
    status = dict(rows.record["indexes"][index.name])
    after = status.pop("after", None)
    try:
        last = add_entries(rows, index, Span().behind(bytes.fromhex(after)) if after else Span())
        progress = {"state": READY} if last is None else {"state": FILLING, "after": last.hex()}
    except (TableRefused, TypeError, ValueError) as wrong:
        rows.store.clear(index.table)
        progress = {"state": FAILED, "reason": str(wrong)[:MAX_REASON]}
    rows.record["indexes"][index.name] = status | progress
    save(rows)


def add_entries(rows: Rows, index: Index, span: Span) -> bytes | None:
    """Returns the last key that was done, or None at the end of the table."""
    size = 0
    for count, (key, layout, value) in enumerate(scanned(rows.store, rows.shape.table, span), 1):
        indexed = rows.shape.indexed(rows.decoded(key, layout, value))
        rows.store.put(index.table, index.entry(indexed, key), 0, b"")
        if (claim := index.claim(indexed)) and index.has_duplicate(rows.store, claim):
            raise index.duplicate(claim)
        size += len(value)
        if count >= SLICE_ROWS or size >= SLICE_BYTES:
            return key
    return None
