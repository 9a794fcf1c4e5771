"""Compares timers as a node does: by the values of their arguments, with the types that the schema declares."""

from collections.abc import Iterable
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from typing import Any

from ..messages import dumps
from ..schema import WORDS, Json, Types, defaults_of
from ..signatures import Method, canonical
from ..text import parse
from ..times import EPOCH, TIMES

KINDS: dict[type, str] = {str: "string", list: "array", dict: "object"}
MAX_CACHED_KEYS = 1 << 16


def equal_timers(method: Method, command: bytes, pending: Iterable[bytes]) -> list[bytes]:
    if len(method.required) == len(method.parameters) and all(form in WORDS for form in method.parameters.values()):
        return []
    key, prefix = timer_key(method, command), f"{method.name} ".encode()
    return [other for other in pending if other.startswith(prefix) and timer_key(method, other) == key]


@lru_cache(maxsize=MAX_CACHED_KEYS)
def timer_key(method: Method, command: bytes) -> object:
    """Returns a value that is equal for two commands of the method if they name the same timer."""
    properties = {name: Types(None).of(form) for name, form in method.parameters.items()}
    defaults = parse(dumps(canonical(defaults_of(method))))
    return comparable({"properties": properties}, defaults | parse(command.partition(b" ")[2].decode() or "{}"))


def comparable(shape: Json, json: Any) -> object:
    if type(json) not in KINDS:
        return repr(json)
    fitting = alternatives(shape, json)
    shape = fitting[0] if len(fitting) == 1 else {}
    if type(json) is dict:
        keys, fields = shape.get("propertyNames", {}), shape.get("properties", {})
        others = shape.get("additionalProperties", {})
        members = ((comparable(keys, name), comparable(fields.get(name, others), item)) for name, item in json.items())
        return dict, frozenset(members)
    if type(json) is list:
        parts: dict[int, Json] = dict(enumerate(shape.get("prefixItems", [])))
        usual: Json = shape.get("items", {})
        items = (comparable(parts.get(index, usual), item) for index, item in enumerate(json))
        return frozenset(items) if shape.get("x-set") else tuple(items)
    # A timer of an earlier version may not fit the type, and a time without a zone is no instant.
    with suppress(ValueError, ArithmeticError, TypeError):
        if shape.get("format") == "date-time":
            return TIMES.take(json) - EPOCH
        if shape.get("format") == "decimal" and Decimal(json).is_finite():
            return Decimal(json)
    return repr(json)


def alternatives(shape: Json, json: Any) -> list[Json]:
    """Returns the members of a union that a string, list or object can belong to."""
    if "anyOf" in shape:
        return [each for option in shape["anyOf"] for each in alternatives(option, json)]
    fits = shape.get("type") in (None, KINDS[type(json)]) and allows(shape, json)
    if type(json) is dict:
        fields = shape.get("properties", {})
        fits &= all(name in json for name in shape.get("required", []))
        fits &= all(allows(fields.get(name, {}), item) for name, item in json.items())
    return [shape] if fits else []


def allows(shape: Json, json: Any) -> bool:
    return type(json) is not str or json in shape.get("enum", [json])
