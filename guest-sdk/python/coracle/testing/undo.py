"""Restores a state in place after a failed call. A node restores the plugin's whole memory instead."""

from array import array
from collections import OrderedDict, deque
from collections.abc import Callable
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache, partial
from io import BytesIO, StringIO
from itertools import chain
from logging import Logger
from operator import is_
from random import Random
from types import (
    CellType,
    FunctionType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
    NoneType,
)
from typing import Any, NamedTuple
from uuid import UUID

# The types whose values are immutable, or do not belong to the state.
FIXED = frozenset([NoneType, bool, int, float, complex, str, bytes, Decimal, UUID])
FIXED_KINDS = type, ModuleType, Enum, Logger, date, time, timedelta
ABSENT = object()


class Part(NamedTuple):
    """Accessors for one kind of an object's contents. A subclass of `dict` has two kinds: entries and attributes."""

    read: Callable[[Any], list[Any]]
    # An immutable part has no `write`.
    write: Callable[[Any, list[Any]], None] | None = None
    # Dicts and sets are restored last, because the hashes of their keys may depend on attributes.
    is_hashed: bool = False


def checkpoint(state: object) -> Callable[[], None]:
    """Records all objects that are reachable from the state, and returns a function that restores them."""
    noted: list[tuple[Part, Any, list[Any]]] = []
    seen, todo = {id(state)}, [state]
    while todo:
        value = todo.pop()
        cls: type = type(value)
        for part in parts_of(cls):
            items = part.read(value)
            noted.append((part, value, items))
            for item in items:
                if type(item) not in FIXED and id(item) not in seen:
                    seen.add(id(item))
                    todo.append(item)

    def undo() -> None:
        for part, value, items in sorted(noted, key=lambda each: each[0].is_hashed):
            present = part.read(value)
            if part.write and not (len(present) == len(items) and all(map(is_, present, items))):
                part.write(value, items)

    return undo


def mapping(base: Any) -> Part:
    """Returns accessors for a mapping's entries. They bypass a subclass, whose attributes are restored separately."""

    def write(value: Any, items: list[Any]) -> None:
        base.clear(value)
        for key, item in zip(items[::2], items[1::2]):
            base.__setitem__(value, key, item)

    return Part(lambda value: [*chain.from_iterable(base.items(value))], write, is_hashed=True)


def collection(base: Any) -> Part:
    def write(value: Any, items: list[Any]) -> None:
        if base is array:
            del value[:]
        else:
            base.clear(value)
        (base.update if base is set else base.extend)(value, items)

    return Part(lambda value: [*base.__iter__(value)], None if base in (tuple, frozenset) else write, base is set)


def buffer(base: Any) -> Part:
    def write(value: Any, items: list[Any]) -> None:
        base.__setstate__(value, tuple(items))

    return Part(lambda value: [] if value.closed else [*base.__getstate__(value)], write)


def slots(members: list[Any]) -> Part:
    def read(value: Any) -> list[Any]:
        items = []
        for member in members:
            try:
                items.append(member.__get__(value))
            except (AttributeError, ValueError):
                items.append(ABSENT)
        return items

    def write(value: Any, items: list[Any]) -> None:
        for member, item in zip(members, items):
            if item is not ABSENT:
                member.__set__(value, item)
            else:
                with suppress(AttributeError):
                    member.__delete__(value)

    return Part(read, write)


def write_attributes(value: Any, items: list[Any]) -> None:
    vars(value).clear()
    vars(value).update(zip(items[::2], items[1::2]))


ATTRIBUTES = Part(lambda value: [*chain.from_iterable(vars(value).items())], write_attributes)
# A class gets the part of the first type here that it derives from.
CONTENTS: dict[type, Part] = {
    OrderedDict: mapping(OrderedDict),
    dict: mapping(dict),
    **{base: collection(base) for base in (list, deque, set, bytearray, array, tuple, frozenset)},
    **{base: buffer(base) for base in (BytesIO, StringIO)},
    Random: Part(lambda value: [*Random.getstate(value)], lambda value, items: Random.setstate(value, tuple(items))),
    FunctionType: Part(lambda function: [*(function.__closure__ or ())]),
    CellType: slots([vars(CellType)["cell_contents"]]),
    MethodType: Part(lambda method: [method.__self__]),
    partial: Part(lambda call: [call.func, call.args, call.keywords]),
}


@cache
def parts_of(cls: type) -> list[Part]:
    if issubclass(cls, FIXED_KINDS):
        return []
    parts = [part for base, part in CONTENTS.items() if issubclass(cls, base)][:1]
    owners = [owner for owner in cls.__mro__ if "__slots__" in vars(owner)]
    if members := [each for owner in owners for each in vars(owner).values() if type(each) is MemberDescriptorType]:
        parts.append(slots(members))
    if any("__dict__" in vars(owner) for owner in cls.__mro__):
        parts.append(ATTRIBUTES)
    return parts
