"""The public API for tables: declarations, lookups and scans."""

from collections.abc import Callable, Iterator, MutableMapping, Sequence
from copy import deepcopy
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from .table_fields import Declaration, TableBase, databases

if TYPE_CHECKING:
    from .storage.indexes import Index
    from .storage.rows import Rows

__all__ = ["Declaration", "Selection", "Table", "databases", "table"]

K = TypeVar("K")
V = TypeVar("V")

MISSING = object()


class Table(TableBase, MutableMapping[K, V]):
    """A dictionary that the host stores on disk, sorted by key. Declare it with `table`.

    A key is a `str`, `int`, `bool`, `bytes`, `UUID`, `date`, `datetime`, `time`, an enum, or a tuple of these. Within a
    command, a key always returns the same object, and changing that object changes the table.
    """

    def __init__(self, rows: "Rows") -> None:
        self._rows = rows

    def __getitem__(self, key: K) -> V:
        row: V = self._rows.reader().row(self._rows.shape.keys.encode(key), MISSING)
        if row is MISSING:
            raise KeyError(key)
        return row

    if not TYPE_CHECKING:
        # The inherited method has the same result and types, but raises and catches an exception for a missing key.
        def get(self, key: K, default: Any = None) -> Any:
            return self._rows.reader().row(self._rows.shape.keys.encode(key), default)

    def __setitem__(self, key: K, row: V) -> None:
        self._rows.put(self._rows.shape.keys.encode(key, to_store=True), row)

    def __delitem__(self, key: K) -> None:
        if not self._rows.delete(self._rows.shape.keys.encode(key)):
            raise KeyError(key)

    def __contains__(self, key: object) -> bool:
        return self._rows.has(self._rows.shape.keys.encode(key))

    def __len__(self) -> int:
        return self._rows.count()

    def __iter__(self) -> Iterator[K]:
        return (key for key, _ in self.scan())

    def __reversed__(self) -> Iterator[K]:
        return (key for key, _ in self.scan(reverse=True))

    # A copy is a dictionary, because a second `Table` would still read and write the same stored rows.
    def __copy__(self) -> dict[K, V]:
        return dict(self.scan())

    def __deepcopy__(self, memo: dict[int, Any]) -> dict[K, V]:
        return deepcopy(dict(self.scan()), memo)

    def clear(self) -> None:
        """Deletes all rows, in constant time."""
        self._rows.clear()

    def scan(
        self,
        *,
        start: Any = None,
        end: Any = None,
        after: Any = None,
        prefix: Any = None,
        limit: int | None = None,
        reverse: bool = False,
    ) -> Iterator[tuple[K, V]]:
        """Lazily yields keys and rows from `start` (inclusive) to `end` (exclusive), omitting rows added meanwhile.

        `after` is the last key of the previous page, in either direction. `prefix` is the start of a `str` or `bytes`
        key, or the leading items of a tuple key. The other bounds can also be the leading items of a tuple.
        """
        return self._rows.reader().scan(None, self._rows.shape.span(prefix, start, end, after, reverse), limit)

    def by(self, index: str | tuple[str, ...], /, *values: object) -> "Selection[K, V]":
        """Selects the rows that have these values in the leading fields of an index."""
        return Selection(self._rows, self._rows.shape.index(index), values)


class Selection(Generic[K, V]):
    """The keys and rows that `Table.by` selects, sorted by the indexed fields and then by key."""

    def __init__(self, rows: "Rows", index: "Index", values: tuple[object, ...]) -> None:
        self._rows, self._index, self._values = rows, index, values

    def __iter__(self) -> Iterator[tuple[K, V]]:
        return self.scan()

    def __bool__(self) -> bool:
        return any(self.scan(limit=1))

    def __contains__(self, item: object) -> bool:
        """Looks for a key, or for a pair of a key and its row."""
        shape = self._rows.shape
        if isinstance(item, tuple) and len(item) == 2 and isinstance(item[1], shape.classes):
            return item in self.scan()
        wanted = shape.keys.encode(item)
        return any(shape.keys.encode(key) == wanted for key, _ in self.scan())

    def first(self) -> V | None:
        """Returns the first row, or None if the selection is empty."""
        return next((row for _, row in self.scan(limit=1)), None)

    def scan(
        self, *, start: Any = None, end: Any = None, after: Any = None, limit: int | None = None, reverse: bool = False
    ) -> Iterator[tuple[K, V]]:
        """Yields keys and rows as `Table.scan` does.

        A bound consists of the indexed fields that `by` did not fix, followed by the key. Trailing parts can be
        omitted. A row whose indexed fields change during the scan is returned at most once.
        """
        return self._rows.reader().scan(self._index, self._index.span(self._values, start, end, after, reverse), limit)


def table(
    *,
    indexes: Sequence[str | tuple[str, ...]] = (),
    unique: Sequence[str | tuple[str, ...]] = (),
    version: int = 1,
    migrate: Callable[[Any, int], Any] | None = None,
    defer_unique: bool = True,
) -> Table[K, V]:
    """Declares a table in a machine with methods: `orders: Table[int, Order] = table(indexes=["customer"])`.

    An index is a field of the rows, or a tuple of fields. An index in `unique` refuses a command that leaves a
    duplicate. Uniqueness is checked when the command ends, so that rows can swap values. With `defer_unique=False`,
    assigning a duplicate row also raises `Refused` immediately, which the command can catch.

    `migrate` receives a row of an earlier `version` as dictionaries and lists, and that version. It changes the row or
    returns a new row. The upgrade stores the result, so a later build can omit `migrate`.
    """
    return cast("Table[K, V]", Declaration(indexes, unique, version, migrate, defer_unique=defer_unique))
