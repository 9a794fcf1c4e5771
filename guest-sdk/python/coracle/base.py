"""The base classes and errors of forms.

A form is the codec for one type: `write` encodes a value for a snapshot or row, `read` decodes it, and `take` validates
and converts an argument. A tag is a JSON object such as `{"~#date": ...}` that identifies a type. A marked state has a
header that enables tags, and bare JSON has no tag.
"""

from decimal import Decimal
from reprlib import repr as short
from types import NoneType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .walks import Reader, Writer

Types = frozenset[type]

SCALARS: Types = frozenset([str, int, float, bool, NoneType])
# A JSON number is parsed as a Decimal if a float would lose precision.
NUMBERS: Types = frozenset([int, float, Decimal])
TEXT: Types = frozenset([str])
TAG = "~#"
ESCAPE = "~#:"
# The `~#as` name for a value that does not have its declared type. Python allows such values, so they must be saved.
ANY = "any"
MAX_STEPS = 24


class Unfit(ValueError):
    """A value cannot be encoded or decoded. The path to the value is added as the exception propagates."""

    def __init__(self, *arguments: Any) -> None:
        self.steps: list[str] = []

    def at(self, step: str) -> "Unfit":
        """Prepends a component, such as `.name` or `[3]`, to the path of the value."""
        self.steps.append(step)
        return self

    def path(self) -> str:
        steps = self.steps[::-1]
        if len(steps) > MAX_STEPS:
            steps[MAX_STEPS // 2 : -MAX_STEPS // 2] = ["..."]
        return "".join(steps)

    def unknown_field(self) -> list[str | None]:
        """Returns the path of the unknown field, if any. None stands for a list item or a dictionary entry."""
        return []

    def reason(self) -> str:
        return str(self.args[0])

    def __str__(self) -> str:
        fields = [step[1:] for step in reversed(self.steps) if step[0] == "."]
        return ": ".join([*fields, self.reason()])


class Unknown(Unfit):
    """A saved state has a field that its class lacks. The arguments are the message and the field's name."""

    def unknown_field(self) -> list[str | None]:
        return [*(step[1:] if step[0] == "." else None for step in reversed(self.steps)), self.args[1]]


class StateError(ValueError):
    """A whole state cannot be written or read."""

    def __init__(self, name: str, error: Unfit) -> None:
        super().__init__(f"{name}{error.path()}: {error.reason()}")
        self.unknown_field = error.unknown_field()


class Ambiguous(Unfit):
    """An argument matches several types of a union."""


class UnknownUnit(Unfit):
    """A plain number for a duration may be seconds or nanoseconds."""


class Inexact(Unfit):
    """Converting a number to a float would change its integer value."""


class Mismatch(Unfit):
    """A JSON value does not match a type. The message is formatted lazily."""

    def reason(self) -> str:
        json, form = self.args
        return f"{json if type(json) is Decimal else short(json)} is not of type {form.wanted()}"


def tag_of(json: Any) -> str | None:
    """Returns the name of the tag without its `~#` prefix, or None if the JSON is not a tag."""
    if type(json) is dict and len(json) == 1:
        (key,) = json
        if type(key) is str and key[:2] == TAG and key[:3] != ESCAPE:
            return key[2:]
    return None


def named(payload: Any) -> tuple[str, Any]:
    """Splits the payload of a `~#as` or `~#class` tag into its name and value."""
    if type(payload) is not list or len(payload) != 2 or type(payload[0]) is not str:
        raise Unfit(f"{short(payload)} is not a name and a value")
    return payload[0], payload[1]


class Form:
    """The codec for one type."""

    name = ""
    # The classes of the values, the Python types of their untagged JSON, and the names of the accepted tags.
    classes: Types = frozenset()
    shapes: Types = frozenset()
    tags: frozenset[str] = frozenset()
    # The name of the tag that this form writes when a tag is needed.
    word = ""
    untyped = False
    # The types that need no conversion in a state (`same`) and in an argument (`taken`). Containers skip the call for
    # these.
    same: Types = frozenset()
    taken: Types = frozenset()

    def prepare(self) -> None:
        """Completes initialisation, once all forms that this form refers to exist."""

    def wanted(self) -> str:
        return self.name

    def holds(self, value: Any, depth: int) -> bool:
        """True if the value has this type, checking up to `depth` levels of containers."""
        return type(value) in self.classes

    def kinship(self, name: str) -> int:
        """Returns 2 if the `~#class` name denotes this exact class, 1 for a subclass, and otherwise 0."""
        return 0

    def write(self, value: Any, out: "Writer", depth: int) -> Any:
        raise NotImplementedError

    def label(self, json: Any, out: "Writer") -> Any:
        """Adds a type tag to the output of `write`, for use where no type is declared."""
        return json

    def read(self, json: Any, source: "Reader") -> Any:
        raise NotImplementedError

    def take(self, json: Any) -> Any:
        raise Mismatch(json, self)

    def read_other(self, json: Any, source: "Reader") -> Any:
        """Decodes JSON that is tagged, or that does not have the usual JSON type."""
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
    """The form of containers and records, which can be shared, cyclic or deeply nested."""

    # True if object identity matters, so that shared references must be preserved.
    mutable = True
    # True if the object can be created empty and filled later, so that its contents can refer to it.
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
        """Decodes the contents of an object that was created empty."""
        raise NotImplementedError


class Labelled(Compound):
    """Wraps a compound form to add a type tag, for use where no type is declared."""

    def __init__(self, form: Compound) -> None:
        self.form = form
        self.classes, self.mutable, self.hollow = form.classes, form.mutable, form.hollow

    def contents(self, value: Any, out: "Writer", depth: int) -> Any:
        return self.form.label(self.form.contents(value, out, depth + 1), out)
