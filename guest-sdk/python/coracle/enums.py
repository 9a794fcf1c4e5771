"""Records the numbers of enum members, so that a later build can refuse data whose meaning it would change.

A snapshot holds the numbers as trailing whitespace (docs/reference/state-form.md), because released SDKs reject
additional fields, tags and header members.
"""

import json
import zlib
from collections.abc import Iterable, Iterator
from enum import Flag

from .base import Form, Unfit
from .catalog import catalog
from .classes import Converted, Derived, Member
from .mappings import Mapping
from .records import Fields
from .scalars import Choice
from .sequences import Items, Row
from .unions import Union

# Maps a name such as `Status.DONE` to its numbers. There are several if enums of two modules share a name.
Numbers = dict[str, list[int]]

# The characters that stand for the bits 0 and 1.
BITS = b" \t"
# The limit on the decompressed JSON of a trailer.
MAX_JSON_BYTES = 16 << 20

# The numbers in the state and in the method parameters of each machine whose snapshots the SDK writes.
of_machine: dict[type, Numbers] = {}


def subclasses_of(cls: type) -> list[Form]:
    # Most classes have no subclass, which saves a search of the catalog.
    forms = catalog.forms.values() if cls.__subclasses__() else ()
    return [form for form in forms if isinstance(form, (Fields, Member)) and cls in form.cls.__mro__[1:]]


def parts_of(form: Form) -> Iterable[Form]:
    if isinstance(form, Fields):
        return [*form.fields.values(), *form.parameters.values(), *subclasses_of(form.cls)]
    if isinstance(form, Member):
        return subclasses_of(form.cls)
    if isinstance(form, Row):
        return form.parts
    if isinstance(form, Items):
        return [form.item]
    if isinstance(form, Mapping):
        return [form.key, form.item]
    if isinstance(form, Union):
        return form.options
    if isinstance(form, Choice):
        return form.forms.values()
    return [form.inner] if isinstance(form, (Converted, Derived)) else []


def numbers_in(roots: Iterable[Form]) -> Numbers:
    """Returns the numbers of all enums that values of these types can contain."""
    reached: set[Form] = set()
    pending = [*roots]
    while pending:
        if (form := pending.pop()) not in reached:
            reached.add(form)
            pending += parts_of(form)
    enums = [form for form in reached if isinstance(form, Member)]
    if catalog.any in reached:
        # A unit test has two versions of an enum loaded, of which only the declared one counts.
        declared = {form.name for form in enums}
        enums += [form for form in catalog.forms.values() if isinstance(form, Member) and form.name not in declared]
    members = {
        (f"{form.name}.{name}", member._value_)
        for form in enums
        if not form.by_name
        for name, member in form.cls.__members__.items()
        # An alias such as `DEFAULT` may move. The table catalog does not preserve integers beyond 64 bits.
        if name == member._name_ and type(member._value_) is int and member._value_.bit_length() < 64
        # A combination of flags, such as `ALL`, may grow.
        if not isinstance(member, Flag) or member._value_.bit_count() == 1
    }
    numbers: Numbers = {}
    for name, number in sorted(members):
        numbers.setdefault(name, []).append(number)
    return numbers


def moved(before: Numbers, after: Numbers) -> Iterator[tuple[str, int, int]]:
    """Yields the name, the old number and the new number of each renumbered member."""
    for name in sorted(before.keys() & after.keys()):
        # Either build may have only one of two enums with the same name.
        lost, gained = set(before[name]) - set(after[name]), set(after[name]) - set(before[name])
        if lost and gained:
            yield name, min(lost), min(gained)


def trailer(numbers: Numbers) -> bytes:
    data = zlib.compress(json.dumps(numbers, separators=(",", ":")).encode())
    return f"{int.from_bytes(data):0{8 * len(data)}b}".encode().translate(bytes.maketrans(b"01", BITS))


def read_trailer(spaces: bytes) -> Numbers:
    """Returns no numbers for ordinary whitespace, which other writers may append."""
    try:
        data = int(spaces.translate(bytes.maketrans(BITS, b"01")), 2).to_bytes(len(spaces) // 8)
        stream = zlib.decompressobj()
        numbers = json.loads(stream.decompress(data, MAX_JSON_BYTES))
        return {name: [*map(int, each)] for name, each in numbers.items()} if stream.eof else {}
    except (ValueError, TypeError, AttributeError, OverflowError, zlib.error):
        return {}


def checked(pieces: Iterable[bytes], numbers: Numbers) -> Iterator[bytes]:
    """Yields the pieces of a snapshot, and then raises `Unfit` if its trailer contradicts `numbers`."""
    spaces = bytearray()
    for piece in pieces:
        if end := len(piece.rstrip(BITS)):
            spaces.clear()
        spaces += piece[end:]
        yield piece
    for name, old, new in moved(read_trailer(bytes(spaces)), numbers):
        raise Unfit(
            f"{name} was saved as {old}, but is now {new}: give the members their former numbers, "
            "or rename the enum and convert its saved values"
        )
