"""The types that a key can have, and their conversion to the strings, integers, booleans and bytes that are stored."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from enum import Enum
from reprlib import repr as short
from typing import Any
from uuid import UUID

from ..base import Form
from ..classes import Member
from ..messages import bare
from ..plugin import TableRefused
from ..scalars import Choice
from . import keys

PRIMITIVES: dict[type, str] = {str: "string", int: "integer", bool: "boolean", bytes: "bytes"}
SUPPORTED = "str, int, bool, bytes, UUID, date, datetime, time or an enum"


def instant_text(value: datetime) -> str:
    """Formats a time in UTC with nine decimals, which sorts chronologically. A naive time is treated as UTC."""
    try:
        utc = value if value.utcoffset() is None else value.astimezone(UTC).replace(tzinfo=None)
    except OverflowError:
        raise TableRefused(f"{value} cannot be in a key or an index: want the years 1 to 9999 in UTC") from None
    return utc.isoformat(timespec="microseconds") + "000Z"


def datetime_key(value: datetime) -> str:
    """Omits the `Z` of a naive time, so that the key is read back as an equal value."""
    text = instant_text(value)
    return text[:-1] if value.utcoffset() is None else text


def time_of_day_text(value: time) -> str:
    """Formats a time with 0, 3 or 6 decimals, as the Rust SDK does for chrono's `NaiveTime`."""
    if value.tzinfo is not None:
        raise TableRefused(f"{value} cannot be in a key or an index: want a time of day without a time zone")
    return value.isoformat().removesuffix("000")


def unchanged(value: Any) -> Any:
    return value


@dataclass(frozen=True)
class PartType:
    """The type of a key, or of one item of a tuple key."""

    name: str
    # The name of the encoding in the catalog.
    encoding: str
    classes: tuple[type, ...]
    to_stored: Callable[[Any], Any] = unchanged
    from_stored: Callable[[Any], Any] = unchanged

    def accepts(self, value: object) -> bool:
        if type(value) in self.classes:
            return True
        # Subclasses are accepted, except that a bool is not an int here, and a datetime is not a date.
        if isinstance(value, bool) or isinstance(value, datetime) and datetime not in self.classes:
            return False
        return isinstance(value, self.classes)


PART_TYPES = {cls: PartType(cls.__name__, encoding, (cls,)) for cls, encoding in PRIMITIVES.items()} | {
    UUID: PartType("UUID", "string", (UUID,), str, UUID),
    date: PartType("date", "string", (date,), date.isoformat, date.fromisoformat),
    datetime: PartType("datetime", "instant", (datetime,), datetime_key, datetime.fromisoformat),
    time: PartType("time", "string", (time,), time_of_day_text, time.fromisoformat),
}


def part_type(form: Form) -> PartType | None:
    """Returns None for a type that cannot be in a key."""
    if not isinstance(form, (Member, Choice)):
        return next((part for cls, part in PART_TYPES.items() if form.classes == {cls}), None)
    if len(form.shapes) != 1 or (stored := next(iter(form.shapes))) not in PRIMITIVES:
        return None
    # The stored value also works as a key, so that the row of a removed member can still be deleted.
    enums = [cls for cls in form.classes if issubclass(cls, Enum)]
    return PartType(form.name, PRIMITIVES[stored], (*enums, stored), bare, form.take)


class KeyType:
    """Encodes and decodes the keys of one table."""

    def __init__(self, table: str, parts: list[PartType], is_tuple: bool) -> None:
        self.table, self.parts, self.is_tuple = table, parts, is_tuple
        self.name = ", ".join(part.name for part in parts)
        self.classes = tuple(part.classes[0] for part in parts)
        self.is_primitive = all(part.to_stored is unchanged for part in parts)
        # The class of a key that has one part and needs no conversion.
        self.plain = self.classes[0] if self.is_primitive and not is_tuple else None

    def stored(self, values: tuple[Any, ...], whole: bool = False) -> tuple[Any, ...]:
        """Converts a key or its first parts. A value of another type would find nothing, so it raises `TypeError`."""
        if tuple(map(type, values)) != self.classes:
            missing = len(self.parts) - len(values)
            if missing < 0 or whole and missing or not all(map(PartType.accepts, self.parts, values)):
                raise self.mismatch(values)
        return values if self.is_primitive else tuple(part.to_stored(value) for part, value in zip(self.parts, values))

    def mismatch(self, values: tuple[Any, ...]) -> TypeError:
        return TypeError(f"{', '.join(map(short, values))} is not a valid key of {self.table}: expected {self.name}")

    def loaded(self, stored: tuple[Any, ...]) -> tuple[Any, ...] | None:
        """Converts stored parts to their values. Returns None if they are not a valid key of this type."""
        if self.is_primitive:
            return stored
        try:
            values = tuple(part.from_stored(value) for part, value in zip(self.parts, stored))
            return values if self.stored(values) == stored else None
        except (ValueError, TableRefused):
            return None

    def encode(self, key: Any, to_store: bool = False) -> bytes:
        if type(key) is self.plain and (simple := keys.encode_simple(key)):
            return simple
        stored = self.stored(keys.parts_of(key), whole=True)
        if not to_store:
            return keys.encode(stored)
        if self.loaded(stored) is None:
            raise self.mismatch(stored)
        return keys.storable(self.table, stored)

    def decode(self, data: bytes) -> Any:
        values = self.loaded(tuple(keys.decode(data, len(self.parts))[0]))
        if values is None:
            raise ValueError(
                f"{self.table} has the key {self.shown(data)}, which does not fit {self.name}: "
                "give the keys their former type"
            )
        return values if self.is_tuple else values[0]

    def validate(self, data: bytes) -> None:
        """Raises `ValueError` unless a lookup can find this stored key."""
        with suppress(IndexError, TypeError):
            if self.encode(self.decode(data)) == data:
                return
        raise ValueError(f"{self.table} has the key 0x{data.hex()}, which does not fit {self.name}")

    def shown(self, data: bytes) -> str:
        stored, _ = keys.decode(data, len(self.parts))
        return short(tuple(stored) if self.is_tuple else stored[0])

    def bound(self, given: Any) -> bytes | None:
        return None if given is None else keys.encode(self.stored(keys.parts_of(given)))

    def prefix(self, given: Any) -> bytes:
        """Returns the bytes that all keys with this prefix start with."""
        if given is None or self.is_tuple:
            return self.bound(given) or b""
        if not self.is_primitive or self.classes[0] not in (str, bytes):
            raise TypeError(f"the keys of {self.table} are {self.name}, which has no `prefix`: use `start` and `end`")
        return keys.encode(self.stored((given,))).removesuffix(keys.END)
