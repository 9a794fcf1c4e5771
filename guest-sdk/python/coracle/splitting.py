"""Parses a snapshot incrementally. Long lists and objects stay text, and are parsed in chunks called runs."""

import re
import zlib
from codecs import iterdecode
from collections.abc import Iterable, Iterator
from json import JSONDecodeError, JSONDecoder
from typing import Any

from .packing import QUICKEST

# The minimum number of buffered characters. A list or object is long if it does not end within the buffer.
WINDOW = 1 << 16
RUN = WINDOW // 2
# A shorter run is not worth compressing.
MIN_COMPRESSED = 1 << 12
# Tags and pairs have at most this many members. They are never `Long`, so forms need not handle that case.
FEW = 2

SPACES = re.compile(r"[ \t\n\r]*")
KEY = re.compile(r'"(?:[^"\\]++|\\.)*+"[ \t\n\r]*:[ \t\n\r]*')
END_OF_MEMBER = re.compile(r"[ \t\n\r]*(?:(,)[ \t\n\r]*|[\]}])")


class Long:
    """A long list or object, stored as chunks of members that are parsed on demand."""

    def __init__(self, shape: type, parser: JSONDecoder) -> None:
        self.shape, self.parser = shape, parser
        # Each run is text, compressed text, or JSON with one member that is long itself.
        self.runs: list[Any] = []
        self.length = 0

    def add(self, run: Any, members: int) -> None:
        is_large = type(run) is str and len(run) >= MIN_COMPRESSED
        self.runs.append(zlib.compress(run.encode(), QUICKEST) if is_large else run)
        self.length += members

    def parsed(self, run: Any) -> Any:
        run = zlib.decompress(run).decode() if type(run) is bytes else run
        return self.parser.raw_decode(run)[0] if type(run) is str else run.copy()

    def parts(self) -> Iterator[Any]:
        return map(self.parsed, self.runs)

    def __len__(self) -> int:
        return self.length

    def __iter__(self) -> Iterator[Any]:
        for part in self.parts():
            yield from part

    def items(self) -> Iterator[tuple[str, Any]]:
        for part in self.parts():
            yield from part.items()

    def __getitem__(self, place: int) -> Any:
        assert len(self.runs) == self.length, "indexing requires each item to be stored as a separate chunk"
        return self.parsed(self.runs[place])[0]

    def whole(self) -> Any:
        """Converts this value to a list or a dictionary, whose members may still be `Long`."""
        return list(self) if self.shape is list else dict(self.items())

    def __repr__(self) -> str:
        return "[...]" if self.shape is list else "{...}"


def shape_of(json: Any) -> type:
    return json.shape if type(json) is Long else type(json)


def whole(json: Any) -> Any:
    return json.whole() if type(json) is Long else json


class Splitter:
    """Reads consecutive JSON values from a stream."""

    def __init__(self, pieces: Iterable[bytes], parser: JSONDecoder) -> None:
        self.texts, self.parser = iterdecode(pieces, "utf-8"), parser
        self.text, self.at = "", 0
        self.has_ended = False
        self.has_split = False

    @classmethod
    def of_text(cls, text: str, parser: JSONDecoder) -> "Splitter":
        splitter = cls((), parser)
        splitter.text, splitter.has_ended = text, True
        return splitter

    def want(self, count: int) -> None:
        """Buffers at least `count` characters, or the rest of the input."""
        if len(self.text) - self.at >= count or self.has_ended:
            return
        texts = [self.text[self.at :]]
        size = len(texts[0])
        for text in self.texts:
            texts.append(text)
            if (size := size + len(text)) >= 2 * count:
                break
        else:
            self.has_ended = True
        self.text, self.at = "".join(texts), 0

    def peek(self) -> str:
        """Skips whitespace and returns the next character, or an empty string at the end of the input."""
        while True:
            self.want(WINDOW)
            spaces = SPACES.match(self.text, self.at)
            if not spaces or spaces.end() == self.at:
                return self.text[self.at : self.at + 1]
            self.at = spaces.end()

    def take(self, *wanted: str) -> str:
        found = self.peek()
        if found not in wanted:
            raise JSONDecodeError(f"Expecting {' or '.join(map(repr, wanted))}", self.text, self.at)
        self.at += 1
        return found

    def value(self, run: int = RUN, is_outermost: bool = False) -> Any:
        first = self.peek()
        while True:
            try:
                value, end = self.parser.raw_decode(self.text, self.at)
                # A number may continue beyond the buffer, even after a decimal point or an `e+`.
                if self.has_ended or end + len("e+") < len(self.text):
                    self.at = end
                    return value
            except JSONDecodeError:
                if self.has_ended:
                    raise
                if first in "[{":
                    return self.long(run, is_outermost)
            self.want(len(self.text) - self.at + 1)

    def long(self, run: int, is_outermost: bool) -> Any:
        opening = self.take("[", "{")
        long, closing = (Long(list, self.parser), "]") if opening == "[" else (Long(dict, self.parser), "}")
        self.has_split = True
        is_closed = self.peek() == closing
        self.at += is_closed
        while not is_closed:
            self.peek()
            start = self.at
            if members := self.skip_members(long.shape is dict, start + run):
                long.add(opening + self.text[start : self.at] + closing, members)
            elif long.shape is list:
                long.add([self.value()], 1)
            else:
                long.add(self.long_member(is_outermost), 1)
            is_closed = self.take(",", closing) == closing
        return long if len(long) > FEW else long.whole()

    def long_member(self, is_outermost: bool) -> dict[str, Any]:
        if self.peek() != '"':
            self.take('"')
        key = self.value()
        self.take(":")
        # References are resolved in any order, so each shared object is a separate run.
        return {key: self.value(0 if is_outermost and key == "shared" else RUN)}

    def skip_members(self, has_keys: bool, until: int) -> int:
        """Skips complete members until the offset `until` is reached, and returns their number."""
        text, at, count = self.text, self.at, 0
        decode, key_at, end_at = self.parser.raw_decode, KEY.match, END_OF_MEMBER.match
        while True:
            if has_keys:
                if not (key := key_at(text, at)):
                    return count
                at = key.end()
            try:
                _, at = decode(text, at)
            except JSONDecodeError:
                return count
            if not (end := end_at(text, at)):
                return count
            self.at, count = at, count + 1
            if at >= until or not end.lastindex:
                return count
            at = end.end()
