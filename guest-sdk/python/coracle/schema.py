"""Generates the schema of a machine with methods, with its types as JSON Schema (docs/reference/contract.md)."""

import inspect
import re
from enum import Enum, Flag
from math import isfinite
from types import NoneType
from typing import Any

from . import layouts
from .base import NUMBERS, Form
from .catalog import catalog
from .classes import Converted, Derived, Member
from .layouts import has_fields
from .mappings import Mapping
from .messages import bare, dumps
from .records import Fields, Keyed, Named
from .scalars import BOOL, FLOAT, INT, NONE, STR, Choice, Scalar, Spelled
from .sequences import Items, Row, Sets
from .signatures import QUERY, Method, Methods
from .text import SURROGATE
from .unions import Union

Json = dict[str, Any]

WORDS: dict[Form, str] = {STR: "string", INT: "integer", FLOAT: "number", BOOL: "boolean", NONE: "null"}
WORDS_OF_VALUES: dict[type, str] = {str: "string", int: "integer", bool: "boolean", NoneType: "null"}
# The schema annotations that generated clients need for each string-encoded type, by tag name.
NOTES: dict[str, Json] = {
    "time": {"format": "date-time", "x-fraction-digits": 6},
    "date": {"format": "date"},
    "duration": {"format": "seconds"},
    "decimal": {"format": "decimal"},
    "uuid": {"format": "uuid"},
    "bytes": {"format": "byte"},
}
# The host's limits on the size of a schema and on the nesting of types.
MAX_BYTES = 256 << 10
MAX_DEPTH = 48
# Limits on the number of nodes in one type, which are tried in order until the schema is small enough.
PARTS = 16384, 4096, 1024, 256, 64, 16, 1
# Longer defaults are not declared, so that they leave room for the types.
MAX_DEFAULT_LENGTH = 1024
# The command with which the host requests the conversion of a row.
CONVERT = b"coracle_convert"


def schema_of(methods: Methods, tables: Json | None = None) -> bytes:
    """Returns the schema. Types are repeated inline, and the largest lose detail if the schema would be too large."""
    for parts in PARTS:
        json = described(methods, parts)
        if tables:
            json["methods"].append({"name": CONVERT.decode(), "kind": "table_conversion"})
            json["tables"] = tables
        # Replace lone surrogates, which most JSON parsers reject.
        schema = SURROGATE.sub("\ufffd", dumps(json)).encode()
        if len(schema) <= MAX_BYTES:
            break
    return schema


def described(methods: Methods, parts: int) -> Json:
    taken = Types(None, parts)
    parameters = [parameters_of(method, taken) for method in methods.declared]
    given = Types(taken, parts)
    entries = []
    for method, params in zip(methods.declared, parameters):
        entry: Json = {"name": method.name, "kind": method.kind, "params": params, "result": given.of(method.result)}
        if method.function.__doc__:
            entry["doc"] = inspect.cleandoc(method.function.__doc__)
        entries.append(entry)
    events = [{"topic": topic, "type": given.of(form)} for topic, form in methods.events.items()]
    return {"methods": entries, "events": events, "timers_by_value": True}


def parameters_of(method: Method, types: "Types") -> list[Json]:
    defaults = defaults_of(method)
    return [
        {"name": name, "type": types.of(form)}
        | ({} if name in method.required else {"optional": True})
        | ({"default": defaults[name]} if name in defaults else {})
        for name, form in method.parameters.items()
    ]


def defaults_of(method: Method) -> Json:
    """Returns the constant defaults as JSON values. The host uses them to compare timers, which cannot call a query."""
    if method.kind == QUERY:
        return {}
    declared = layouts.parameters_of(inspect.unwrap(method.function))
    defaults = {
        name: bare(declared[name].default)
        for name, form in method.parameters.items()
        if name not in method.required and is_constant(declared[name].default, form)
    }
    return {
        name: json for name, json in defaults.items() if is_comparable(json) and len(dumps(json)) <= MAX_DEFAULT_LENGTH
    }


def is_constant(value: object, form: Form) -> bool:
    """True if a value is immutable, and encoding it runs none of the author's code."""
    if type(value) is float:
        return isfinite(value)
    if type(value) is tuple or type(value) is frozenset:
        return all(is_constant(item, catalog.any) for item in value)
    if isinstance(form, Union) and any(is_constant(value, option) for option in form.options):
        return True
    if isinstance(form, Member) and isinstance(value, Enum):
        return type(value) is form.cls and is_constant(value.value, catalog.any)
    return type(value) in WORDS_OF_VALUES or isinstance(form, Spelled) and type(value) in form.classes


class Types:
    """Describes argument types or, given `of_arguments`, result and event types. Arguments allow more formats."""

    def __init__(self, of_arguments: "Types | None", parts: int = PARTS[0]) -> None:
        self.of_arguments = of_arguments
        self.parts = self.left = parts
        self.records: set[Form] = set()
        self.open: set[Form] = set()

    def of(self, form: Form) -> Json:
        if not self.open:
            self.left = self.parts
        self.left -= 1
        # The schema has no references, so a recursive occurrence of a type accepts any value.
        if (
            form in self.open
            or len(self.open) == MAX_DEPTH
            or self.left < 0
            and not isinstance(form, (Scalar, Spelled))
        ):
            return {}
        self.open.add(form)
        json = self.described(form)
        self.open.remove(form)
        return json

    def described(self, form: Form) -> Json:
        if form in WORDS:
            return {"type": WORDS[form]}
        if isinstance(form, Spelled):
            takes_numbers = self.of_arguments is None and form.shapes >= NUMBERS
            notes = NOTES.get(form.word, {})
            text = {"type": "string"} | notes
            return {"anyOf": [text, {"type": "number"} | notes]} if takes_numbers else text
        if isinstance(form, Choice):
            return self.one_of([bare(value) for _, value in form.values])
        if isinstance(form, Member):
            if issubclass(form.cls, Flag):
                return {"type": "integer"}
            json = self.one_of([form.bare(member) for member in form.cls]) | {"title": form.name}
            return json | {"x-enum-varnames": [member._name_ for member in form.cls]} if "enum" in json else json
        if isinstance(form, Union):
            options = [self.of(option) for option in form.options]
            return {"anyOf": options} if all(options) else {}
        if isinstance(form, (Converted, Derived)):
            return self.of(form.inner)
        if isinstance(form, Items):
            return {"type": "array", "items": self.of(form.item)} | ({"x-set": True} if isinstance(form, Sets) else {})
        if isinstance(form, (Row, Named)):
            parts = form.parts if isinstance(form, Row) else form.fields.values()
            return {"type": "array", "prefixItems": [self.of(part) for part in parts]}
        if isinstance(form, Mapping):
            return {"type": "object", "additionalProperties": self.of(form.item)} | self.keys(form.key)
        return self.record(form) if isinstance(form, Fields) else {}

    def keys(self, form: Form) -> Json:
        """Describes the keys of a dictionary, unless they are plain strings."""
        if isinstance(form, (Spelled, Member)) and (key := Types(self, self.left).of(form)).get("type") == "string":
            return {"propertyNames": key}
        types = Types(self, self.left)
        # A key may be a record that contains this dictionary.
        types.open = self.open
        key = types.of(form)
        return {} if key in ({}, {"type": "string"}) else {"x-keys": key}

    def record(self, form: Fields) -> Json:
        self.records.add(form)
        fields, required = form.parameters, form.required
        if self.of_arguments is not None and not isinstance(form, Keyed):
            fields = {
                name: each for name, each in form.fields.items() if has_fields(form.cls) or not name.startswith("_")
            }
            # A record that is also an argument keeps the same type, so that a client can pass a result back.
            if form not in self.of_arguments.records or fields != form.parameters:
                required = [*fields]
        title = "".join(word[0].upper() + word[1:] for word in re.findall(r"\w+", form.name))
        return {
            "type": "object",
            "title": title,
            "properties": {name: self.of(each) for name, each in fields.items()},
            "required": required,
        }

    def one_of(self, values: list[Any]) -> Json:
        word, *others = {WORDS_OF_VALUES.get(type(value)) for value in values} or [None]
        json: Json = {"type": word} if word and not others else {}
        if len(values) > self.left or not all(map(is_comparable, values)):
            return json
        self.left -= len(values)
        return json | {"enum": values}


def is_comparable(value: Any) -> bool:
    """True if the host parses a value exactly, which excludes very large integers and lone surrogates."""
    if isinstance(value, (list, dict)):
        return all(map(is_comparable, value.values() if isinstance(value, dict) else value))
    return not SURROGATE.search(value) if type(value) is str else type(value) is not int or abs(value) < 2**64
