"""The forms (codecs) of enums, subclasses of built-in types, and classes that are registered with `register`."""

from collections.abc import Callable
from datetime import time
from decimal import Decimal
from enum import Flag
from math import isfinite
from operator import eq
from reprlib import repr as short
from typing import Any, NamedTuple, TypeVar

from .base import NUMBERS, SCALARS, TEXT, Compound, Form, Mismatch, Unfit, tag_of
from .layouts import attributes_of, compares, slots_of
from .names import declare
from .records import Nominal, read_attributes, write_attributes
from .splitting import shape_of, whole
from .times import truncated
from .walks import Reader, Writer

T = TypeVar("T")

# For each supported built-in base class: functions that convert an instance to the base type, and that fill an
# instance.
BASES: dict[type, tuple[Callable[[Any], Any], Callable[[Any, Any], None] | None]] = {
    str: (str.__str__, None),
    int: (int.__int__, None),
    float: (float.__float__, None),
    bytes: (lambda value: bytes(memoryview(value)), None),
    tuple: (lambda value: tuple(tuple.__iter__(value)), None),
    frozenset: (lambda value: frozenset(frozenset.__iter__(value)), None),
    list: (list.copy, list.extend),
    set: (lambda value: set(set.__iter__(value)), set.update),
    dict: (lambda value: dict(dict.items(value)), dict.update),
}


def is_json(value: Any) -> bool:
    if type(value) is list:
        return all(map(is_json, value))
    if type(value) is dict:
        return all(type(key) is str and is_json(item) for key, item in value.items())
    return type(value) in SCALARS and (type(value) is not float or isfinite(value))


class Member(Nominal):
    """The form of an enum. Members are encoded by value, or by name if JSON cannot represent the values."""

    def __init__(self, cls: Any) -> None:
        self.cls, self.name, self.classes = cls, cls.__name__, frozenset([cls])
        values = [member.value for member in cls.__members__.values()]
        self.by_name = not all(map(is_json, values))
        self.shapes = TEXT if self.by_name else frozenset([int] if issubclass(cls, Flag) else map(type, values))
        if float in self.shapes:
            self.shapes |= NUMBERS

    def bare(self, value: Any) -> Any:
        return value._name_ if self.by_name else value._value_

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) is self.cls:
            return self.bare(value)
        return out.any.write(value, out, depth) if isinstance(value, self.cls) else out.mistyped(self, value, depth)

    def read(self, json: Any, source: Reader) -> Any:
        return self.read_other(json, source) if source.marked and tag_of(json) else self.take(json)

    def take(self, json: Any) -> Any:
        try:
            return self.cls[json] if self.by_name else self.cls(float(json) if type(json) is Decimal else json)
        except (ValueError, KeyError, TypeError):
            raise Unfit(f"{short(json)} is not a valid {self.name}") from None


class Derived(Nominal, Compound):
    """The form of a subclass of a built-in type such as `str`. It encodes the base value and any attributes."""

    inner: Form

    def __init__(self, cls: type, base: Any) -> None:
        self.cls, self.base, self.name, self.classes = cls, base, cls.__name__, frozenset([cls])
        self.plain, self.put = BASES[base]
        self.mutable = self.hollow = self.put is not None
        self.slots = slots_of(cls)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        plain = out.stand_in(value, self.plain)
        # The contents stay inline at any depth, because a reference here would denote the whole instance.
        json = (
            self.inner.contents(plain, out, depth)
            if isinstance(self.inner, Compound)
            else self.inner.write(plain, out, depth)
        )
        attributes = write_attributes(self.cls, attributes_of(value, self.slots), out, depth + 3)
        return out.tag("as", ["with attributes", [json, attributes]]) if attributes else json

    def read(self, json: Any, source: Reader) -> Any:
        if source.marked and tag_of(json) in ("as", "class", "ref"):
            return self.read_other(json, source)
        return self.read_as("with attributes", [json, {}], source)

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        if name != "with attributes":
            return self.read(json, source)
        if type(json) is not list or len(json) != 2 or shape_of(json[1]) is not dict:
            raise Mismatch(json, self)
        if self.hollow:
            return source.build(self, self.base.__new__(self.cls), json)
        source.opening = None
        value = self.base.__new__(self.cls, self.inner.read(json[0], source))
        read_attributes(value, whole(json[1]), self.slots, source)
        return value

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        contents = self.inner.read(json[0], source)
        source.when_filled(lambda: self.put and self.put(value, contents))
        read_attributes(value, whole(json[1]), self.slots, source)

    def take(self, json: Any) -> Any:
        contents = self.inner.take(json)
        try:
            return self.cls(contents)
        except ValueError as error:
            raise Unfit(error) from None


class Hook(NamedTuple):
    save: Callable[[Any], Any]
    load: Callable[[Any], Any]
    kind: Any = Any


hooks: dict[type, Hook] = {}


def register(cls: type[T], *, save: Callable[[T], Any], load: Callable[[Any], T], kind: Any = Any) -> None:
    """Allows a third-party class to be used in the state, in arguments and in results.

    `save` converts an instance to a value of a supported type, and `load` converts that value back. `kind` is the type
    of the saved value, against which arguments are checked.
    """
    hooks[cls] = Hook(save, load, kind)
    declare([cls])


def differ(value: Any, back: Any) -> bool:
    """True if `==` shows a difference. False for objects that compare by identity or are unequal to themselves."""
    return compares(type(value)) and eq(value, back) is False and eq(value, value) is True


class Converted(Nominal, Compound):
    """The form of a class with registered `save` and `load` functions."""

    hollow = False
    inner: Form

    def __init__(self, cls: Any, hook: Hook) -> None:
        self.cls, self.hook, self.name, self.classes = cls, hook, cls.__name__, frozenset([cls])
        self.mutable = cls.__hash__ in (None, object.__hash__)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        out.fragile = True
        return self.tagged(self.inner.write(out.stand_in(value, self.saved), out, depth + 2), out)

    def tagged(self, json: Any, out: Writer) -> Any:
        return super().label(json, out)

    def label(self, json: Any, out: Writer) -> Any:
        return json

    def saved(self, value: Any) -> Any:
        try:
            saved = self.hook.save(value)
        except Exception as error:
            raise Unfit(f"the `save` of {self.name} has failed: {error!r}") from error
        if type(saved) is self.cls:
            raise Unfit(f"the `save` of {self.name} must return a value of another type")
        back = self.loaded(saved)
        if type(back) is not self.cls or differ(value, back):
            raise Unfit(f"{short(value)} would be restored as {short(back)}: fix the `save` and `load` of {self.name}")
        return saved

    def loaded(self, saved: Any) -> Any:
        try:
            return self.hook.load(saved)
        except Unfit:
            raise
        except Exception as error:
            raise Unfit(f"no {self.name} can be made of {short(saved)}: {error!r}") from error

    def read(self, json: Any, source: Reader) -> Any:
        if source.marked and tag_of(json) in ("as", "class", "ref"):
            return self.read_other(json, source)
        return self.converted(json, source)

    def read_class(self, name: str, json: Any, source: Reader) -> Any:
        return self.converted(json, source) if self.kinship(name) == 2 else super().read_class(name, json, source)

    def converted(self, json: Any, source: Reader) -> Any:
        source.opening = None
        return self.loaded(source.whole(self.inner, json))

    def take(self, json: Any) -> Any:
        return self.loaded(self.inner.take(json))


class Narrow(Converted):
    """The form of a Python-specific standard type, for which the SDK provides `save` and `load`."""

    def tagged(self, json: Any, out: Writer) -> Any:
        return out.tag("as", [self.name, json])

    def saved(self, value: Any) -> Any:
        return self.hook.save(value)

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        return self.converted(json, source) if name == self.name else self.read(json, source)

    def take(self, json: Any) -> Any:
        return super().take(truncated(json) if self.cls is time else json)
