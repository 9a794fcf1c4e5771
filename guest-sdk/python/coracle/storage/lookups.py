"""Refuses a conversion that copies a random value from another unconverted row.

A row that a migration looks up is converted for that call only. The upgrade converts the row again in order to store
it, with other random numbers, so the copy would match nothing.
"""

from collections.abc import Callable
from json import loads

from ..plugin import Refused
from .shapes import Shape

# The encoded rows that a call has converted, by table and key.
Lookups = dict[tuple[Shape, bytes], bytes]

# How often both results must repeat. A migration's own random value does that with a probability of at most 2^-64.
CONFIRMATIONS = 32


def convert_checked(convert: Callable[[Lookups], list[bytes]]) -> list[bytes]:
    """Converts a row, and raises `Refused` if the result depends on the random values of other rows.

    `convert` uses the rows in its argument, and adds the other rows that it looks up.
    """
    first: Lookups = {}
    result = convert(first)
    if not first:
        return result
    second: Lookups = {}
    repeated = convert(second)
    random_rows = [row for row, value in first.items() if second.get(row, value) != value]
    if not random_rows:
        return result

    # A copied value changes with the lookups and with nothing else, unlike a value that this migration draws itself.
    with_first, with_second = values_by_path(result[0]), values_by_path(repeated[0])
    paths = [path for path in with_first | with_second if with_first.get(path) != with_second.get(path)]
    for lookups, expected in [(first, with_first), (second, with_second)] * CONFIRMATIONS:
        if paths:
            found = values_by_path(convert(lookups)[0])
            paths = [path for path in paths if found.get(path) == expected.get(path)]
    if not paths:
        return result
    shape, key = random_rows[0]
    raise Refused(
        f"{paths[0]} depends on a random value of {shape.name}[{shape.keys.shown(key)}] that is not stored yet: "
        "add the migration that reads it in a separate upgrade"
    )


def values_by_path(row: bytes) -> dict[str, object]:
    """Returns the primitive values of an encoded row, including those of its shared objects."""
    found: dict[str, object] = {}
    pending = [("row", loads(line.decode(), parse_int=str)) for line in row.split(b"\n") if line]
    while pending:
        path, value = pending.pop()
        if isinstance(value, (dict, list)):
            parts = value.items() if isinstance(value, dict) else enumerate(value)
            pending += [(f"{path}.{name}", part) for name, part in parts]
        else:
            found[path] = value
    return found
