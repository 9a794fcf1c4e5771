"""Parses and serialises JSON text."""

import json
import re
from binascii import b2a_base64
from collections.abc import Callable
from decimal import Decimal
from reprlib import repr as short
from typing import Any

from .base import ESCAPE, Unfit

SPACE = " \t\n\r"
# Beyond this magnitude, a float cannot represent every integer.
EXACT = 2.0**53
SURROGATE = re.compile("[\ud800-\udfff]")
TOKEN = re.compile(r'("(?:[^"\\]++|\\.)*+")(:?)|NaN|-?Infinity')

strict = json.JSONEncoder(ensure_ascii=False, allow_nan=False, check_circular=False, separators=(",", ":")).encode
lenient = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode
with_decimals = json.JSONEncoder(ensure_ascii=False, default=str).encode


def marked_text(tree: Any) -> str:
    """Serialises tagged JSON. Non-finite floats and lone surrogates are tagged here, to avoid checking every value."""
    try:
        text = strict(tree)
        if text.isascii() or not SURROGATE.search(text):
            return text
    except ValueError:
        text = lenient(tree)
    return TOKEN.sub(tagged_token, text)


def tagged_token(token: re.Match[str]) -> str:
    string, colon = token.groups()
    if string is None:
        return strict({"~#float": token[0]})
    if string.isascii() or not SURROGATE.search(string):
        return token[0]
    tag = strict({"~#text": base64(json.loads(string).encode(errors="surrogatepass"))})
    return strict(ESCAPE + tag) + colon if colon else tag


def base64(data: bytes | bytearray) -> str:
    return b2a_base64(data, newline=False).decode()


def decimal(text: str) -> Decimal:
    try:
        return Decimal(text)
    except ArithmeticError:
        raise Unfit(f"{short(text)} is not a number that Decimal can hold") from None


def every_digit(text: str) -> float | Decimal:
    number = float(text)
    return number if repr(number) == text else decimal(text)


def every_whole_digit(text: str) -> float | Decimal:
    number = float(text)
    return number if -EXACT < number < EXACT else decimal(text)


def no_number(text: str) -> None:
    raise Unfit(f"{text} is not JSON")


# The decoders, ordered from the fastest to the most precise.
FLOATS = json.JSONDecoder(parse_constant=no_number)
WHOLE = json.JSONDecoder(parse_constant=no_number, parse_float=every_whole_digit)
DIGITS = json.JSONDecoder(parse_constant=no_number, parse_float=every_digit)

# Reads the value at an offset, and also returns its end. Raises `StopIteration` if no value starts there.
scan_value: Callable[[str, int], tuple[Any, int]] = vars(FLOATS)["scan_once"]
SCAN_ERRORS = RecursionError, StopIteration, ValueError


def parse(text: str, parser: json.JSONDecoder = DIGITS) -> Any:
    text = text.strip(SPACE)
    value, end = parser.raw_decode(text)
    if end < len(text):
        raise Unfit(f"something follows the JSON: {short(text[end : end + 100])}")
    return value
