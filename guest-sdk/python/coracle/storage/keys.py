"""An order-preserving binary encoding of keys."""

from collections.abc import Iterable
from reprlib import repr as short
from struct import Struct
from typing import Any

from ..plugin import TableRefused
from ..text import SURROGATE
from .store import MAX_KEY_BYTES, Span

NULL, FALSE, TRUE, NEGATIVE, POSITIVE, BYTES, STRING = range(1, 8)
LEAST, MOST = -(2**63), 2**64 - 1
END = b"\0\1"
ABOVE = b"\xff"
MAX_SIMPLE_TEXT = MAX_KEY_BYTES - 1 - len(END)
POSITIVE_PART = Struct(">BQ").pack


def encode(parts: Iterable[object]) -> bytes:
    """Encodes a key for a lookup. A part that cannot be stored sorts correctly, but matches no key."""
    key = b""
    for part in parts:
        if isinstance(part, str):
            key += b"\7" + part.encode("utf-8", "surrogatepass").replace(b"\0", b"\0\xff") + END
        elif part is None:
            key += b"\1"
        elif isinstance(part, bool):
            key += b"\3" if part else b"\2"
        elif isinstance(part, int) and part < 0:
            key += b"\4" + (part.to_bytes(8, "big", signed=True) if part >= LEAST else b"\0")
        elif isinstance(part, int):
            key += b"\5" + (part.to_bytes(8, "big") if part <= MOST else ABOVE * 9)
        elif isinstance(part, bytes):
            key += b"\6" + part.replace(b"\0", b"\0\xff") + END
        else:
            raise TypeError(
                f"{short(part)} cannot be part of a key or an index: expected a str, an int, a bool or bytes"
            )
    return key


def encode_simple(part: object) -> bytes | None:
    """Encodes the most common parts faster than `encode` and `storable` do. Returns None for all other parts."""
    if type(part) is int:
        return POSITIVE_PART(POSITIVE, part) if 0 <= part <= MOST else None
    if type(part) is str and len(part) <= MAX_SIMPLE_TEXT and part.isascii() and "\0" not in part:
        return f"\7{part}\0\1".encode()
    return None


def storable(table: str, parts: Iterable[object], rest: bytes = b"") -> bytes:
    """Encodes a key for storage. An invalid part causes a refusal, because it may come from a client."""
    for part in parts:
        if isinstance(part, int) and not LEAST <= part <= MOST:
            raise TableRefused(f"{table}: {short(part)} cannot be in a key: want an integer from -2^63 to 2^64-1")
        if isinstance(part, str) and not part.isascii() and SURROGATE.search(part):
            raise TableRefused(f"{table}: {short(part)} cannot be in a key: want a text without half a surrogate pair")
    key = encode(parts) + rest
    if len(key) > MAX_KEY_BYTES:
        raise TableRefused(f"{table}: the key {short(parts)} takes {len(key)} bytes: want at most {MAX_KEY_BYTES}")
    return key


def decode(key: bytes, count: int) -> tuple[list[Any], bytes]:
    """Decodes the first `count` parts, and returns them with the remaining bytes."""
    parts: list[Any] = []
    for _ in range(count):
        kind, end = key[0], 1
        if kind >= BYTES:
            end = key.index(END) + 2
            data = key[1 : end - 2].replace(b"\0\xff", b"\0")
            parts.append(data if kind == BYTES else data.decode())
        elif kind >= NEGATIVE:
            end = 9
            parts.append(int.from_bytes(key[1:end], "big", signed=kind == NEGATIVE))
        else:
            parts.append(None if kind == NULL else kind == TRUE)
        key = key[end:]
    return parts, key


def parts_of(key: Any) -> tuple[Any, ...]:
    return key if isinstance(key, tuple) else (key,)


def prefix_end(prefix: bytes) -> bytes:
    """Returns an upper bound for the keys that start with these bytes."""
    if prefix.endswith(END):
        return prefix[:-1] + b"\2"
    stem = prefix.rstrip(ABOVE)
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else ABOVE


def span(prefix: bytes, bounds: Iterable[bytes | None], reverse: bool) -> Span:
    start, end, after = bounds
    low, high = max(prefix, start or b""), min(prefix_end(prefix), ABOVE if end is None else end)
    if after is None:
        return Span(low, high, bool(reverse))
    return Span(low, min(high, after), True) if reverse else Span(max(low, after + ABOVE), high)
