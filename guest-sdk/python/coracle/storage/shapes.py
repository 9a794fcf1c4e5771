"""Validates table declarations, and derives their key types, row codecs and indexes."""

from collections.abc import Callable, Sequence
from datetime import datetime
from operator import attrgetter
from types import GenericAlias
from typing import Any, NoReturn, get_args, get_origin

from .. import layouts
from ..catalog import UNRESOLVED, catalog
from ..faults import Fault, Faults
from ..records import Fields, Keyed
from ..schema import Json
from ..sequences import Row
from ..specialised import page_reader, row_reader, row_writer, unsupported
from ..table_fields import Declaration, TableBase
from ..text import SCAN_ERRORS, scan_value
from . import keys, values
from .indexes import Index, Indexed, time_class
from .key_types import SUPPORTED, KeyType, part_type
from .row_types import type_of
from .store import MAX_NAME_BYTES, MAX_TABLES, Span

MAX_VERSION = 2**32 - 1


class Unreadable(ValueError):
    """A row does not fit its type, or its migration has failed."""


class Shape:
    """The key type, row type and indexes of a table. The constructor raises `Faults` for an invalid declaration."""

    def __init__(self, declared: Declaration) -> None:
        assert declared.kind, "the table's type annotation must already be resolved"
        annotation, self.owner = declared.kind
        self.name, self.version, self.migrate = declared.name, declared.version, declared.migrate
        self.table, self.defer_unique = self.name.encode(), declared.defer_unique
        try:
            kind = catalog.bare(layouts.evaluate(annotation, self.owner))
        except UNRESOLVED as error:
            self.fault(str(error), unresolved=True)
        if TableBase not in getattr(get_origin(kind), "__bases__", ()) or len(get_args(kind)) != 2:
            self.fault("the table needs the types of its keys and rows, such as `Table[str, int]`")
        key, self.form = (catalog.of_type(each, self.owner, self.name) for each in get_args(kind))
        self.as_map = catalog.of_type(GenericAlias(dict, get_args(kind)), self.owner, self.name)
        forms = key.parts if isinstance(key, Row) else [key]
        parts = [part for part in map(part_type, forms) if part]
        if not forms or len(parts) < len(forms):
            self.fault(f"{key.name} cannot be the key of a table: expected {SUPPORTED}, or a tuple of these")
        self.keys, self.words = KeyType(self.name, parts, isinstance(key, Row)), [part.encoding for part in parts]
        if type(self.version) is not int or not 0 < self.version <= MAX_VERSION:
            self.fault(f"invalid version {self.version!r}: expected an integer from 1 to {MAX_VERSION}")
        self.key_form = key
        self.classes = tuple(
            cls for form in getattr(self.form, "options", [self.form]) for cls in form.classes or [object]
        )
        self.read, self.write = row_reader(self.form), row_writer(self.form)
        self.read_page = page_reader(self.form)
        self.is_specialised = self.read is not unsupported
        self.add_indexes(declared)
        for name in self.table, *(index.table for index in self.indexes.values()):
            if len(name) > MAX_NAME_BYTES:
                self.fault(f"the name {name.decode()} is too long: expected at most {MAX_NAME_BYTES} bytes")

    def fault(self, text: str, unresolved: bool = False) -> NoReturn:
        raise Faults([Fault(self.owner, self.name, text, unresolved)])

    def add_indexes(self, declared: Declaration) -> None:
        if isinstance(declared.indexes, str) or isinstance(declared.unique, str):
            self.fault('the indexes must be a list, such as `["customer", ("item", "day")]`')
        wanted = dict.fromkeys(map(fields_of, declared.indexes), False) | dict.fromkeys(
            map(fields_of, declared.unique), True
        )
        names = sorted({name for fields in wanted for name in fields})
        self.indexed_fields = names
        known = self.form.fields if isinstance(self.form, Fields) else {}
        for name in names:
            if name not in known:
                self.fault(
                    f"an index is on {name!r}, which is not a field of {self.form.name}; "
                    f"it has {', '.join(known) or 'none'}"
                )
            if not time_class(known[name]) and not is_indexable(type_of(known[name])):
                self.fault(f"an index cannot be on {name}, a {known[name].name}: expected {SUPPORTED}")
        self.datetime_places = [place for place, name in enumerate(names) if time_class(known[name]) is datetime]
        self.indexes = {
            each: Index(self.keys, each, wanted[each], [*map(names.index, each)], [known[name] for name in each])
            for each in sorted(wanted)
        }
        self.indexed: Callable[[Any], Indexed] = lambda row: tuple([row.get(name) for name in names])
        if not names:
            self.indexed = lambda _: ()
        elif not isinstance(self.form, Keyed):
            # Repeat a single name, so that `attrgetter` always returns a tuple.
            self.indexed = attrgetter(*names, *names[: len(names) == 1])

    def encode(self, row: Any) -> bytes:
        if text := self.write(row):
            try:
                return values.stored_text(text)
            except UnicodeEncodeError:
                pass  # A lone surrogate needs a tag.
        return values.encode(self.form, row)

    def decode(self, value: bytes, version: int, drops_unknown: bool) -> Any:
        """Reads a row, and migrates it if it has an earlier version."""
        if self.is_specialised and version == self.version:
            try:
                text = value.decode().removeprefix(values.MARKED)
                json, end = scan_value(text, 0)
                if end == len(text) and (row := self.read(json)) is not None:
                    return row
            except SCAN_ERRORS:
                pass  # The general codec reads the row, or reports the error.
        try:
            if version < self.version and (migrate := self.migrate):
                return values.decode(self.form, value, drops_unknown, lambda row: migrate(row, version))
            return values.decode(self.form, value, drops_unknown)
        except MemoryError:
            raise
        except Exception as error:
            # A migration's KeyError must not be mistaken for a missing row.
            reason = str(error).replace("@machine(migrate", "table(version=..., migrate")
            raise Unreadable(f"{type(error).__name__}: {reason}") from error

    def index(self, name: str | tuple[str, ...]) -> Index:
        if found := type(name) is str and self.indexes.get((name,)) or self.indexes.get(fields_of(name)):
            return found
        raise TypeError(
            f"{self.name} has no index {name!r}; "
            f"it has {'; '.join(each.name for each in self.indexes.values()) or 'none'}"
        )

    def span(self, prefix: Any, start: Any, end: Any, after: Any, reverse: bool) -> Span:
        return keys.span(self.keys.prefix(prefix), map(self.keys.bound, (start, end, after)), reverse)


def fields_of(index: str | tuple[str, ...]) -> tuple[str, ...]:
    return tuple((index if isinstance(index, str) else ",".join(index)).split(","))


def is_indexable(kind: Json) -> bool:
    """True if an index can store the JSON of the values. Equal times, durations and decimals may differ in JSON."""
    if "anyOf" in kind:
        return all(map(is_indexable, kind["anyOf"]))
    if "enum" in kind:
        return all(value is None or isinstance(value, (str, int)) for value in kind["enum"])
    return kind.get("type") in ("null", "boolean", "integer", "string") and kind.get("format") in (
        None,
        "byte",
        "uuid",
        "date",
    )


def shapes_of(cls: type, declared: dict[str, Declaration], dropped: Sequence[str]) -> tuple[list[Shape], list[Fault]]:
    shapes, faults = [], []
    for name in sorted(declared):
        try:
            shapes.append(Shape(declared[name]))
        except Faults as found:
            faults += found.faults
        if declared[name].name != name:
            faults.append(Fault(cls, name, "each table needs its own call of `table`"))
    if isinstance(dropped, str):
        faults.append(Fault(cls, "", f"`dropped_tables` must be a list, such as `[{dropped!r}]`"))
    faults += [
        Fault(cls, name, "the table is declared, so remove it from `dropped_tables`")
        for name in dropped
        if name in declared
    ]
    # The catalog is a table too.
    if (count := sum(1 + len(shape.indexes) for shape in shapes)) >= MAX_TABLES:
        faults.append(Fault(cls, "", f"{count} tables and indexes exceed the limit of {MAX_TABLES - 1}"))
    return shapes, faults
