"""Buffers a snapshot as compressed text. A tree of dictionaries and lists would be several times as large."""

import zlib
from collections.abc import Iterator
from json import JSONEncoder
from typing import Any

from .text import SURROGATE, TOKEN, tagged_token

# The minimum size of a compressed block, and zlib's fastest level.
BLOCK_BYTES = 1 << 16
QUICKEST = 1


class Packed:
    """Serialised JSON, which can be embedded as a value in other JSON."""

    __slots__ = "blocks", "rest", "size"

    def __init__(self) -> None:
        self.blocks: list[bytes] = []
        self.rest = bytearray()
        self.size = 0

    def add(self, text: "bytes | bytearray | Packed") -> None:
        if isinstance(text, Packed):
            if text.blocks:
                self.compress()
                self.blocks += text.blocks
            self.size += text.size - len(text.rest)
            text = text.rest
        self.rest += text
        self.size += len(text)
        if len(self.rest) >= BLOCK_BYTES:
            self.compress()

    def compress(self) -> None:
        if self.rest:
            self.blocks.append(zlib.compress(self.rest, QUICKEST))
            self.rest.clear()

    def __iter__(self) -> Iterator[bytes]:
        yield from map(zlib.decompress, self.blocks)
        yield bytes(self.rest)


class Packer:
    """Serialises JSON values that may contain `Packed` parts."""

    def __init__(self) -> None:
        # True once a float or a string has needed a tag.
        self.has_tagged = False
        # The placeholder that the encoder writes for each packed part.
        self.hole = "~#packed"
        self.parts: list[Packed] = []
        self.strict, self.lenient = (
            JSONEncoder(
                ensure_ascii=False, allow_nan=nan, check_circular=False, separators=(",", ":"), default=self.skip
            ).encode
            for nan in (False, True)
        )

    def skip(self, part: Packed) -> str:
        assert type(part) is Packed, "every codec must write JSON"
        self.parts.append(part)
        return self.hole

    def add(self, packed: Packed, json: Any, brackets: bool = True) -> None:
        text = self.text(json)
        while self.parts and text.count(f'"{self.hole}"') != len(self.parts):
            self.hole += "'"  # The state itself contains the placeholder.
            text = self.text(json)
        data = (text if brackets else text[1:-1]).encode()
        *pieces, last = data.split(f'"{self.hole}"'.encode()) if self.parts else [data]
        for piece, part in zip(pieces, self.parts, strict=True):
            packed.add(piece)
            packed.add(part)
        packed.add(last)
        self.parts.clear()

    def text(self, json: Any) -> str:
        try:
            self.parts.clear()
            text = self.strict(json)
            if text.isascii() or not SURROGATE.search(text):
                return text
        except ValueError:
            self.parts.clear()
            text = self.lenient(json)
        self.has_tagged = True
        return TOKEN.sub(tagged_token, text)
