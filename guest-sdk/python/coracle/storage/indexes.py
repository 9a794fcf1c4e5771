"""Encodes the entries of an index, and the bounds of index scans."""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, time
from decimal import Decimal
from itertools import islice
from reprlib import repr as short
from types import NoneType
from typing import Any
from uuid import UUID

from ..base import Form
from ..messages import bare
from ..plugin import TableRefused
from ..scalars import bytes_of
from ..schema import WORDS_OF_VALUES, Json
from . import keys
from .key_types import KeyType, instant_text, time_of_day_text
from .row_types import type_of
from .store import MAX_KEY_BYTES, Span, Store, scanned

# A row's values for all indexed fields of its table.
Indexed = tuple[Any, ...]
TIME_TEXTS: dict[Any, Callable[[Any], str]] = {datetime: instant_text, time: time_of_day_text}
BINARY_CLASSES = [{bytes}, {bytearray}, {bytes, bytearray}]
# The texts that sort correctly among dates: a date with any suffix, or the start of a date, as in "2026-01~".
DATE_BOUND = re.compile(r"\d{4}-\d\d-\d\d.*|(\d{0,4}|\d{4}-\d{0,2}|\d{4}-\d\d-\d?)[z-\U0010ffff]*", re.ASCII)


@dataclass(eq=False)
class Index:
    key_type: KeyType
    fields: tuple[str, ...]
    is_unique: bool
    # The positions of the fields in an `Indexed`, and their types.
    places: list[int]
    forms: list[Form]

    def __post_init__(self) -> None:
        self.name = ",".join(self.fields)
        self.title = f"{self.key_type.table}.{self.name}"
        self.table = self.title.encode()
        self.time_classes = [*map(time_class, self.forms)]
        self.words = [set() if time_class(form) else words_of(type_of(form)) for form in self.forms]
        self.holds_uuid = [classes_of(form) == {UUID} for form in self.forms]
        self.holds_bytes = [classes_of(form) in BINARY_CLASSES for form in self.forms]
        # Python treats 1, 1.0 and True as equal, so a field's numbers are all indexed as one class.
        self.number_classes = [int if "integer" in each else bool if "boolean" in each else None for each in self.words]
        # The classes whose values are indexed as they are.
        self.plain = [form.same & {str, NoneType, cls} for form, cls in zip(self.forms, self.number_classes)]
        # The host rebuilds an index whose encoding changes. "python" had numbers as given, and bytes in base64.
        self.encoding = "python-2" if any(self.number_classes) or any(self.holds_bytes) else "python"
        if any(is_binary and bytearray in classes_of(form) for form, is_binary in zip(self.forms, self.holds_bytes)):
            # "python-2" had a `bytearray` in base64.
            self.encoding = "python-3"

    def parts(self, indexed: Indexed) -> list[Any]:
        return [
            value if type(value := indexed[place]) in self.plain[at] else self.part(at, value)
            for at, place in enumerate(self.places)
        ]

    def part(self, at: int, value: Any) -> Any:
        if self.time_classes[at]:
            return self.time_part(at, value)
        part = bare(value)
        if (cls := self.number_classes[at]) and type(part) is not cls:
            number = value if isinstance(value, Decimal) and value.is_finite() else part
            if isinstance(number, (int, float, Decimal)) and keys.LEAST <= number <= keys.MOST:
                return cls(number) if cls(number) == number else part
        elif self.holds_bytes[at] and type(part) is str:
            with suppress(ValueError):
                return bytes_of(part)
        return part

    def time_part(self, at: int, value: Any) -> str | None:
        cls = self.time_classes[at]
        if isinstance(value, str):
            with suppress(ValueError):
                value = cls.fromisoformat(value)
        if value is not None and not isinstance(value, cls):
            raise self.mismatch(at, value, cls.__name__)
        return None if value is None else TIME_TEXTS[cls](value)

    def mismatch(self, at: int, value: Any, wanted: str) -> TypeError:
        return TypeError(
            f"the index {self.title} does not accept {short(value)} for {self.fields[at]}: expected {wanted}"
        )

    def simple_part(self, value: Any) -> bytes | None:
        """Encodes a value of the first field, unless the value needs a conversion or a check."""
        return keys.encode_simple(value) if type(value) in self.forms[0].same else None

    def entry(self, indexed: Indexed, key: bytes) -> bytes:
        simple = len(self.places) == 1 and self.simple_part(indexed[self.places[0]])
        if simple and len(simple) + len(key) <= MAX_KEY_BYTES:
            return simple + key
        return keys.storable(self.title, self.parts(indexed), key)

    def entry_if_any(self, indexed: Indexed | None, key: bytes) -> bytes | None:
        """Returns a row's entry, or None if its values cannot be indexed, which the command may still correct."""
        try:
            return None if indexed is None else self.entry(indexed, key)
        except (TableRefused, TypeError):
            return None

    def claim(self, indexed: Indexed) -> Span | None:
        """Returns the range of entries that must contain only this row, or None if uniqueness does not apply."""
        return self.claim_of_parts(self.parts(indexed)) if self.is_unique else None

    def claim_of_parts(self, parts: list[Any]) -> Span | None:
        if not self.is_unique or None in parts:
            return None
        prefix = keys.encode(parts)
        return Span(prefix, prefix + keys.ABOVE)

    def has_duplicate(self, store: Store, claim: Span) -> bool:
        return any(islice(scanned(store, self.table, claim, 2), 1, 2))

    def duplicate(self, claim: Span) -> TableRefused:
        parts, _ = keys.decode(claim.start, len(self.fields))
        return TableRefused(f"{self.title} is unique, and two rows have {', '.join(map(short, parts))}")

    def sought(self, at: int, value: Any) -> Any:
        """Converts a search value for one field. Rejects other types, which would silently match the wrong rows."""
        if self.time_classes[at]:
            return self.time_part(at, value)
        if self.holds_uuid[at] and isinstance(value, str):
            with suppress(ValueError):
                value = UUID(value)
        part, words = bare(value), self.words[at]
        word = WORDS_OF_VALUES.get(type(part))
        # Reject a `datetime` for a date field: its text sorts after that of its date, even at midnight.
        if part is None or word in words or word == "string" and "date" in words and part[10:11] != "T":
            return self.part(at, part) if word == "boolean" or self.holds_bytes[at] else part
        raise self.mismatch(at, value, " or ".join(sorted(words)))

    def check_bound(self, at: int, value: Any) -> None:
        if isinstance(value, str) and self.words[at] - {"null"} == {"date"} and not DATE_BOUND.fullmatch(value):
            raise self.mismatch(at, value, "a date, or a string such as '2026-01-31'")

    def span(self, values: tuple[Any, ...], start: Any, end: Any, after: Any, reverse: bool) -> Span:
        count = len(self.fields)
        if len(values) > count:
            raise TypeError(
                f"the index {self.title} does not accept the values {short(values)}: expected at most {count}"
            )
        simple = len(values) == 1 and self.simple_part(values[0])
        prefix = simple or keys.encode(map(self.sought, range(count), values))

        def bound(given: Any) -> bytes:
            if len(values) == count and type(given) is self.key_type.plain:
                return prefix + self.key_type.encode(given)
            parts = (*values, *(part for each in keys.parts_of(given) for part in keys.parts_of(each)))
            for at in range(len(values), min(count, len(parts))):
                self.check_bound(at, parts[at])
            return keys.encode([*map(self.sought, range(count), parts), *self.key_type.stored(parts[count:])])

        return keys.span(prefix, [None if each is None else bound(each) for each in (start, end, after)], reverse)


def classes_of(form: Form) -> set[type]:
    """Returns the classes that a field can hold, apart from None."""
    return {cls for option in getattr(form, "options", [form]) for cls in option.classes or [object]} - {NoneType}


def time_class(form: Form) -> Any:
    """Returns `datetime` or `time` if a field holds only that class, and otherwise None."""
    return next((cls for cls in TIME_TEXTS if classes_of(form) == {cls}), None)


def words_of(kind: Json) -> set[str]:
    """Returns the JSON type names of an indexed field, with `date` as a separate type."""
    if "anyOf" in kind:
        return {word for each in kind["anyOf"] for word in words_of(each)}
    if "enum" in kind:
        return {WORDS_OF_VALUES[type(value)] for value in kind["enum"]}
    return {"date" if kind.get("format") == "date" else kind["type"]}
