"""Refuses a conversion that copies a random value from another unconverted row.

A row that a migration looks up is converted for that call only. The upgrade converts the row again in order to store
it, and gets the same numbers only within one log entry and from the generators that `Draws` controls.
"""

from collections.abc import Callable
from json import loads

from ..plugin import Refused
from .draws import Draws
from .shapes import Shape

# The encoded rows that a call has converted, by table and key.
Lookups = dict[tuple[Shape, bytes], bytes]

# How often both results must repeat. A migration's own random value does that with a probability of at most 2^-64.
CONFIRMATIONS = 32
# The lowest and highest random bytes reveal a copy that rarely differs, such as a flag for 1 % of the rows.
BIASES = (0, 255)


def convert_checked(convert: Callable[[Lookups, Draws], list[bytes]], draws: Draws) -> list[bytes]:
    """Converts a row, and raises `Refused` if the result depends on the random values of other rows.

    `convert` uses the rows in its first argument, and adds the other rows that it looks up.
    """

    def run(lookups: Lookups, bias: int | None = None) -> list[bytes]:
        return draws.run(lambda: convert(lookups, draws), bias)

    first: Lookups = {}
    result = run(first)
    if not first:
        return result
    draws.varies = True
    for bias in (None, *BIASES) if draws.has_lookup_drawn else (None,):
        second: Lookups = {}
        try:
            repeated = run(second, bias)
        except Refused:
            # Correct code may fail on numbers that practically never occur.
            if bias is None:
                raise
        else:
            refuse_copies(run, first, second, (result[0], repeated[0]))
    return result


def refuse_copies(
    convert: Callable[[Lookups], list[bytes]], first: Lookups, second: Lookups, results: tuple[bytes, bytes]
) -> None:
    """Raises `Refused` if two results differ because of their lookups."""
    random_rows = [row for row, value in first.items() if second.get(row, value) != value]
    if not random_rows:
        return

    # A copied value changes with the lookups and with nothing else, unlike a value from a generator of the author.
    with_first, with_second = map(values_by_path, results)
    paths = [path for path in with_first | with_second if with_first.get(path) != with_second.get(path)]
    for lookups, expected in [(first, with_first), (second, with_second)] * CONFIRMATIONS:
        if paths:
            found = values_by_path(convert(lookups)[0])
            paths = [path for path in paths if found.get(path) == expected.get(path)]
    if not paths:
        return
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
