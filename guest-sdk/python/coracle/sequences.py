"""The forms (codecs) of lists, deques, tuples and sets."""

from collections import deque
from collections.abc import Iterable
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from itertools import repeat
from operator import attrgetter
from reprlib import repr as short
from typing import Any
from uuid import UUID

from .base import SCALARS, Compound, Form, Mismatch, Unfit
from .scalars import UUIDS
from .splitting import Long, shape_of
from .walks import SHORT, Reader, Writer

SKETCH_DEPTH = 3

# The position of each set member in the last restored snapshot, by the `id` of the set and of the member.
ranks: dict[int, dict[int, int]] = {}


def in_order(items: Iterable[Any]) -> list[Any]:
    """Sorts the members of a set into an order that does not depend on how they were inserted."""
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=repr)


def sketch(value: Any, depth: int = SKETCH_DEPTH) -> str:
    """Returns a short description of a value without memory addresses, for use as a sort key."""
    if type(value) in SCALARS or isinstance(value, (bytes, Enum, Decimal, UUID, date, timedelta)):
        return repr(value)
    parts: Iterable[Any] = ()
    if depth and isinstance(value, tuple):
        parts = value
    elif depth:
        names = [*getattr(value, "__dict__", ()), *getattr(value, "__slots__", ())]
        parts = [getattr(value, name, None) for name in sorted(names) if not name.startswith(("__", "_attrs_"))]
    return f"{type(value).__name__}({','.join([sketch(part, depth - 1) for part in parts])})"


def write_all(forms: Iterable[Form], items: Iterable[Any], out: Writer, depth: int, start: int = 0) -> list[Any]:
    json: list[Any] = []
    try:
        for form, item in zip(forms, items):
            json.append(item if type(item) in form.same else form.write(item, out, depth))
    except Unfit as error:
        raise error.at(f"[{start + len(json)}]") from None
    return json


def read_all(forms: Iterable[Form], json: Iterable[Any], source: Reader) -> list[Any]:
    items: list[Any] = []
    try:
        for form, item in zip(forms, json):
            items.append(item if type(item) in form.same else form.read(item, source))
    except Unfit as error:
        raise error.at(f"[{len(items)}]") from None
    return items


class Items(Compound):
    """The form of a `list`, and the base class for other collections with one item type."""

    shapes = frozenset([list])
    tags = frozenset(["set", "tuple"])
    item: Form

    def __init__(self, cls: type, name: str) -> None:
        self.cls, self.name, self.classes = cls, name, frozenset([cls])
        self.mutable = self.hollow = cls not in (tuple, frozenset)

    def holds(self, value: Any, depth: int) -> bool:
        return type(value) in self.classes and (not depth or all(self.item.holds(item, depth - 1) for item in value))

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        if len(value) > SHORT and out.packs:
            return self.in_runs(value, out, depth)
        same = self.item.same
        for item in value:
            if type(item) not in same:
                return write_all(repeat(self.item), value, out, depth)
        return value if type(value) is list else [*value]

    def in_runs(self, value: Any, out: Writer, depth: int) -> Any:
        def write(run: list[Any], start: int) -> Any:
            return (
                run
                if self.item.same.issuperset(map(type, run))
                else write_all(repeat(self.item), run, out, depth, start)
            )

        return out.in_runs(b"[]", value, write)

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is not list and shape_of(json) is not list:
            return self.read_other(json, source)
        if self.hollow and source.opening is not None:
            return source.build(self, self.cls(), json)
        source.opening = None
        return self.cls(self.items(json, source))

    def items(self, json: list[Any] | Long, source: Reader) -> list[Any]:
        if type(json) is list and self.item.same.issuperset(map(type, json)):
            return json
        return read_all(repeat(self.item), json, source)

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        value.extend(self.items(json, source))

    def take(self, json: Any) -> Any:
        if type(json) is not list:
            raise Mismatch(json, self)
        item, taken = self.item, self.item.taken
        return self.cls([each if type(each) in taken else item.take(each) for each in json])


class Tuples(Items):
    word = "tuple"

    def label(self, json: Any, out: Writer) -> Any:
        return out.tag("tuple", json)


class Deques(Items):
    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        if value.maxlen is None:
            return super().contents(value, out, depth)
        return out.tag("as", [f"deque {value.maxlen}", super().contents(value, out, depth + 2)])

    def label(self, json: Any, out: Writer) -> Any:
        return out.tag("as", ["deque", json]) if type(json) is not dict else json

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        word, _, maxlen = name.partition(" ")
        if word != "deque" or not maxlen:
            return self.read(json, source)
        if shape_of(json) is not list or not maxlen.isdecimal() or len(json) > int(maxlen):
            raise Unfit(f"{short(json)} does not fit into a deque of {maxlen}")
        return source.build(self, deque(maxlen=int(maxlen)), json)


class Sets(Items):
    word = "set"

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        if self.item is UUIDS and UUIDS.classes.issuperset(map(type, value)):
            # This order equals that of the JSON, so the JSON need not be in memory all at once.
            return super().contents(sorted(value, key=attrgetter("int")), out, depth)
        json = out.unpacked(self.ordered, value, depth)
        return out.in_runs(b"[]", json, lambda run, _: run) if len(json) > SHORT and out.packs else json

    def ordered(self, value: Any, out: Writer, depth: int) -> Any:
        if float not in self.item.same and self.item.same.issuperset(map(type, value)):
            return in_order(value)
        if SCALARS.issuperset(map(type, value)):
            json = super().contents(value, out, depth)
            unordered = float in map(type, json) and "nan" in map(repr, json)
            return sorted(json, key=repr) if unordered else in_order(json)
        if not out.refers:
            return in_order(super().contents(value, out, depth))
        # Shared objects are numbered as they are visited, so sort before encoding. Members with equal sort keys keep
        # their order from the last restore, so that restoring and saving a state produces the same bytes.
        out.fragile |= not self.hollow
        rank = ranks.get(id(value), {})
        return super().contents(sorted(value, key=lambda item: (sketch(item), rank.get(id(item), 0))), out, depth)

    def label(self, json: Any, out: Writer) -> Any:
        json = out.tag("set", json)
        return json if self.hollow else out.tag("as", ["frozenset", json])

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is not list and shape_of(json) is not list:
            return self.read_other(json, source)
        if self.hollow:
            # Most sets are unshared and contain distinct scalars. This fast path saves five calls.
            if (
                source.opening is None
                and self.item.same.issuperset(map(type, json))
                and len(plain := set(json)) == len(json)
            ):
                return plain
            return source.build(self, set(), json)
        source.opening = None
        unfilled = len(source.unfilled)
        items = self.items(json, source)
        source.fill_since(unfilled)
        try:
            value = frozenset(items)
        except (TypeError, AttributeError) as error:
            raise Unfit(f"cannot create a frozenset from the saved members: {error}") from None
        source.when_filled(lambda: self.check(value, items, source))
        return value

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        items = self.items(json, source)

        def finish() -> None:
            try:
                value.update(items)
            except TypeError as error:
                raise Unfit(f"cannot create a {self.name} from the saved members: {error}") from None
            self.check(value, items, source)

        if SCALARS.issuperset(map(type, items)):
            finish()
        else:
            source.when_filled(finish)

    def check(self, value: Any, items: list[Any], source: Reader) -> None:
        if len(value) < len(items) and not source.converts:
            raise Unfit(f"a {self.name} would lose some of these, which are equal: {short(items)}")
        if source.shared is not None and not SCALARS.issuperset(map(type, items)):
            if not value.issuperset(items):
                raise Unfit(f"a {self.name} is part of a cycle on which the hashes of its members depend: use a set")
            ranks[id(value)] = {id(item): rank for rank, item in enumerate(items)}

    def take(self, json: Any) -> Any:
        try:
            return super().take(json)
        except TypeError:
            raise Mismatch(json, self) from None


class Row(Compound):
    """The form of a fixed-length tuple, with a type for each position."""

    classes = frozenset([tuple])
    shapes = frozenset([list])
    tags = frozenset(["tuple"])
    word = "tuple"
    mutable = hollow = False
    parts: list[Form]

    def __init__(self, name: str) -> None:
        self.name = name

    def holds(self, value: Any, depth: int) -> bool:
        if type(value) is not tuple or len(value) != len(self.parts):
            return False
        return not depth or all(part.holds(item, depth - 1) for part, item in zip(self.parts, value))

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) is not tuple or len(value) != len(self.parts):
            return out.mistyped(self, value, depth)
        return write_all(self.parts, value, out, depth + 1) if depth < out.max_depth else out.cut(self, value)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        return write_all(self.parts, value, out, depth)

    def label(self, json: Any, out: Writer) -> Any:
        return out.tag("tuple", json)

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is not list or len(json) != len(self.parts):
            return self.read_other(json, source)
        source.opening = None
        return tuple(read_all(self.parts, json, source))

    def take(self, json: Any) -> Any:
        if type(json) is not list or len(json) != len(self.parts):
            raise Mismatch(json, self)
        return tuple([item if type(item) in part.taken else part.take(item) for part, item in zip(self.parts, json)])
