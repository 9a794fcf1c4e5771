"""Writes and reads rows, which have the form of a whole state. Their tags count also without the mark, which another SDK may leave out."""

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

from .. import host
from ..base import Form
from ..catalog import catalog
from ..migration import Opened, Opener, Uncut
from ..sequences import ranks
from ..state import Saved, dump, parse_state, unlimited, usual_parser
from ..text import marked_text
from ..typecheck import CheckingWriter
from ..walks import ROOT, Reader, Writer

MARKED = '{"~#state":1}\n'
# The tag of a value that does not have its declared type.
MISTYPED = b'{"~#as":["any",'
# To make a writer costs more than to write a row, so the last one is used again.
spare: list[Writer] = []
# The functions in C that give the time or random bytes, and the modules in Python that stand before such functions.
CLOCKS = "time", "monotonic", "perf_counter", "process_time"
FUNCTIONS = frozenset([*CLOCKS, *(f"{name}_ns" for name in CLOCKS), "gmtime", "localtime", "strftime", "asctime", "ctime"])
METHODS = frozenset(["now", "utcnow", "today", "urandom", "random", "getrandbits"])
MODULES = frozenset(["random", "coracle.testing.clock"])


def encode(form: Form, row: Any) -> bytes:
    try:
        return written(form, row)
    except (RecursionError, ValueError):
        # Few rows need Python's limits lifted. A real error comes again, with the way to its value.
        with unlimited(form.name):
            return written(form, row)


def written(form: Form, row: Any) -> bytes:
    out = spare.pop() if spare else Writer(catalog.any)
    out.packs = False
    json = form.write(row, out, 0)
    if out.twice or out.shared:
        return dump(form, row)
    if out.unescaped:
        out = Writer(catalog.any, out)
        out.packs = False
        json = form.write(row, out, 0)
    else:
        out.seen.clear()
        out.stand_ins.clear()
        spare.append(out)
    return stored_form(json)


def stored_form(json: Any) -> bytes:
    text = marked_text(json)
    return (MARKED + text if '"~#' in text else text).encode()


def type_checked(form: Form, row: Any, value: bytes, stored: bytes | None, title: str) -> bytes:
    """The value to store for a row with a mistyped field. Raises `TypeError` if the field cannot be converted."""
    old = decode(form, stored, None) if stored and MISTYPED in stored else None
    with unlimited(form.name):
        try:
            if old is not None:
                CheckingWriter().checked(form, old, title)
        except TypeError:
            return value  # An earlier SDK stored this row unchecked, and it must remain writable.
        out = CheckingWriter()
        json = out.checked(form, row, title)
        return value if out.twice or out.shared or out.unescaped else stored_form(json)


def decode(form: Form, value: bytes, on_default: Callable[[Form, str], None] | None, migrate: Callable[[Any], Any] | None = None) -> Any:
    text = value.decode().removeprefix(MARKED)
    if migrate is None and "\n" not in text and '"~#ref"' not in text:
        try:
            return form.read(usual_parser().raw_decode(text)[0], Reader(catalog.any, True, None, on_default))
        except (RecursionError, ValueError):
            pass  # The second way lifts Python's limits, and gives a real error its path.
    saved, known = parse_state(text), len(ranks)
    saved = Saved(saved.json, saved.shared or [])
    if migrate:
        saved = migrated(saved, migrate)
    with unlimited(form.name):
        row = Reader(catalog.any, True, saved.shared, on_default).walk(form, saved.json)
    # The orders of a row's sets would pile up.
    while len(ranks) > known:
        ranks.popitem()
    return row


def migrated(saved: Saved, migrate: Callable[[Any], Any]) -> Saved:
    """Unlike a whole state, a row is too small to be packed or to be worth a collection of garbage."""
    with unlimited("the row"):
        opener = Opener(saved)
        row = opener.state()
    answer = migrate(row)
    row = row if answer is None else answer
    form = Opened([value for place, value in opener.opened.items() if place != ROOT and value is not row])
    with unlimited("the row"):
        out = Uncut(False)
        json = out.walk(form, row)
        if out.must_repeat():
            out = Uncut(False, out)
            json = out.walk(form, row)
    return Saved(json, out.shared)


class Varies(BaseException):
    """Stops a default before it reads the time or draws a number. It passes an author's `except Exception`."""


def stop_at_what_varies(frame: FrameType, event: str, function: Any) -> None:
    if event == "call" and (frame.f_globals.get("__name__") in MODULES or frame.f_code is host.index.__code__):
        raise Varies
    if event == "c_call" and function.__name__ in (FUNCTIONS if function.__module__ == "time" else METHODS):
        raise Varies


def varies(make: Callable[[Any], Any]) -> bool:
    """True if a default may differ at the next read of a row that lacks its field.

    The time stands still within a call, so two equal results prove nothing, and the default's calls are traced too.
    """
    usual = sys.getprofile()
    sys.setprofile(stop_at_what_varies)
    try:
        return bool(make(None) != make(None))
    except Varies:
        return True
    except Exception:  # noqa: BLE001
        return False  # The default is made of the row, or is not meant to be taken.
    finally:
        sys.setprofile(usual if callable(usual) else None)


def why_unfit(field: str) -> str:
    return (
        f"the default of {field} depends on the time or on chance, so an index cannot have the rows that lack this field: "
        "give it a constant default such as None, and set the field in a command"
    )
