"""Replaces the standard functions that would silently give wrong results in a plugin."""

import locale
import os
import re
import time
from random import SystemRandom
from typing import Any

LOCALES = frozenset(["C", "POSIX", "C.UTF-8"])
ZONES = frozenset(["", "UTC", "UTC0", "Etc/UTC", "GMT", "GMT0"])

set_locale: Any = vars(locale)["_setlocale"]
set_variable = os.putenv
format_time = time.strftime

DIRECTIVE = re.compile(r"%[-_0+^#]?\d*[EO]?.?")
# The portable spellings of GNU directives.
HOURS = {"%k": "%_H", "%l": "%_I", "%-k": "%-H", "%-l": "%-I"}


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


def strftime(pattern: str, /, *moment: Any) -> str:
    """Formats a time as on Linux. The C library of a plugin returns no text at all if it lacks one directive."""

    def expand(match: re.Match[str]) -> str:
        directive = match[0]
        if directive == "%P":
            return format_time("%p", *moment).lower()
        if directive.startswith("%^"):
            return strftime(f"%{directive[2:]}", *moment).upper()
        text = format_time(HOURS.get(directive, directive), *moment)
        # The zone may be unknown. Any other empty result means an unknown directive, which Linux copies.
        return text if text or directive[-1] in "zZ" else directive

    text = format_time(pattern, *moment)
    # Python formats each run of ASCII characters separately, so other patterns can lose only a part of their text.
    return text if text and pattern.isascii() else DIRECTIVE.sub(expand, pattern)


def refuse_what_is_ignored() -> None:
    vars(locale)["_setlocale"] = only_plain_locales
    os.putenv = only_utc
