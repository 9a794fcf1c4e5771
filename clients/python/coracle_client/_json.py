"""Encodes Python values in the JSON formats that the SDKs read, and decodes JSON without losing precision."""

import base64
import dataclasses
import json
import math
from collections import deque
from collections.abc import Mapping, ValuesView
from collections.abc import Set as AbstractSet
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

# A float preserves any decimal number with this many digits.
SAFE_DIGITS = 15

_encode = json.JSONEncoder(ensure_ascii=False, check_circular=False, allow_nan=False, separators=(",", ":")).encode


def to_json(value: object) -> bytes:
    """Encodes a value. The bytes must be equal in every process, because nodes compare retries of an idempotency key.
    """
    try:
        text = _encode(value)
    except (TypeError, ValueError):
        text = _encode(_plain(value))
    # A lone surrogate becomes a JSON escape.
    return text.encode(errors="backslashreplace")


def fields_of(value: Any) -> dict[Any, Any] | None:
    """Returns the fields of a dataclass, attrs or pydantic instance, or None for any other value."""
    if isinstance(value, type):
        return None
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "__attrs_attrs__"):
        return {field.name: getattr(value, field.name) for field in value.__attrs_attrs__}
    dumped = value.model_dump() if hasattr(value, "model_dump") else None
    return dumped if isinstance(dumped, dict) else None


def _plain(value: Any) -> Any:
    match value:
        case Enum():
            return _plain(value.value)
        case float() if not math.isfinite(value):
            raise ValueError(f"{value!r} is not a finite number")
        case None | str() | int() | float():
            return value
        case Mapping():
            members = {_key(key): _plain_field(key, item) for key, item in value.items()}
            if len(members) < len(value):
                raise ValueError("two keys of a dictionary are the same in JSON")
            return members
        case list() | tuple() | deque() | range() | ValuesView():
            return [_plain_field(at, item) for at, item in enumerate(value)]
        case AbstractSet():
            return _sorted([_plain(item) for item in value])
        case Decimal() if not value.is_finite():
            raise ValueError(f"{value!r} is not a finite number")
        case Decimal() | UUID():
            return str(value)
        case date() | time():
            return value.isoformat()
        case timedelta():
            return _seconds(value)
        case bytes() | bytearray() | memoryview():
            return base64.b64encode(value).decode()
    if hasattr(type(value), "model_dump"):
        # A `RootModel` may wrap a list or a string.
        return _plain(value.model_dump())
    if (fields := fields_of(value)) is None:
        raise TypeError(f"{type(value).__name__} cannot be encoded as JSON; convert it to a str, list or dict")
    return _plain(fields)


def _plain_field(name: object, value: Any) -> Any:
    try:
        return _plain(value)
    except (TypeError, ValueError) as error:
        raise ValueError(f"{name}: {error}") from None


def _key(key: object) -> str:
    plain = _plain(key)
    return plain if isinstance(plain, str) else _encode(plain)


def _sorted(items: list[Any]) -> list[Any]:
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=_encode)


def _seconds(duration: timedelta) -> str:
    """Formats a duration as a string of seconds, because a Go plugin would read a number as nanoseconds."""
    seconds, rest = divmod(abs(duration // timedelta(microseconds=1)), 1_000_000)
    return f"{'-' if duration.days < 0 else ''}{seconds}.{rest:06}".rstrip("0").rstrip(".")


def _number(text: str) -> float | Decimal:
    """Parses a number as a float, or as a `Decimal` if the text is not a usual representation of a float."""
    near = float(text)
    if (len(text) <= SAFE_DIGITS and "e" not in text and "E" not in text) or repr(near) == text:
        return near
    exact = Decimal(text)
    return near if exact in (Decimal(repr(near)), Decimal(f"{near:.17g}")) else exact


_decode = json.JSONDecoder(parse_float=_number).decode


def from_json(data: bytes) -> Any:
    """Decodes JSON. Raises `ValueError` if the data is invalid."""
    try:
        return _decode(data.decode(errors="surrogatepass"))
    except (RecursionError, ArithmeticError) as error:
        raise ValueError(str(error)) from None
