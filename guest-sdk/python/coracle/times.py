"""The forms (codecs) of `date`, `datetime` and `timedelta`."""

import re
import sys
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from functools import lru_cache
from reprlib import repr as short
from typing import Any

from .base import NUMBERS, Mismatch, Unfit, UnknownUnit
from .host import is_message, running
from .scalars import Spelled
from .walks import Reader, Writer

TIME = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][^\[]+)(?:\[!?([^\]]+)\])?")
# The lengths of a time in UTC as this SDK writes it, without and with microseconds.
UTC_LENGTHS = 25, 32
TOO_FINE = re.compile(r"[.,][0-9]{6}0*[1-9]")
SECONDS = re.compile(r"(-?)([0-9]+)(?:\.([0-9]+))?")
BEYOND_MICROSECONDS = re.compile(r"(?<=[.,][0-9]{6})[0-9]+")
# Go writes a duration as a number of nanoseconds, and marks it with a tab (docs/reference/contract-messages.md).
NANOSECONDS = re.compile(rb'(?<![0-9])(-?[0-9]+)"?\t')
# A number of this size is either a second in nanoseconds, or more than 31 years in seconds.
MIN_AMBIGUOUS = 10**9
NANOSECONDS_PER_MILLISECOND = 10**6
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MICROSECOND = timedelta(microseconds=1)
# A `timedelta` in seconds has up to 14 digits before the decimal point, and 6 after it.
MAX_EXPONENT = 20


def refuse_if_too_fine(text: str) -> None:
    if TOO_FINE.search(text):
        raise Unfit(f"{short(text)} is finer than the microseconds that Python holds")


def truncated(json: Any) -> Any:
    """Drops the digits that Python cannot hold. Only arguments lose them: a saved state is refused instead."""
    return BEYOND_MICROSECONDS.sub("", json) if type(json) is str else json


def from_rust(json: Any, suffix: str, origin: Any) -> Any:
    """Adds serde's form of a `Duration` or a `SystemTime` to the origin. Returns None for any other object."""
    seconds, nanos = json.get(f"secs{suffix}"), json.get(f"nanos{suffix}")
    if len(json) != 2 or type(seconds) is not int or type(nanos) is not int:
        return None
    try:
        return origin + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        return None


@lru_cache(maxsize=1)
def nanosecond_counts(arguments: bytes) -> frozenset[bytes]:
    return frozenset(NANOSECONDS.findall(arguments))


def resembles_nanoseconds(number: int) -> bool:
    """True for the usual lengths of a Go duration, which are implausible as a number of seconds."""
    return abs(number) >= MIN_AMBIGUOUS or number != 0 and number % NANOSECONDS_PER_MILLISECOND == 0


def key_of(zone: tzinfo | None) -> str | None:
    """Returns the key of a `ZoneInfo`, or None. Avoids importing `zoneinfo`, which is large."""
    module = sys.modules.get("zoneinfo")
    return getattr(zone, "key", None) if module and type(zone) is module.ZoneInfo else None


def zone_named(key: str) -> tzinfo:
    try:
        zone: tzinfo = sys.modules["zoneinfo"].ZoneInfo(key)
    except (LookupError, OSError, ValueError, ImportError):
        raise Unfit(
            f"this build lacks the zone {short(key)}: import `zoneinfo`, with Python's `tzdata` in .venv"
        ) from None
    return zone


def spell_time(time: datetime) -> str:
    key = None if time.tzinfo is UTC else key_of(time.tzinfo)
    return f"{time.isoformat()}[{key}]" if key else time.isoformat()


def parse_time(text: str) -> datetime:
    if len(text) in UTC_LENGTHS and text[4:17:3] == "--T::" and text.endswith("+00:00"):
        return datetime.fromisoformat(text)
    parts = TIME.fullmatch(text)
    if not parts:
        raise ValueError(text)
    refuse_if_too_fine(parts[1])
    time = datetime.fromisoformat(parts[1].upper())
    if not parts[2]:
        return time
    zone = zone_named(parts[2])
    for fold in 0, 1:
        local = time.replace(tzinfo=zone, fold=fold)
        if time.utcoffset() in (None, local.utcoffset()):
            return local
    # The rules of the zone may have changed since the time was written. Indexes and timers depend on the instant.
    return time.astimezone(zone)


def check_offset(text: str, time: datetime) -> None:
    """Rejects an argument whose offset contradicts its zone. `Z` states only the instant, and fits every zone."""
    written = text.partition("[")[0].upper()
    offset = datetime.fromisoformat(written).utcoffset()
    if not written.endswith("Z") and offset not in (None, time.utcoffset()):
        raise Unfit(f"{text} has an offset that its zone does not have at that time")


def text_says_all(time: datetime) -> bool:
    zone = time.tzinfo
    if zone is UTC:
        return not time.fold
    if key_of(zone):
        return not time.fold or time.utcoffset() != time.replace(fold=0).utcoffset()
    return not time.fold and (
        zone is None or type(zone) is timezone and zone.tzname(None) == str(timezone(zone.utcoffset(None)))
    )


class Times(Spelled):
    """The form of `datetime`. A value that RFC 3339 cannot represent is saved as its local time, zone and fold."""

    def __init__(self) -> None:
        super().__init__(datetime, "time", spell_time, parse_time)

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) is not datetime or text_says_all(value):
            return super().write(value, out, depth)
        parts = [value.replace(tzinfo=None).isoformat(), out.any.write(value.tzinfo, out, depth + 3), value.fold]
        return out.tag("as", ["datetime", parts])

    def take(self, json: Any) -> Any:
        time = from_rust(json, "_since_epoch", EPOCH) if type(json) is dict else None
        time = time or super().take(truncated(json))
        # A timer or a message may come from a plugin with other rules for the zone.
        if type(json) is str and json.endswith("]") and not (running.due or is_message()):
            check_offset(json, time)
        return time

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        if name != "datetime":
            return self.read(json, source)
        try:
            local, zone, fold = json
            return parse_time(local).replace(tzinfo=source.whole(source.any, zone), fold=fold)
        except TypeError:
            raise Mismatch(json, self) from None


def spell_duration(duration: timedelta) -> str:
    seconds, rest = divmod(abs(duration // MICROSECOND), 1_000_000)
    return f"{'-' if duration.days < 0 else ''}{seconds}.{rest:06}".rstrip("0").rstrip(".")


def parse_duration(text: str) -> timedelta:
    parts = SECONDS.fullmatch(text)
    if not parts:
        raise ValueError(text)
    refuse_if_too_fine(text)
    sign, seconds, rest = parts.groups("")
    return timedelta(microseconds=int(sign + seconds + rest.ljust(6, "0")[:6]))


class Durations(Spelled):
    """The form of `timedelta`. An argument can also be a number of seconds."""

    def __init__(self) -> None:
        super().__init__(timedelta, "duration", spell_duration, parse_duration)
        self.shapes |= NUMBERS

    def take(self, json: Any) -> Any:
        if type(json) is dict and (duration := from_rust(json, "", timedelta())) is not None:
            return duration
        if type(json) not in NUMBERS:
            return super().take(truncated(json))
        is_from_go = type(json) is int and b"%d" % json in nanosecond_counts(running.arguments)
        is_doubtful = type(json) is int and not is_from_go and resembles_nanoseconds(json)
        if is_doubtful and running.writing != "timer" and (running.due or is_message()):
            remedy = f'declare an int, or pass seconds as "{json}.0"'
            raise UnknownUnit(f"{json} may be the nanoseconds of a Go machine: {remedy}")
        seconds = Decimal(f"{json}e-9" if is_from_go else str(json))
        if abs(seconds.adjusted()) > MAX_EXPONENT:
            raise Mismatch(json, self)
        return self.parsed(truncated(f"{seconds:f}"))


TIMES = Times()
DATES = Spelled(date, "date", date.isoformat, date.fromisoformat)
DURATIONS = Durations()
