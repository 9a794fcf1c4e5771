"""Patches Python's clocks to show the machine's time during a call.

During a call, setting a random seed, a time zone or a locale is rejected, as it is in a plugin.
"""

import gc
import locale
import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from ctypes import py_object, pythonapi
from datetime import UTC, date, datetime, tzinfo
from functools import partial
from threading import get_ident
from types import BuiltinFunctionType, MethodType
from typing import Any

from .. import names
from ..catalog import catalog
from ..options import HostRandom, only_plain_locales, only_utc
from .timers import SECOND

Set = Callable[[Any], None]


class Clock:
    def __init__(self) -> None:
        self.time = 0
        self.thread = get_ident()

        def now(cls: type[datetime], tz: tzinfo | None = None) -> datetime:
            seconds, nanoseconds = divmod(functions["time_ns"](), SECOND)
            return cls.fromtimestamp(seconds, tz).replace(microsecond=nanoseconds // 1000)

        gmtime, localtime, strftime, asctime = time.gmtime, time.localtime, time.strftime, time.asctime
        functions: dict[str, Callable[..., Any]] = {
            **dict.fromkeys(["time", "monotonic", "perf_counter"], lambda: self.time / SECOND),
            **dict.fromkeys(["time_ns", "monotonic_ns", "perf_counter_ns"], lambda: self.time),
            "gmtime": lambda at=None: gmtime(self.time // SECOND if at is None else at),
            "localtime": lambda at=None: localtime(self.time // SECOND if at is None else at),
            "strftime": lambda pattern, at=None: strftime(pattern, at or time.localtime()),
            "asctime": lambda at=None: asctime(at or time.localtime()),
            "ctime": lambda at=None: asctime(time.localtime(at)),
        }
        functions = {name: partial(self.read, getattr(time, name), function) for name, function in functions.items()}
        methods: dict[tuple[type, str], Callable[..., Any]] = {
            (datetime, "now"): now,
            (datetime, "utcnow"): lambda cls: now(cls, UTC).replace(tzinfo=None),
            (date, "today"): lambda cls: cls.fromtimestamp(functions["time"]()),
        }
        # The getter, the setter and the replacement for each patched location.
        self.places: list[tuple[Callable[[], Any], Set, Any]] = []
        for name, function in functions.items():
            self.add(vars(time), name, function)
        for (cls, name), method in methods.items():
            self.places.append((partial(vars(cls).get, name), partial(set_method, cls, name), classmethod(method)))
        stand_ins = {getattr(time, name): function for name, function in functions.items()}
        stand_ins |= {getattr(cls, name): partial(method, cls) for (cls, name), method in methods.items()}
        strict = (
            (random, "seed", HostRandom().seed),
            (os, "putenv", only_utc),
            (locale, "_setlocale", only_plain_locales),
        )
        for module, name, refusing in strict:
            real = getattr(module, name)
            stand_ins[real] = partial(self.read, real, refusing)
            self.add(vars(module), name, stand_ins[real])
        self.add_aliases(stand_ins)

    def read(self, real: Callable[..., Any], stand_in: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        """Other threads keep the real clocks: a jump would end the timeouts of a web server that the test runs."""
        return (stand_in if get_ident() == self.thread else real)(*arguments, **named)

    def add(self, table: dict[str, Any], name: str, stand_in: Any) -> None:
        self.places.append((partial(table.get, name), partial(table.__setitem__, name), stand_in))

    def add_aliases(self, stand_ins: dict[Any, Any]) -> None:
        """Patches the references to real clocks from `from time import time` and `default_factory=datetime.now`."""

        def is_clock(value: object) -> bool:
            return type(value) in (BuiltinFunctionType, MethodType) and value in stand_ins

        makers = [vars(cls).get("__init__") for classes in names.classes.values() for cls in classes]
        makers += [first for form in catalog.forms.values() for first in getattr(form, "firsts", {}).values()]
        tables = [vars(module) for module in names.own_modules()] + [
            getattr(each, "__globals__", {}) for each in makers
        ]
        for table in {id(table): table for table in tables}.values():
            for name in [name for name, value in table.items() if is_clock(value)]:
                self.add(table, name, stand_ins[table[name]])
        for cell in [cell for each in makers for cell in getattr(each, "__closure__", None) or ()]:
            if any(map(is_clock, gc.get_referents(cell))):
                access = partial(getattr, cell, "cell_contents"), partial(setattr, cell, "cell_contents")
                self.places.append((*access, stand_ins[cell.cell_contents]))

    @contextmanager
    def stopped_at(self, nanoseconds: int) -> Iterator[None]:
        self.time, self.thread = nanoseconds, get_ident()
        with ExitStack() as stack:
            # A plugin's local time is UTC.
            if hasattr(time, "tzset") and (time.timezone or time.daylight):
                stack.callback(set_zone, os.environ.get("TZ"))
                set_zone("UTC0")
            for get, put, stand_in in self.places:
                stack.callback(put, get())
                put(stand_in)
            yield


def set_method(cls: type, name: str, method: Any) -> None:
    """Patches a method of a built-in class. Substituting a subclass would change how values are saved."""
    gc.get_referents(vars(cls))[0][name] = method
    pythonapi.PyType_Modified(py_object(cls))


def set_zone(zone: str | None) -> None:
    if zone is None:
        del os.environ["TZ"]
    else:
        os.environ["TZ"] = zone
    time.tzset()
