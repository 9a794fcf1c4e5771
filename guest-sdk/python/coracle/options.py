"""Rejects the settings that a plugin cannot honour. Python would otherwise accept them and give wrong results."""

import locale
import os
from random import SystemRandom
from typing import Any

LOCALES = frozenset(["C", "POSIX", "C.UTF-8"])
ZONES = frozenset(["", "UTC", "UTC0", "Etc/UTC", "GMT", "GMT0"])

set_locale: Any = vars(locale)["_setlocale"]
set_variable = os.putenv


class HostRandom(SystemRandom):
    """The generator behind the functions of `random`."""

    def seed(self, a: Any = None, version: int = 2) -> None:
        if a is not None:
            raise ValueError(
                f"random.seed({a!r}) would be ignored, since the host gives all replicas the same numbers: "
                f"remove it, or draw a sequence of your own from random.Random({a!r})"
            )


def only_plain_locales(category: int, name: str | None = None) -> str:
    """Sets the locale, rejecting all but the C locale. The C library accepts any name, but has no locale data."""
    before = set_locale(category)
    after: str = set_locale(category, name)
    if not LOCALES.issuperset(after.split(";")):
        set_locale(category, before)
        raise locale.Error(
            f"a plugin lacks the locale {name or after!r}: it has only 'C', so leave formatting to its clients"
        )
    return after


def only_utc(name: Any, value: Any) -> None:
    if os.fsdecode(name) == "TZ" and os.fsdecode(value) not in ZONES:
        raise ValueError(
            f"TZ={os.fsdecode(value)} would be ignored, since a plugin's local time is UTC: use `zoneinfo`"
        )
    set_variable(name, value)


def refuse_what_is_ignored() -> None:
    vars(locale)["_setlocale"] = only_plain_locales
    os.putenv = only_utc
