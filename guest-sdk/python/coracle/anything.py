"""The form (codec) for values without a declared type, whose JSON carries tags that identify their types."""

from collections import deque
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from types import FunctionType
from typing import Any, NamedTuple

from .base import (
    ANY,
    ESCAPE,
    SCALARS,
    Compound,
    Form,
    Labelled,
    Mismatch,
    Unfit,
    tag_of,
)
from .functions import CLOSURE, CLOSURES, FUNCTION, FUNCTIONS
from .mappings import FLAVOURS
from .names import find
from .records import MIGRATE
from .scalars import BYTES, DECIMAL, FLOAT, INT, NONE, STR, UUIDS, float_of
from .splitting import Long
from .standard import narrow_class
from .times import DATES, DURATIONS, TIMES
from .walks import Reader, Untyped, Writer

LEAVES: dict[str, Form] = {"float": FLOAT, "int": INT, "text": STR, "undefined": NONE}
LEAVES |= {form.word: form for form in (BYTES, DECIMAL, UUIDS, TIMES, DATES, DURATIONS)}
CONTAINERS: dict[str, type] = {"set": set, "tuple": tuple, "map": dict}
NARROWER: dict[str, type] = {"deque": deque, "frozenset": frozenset, "datetime": datetime} | dict.fromkeys(
    FLAVOURS, dict
)


class Some(NamedTuple):
    """Represents `Some(value)` in a nested Rust `Option`."""

    value: Any


class Anything(Untyped):
    name = "Any"
    untyped = True
    same = taken = SCALARS
    shapes = SCALARS | {list, dict, Decimal}
    tags = frozenset([*LEAVES, *CONTAINERS, "some"])

    def __init__(self, form_of: Callable[[type], Form]) -> None:
        self.form_of = form_of
        self.writers: dict[type, Form] = {}

    def holds(self, value: Any, depth: int) -> bool:
        return True

    def writer_of(self, cls: type) -> Form:
        if cls not in self.writers:
            form = self.form_of(dict if cls in FLAVOURS.values() else cls)
            is_plain = cls is list or cls in FLAVOURS.values()
            self.writers[cls] = Labelled(form) if isinstance(form, Compound) and not is_plain else form
        return self.writers[cls]

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        cls = type(value)
        if (cls is dict or cls is list) and depth < out.max_depth and id(value) not in out.seen:
            # Most untyped values are plain JSON. This fast path halves the number of calls.
            out.note(id(value))
            return (
                self.dict.members(value, out, depth + 1) if cls is dict else self.list.contents(value, out, depth + 1)
            )
        if cls is Some:
            return out.tag("some", self.write(value.value, out, depth + 1))
        form = self.writers.get(cls) or self.writer_of(cls)
        json = form.write(value, out, depth)
        return json if isinstance(form, Compound) else form.label(json, out)

    def for_all_places(self, value: Any, out: Writer) -> Any:
        """Encodes a shared object so that it is decoded correctly through a reference of any declared type."""
        form = CLOSURES if type(value) is FunctionType else self.writer_of(type(value))
        assert isinstance(form, Compound)
        json = form.contents(value, out, 3)
        if tag_of(json) == "class" and not getattr(type(value), "__parameters__", ()):
            return json
        return out.tag("as", [ANY, json])

    def spell_function(self, function: Any, out: Writer) -> str:
        if function is None:
            return ""
        json = out.unpacked(self.write, function, 0)
        name: str = json["~#as"][1] if json.get("~#as", [None])[0] == FUNCTION else out.escaped(json)
        return name

    def read_function(self, text: str, source: Reader) -> Any:
        if text.startswith(ESCAPE):
            return source.key(text)
        return FUNCTIONS.read_as(FUNCTION, text, source) if text else None

    def prepare(self) -> None:
        self.list: Any = self.form_of(list)
        self.dict: Any = self.form_of(dict)

    def read(self, json: Any, source: Reader) -> Any:
        if source.verbatim:
            return json
        cls = type(json)
        if cls is dict and not (source.marked and tag_of(json)):
            return self.dict.read(json, source)
        if cls is list:
            return self.list.read(json, source)
        if cls is Decimal:
            return json if source.converts else float_of(json)
        return json if cls in SCALARS else self.read_other(json, source)

    def read_long(self, json: Long, source: Reader) -> Any:
        return (self.list if json.shape is list else self.dict).read(json, source)

    def read_tag(self, word: str, payload: Any, source: Reader) -> Any:
        if word == "some":
            source.opening = None
            return Some(self.read(payload, source))
        return (LEAVES.get(word) or self.form_of(CONTAINERS[word])).read_tag(word, payload, source)

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        if name == FUNCTION or name.startswith(CLOSURE):
            return (FUNCTIONS if name == FUNCTION else CLOSURES).read_as(name, json, source)
        cls = NARROWER.get(name.partition(" ")[0]) or narrow_class(name)
        return self.form_of(cls).read_as(name, json, source) if cls else self.read(json, source)

    def read_class(self, name: str, json: Any, source: Reader) -> Any:
        cls = find(name)
        form = self.form_of(cls) if isinstance(cls, type) else None
        if form is None or not form.kinship(name):
            raise Unfit(f"this build has no class {name}, or more than one: {MIGRATE}")
        return form.read_class(name, json, source)

    def take(self, json: Any) -> Any:
        cls = type(json)
        if cls is list or cls is dict:
            return (self.list if cls is list else self.dict).take(json)
        if cls is Decimal:
            return float_of(json)
        if cls not in SCALARS:
            raise Mismatch(json, self)
        return json
