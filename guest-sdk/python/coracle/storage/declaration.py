"""The member `tables` of the schema, from which the host plans an upgrade (docs/reference/contract-tables.md)."""

import json
import sys
from collections.abc import Sequence
from importlib import import_module
from zlib import adler32, crc32

from ..base import Form
from ..catalog import catalog
from ..classes import Converted, Derived, Member, Narrow
from ..enums import numbers_in
from ..mappings import Mapping
from ..records import Fields, Nominal
from ..scalars import STR
from ..schema import MAX_BYTES, PARTS, Json, Types
from ..sequences import Items, Row, Sets
from ..times import TIMES
from ..unions import Union
from .row_types import MEMBERS, OPAQUE, RowTypes, essence, type_of
from .shapes import Shape

SDK = "python"
# The rest of the schema's size limit is reserved for the methods.
MAX_DECLARATION_BYTES = MAX_BYTES * 3 // 4


def declaration_of(machine: type, shapes: list[Shape], dropped: Sequence[str]) -> Json:
    for parts in PARTS:
        declared = [described(machine, shape, parts) for shape in shapes]
        if len(json.dumps(declared)) <= MAX_DECLARATION_BYTES:
            break
    return {"sdk": SDK, "dropped": sorted(set(dropped)), "declared": declared}


def described(machine: type, shape: Shape, parts: int) -> Json:
    row_type = essence(DeclaredTypes(Types(None), parts).of(shape.form))
    return {
        "name": shape.name,
        "key": shape.words,
        "version": shape.version,
        "migrates": shape.migrate is not None,
        "type": row_type | Fingerprint(machine).annotations(shape, row_type) | enum_members(shape, parts),
        "indexes": [
            {"name": each.name, "unique": each.is_unique, "encoding": each.encoding} for each in shape.indexes.values()
        ],
    }


def enum_members(shape: Shape, limit: int = PARTS[0]) -> Json:
    """Returns the annotation from which a later build can tell that an enum was renumbered."""
    found: Json = {}
    for part, root in ("key", shape.key_form), ("row", shape.form):
        if numbers := numbers_in([root]):
            found[part] = dict([*numbers.items()][:limit])
    return {MEMBERS: found} if found else {}


def zones_version() -> str | None:
    """Returns the version of the time zone database that the plugin includes, if any."""
    try:
        return str(import_module("tzdata").IANA_VERSION) if "zoneinfo" in sys.modules else None
    except ImportError:
        return None


class DeclaredTypes(RowTypes):
    """Marks registered classes, because an author's `load` function can change in any upgrade."""

    def described(self, form: Form) -> Json:
        return super().described(form) | ({OPAQUE: True} if type(form) is Converted else {})


class Fingerprint:
    """Hashes everything that determines whether a key and a row can be decoded.

    A row type hides some changes, such as from a list to a set. The fingerprint shows them to the host, which then
    converts all rows and finds those that no longer fit.
    """

    def __init__(self, machine: type) -> None:
        # A row can refer to these classes by name. A change to the machine's own fields must not convert its tables.
        named = [form for form in catalog.forms.values() if isinstance(form, Nominal)]
        self.named = sorted((form for form in named if form.cls not in machine.__mro__), key=lambda form: form.name)
        self.numbers: dict[Form, int] = {}
        self.has_hidden_details = False

    def annotations(self, shape: Shape, row_type: Json) -> Json:
        data = json.dumps([self.of(shape.key_form), self.of(shape.form)]).encode()
        if any(type(form) is Converted for form in self.numbers):
            # The type does not show a registered class within `Any`, a subclass or the key of a dictionary.
            return {} if OPAQUE in json.dumps(row_type) else {OPAQUE: True}
        may_have_zone = any(form is TIMES or form.untyped or isinstance(form, Narrow) for form in self.numbers)
        if may_have_zone and (version := zones_version()):
            # A build with another database, or with none, may lack the zone of a stored time.
            data += version.encode()
            self.has_hidden_details = True
        if self.has_hidden_details or not shape.keys.is_primitive or "{}" in json.dumps(row_type):
            return {"x-fingerprint": f"{crc32(data):08x}{adler32(data):08x}"}
        # A type without annotations equals that of release 0.3.0, so a rebuild needs no conversion.
        return {}

    def of(self, form: Form) -> object:
        if form in self.numbers:
            return self.numbers[form]
        self.numbers[form] = len(self.numbers)
        return [form.name, self.contents(form), [*map(self.of, self.substitutes(form))]]

    def substitutes(self, form: Form) -> list[Nominal]:
        """Returns the classes, other than the declared class, that a value of this type can have."""
        base = object if form.untyped else form.cls if isinstance(form, (Fields, Member)) else None
        found = [each for each in self.named if base in each.cls.__mro__[1:]]
        self.has_hidden_details |= bool(found)
        return found

    def contents(self, form: Form) -> object:
        if isinstance(form, Fields):
            return {name: self.of(form.fields[name]) for name in sorted(form.fields)}
        if isinstance(form, Row):
            return [*map(self.of, form.parts)]
        if isinstance(form, Items):
            self.has_hidden_details |= isinstance(form, Sets)
            return self.of(form.item)
        if isinstance(form, Mapping):
            self.has_hidden_details |= form.key is not STR
            return [self.of(form.key), self.of(form.item)]
        if isinstance(form, Union):
            # A stored row names the member type of a union if its JSON would be ambiguous.
            self.has_hidden_details |= len(form.alone) < len(form.options)
            return [*map(self.of, form.options)]
        if isinstance(form, Member):
            self.has_hidden_details |= "enum" not in type_of(form)
            return [*map(form.bare, form.cls)]
        self.has_hidden_details |= isinstance(form, (Derived, Narrow))
        return type_of(form)
