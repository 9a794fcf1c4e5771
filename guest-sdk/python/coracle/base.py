"""What all forms have in common.

A form knows how values of one type are written into a state, read from one, and taken from a command.
"""

from decimal import Decimal
from reprlib import repr as short
from types import NoneType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .walks import Reader, Writer

Types = frozenset[type]

SCALARS: Types = frozenset([str, int, float, bool, NoneType])
# A JSON number is parsed as a Decimal where a float would lose something of it.
NUMBERS: Types = frozenset([int, float, Decimal])
TEXT: Types = frozenset([str])
TAG = "~#"
ESCAPE = "~#:"
# The name, in a `~#as`, of a value that is not of its field's type. Python does not prevent that, so it must be saved.
ANY = "any"
MAX_STEPS = 24


class Unfit(ValueError):
    """A value cannot be written or read. On its way out it learns where the value is."""

    def __init__(self, *arguments: Any) -> None:
        self.steps: list[str] = []

    def at(self, step: str) -> "Unfit":
        """Adds a step on the way to the value, such as `.name` or `[3]`."""
        self.steps.append(step)
        return self

    def path(self) -> str:
        steps = self.steps[::-1]
        if len(steps) > MAX_STEPS:
            steps[MAX_STEPS // 2 : -MAX_STEPS // 2] = ["..."]
        return "".join(steps)

    def unknown_field(self) -> list[str | None]:
        """The way to a field that the build does not have, if that is the fault. None is an item or an entry."""
        return []

    def reason(self) -> str:
        return str(self.args[0])

    def __str__(self) -> str:
        fields = [step[1:] for step in reversed(self.steps) if step[0] == "."]
        return ": ".join([*fields, self.reason()])


class Unknown(Unfit):
    """A state has a field that its class does not have. The arguments are the reason and its name."""

    def unknown_field(self) -> list[str | None]:
        return [*(step[1:] if step[0] == "." else None for step in reversed(self.steps)), self.args[1]]


class StateError(ValueError):
    """A whole state cannot be written or read."""

    def __init__(self, name: str, wrong: Unfit) -> None:
        super().__init__(f"{name}{wrong.path()}: {wrong.reason()}")
        self.unknown_field = wrong.unknown_field()


class Ambiguous(Unfit):
    """A command fits several types."""


class UnknownUnit(Unfit):
    """A plain number for a duration may be seconds or nanoseconds."""


class Inexact(Unfit):
    """A float would be another whole number."""


class Mismatch(Unfit):
    """JSON is not of a type. The text is made only if somebody reads it."""

    def reason(self) -> str:
        json, form = self.args
        return f"{json if type(json) is Decimal else short(json)} is not of type {form.wanted()}"


def tag_of(json: Any) -> str | None:
    """The word of a tag, if this part of a marked state is one."""
    if type(json) is dict and len(json) == 1:
        (key,) = json
        if type(key) is str and key[:2] == TAG and key[:3] != ESCAPE:
            return key[2:]
    return None


def named(payload: Any) -> tuple[str, Any]:
    """The name and the value in a `~#as` or a `~#class`."""
    if type(payload) is not list or len(payload) != 2 or type(payload[0]) is not str:
        raise Unfit(f"{short(payload)} is not a name and a value")
    return payload[0], payload[1]


class Form:
    """The form of one type."""

    name = ""
    # The classes of its values, the types of its bare JSON, and the words of the tags that it reads.
    classes: Types = frozenset()
    shapes: Types = frozenset()
    tags: frozenset[str] = frozenset()
    # The word of the tag that its own values have, where they need one.
    word = ""
    untyped = False
    # Values of these types are their own JSON: in a state, and in a command. Containers spare themselves a call for them.
    same: Types = frozenset()
    taken: Types = frozenset()

    def prepare(self) -> None:
        """Is called once all forms exist that this one refers to."""

    def wanted(self) -> str:
        return self.name

    def holds(self, value: Any, depth: int) -> bool:
        """Whether the value is of this type, looking so many containers deep."""
        return type(value) in self.classes

    def kinship(self, name: str) -> int:
        """2 if a `~#class` of this name is of this very type, 1 if of a subclass, and otherwise 0."""
        return 0

    def write(self, value: Any, out: "Writer", depth: int) -> Any:
        raise NotImplementedError

    def label(self, json: Any, out: "Writer") -> Any:
        """What `write` has made, for a place where no type says what it is."""
        return json

    def read(self, json: Any, source: "Reader") -> Any:
        raise NotImplementedError

    def take(self, json: Any) -> Any:
        raise Mismatch(json, self)

    def read_other(self, json: Any, source: "Reader") -> Any:
        """Reads what is not the bare form."""
        word = tag_of(json) if source.marked else None
        if word is None:
            return source.read_bare(self, json)
        payload = json[TAG + word]
        if word == "ref":
            return source.resolve(self, payload)
        if word == "as":
            name, inner = named(payload)
            return source.any.read(inner, source) if name == ANY else self.read_as(name, inner, source)
        if word == "class":
            return self.read_class(*named(payload), source)
        if word not in self.tags:
            raise Mismatch(json, self)
        return self.read_tag(word, payload, source)

    def read_long(self, json: Any, source: "Reader") -> Any:
        return self.read(json.whole(), source)

    def read_as(self, name: str, json: Any, source: "Reader") -> Any:
        return self.read(json, source)

    def read_class(self, name: str, json: Any, source: "Reader") -> Any:
        return self.read(json, source)

    def read_tag(self, word: str, payload: Any, source: "Reader") -> Any:
        return self.read(payload, source)


class Compound(Form):
    """The form of values that hold others, and so can be shared, part of a cycle, or nested too deep."""

    # Whether it matters that two places hold the same object, and not two equal ones.
    mutable = True
    # Whether an object can be made before its contents, which may then refer to it.
    hollow = True

    def write(self, value: Any, out: "Writer", depth: int) -> Any:
        if type(value) not in self.classes:
            return self.write_other(value, out, depth)
        if not (self.mutable or self.hollow):
            return self.contents(value, out, depth + 1) if depth < out.max_depth else out.cut(self, value)
        identity = id(value)
        if identity in out.seen:
            return out.again(self, value)
        if depth >= out.max_depth:
            return out.cut(self, value)
        out.note(identity)
        json = self.contents(value, out, depth + 1)
        if not self.mutable and identity not in out.twice:
            out.seen.discard(identity)  # A frozen object is shared only if it is part of a cycle.
        return json

    def write_other(self, value: Any, out: "Writer", depth: int) -> Any:
        return out.mistyped(self, value, depth)

    def contents(self, value: Any, out: "Writer", depth: int) -> Any:
        raise NotImplementedError

    def fill(self, value: Any, json: Any, source: "Reader") -> None:
        """Gives a hollow object its contents."""
        raise NotImplementedError


class Labelled(Compound):
    """A compound form in a place where no type is declared."""

    def __init__(self, form: Compound) -> None:
        self.form = form
        self.classes, self.mutable, self.hollow = form.classes, form.mutable, form.hollow

    def contents(self, value: Any, out: "Writer", depth: int) -> Any:
        return self.form.label(self.form.contents(value, out, depth + 1), out)
