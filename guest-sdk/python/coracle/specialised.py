"""Generates JSON readers and writers for the declared types of rows, arguments and results at build time.

A generated function handles only values that have exactly their declared types. For any other value the function
returns None, and the caller uses the form, which defines the format and reports all errors.
"""

import re
from collections.abc import Callable
from json.encoder import encode_basestring
from keyword import iskeyword
from math import isfinite
from typing import Any, NoReturn, TypeGuard

from .base import TAG, Compound, Form
from .classes import Member
from .layouts import has_fields
from .mappings import Mapping
from .messages import LIMIT
from .records import Record
from .scalars import BOOL, BYTES, FLOAT, INT, NONE, STR, Choice, Scalar, Spelled
from .sequences import Items
from .text import scan_value, strict
from .times import TIMES, text_says_all
from .unions import Union

# A recursive type ends at this depth too.
MAX_DEPTH = 12
FALLBACK_ERRORS = ArithmeticError, AttributeError, LookupError, StopIteration, TypeError, ValueError
# `$` stands for the variable that is written.
SCALAR_WRITERS: dict[Form, str] = {
    STR: "quote($)",
    INT: "f'{$}'",
    FLOAT: "repr($)",
    BOOL: "('true' if $ else 'false')",
    NONE: "'null'",
}
# A JSON string in a text that contains no backslash.
STRING_PATTERN = r'"([^"\0-\x1f]*+)"'
# A stored row that holds one mutable object twice needs references.
ONLY_IF_UNSHARED = "return json if len(set(seen)) == len(seen) else None"


class UnsupportedType(Exception):
    """No code can be generated for a type."""


def fall_back() -> NoReturn:
    raise ValueError("the value needs the general codec")


def unsupported(_: object) -> None:
    """The reader or writer of a type for which no code can be generated."""


def row_reader(form: Form) -> Callable[[Any], Any]:
    """Returns a function that converts the parsed JSON of a stored row to the row."""
    return ReaderSource().compile(form)


def page_reader(form: Form) -> Callable[[str], list[Any] | None]:
    """Returns a function that converts the text of a page from the host to all of its rows."""
    return PageSource().compile(form)


def arguments_reader(parameters: dict[str, Form], required: list[str]) -> Callable[[bytes], dict[str, Any] | None]:
    """Returns a function that parses and checks the arguments of a call, if no parameter needs a conversion."""
    if not parameters or not all(form in (STR, INT, BOOL) for form in parameters.values()):
        return unsupported
    source = Source()
    lines = [
        f"if len(value) >= {LIMIT} or '\\\\' in (text := value.decode()): return None",
        f"given, end = {source.constant(scan_value)}(text, 0)",
        "if end < len(text) or type(given) is not dict: return None",
        f"count = {len(required)}",
    ]
    for name, form in parameters.items():
        check = f"if not {source.has_type(f'given[{name!r}]', form.taken)}: return None"
        lines += [check] if name in required else [f"if {name!r} in given:", f"    {check}", "    count += 1"]
    return source.define_with_fallback([*lines, "return given if len(given) == count else None"])


def row_writer(form: Form) -> Callable[[Any], str | None]:
    """Returns a function that converts a row to JSON with tags."""
    return WriterSource(is_stored=True).compile(form)


def result_writer(form: Form) -> Callable[[Any], str | None]:
    """Returns a function that converts a result to plain JSON."""
    item = form
    while isinstance(item, (Items, Mapping)):
        item = item.item
    # Python's own encoder is faster for containers of scalars.
    is_plain = item is not form and isinstance(item, Scalar)
    return unsupported if is_plain else WriterSource(is_stored=False).compile(form)


def enum_values(form: Member) -> list[tuple[Any, str | int]]:
    if not form.shapes <= {str, int}:
        raise UnsupportedType
    return [(member, form.bare(member)) for member in form.cls]


class Source:
    """The source code of a reader or writer, and the objects that the code refers to."""

    def __init__(self) -> None:
        self.globals: dict[str, Any] = {"fall_back": fall_back, "FALLBACK_ERRORS": FALLBACK_ERRORS}
        self.functions: dict[Record, str] = {}

    def compile(self, form: Form) -> Callable[[Any], Any]:
        try:
            return self.define_with_fallback(self.body(form))
        except UnsupportedType:
            return unsupported

    def define_with_fallback(self, body: list[str]) -> Callable[[Any], Any]:
        return self.define(["try:", *(f"    {line}" for line in body), "except FALLBACK_ERRORS:", "    return None"])

    def body(self, form: Form) -> list[str]:
        return self.record(form, 0) if is_regular(form) else [f"return {self.expression(form, 'value', 0)}"]

    def define(self, body: list[str]) -> Callable[[Any], Any]:
        defined: dict[str, Callable[[Any], Any]] = {}
        exec("\n    ".join(["def convert(value):", *body]), self.globals, defined)  # noqa: S102
        return defined["convert"]

    def constant(self, value: object) -> str:
        """Returns a name by which the generated code can refer to an object."""
        name = f"constant{len(self.globals)}"
        self.globals[name] = value
        return name

    def expression(self, form: Form, name: str, depth: int) -> str:
        """Returns an expression that checks and converts the variable `name`."""
        if depth > MAX_DEPTH:
            raise UnsupportedType
        if is_regular(form):
            if form not in self.functions:
                self.functions[form] = self.constant(self.define(self.record(form, depth)))
            return f"{self.functions[form]}({name})"
        if isinstance(form, Union) and form.optional:
            null, _ = self.conversion(NONE, name, depth)
            return f"({null} if {name} is None else {self.expression(form.optional[0], name, depth + 1)})"
        if isinstance(form, Choice) and form.classes == {str}:
            converted, condition = self.conversion(STR, name, depth)
            condition += f" and {name} in {self.constant({text for _, text in form.values})}"
        else:
            converted, condition = self.conversion(form, name, depth)
        return f"({converted} if {condition} else fall_back())"

    def has_type(self, name: str, classes: frozenset[type]) -> str:
        if len(classes) == 1:
            return f"type({name}) is {self.constant(*classes)}"
        return f"type({name}) in {self.constant(classes)}"

    def all_have_type(self, items: str, form: Form) -> str:
        return f"{self.constant(form.same.issuperset)}(map(type, {items}))"

    def assignment(self, form: Record, name: str, value: str) -> str:
        """Returns a statement that sets a field of the variable `record`."""
        if form.put is setattr:
            return f"record.{name} = {value}"
        return f"{self.constant(form.put)}(record, {name!r}, {value})"

    def conversion(self, form: Form, name: str, depth: int) -> tuple[str, str]:
        """Returns an expression that converts the variable `name`, and the condition under which that is correct."""
        raise NotImplementedError

    def record(self, form: Record, depth: int) -> list[str]:
        """Returns the body of a function that converts the record in the variable `value`."""
        raise NotImplementedError


def is_regular(form: Form) -> TypeGuard[Record]:
    """True for a dataclass or an attrs class whose fields are either all in slots or all in `__dict__`."""
    if not isinstance(form, Record) or not has_fields(form.cls):
        return False
    has_names = all(name.isascii() and name.isidentifier() and not iskeyword(name) for name in form.fields)
    return has_names and (form.only_slots or not form.slots)


def is_list(form: Form) -> TypeGuard[Items]:
    return isinstance(form, Items) and form.cls is list


def is_object(form: Form) -> TypeGuard[Mapping]:
    return isinstance(form, Mapping) and form.cls is dict and form.key is STR


def is_untagged_object(name: str) -> str:
    return f"type({name}) is dict and {TAG!r} not in ''.join({name})"


class ReaderSource(Source):
    def conversion(self, form: Form, name: str, depth: int) -> tuple[str, str]:
        item = f"item{depth}"
        if isinstance(form, Scalar):
            return name, self.has_type(name, form.same)
        if form is BYTES:
            return f"{self.constant(BYTES.parse)}({name})", f"type({name}) is str"
        if isinstance(form, Spelled):
            is_tag = f"type(text := {name}[{form.key!r}]) is str and len({name}) == 1"
            return f"{self.constant(form.parse)}(text)", is_tag
        if isinstance(form, Member):
            members = {json: member for member, json in enum_values(form)}
            return f"{self.constant(members)}[{name}]", self.has_type(name, form.shapes)
        if is_list(form):
            if isinstance(form.item, Scalar):
                return name, f"type({name}) is list and {self.all_have_type(name, form.item)}"
            return f"[{self.expression(form.item, item, depth + 1)} for {item} in {name}]", f"type({name}) is list"
        if is_object(form):
            if isinstance(form.item, Scalar):
                return name, f"{is_untagged_object(name)} and {self.all_have_type(f'{name}.values()', form.item)}"
            entry = f"key: {self.expression(form.item, item, depth + 1)}"
            return f"{{{entry} for key, {item} in {name}.items()}}", is_untagged_object(name)
        raise UnsupportedType

    def record(self, form: Record, depth: int) -> list[str]:
        lines = [
            f"if type(value) is not dict or len(value) != {len(form.fields)}: fall_back()",
            f"record = {self.constant(form.blank)}()",
        ]
        for name, field in form.fields.items():
            converted = self.expression(field, "field", depth + 1)
            lines += f"field = value[{name!r}]", self.assignment(form, name, converted)
        return [*lines, "return record"]


class PageSource(Source):
    """Reads flat records with a regular expression, which checks their types and creates no dictionaries."""

    def __init__(self) -> None:
        super().__init__()
        self.groups: list[str] = []

    def body(self, form: Form) -> list[str]:
        if not is_regular(form) or not form.fields:
            raise UnsupportedType
        fields = {name: self.field(field) for name, field in form.fields.items()}
        members = ",".join(f'"{name}":{pattern}' for name, (pattern, _) in fields.items())
        # The host puts each row on its own line, so every line must match.
        find_rows = re.compile(rf"\n\{{{members}\}},$", re.MULTILINE).findall
        return [
            r"if '\\' in value: return None",
            rf"matches, rows = {self.constant(find_rows)}(f'\n{{value[1:-1]}},'), []",
            r"if len(matches) != value.count('\n') + 1: return None",
            f"for {', '.join(self.groups)} in matches:",
            f"    record = {self.constant(form.blank)}()",
            *(f"    {self.assignment(form, name, converted)}" for name, (_, converted) in fields.items()),
            "    rows.append(record)",
            "return rows",
        ]

    def field(self, form: Form) -> tuple[str, str]:
        """Returns the pattern of a field's JSON, and an expression that converts the captured text."""
        self.groups.append(group := f"group{len(self.groups)}")
        if form is STR:
            return STRING_PATTERN, group
        if form is INT:
            return "([1-9][0-9]*+|0|-[1-9][0-9]*+)", f"int({group})"
        if form is BOOL:
            return "(true|false)", f"{group} == 'true'"
        if isinstance(form, Spelled):
            pattern = STRING_PATTERN if form is BYTES else rf'\{{"{form.key}":{STRING_PATTERN}\}}'
            return pattern, f"{self.constant(form.parse)}({group})"
        if isinstance(form, Member) and form.shapes == {str}:
            return STRING_PATTERN, f"{self.constant({json: member for member, json in enum_values(form)})}[{group}]"
        if isinstance(form, Union) and form.optional:
            pattern, converted = self.field(form.optional[0])
            return f"(?:(null)|{pattern})", f"None if {group} else {converted}"
        raise UnsupportedType


class WriterSource(Source):
    def __init__(self, is_stored: bool) -> None:
        super().__init__()
        self.is_stored = is_stored
        self.has_mutable_parts = False
        self.globals |= {"quote": encode_basestring, "strict": strict, "isfinite": isfinite, "seen": []}

    def body(self, form: Form) -> list[str]:
        *lines, last = super().body(form)
        if not self.has_mutable_parts:
            return [*lines, last]
        return ["seen.clear()", *lines, f"json = {last.removeprefix('return ')}", ONLY_IF_UNSHARED]

    def expression(self, form: Form, name: str, depth: int) -> str:
        converted = super().expression(form, name, depth)
        if self.is_stored and isinstance(form, Compound) and form.mutable:
            self.has_mutable_parts = True
            return f"(seen.append(id({name})) or {converted})"
        return converted

    def conversion(self, form: Form, name: str, depth: int) -> tuple[str, str]:
        item, condition = f"item{depth}", self.has_type(name, form.classes)
        if form in SCALAR_WRITERS:
            return SCALAR_WRITERS[form].replace("$", name), condition + f" and isfinite({name})" * (form is FLOAT)
        if isinstance(form, Spelled):
            text = f"quote({self.constant(form.spell)}({name}))"
            if not self.is_stored or form is BYTES:
                return text, condition
            if form is TIMES:
                condition += f" and {self.constant(text_says_all)}({name})"
            return f"""'{{"{form.key}":%s}}' % ({text},)""", condition
        if isinstance(form, Member):
            texts = {member._name_: strict(json) for member, json in enum_values(form)}
            return f"{self.constant(texts)}[{name}._name_]", condition
        if is_list(form):
            if isinstance(form.item, Scalar):
                return f"strict({name})", f"{condition} and {self.all_have_type(name, form.item)}"
            items = f"[{self.expression(form.item, item, depth + 1)} for {item} in {name}]"
            return f"'[%s]' % (','.join({items}),)", condition
        if is_object(form):
            condition = f"{is_untagged_object(name)} and {self.all_have_type(name, STR)}"
            if isinstance(form.item, Scalar):
                return f"strict({name})", f"{condition} and {self.all_have_type(f'{name}.values()', form.item)}"
            entry = f"quote(key) + ':' + {self.expression(form.item, item, depth + 1)}"
            return f"'{{%s}}' % (','.join([{entry} for key, {item} in {name}.items()]),)", condition
        raise UnsupportedType

    def record(self, form: Record, depth: int) -> list[str]:
        lines = [f"if not {self.has_type('value', form.classes)}: fall_back()"]
        # A stored row also keeps the attributes that its class does not declare.
        uses_dict = self.is_stored and not form.only_slots
        if uses_dict:
            lines.append(f"if len(attributes := value.__dict__) != {len(form.fields)}: fall_back()")
        for name, field in form.fields.items():
            lines.append(f"field = attributes[{name!r}]" if uses_dict else f"field = value.{name}")
            lines.append(f"json_{name} = {self.expression(field, 'field', depth + 1)}")
        members = ",".join(f'"{name}":{{json_{name}}}' for name in form.fields)
        return [*lines, "return f'{{" + members + "}}'"]
