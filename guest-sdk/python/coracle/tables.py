"""What the author of a machine with tables writes: their declaration, lookups and scans."""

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
    """A dictionary that the host keeps on disk, in the order of its keys. `table` declares one.

    A key is a `str`, `int`, `bool`, `bytes`, `UUID`, `date`, `datetime`, `time`, an enum, or a tuple of these. Within a
    command a key always gives the same object, and a change to that object changes the table.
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
        self, *, start: Any = None, end: Any = None, after: Any = None, prefix: Any = None, limit: int | None = None, reverse: bool = False
    ) -> Iterator[tuple[K, V]]:
        """Keys and rows from `start` to below `end`, fetched as they are needed. Rows that are added meanwhile are left out.

        `after` is the last key of the page before, in either direction. `prefix` is the start of a `str` or `bytes`
        key, or the first whole parts of a tuple key. The other bounds may also be the first parts of a tuple.
        """
        return self._rows.reader().scan(None, self._rows.shape.span(prefix, start, end, after, reverse), limit)

    def by(self, index: str | tuple[str, ...], /, *values: object) -> "Selection[K, V]":
        """The rows that have these values in the first fields of an index."""
        return Selection(self._rows, self._rows.shape.index(index), values)


class Selection(Generic[K, V]):
    """Keys and rows in the order of an index: by its fields, and then by their keys."""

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
        """The first row, if there is one."""
        return next((row for _, row in self.scan(limit=1)), None)

    def scan(
        self, *, start: Any = None, end: Any = None, after: Any = None, limit: int | None = None, reverse: bool = False
    ) -> Iterator[tuple[K, V]]:
        """Keys and rows, as from `Table.scan`. A bound has the fields that `by` has left open and then the key, or the first of these.

        A row whose indexed fields change meanwhile comes at most once.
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
    """Declares a field of a machine with methods as a table: `orders: Table[int, Order] = table(indexes=["customer"])`.

    An index is a field of the rows, or a tuple of fields. Those in `unique` refuse a command that leaves a duplicate.
    They are checked when the command ends, so that rows can swap values. With `defer_unique=False`, assigning a
    duplicate row also raises `Refused` immediately, which the command can catch.

    `migrate` gets a row of an earlier `version` as dictionaries and lists, and that version. It changes the row or returns another.
    The upgrade stores the result, so a later build can omit `migrate`.
    """
    return cast("Table[K, V]", Declaration(indexes, unique, version, migrate, defer_unique=defer_unique))
