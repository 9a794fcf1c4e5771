"""Encodes and decodes rows in the snapshot format. Tags apply even without the header, which other SDKs may omit."""

from collections.abc import Callable
from typing import Any

from ..base import TAG, Form, named, tag_of
from ..catalog import catalog
from ..migration import Opened, Opener, Uncut
from ..records import Fields
from ..sequences import ranks
from ..state import Saved, packed, parse_state, unlimited, usual_parser
from ..text import marked_text
from ..typecheck import CheckingWriter
from ..walks import ROOT, Reader, RowReader, RowWriter, Writer

MARKED = '{"~#state":1}\n'
# The tag of a value that does not have its declared type.
MISTYPED = b'{"~#as":["any",'
# The last writer is reused, because creating a writer costs more than encoding a row.
spare: list[Writer] = []


def encode(form: Form, row: Any) -> bytes:
    try:
        return written(form, row)
    except (RecursionError, ValueError):
        # Retry without Python's limits. A real error is raised again, with the path to the value.
        with unlimited(form.name):
            return written(form, row)


def written(form: Form, row: Any) -> bytes:
    out = spare.pop() if spare else RowWriter(catalog.any)
    out.packs = False
    json = form.write(row, out, 0)
    if out.twice or out.shared:
        return b"".join(packed(form, row, RowWriter))
    if out.unescaped:
        out = RowWriter(catalog.any, out)
        out.packs = False
        json = form.write(row, out, 0)
    else:
        out.seen.clear()
        out.stand_ins.clear()
        spare.append(out)
    return stored_form(json)


def stored_form(json: Any) -> bytes:
    return stored_text(marked_text(json))


def stored_text(text: str) -> bytes:
    return (MARKED + text if '"~#' in text else text).encode()


def type_checked(form: Form, row: Any, value: bytes, stored: bytes | None, title: str) -> bytes:
    """Returns the bytes for a row with a mistyped field. Raises `TypeError` if the field cannot be converted."""
    old = decode(form, stored) if stored and MISTYPED in stored else None
    with unlimited(form.name):
        try:
            if old is not None:
                CheckingWriter().checked(form, old, title)
        except TypeError:
            return value  # An earlier SDK stored this row unchecked, and it must remain writable.
        out = CheckingWriter()
        json = out.checked(form, row, title)
        return value if out.twice or out.shared or out.unescaped else stored_form(json)


def decode(form: Form, value: bytes, drops_unknown: bool = False, migrate: Callable[[Any], Any] | None = None) -> Any:
    text = value.decode().removeprefix(MARKED)
    if migrate is None and "\n" not in text and '"~#ref"' not in text:
        try:
            return form.read(usual_parser().raw_decode(text)[0], RowReader(catalog.any, True, None, drops_unknown))
        except (RecursionError, ValueError):
            pass  # The slow path below lifts Python's limits, and adds the value's path to an error.
    saved, known = parse_state(text), len(ranks)
    saved = Saved(saved.json, saved.shared or [])
    if migrate:
        saved = migrated(saved, migrate)
    with unlimited(form.name):
        row = RowReader(catalog.any, True, saved.shared, drops_unknown).walk(form, saved.json)
    # Discard the recorded order of the row's sets, which would otherwise leak memory.
    while len(ranks) > known:
        ranks.popitem()
    return row


def decode_fields(form: Form, value: bytes, names: list[str]) -> tuple[Any, ...]:
    """Reads only these fields of a row whose class or other fields cannot be read."""
    assert isinstance(form, Fields), "only a record has indexed fields"
    saved = parse_state(value.decode())
    json, source = saved.json, Reader(catalog.any, True, saved.shared)
    while (word := tag_of(json)) in ("as", "class"):
        _, json = named(json[f"{TAG}{word}"])
    return tuple(form.read_field(name, json[name], source) if name in json else None for name in names)


def migrated(saved: Saved, migrate: Callable[[Any], Any]) -> Saved:
    """Applies `migrate` to a row. Unlike a whole state, a row needs neither compression nor garbage collection."""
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
