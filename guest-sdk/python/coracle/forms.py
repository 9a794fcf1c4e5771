"""Values as JSON, by their types.

JSON has neither tuples nor sets, and only texts for keys. So each type has a form: two functions, of which one makes a value
of JSON, and the other one JSON of a value. Both refuse, by a `ValueError`, whatever would not come back as it was.
"""

import json
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Iterable
from dataclasses import MISSING, fields, is_dataclass
from enum import Enum
from functools import partial
from inspect import signature
from itertools import accumulate
from math import isfinite
from reprlib import repr as short
from types import NoneType, UnionType
from typing import Any, BinaryIO, Union, get_args, get_origin, get_type_hints

Form = tuple[Callable, Callable]

SPACE = " \t\n\r"
LIMIT = 128
ALIKE = bytes.maketrans(b"{}123456789", b"[]000000000")
NO_BRACKETS = bytes(set(range(256)) - set(b"[]"))


def from_json(kind: Any, json: Any) -> Any:
    """Makes a value of this type of what `json.load` has read."""
    return form(kind)[0](json)


def snapshot(state: Any, file: BinaryIO) -> None:
    file.write(dumps(form(type(state))[1](state)).encode())


def restore(cls: type, file: BinaryIO) -> Any:
    return from_json(cls, parse(file.read().decode()))


def decoder(kind: Any) -> Callable[[bytes], Any]:
    """A function for commands of this type. They are JSON if that fits, otherwise text."""
    read, _ = form(kind)
    first = frozenset('"' if kind is str else '"{[-0123456789tfn')

    def decode(data):
        text = data.decode()
        # The first character tells most texts from JSON, and costs far less than an exception.
        if text.lstrip(SPACE)[:1] not in first:
            return read(text)
        try:
            if len(data) >= LIMIT:
                check(data)
            return read(parse(text))
        except ValueError as wrong:
            try:
                return read(text)
            except ValueError:
                raise wrong from None

    return decode


def check(json: bytes) -> None:
    """Refuses what Python would take in but not get out again: very long numbers, and nesting that exhausts the stack."""
    if b"\\" in json:
        json = json.replace(rb"\\", b"").replace(rb"\"", b"")
    outside_of_strings = b"".join(json.split(b'"')[::2]).translate(ALIKE)
    if b"0" * LIMIT in outside_of_strings:
        raise ValueError(f"a number has {LIMIT} digits or more")
    brackets = outside_of_strings.translate(None, NO_BRACKETS)
    for _ in range(4):  # That leaves nothing of most JSON, and is faster than to count.
        brackets = brackets.replace(b"[]", b"")
    if LIMIT in accumulate(1 if bracket == ord("[") else -1 for bracket in brackets):
        raise ValueError(f"nested {LIMIT} deep or more")


def parse(text: str) -> Any:
    text = text.strip(SPACE)
    value, end = JSON.raw_decode(text)
    if end < len(text):
        raise ValueError(f"something follows the JSON: {short(text[end:])}")
    if "\\u" in text:
        dumps(value).encode()  # Fails for half a character, which no snapshot could hold.
    return value


def encode(answer: Any) -> bytes:
    """Bytes for an answer of any type."""
    if type(answer) is bytes:
        return answer
    if type(answer) is str:
        return answer.encode()
    # The encoder would write the same for these two, but takes ten times as long.
    if answer is None:
        return b"null"
    if type(answer) is int:
        return b"%d" % answer
    text = dumps(answer)
    return (json.loads(text) if text[0] == '"' else text).encode()


def plain(value: Any) -> Any:
    """JSON for what the encoder does not know."""
    if isinstance(value, (set, frozenset)):
        return in_order(value)
    return form(type(value))[1](value)


JSON = json.JSONDecoder()
dumps = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=plain).encode


class Unfit(ValueError):
    """A value is not of a type. The text is made only if somebody reads it."""

    def __str__(self) -> str:
        value, kind = self.args
        text = f"{short(value)} is not of type {kind.__name__ if isinstance(kind, type) else kind}"
        return f"{text}: want {{{', '.join(field.name for field in fields(kind))}}}" if is_dataclass(kind) else text


def expect(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise Unfit(value, kind)
    return value


def number(value: Any) -> float:
    if type(value) is int or type(value) is float and isfinite(value):
        return value
    raise Unfit(value, float)


def anything(value: Any) -> Any:
    """For `Any`, which is JSON of any shape."""
    if type(value) is list:
        return [anything(item) for item in value]
    if type(value) is dict:
        return {expect(str, key): anything(item) for key, item in value.items()}
    if type(value) in (str, int, bool, float, NoneType):
        return forms[type(value)][0](value)
    raise Unfit(value, "JSON")


forms: dict[Any, Form] = {Any: (anything, anything), float: (number, number)}
for kind in str, int, bool, NoneType:
    forms[kind] = partial(expect, kind), partial(expect, kind)


def form(kind: Any) -> Form:
    """The form of a type. Types that have none are found out when the machine is built."""
    if kind not in forms:
        forms[kind] = new_form(kind, get_origin(kind), get_args(kind))
    return forms[kind]


def new_form(kind: Any, origin: Any, inner: tuple) -> Form:
    if is_dataclass(kind):
        return record(kind)
    if isinstance(kind, type) and issubclass(kind, Enum):
        for member in kind:
            anything(member.value)
        return kind, lambda value: expect(kind, value).value
    if kind is bytes:
        return (
            lambda json: a2b_base64(expect(str, json), strict_mode=True),
            lambda value: b2a_base64(expect(bytes, value), newline=False).decode(),
        )
    if origin in (Union, UnionType):
        return union(kind, [form(option) for option in inner])
    if origin is dict:
        (read_key, write_key), (read, write) = key_form(inner[0]), form(inner[1])
        return (
            lambda json: {read_key(key): read(item) for key, item in expect(dict, json).items()},
            lambda value: {write_key(key): write(item) for key, item in expect(dict, value).items()},
        )
    if origin in (list, set, frozenset) or origin is tuple and inner[1:] == (...,):
        read, write = form(inner[0])
        order = in_order if origin in (set, frozenset) else list
        return (
            lambda json: origin([read(item) for item in expect(list, json)]),
            lambda value: order([write(item) for item in expect(origin, value)]),
        )
    if origin is tuple:
        return sequence(kind, [form(part) for part in inner])
    raise TypeError(f"{kind} has no form in JSON; types such as `str`, `list[int]`, `dict[str, int]` and dataclasses have")


def in_order(items: Iterable) -> list:
    """A set in an order that does not depend on its history."""
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=repr)


def key_form(kind: Any) -> Form:
    """The form of a dictionary's keys: they are texts, as commands and answers are."""
    if kind is str:
        return form(str)
    if kind is int:
        return int, form(int)[1]
    if kind is Any or get_origin(kind) in (Union, UnionType):
        raise TypeError(f"keys of type {kind} cannot be told apart in JSON")
    decode, write = decoder(kind), form(kind)[1]
    return lambda text: decode(text.encode()), lambda key: encode(write(key)).decode()


def sequence(kind: Any, parts: list[Form]) -> Form:
    """The form of a tuple with a type for each of its parts."""

    def read(json):
        if len(expect(list, json)) != len(parts):
            raise Unfit(json, kind)
        return tuple([read(item) for (read, _), item in zip(parts, json)])

    def write(value):
        if len(expect(tuple, value)) != len(parts):
            raise Unfit(value, kind)
        return [write(item) for (_, write), item in zip(parts, value)]

    return read, write


def union(kind: Any, options: list[Form]) -> Form:
    """The form of a value that has one of several types: the first that fits."""

    def read(json):
        for read, _ in options:
            try:
                return read(json)
            except ValueError:
                pass
        raise Unfit(json, kind)

    def write(value):
        for _, write in options:
            try:
                json = write(value)
            except ValueError:
                continue
            if read(json) == value:
                return json
        raise Unfit(value, kind)

    return read, write


def record(kind: Any) -> Form:
    """The form of a dataclass: an object with its fields."""
    readers: dict[str, Callable] = {}
    writers: dict[str, Callable] = {}
    required: list[str] = []

    def read(json):
        if type(json) is not dict:
            raise Unfit(json, kind)
        values = each(readers, json.items())
        for name in required:
            if name not in values:
                raise ValueError(f"{name} is missing")
        return kind(**values)

    def write(value):
        expect(kind, value)
        # Whoever has no slots may have got attributes that are no fields.
        values = getattr(value, "__dict__", None) or {name: getattr(value, name) for name in writers}
        return each(writers, values.items())

    forms[kind] = read, write  # Before its fields, for one of them may hold others of this type.
    types = get_type_hints(kind)
    for field in fields(kind):
        try:
            readers[field.name], writers[field.name] = form(types[field.name])
        except (TypeError, ValueError) as wrong:
            wrong.add_note(f"This is about {kind.__name__}.{field.name}.")
            raise
        if field.default is field.default_factory is MISSING:
            required.append(field.name)
    if signature(kind).parameters.keys() != readers.keys():
        raise TypeError(f"{kind.__name__} cannot be made again, because its __init__ does not take all fields and only them")
    return read, write


def each(functions: dict[str, Callable], items: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Gives each item to the function of its name."""
    results = {}
    for name, item in items:
        if name not in functions:
            raise ValueError(f"{short(name)} is unknown")
        try:
            results[name] = functions[name](item)
        except ValueError as wrong:
            raise ValueError(f"{name}: {wrong}") from None
    return results
