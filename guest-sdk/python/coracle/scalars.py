"""The forms (codecs) of scalar values."""

import re
from binascii import a2b_base64
from collections.abc import Callable
from decimal import Decimal
from math import isfinite
from reprlib import repr as short
from types import NoneType
from typing import Any
from uuid import UUID

from .base import NUMBERS, TAG, TEXT, Form, Inexact, Mismatch, Unfit
from .text import EXACT, base64, decimal
from .walks import Reader, Writer

NUMBER = re.compile(r"[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?")
NOT_FINITE = "NaN", "Infinity", "-Infinity"


class RawText(str):
    """A string from another language that is not valid UTF-8. It is written back with the same bytes."""


def bytes_of(text: str) -> bytes:
    return a2b_base64(text, strict_mode=True)


def text_of(payload: str) -> str:
    try:
        return bytes_of(payload).decode(errors="surrogatepass")
    except UnicodeDecodeError:
        return RawText(bytes_of(payload).decode(errors="surrogateescape"))


def float_of(number: Decimal) -> float:
    """Returns the nearest float. Raises `Inexact` if that would overflow or change an integer's value."""
    near = float(number)
    if not isfinite(near):
        raise Inexact(f"{near} is not of type float")
    if (
        abs(near) >= EXACT
        and number == number.to_integral_value()
        and number not in (Decimal(near), Decimal(repr(near)))
    ):
        raise Inexact(f"a float cannot hold {number} exactly")
    return near


class Scalar(Form):
    """The form of a native JSON type. It also reads the equivalent tags."""

    def __init__(self, cls: type, **tags: Callable[[Any], Any]) -> None:
        self.name = cls.__name__
        self.classes = self.shapes = self.same = self.taken = frozenset([cls])
        self.parsers = tags
        self.tags = frozenset(tags)

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) in self.same:
            return value
        if type(value) is RawText and str in self.same:
            return out.tag("text", base64(value.encode(errors="surrogateescape")))
        return out.mistyped(self, value, depth)

    def read(self, json: Any, source: Reader) -> Any:
        return json if type(json) in self.same else self.read_other(json, source)

    def read_tag(self, word: str, payload: Any, source: Reader) -> Any:
        try:
            if type(payload) is (NoneType if word == "undefined" else str):
                return self.parsers[word](payload)
        except ValueError:
            pass
        raise Mismatch(payload, self)

    def take(self, json: Any) -> Any:
        if type(json) not in self.taken:
            raise Mismatch(json, self)
        return json


class Float(Scalar):
    """An `int` in a state stays an `int`. An argument becomes a `float`, since most senders write 2.0 as 2."""

    def __init__(self) -> None:
        super().__init__(float, float=float, int=int)
        self.classes = self.same = frozenset([int, float])
        self.shapes = NUMBERS

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is Decimal:
            return float_of(json)
        return float(json) if source.marked and json in NOT_FINITE else super().read(json, source)

    def take(self, json: Any) -> Any:
        if type(json) is int:
            if float(json) != json:
                raise Inexact(f"a float cannot hold {json} exactly")
            return float(json)
        return float_of(json) if type(json) is Decimal else super().take(json)


class Spelled(Form):
    """The form of a type that is encoded as a string, which is tagged in a saved state."""

    shapes = TEXT

    def __init__(self, cls: type, word: str, spell: Callable[[Any], str], parse: Callable[[str], Any]) -> None:
        self.name, self.classes = cls.__name__, frozenset([cls])
        self.word, self.tags = word, frozenset([word])
        self.spell, self.parse = spell, parse
        self.key = TAG + word

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) not in self.classes:
            return out.mistyped(self, value, depth)
        out.tags += 1
        return {self.key: self.spell(value)}

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is dict and len(json) == 1 and source.marked and type(text := json.get(self.key)) is str:
            return self.parsed(text)  # This fast path saves four calls for most values.
        return self.parsed(json) if type(json) is str else self.read_other(json, source)

    def take(self, json: Any) -> Any:
        if type(json) is not str:
            raise Mismatch(json, self)
        return self.parsed(json)

    def parsed(self, text: str) -> Any:
        try:
            return self.parse(text)
        except Unfit:
            raise
        except (ValueError, ArithmeticError):
            raise Mismatch(text, self) from None


class Bytes(Spelled):
    def __init__(self) -> None:
        super().__init__(bytes, "bytes", base64, bytes_of)

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        return base64(value) if type(value) is bytes else out.mistyped(self, value, depth)

    def label(self, json: Any, out: Writer) -> Any:
        return out.tag("bytes", json)

    def take(self, json: Any) -> Any:
        # Rust writes bytes as a list of numbers.
        if type(json) is list and all(type(item) is int and 0 <= item <= 0xFF for item in json):
            return bytes(json)
        return super().take(json)


class Decimals(Spelled):
    """The form of `Decimal`. It also accepts a JSON number, and preserves all digits."""

    shapes = TEXT | NUMBERS

    def __init__(self) -> None:
        super().__init__(Decimal, "decimal", str, Decimal)
        self.tags |= {"int"}

    def read(self, json: Any, source: Reader) -> Any:
        return decimal(str(json)) if type(json) in NUMBERS else super().read(json, source)

    def take(self, json: Any) -> Any:
        if type(json) in NUMBERS or type(json) is str and NUMBER.fullmatch(json):
            return decimal(str(json))
        raise Mismatch(json, self)


class Choice(Form):
    """The form of a `Literal`. Each value is encoded with the form of its class."""

    def __init__(self, values: tuple[Any, ...], forms: list[Form]) -> None:
        self.name = f"Literal[{', '.join(map(short, values))}]"
        self.values = dict.fromkeys((type(value), value) for value in values)
        self.forms = dict(zip(map(type, values), forms))
        self.classes = frozenset(self.forms)
        self.shapes = frozenset(shape for form in forms for shape in form.shapes)

    def holds(self, value: Any, depth: int) -> bool:
        return type(value) in self.classes and (type(value), value) in self.values

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if self.holds(value, 0):
            json = self.forms[type(value)].write(value, out, depth)
            if len(self.forms) == 1 or type(self.take(json)) is type(value):
                return json
        return out.mistyped(self, value, depth)

    def read(self, json: Any, source: Reader) -> Any:
        return self.read_other(json, source) if type(json) is dict else self.take(json)

    def take(self, json: Any) -> Any:
        for form in self.forms.values():
            try:
                value = form.take(json)
            except ValueError:
                continue
            if (type(value), value) in self.values:
                return value
        raise Mismatch(json, self)


STR = Scalar(str, text=text_of)
INT = Scalar(int, int=int)
BOOL = Scalar(bool)
NONE = Scalar(NoneType, undefined=lambda _: None)
FLOAT = Float()
BYTES = Bytes()
DECIMAL = Decimals()
UUIDS = Spelled(UUID, "uuid", str, UUID)
