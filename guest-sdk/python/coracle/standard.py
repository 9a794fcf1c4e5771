"""The `save` and `load` functions for standard library types that other languages lack."""

import sys
from datetime import time, timedelta, timezone
from functools import partial
from types import MethodType
from typing import Any

from .base import Unfit
from .classes import Hook
from .times import key_of, refuse_if_too_fine, zone_named


def save_time(value: time) -> Any:
    text = value.isoformat()
    back = time.fromisoformat(text)
    says_all = (back.tzinfo, back.tzname(), back.fold) == (value.tzinfo, value.tzname(), value.fold)
    return text if says_all else [value.replace(tzinfo=None).isoformat(), value.tzinfo, value.fold]


def load_time(saved: Any) -> time:
    if type(saved) is not str:
        return load_time(saved[0]).replace(tzinfo=saved[1], fold=saved[2])
    refuse_if_too_fine(saved)
    return time.fromisoformat(saved)


def save_zone(zone: Any) -> str:
    key = key_of(zone)
    if key is None:
        raise Unfit(f"cannot save {zone!r}: the time zone has no key, such as 'Europe/Paris'")
    return key


def save_method(method: MethodType) -> tuple[Any, str]:
    if getattr(method.__self__, method.__name__, None) != method:
        raise Unfit(f"a restore could not find the method {method.__name__} by its name")
    return method.__self__, method.__name__


HOOKS: dict[type, Hook] = {
    time: Hook(save_time, load_time),
    timezone: Hook(
        lambda zone: zone.__getinitargs__(), lambda saved: timezone(*saved), tuple[timedelta] | tuple[timedelta, str]
    ),
    bytearray: Hook(bytes, bytearray, bytes),
    complex: Hook(lambda number: (number.real, number.imag), lambda saved: complex(*saved), tuple[float, float]),
    range: Hook(lambda steps: (steps.start, steps.stop, steps.step), lambda saved: range(*saved), tuple[int, int, int]),
}
# These values can be saved, but cannot be declared types, because an argument must not select code to run.
CALLABLES: dict[type, Hook] = {
    partial: Hook(
        lambda call: (call.func, call.args, dict(call.keywords)), lambda saved: partial(saved[0], *saved[1], **saved[2])
    ),
    MethodType: Hook(save_method, lambda saved: getattr(*saved)),
}


def standard_hooks() -> dict[type, Hook]:
    module = sys.modules.get("zoneinfo")
    return HOOKS | {module.ZoneInfo: Hook(save_zone, zone_named, str)} if module else HOOKS


def narrow_class(name: str) -> type | None:
    found = next((cls for cls in standard_hooks() | CALLABLES if cls.__name__ == name), None)
    if found is None and name == "ZoneInfo":
        raise Unfit("cannot restore a time zone: add `import zoneinfo` at the top of a module, and rebuild")
    return found
