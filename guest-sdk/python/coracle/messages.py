"""Decodes commands and encodes results. Both are plain JSON or text, without tags."""

import json
from collections import deque
from collections.abc import Callable
from datetime import timedelta
from itertools import accumulate
from json.encoder import encode_basestring
from math import isfinite
from typing import Any

from .base import SCALARS, TEXT, Ambiguous, Form, Inexact, Unfit
from .catalog import catalog
from .classes import Converted, Derived, Member
from .host import is_message, running
from .layouts import attributes_of, has_fields
from .records import Record
from .scalars import STR, Spelled
from .sequences import in_order
from .state import unlimited
from .text import DIGITS, SPACE, WHOLE, lenient, parse, strict, with_decimals
from .times import resembles_nanoseconds

LIMIT = 128
ALIKE = bytes.maketrans(b"{}123456789", b"[]000000000")
NO_BRACKETS = bytes(set(range(256)) - set(b"[]"))


def decoder_of(form: Form) -> Callable[[bytes], Any]:
    """Returns a function that decodes a command as JSON if that matches the type, and otherwise as text."""
    take = form.take
    first = frozenset('"' if form is STR else '"{[-0123456789tfn')
    parser = DIGITS if catalog.has_decimals else WHOLE

    def decode(data: bytes) -> Any:
        text = data.decode()
        # Checking the first character rules out JSON for most plain text, and is much cheaper than an exception.
        if text.lstrip(SPACE)[:1] not in first:
            return text if form is STR else take(text)
        try:
            if len(data) >= LIMIT:
                check(data)
            value = parse(text, parser)
            if "\\u" in text:
                with_decimals(value).encode()  # Rejects lone surrogates.
            return take(value)
        except (Ambiguous, Inexact):
            raise
        except ValueError as error:
            try:
                return take(text)
            except ValueError as as_text:
                # For a string type, input without quotes was not meant as JSON.
                raise (as_text if form.shapes == TEXT and '"' not in text else error) from None

    return decode


def check(json: bytes) -> None:
    """Rejects JSON that Python could parse but not encode again: very long numbers and very deep nesting."""
    if b"\\" in json:
        json = json.replace(rb"\\", b"").replace(rb"\"", b"")
    outside_of_strings = b"".join(json.split(b'"')[::2]).translate(ALIKE)
    if b"0" * LIMIT in outside_of_strings:
        raise ValueError(f"a number has {LIMIT} digits or more")
    brackets = outside_of_strings.translate(None, NO_BRACKETS)
    for _ in range(4):  # This removes all brackets from most JSON, and is faster than counting them.
        brackets = brackets.replace(b"[]", b"")
    if LIMIT in accumulate(1 if bracket == ord("[") else -1 for bracket in brackets):
        raise ValueError(f"nested {LIMIT} deep or more")


def encode(answer: Any) -> bytes:
    """Encodes the result of `apply` or `query`. Bytes and strings are returned without JSON quoting."""
    if type(answer) is bytes:
        return answer
    if type(answer) is str:
        return answer.encode("utf-8", "backslashreplace")
    # The JSON encoder takes ten times as long for None and for integers.
    if answer is None:
        return b"null"
    try:
        if type(answer) is int:
            return b"%d" % answer
        text = dumps(answer)
    except (TypeError, ValueError):
        text = unusual(answer)
    return (json.loads(text) if text[0] == '"' else text).encode("utf-8", "backslashreplace")


def to_json(value: Any) -> bytes:
    """Encodes the result of a method or the data of an event as JSON. Unlike `encode`, this quotes strings."""
    try:
        if type(value) is int:
            return b"%d" % value
        text = encode_basestring(value) if type(value) is str else "null" if value is None else dumps(value)
    except (TypeError, ValueError):
        text = unusual(value)
    return text.encode("utf-8", "backslashreplace")


def result_json(value: Any) -> bytes:
    """Encodes a result as JSON. If the command is a message, another machine receives the result."""
    running.writing = "result"
    try:
        return to_json(value)
    finally:
        running.writing = ""


def bare_message(arguments: Any) -> Any:
    """Converts the arguments of a message to untagged JSON values."""
    running.writing = "message"
    try:
        return bare(arguments)
    finally:
        running.writing = ""


def unusual(answer: Any) -> str:
    """Encodes a value with a key, a float or a very long integer that the standard encoder rejects."""
    with unlimited("the answer", frames=None):
        return strict(bare(answer))


def unknown_to_the_encoder(value: Any) -> Any:
    return in_order(value) if isinstance(value, (set, frozenset)) else bare(value)


dumps = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=unknown_to_the_encoder
).encode


def bare(value: Any) -> Any:
    """Converts a value to untagged JSON values, according to its runtime class."""
    cls = type(value)
    if cls in SCALARS:
        return lenient(value) if cls is float and not isfinite(value) else value
    if isinstance(value, dict):
        return {
            key if type(key) is str else spelled(key): item if type(item) is str else bare(item)
            for key, item in value.items()
        }
    if isinstance(value, (list, tuple, deque, set, frozenset)):
        items = [item if type(item) is str else bare(item) for item in value]
        return in_order(items) if isinstance(value, (set, frozenset)) else items
    form = catalog.of_class(cls)
    if isinstance(form, Record):
        names: Any = form.names
        if not has_fields(cls):
            names = [name for name in attributes_of(value, form.slots) if not name.startswith("_")]
        return {name: bare(item) for name in names if (item := getattr(value, name, form)) is not form}
    if isinstance(form, Spelled):
        return form.spell(value)
    if isinstance(form, Member):
        return form.bare(value)
    if isinstance(form, (Converted, Derived)):
        return bare(form.hook.save(value) if isinstance(form, Converted) else form.plain(value))
    if isinstance(value, str):
        return str(value)
    raise Unfit(f"a {cls.__name__} cannot be part of an answer")


def spelled(key: Any) -> str:
    json = bare(key)
    if type(key) is timedelta and (running.writing == "message" or running.writing == "result" and is_message()):
        # Add a decimal point, because the Go SDK would read an integer key as nanoseconds.
        json += "" if "." in json else ".0"
    elif type(key) is timedelta and running.writing == "timer" and "." not in json and resembles_nanoseconds(int(json)):
        # The point distinguishes the key from that of a timer which a Go plugin has set.
        json += ".0"
    return json if type(json) is str else strict(json)
