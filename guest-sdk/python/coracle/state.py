"""Encodes and decodes a whole state: as plain JSON if possible, and otherwise as a header followed by tagged JSON."""

import gc
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from json import JSONDecoder
from reprlib import repr as short
from typing import Any, NamedTuple

from . import sequences
from .base import Form, StateError, Unfit
from .catalog import catalog
from .packing import Packed
from .splitting import Long, Splitter, shape_of
from .text import DIGITS, FLOATS
from .walks import Reader, Writer

MARK = "~#state"
VERSION = 1
# The recursion limit while encoding or decoding. Python calls use no C stack, and the codecs limit their own depth.
FRAMES = 1_000_000


class Saved(NamedTuple):
    json: Any
    # The shared objects, or None if the state is plain JSON.
    shared: list[Any] | Long | None
    # True if parts of the JSON may be `Long`.
    is_split: bool = False


@contextmanager
def unlimited(name: str, frames: int | None = FRAMES) -> Iterator[None]:
    """Lifts Python's limits on recursion and integer length. Adds the value's path, starting at `name`, to errors."""
    usual, digits, collects = sys.getrecursionlimit(), sys.get_int_max_str_digits(), gc.isenabled()
    sys.setrecursionlimit(frames or usual)
    sys.set_int_max_str_digits(0)
    gc.disable()  # Encoding and decoding allocate many objects, but create no cyclic garbage.
    try:
        yield
    except Unfit as error:
        raise StateError(name, error) from None
    except RecursionError:
        raise ValueError(f"{name}: it is nested too deep") from None
    finally:
        sys.setrecursionlimit(usual)
        sys.set_int_max_str_digits(digits)
        if collects:
            gc.enable()


def text_of(form: Form, state: Any, first: Writer, second: Callable[[Writer], Writer]) -> tuple[Packed, Writer]:
    """Returns the text of a state, and the writer that produced it."""
    out, body = first, Packed()
    json = out.walk(form, state)
    out.seen.clear()
    if not out.must_repeat():
        out.packer.add(body, json)
    if out.must_repeat():
        del json
        out, body = second(first), Packed()
        first.forget()
        out.packer.add(body, out.walk(form, state))
    if not (out.second or out.is_marked()):
        return body, out
    text = Packed()
    text.add(b'{"%b":%d' % (MARK.encode(), VERSION))
    for place, entry in enumerate(out.shared):
        text.add(b"," if place else b',"shared":[')
        text.add(entry)
    text.add(b"]}\n" if out.shared else b"}\n")
    text.add(body)
    text.add(b"\n")
    out.forget()
    return text, out


def packed(form: Form, state: Any, writer: type[Writer] = Writer) -> Packed:
    with unlimited(form.name):
        text, out = text_of(form, state, writer(catalog.any), partial(writer, catalog.any))
    if out.fragile and out.refers:
        del out
        # Only a trial restore shows whether a cycle passes an incomplete object to a `load` or hash function.
        ranks = sequences.ranks.copy()
        try:
            load(form, read_state(text))
        finally:
            sequences.ranks.clear()
            sequences.ranks.update(ranks)
    return text


def dump(form: Form, state: Any) -> bytes:
    return b"".join(packed(form, state))


def is_mark(json: Any) -> bool:
    return type(json) is dict and next(iter(json), None) == MARK


def parse_state(text: str, parser: JSONDecoder | None = None) -> Saved:
    """Parses a state that is entirely in memory. No part of the result is `Long`."""
    return saved_in(Splitter.of_text(text, parser or usual_parser()))


def read_state(pieces: Iterable[bytes]) -> Saved:
    return saved_in(Splitter(pieces, usual_parser()))


def usual_parser() -> JSONDecoder:
    return DIGITS if catalog.has_decimals else FLOATS


def saved_in(splitter: Splitter) -> Saved:
    with unlimited("the state"):
        first = splitter.value(is_outermost=True)
        if not splitter.peek():
            return Saved(first, None, splitter.has_split)
        second = splitter.value(is_outermost=True)
        mark, json = (first, second) if is_mark(first) else (second, first)
        if splitter.peek() or not is_mark(mark):
            raise Unfit("unexpected data after the JSON")
        shared = mark.get("shared", [])
        if mark[MARK] != VERSION or type(mark[MARK]) is not int or shape_of(shared) is not list:
            raise Unfit(f"the format has version {short(mark[MARK])}, but this SDK reads {VERSION}")
        return Saved(json, shared, splitter.has_split)


def reader_of(saved: Saved, converts: bool = False) -> Reader:
    source = Reader(catalog.any, saved.shared is not None, saved.shared)
    source.converts = converts
    source.verbatim = not (source.marked or converts or saved.is_split or catalog.has_decimals)
    sequences.ranks.clear()
    return source


def load(form: Form, saved: Saved, converts: bool = False) -> Any:
    with unlimited(form.name):
        return reader_of(saved, converts).walk(form, saved.json)
