"""Lists the contents of the project's variables, to detect that a restore has copied a part of the state into them."""

from array import array
from collections import ChainMap, UserDict, UserList, deque
from collections.abc import Iterable
from enum import EnumType
from functools import partial
from gc import get_referents
from types import (
    BuiltinMethodType,
    FunctionType,
    MethodType,
    ModuleType,
    SimpleNamespace,
)
from typing import Any

from ..layouts import attributes_of, slots_of
from ..names import is_own, own_modules

# Variables with more values than this count as changed.
MAX_VALUES = 200_000
SCALARS = frozenset([str, bytes, int, float, bool])


def contents_of(value: Any, machine: object) -> Iterable[Any]:
    if isinstance(value, dict):
        return [part for pair in dict.items(value) if pair[1] is not None and pair[1] is not machine for part in pair]
    if isinstance(value, (list, tuple, set, frozenset, deque)):
        return value
    if isinstance(value, (array, bytearray)):
        return [bytes(value)]
    if isinstance(value, (UserDict, UserList, ChainMap)):
        return vars(value).values()
    if isinstance(value, (MethodType, BuiltinMethodType)):
        return [value.__self__]
    if isinstance(value, (staticmethod, classmethod)):
        return [value.__func__]
    if isinstance(value, partial):
        return [value.func, value.args, value.keywords]
    if type(value) is FunctionType and is_own(value.__module__ or ""):
        return [*get_referents(*value.__closure__ or ()), value.__defaults__, value.__kwdefaults__, vars(value)]
    return ()


def members_of(value: Any) -> Iterable[Any]:
    if isinstance(value, (ModuleType, type)):
        if not is_own(value.__name__ if isinstance(value, ModuleType) else value.__module__):
            return ()
        # Python keeps its own caches in an enum, and under names such as `__warningregistry__`.
        members = {} if isinstance(value, EnumType) else vars(value)
        return [item for name, item in members.items() if not name.startswith("__")]
    if type(value) is SimpleNamespace or is_own(type(value).__module__):
        return attributes_of(value, slots_of(type(value))).values()
    return ()


def variables(machine: object = None) -> list[object]:
    """Omits `None` and the machine, because reads through a reference to the machine are tracked."""
    values: list[object] = [*own_modules()]
    seen: set[int] = set()
    for value in values:
        if len(values) > MAX_VALUES:
            break
        if type(value) not in SCALARS and id(value) not in seen:
            seen.add(id(value))
            parts = [*contents_of(value, machine), *members_of(value)]
            values += [part for part in parts if part is not None and part is not machine]
    return values


def differ(before: object, after: object) -> bool:
    # Each listing copies the contents of a buffer. Other objects may have a costly or lenient `__eq__`.
    return before != after if type(before) is type(after) is bytes else before is not after


def have_changed(before: list[object], machine: object) -> bool:
    after = variables(machine)
    return len(after) != len(before) or len(after) > MAX_VALUES or any(map(differ, before, after))
