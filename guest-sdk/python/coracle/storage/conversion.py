"""Converts a stored row to this build's row type, when the host asks for that in an upgrade."""

from collections.abc import Callable
from contextlib import suppress
from struct import Struct

from ..plugin import Refused
from .rows import Rows
from .shapes import Shape
from .store import NUMBER
from .values import MISTYPED, type_checked

# The flags, and the version of the row.
HEADER = Struct("<BI")
DROP_UNKNOWN_FIELDS = 1

Conversion = Callable[[], list[bytes]]


def convert(shape: Shape, key: bytes, value: bytes, version: int, drops_unknown: bool = False) -> list[bytes]:
    """Returns the new value, followed by an entry for each index. Raises `Refused` if the row does not fit."""
    try:
        shape.keys.validate(key)
        row = shape.decode(value, version, drops_unknown)
        encoded = shape.encode(row)
        if encoded.count(MISTYPED) > value.count(MISTYPED):
            # Convert a new field's default, as in `paid: bool = 0`. Keep a default that has no equal in its type.
            with suppress(TypeError):
                encoded = type_checked(shape.form, row, encoded, None, shape.name)
                row = shape.decode(encoded, shape.version, False)
        indexed = shape.indexed(row)
        return [encoded, *[index.entry(indexed, key) for index in shape.indexes.values()]]
    except (AttributeError, TypeError, ValueError) as error:
        raise Refused(str(error)) from error


def answer_request(
    tables: dict[str, Rows], request: bytes, run: Callable[[Rows, bytes, Conversion], list[bytes]]
) -> bytes:
    """Answers the command `coracle_convert` of docs/reference/contract-tables.md."""
    fields, end = [], HEADER.size
    for _ in range(3):
        start = end + NUMBER.size
        end = start + int.from_bytes(request[end:start], "little")
        fields.append(request[start:end])
    if end != len(request):
        raise Refused(f"malformed conversion request: it has {len(request)} bytes, but its fields need {end}")
    (flags, version), (table, key, value) = HEADER.unpack_from(request), fields
    name = table.decode(errors="replace")
    if name not in tables:
        raise Refused(f"this plugin does not declare the table {name}")
    if reason := tables[name].renumbered:
        raise Refused(reason)
    shape, drops_unknown = tables[name].shape, bool(flags & DROP_UNKNOWN_FIELDS)
    parts = run(tables[name], key, lambda: convert(shape, key, value, version, drops_unknown))
    return b"".join([NUMBER.pack(len(part)) + part for part in (key, *parts)])
