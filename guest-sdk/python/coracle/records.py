"""The forms (codecs) of records: dataclasses, attrs classes, ordinary classes, `TypedDict` and `NamedTuple`."""

from collections import defaultdict
from collections.abc import Callable
from reprlib import repr as short
from typing import Any, TypeVar

from .base import Compound, Form, Mismatch, Unfit, Unknown, named, tag_of
from .layouts import attributes_of, blank_maker, is_cached, is_frozen, slots_of
from .names import find, name_of
from .splitting import shape_of
from .walks import Reader, Writer

T = TypeVar("T")

UNSET = {"~#as": ["unset", None]}
ATTRIBUTE = "attribute"
MIGRATE = "see `@machine(migrate=...)`"

lenient: set[Any] = set()


def allow_unknown_fields(cls: type[T]) -> type[T]:
    """A class decorator that makes unknown fields in arguments of this class ignored instead of rejected."""
    lenient.add(cls)
    return cls


class Nominal(Form):
    """The form of a class that a snapshot identifies by name."""

    cls: Any
    word = "class"

    def kinship(self, name: str) -> int:
        found = find(name)
        if found is self.cls or name == self.cls.__name__:
            return 2
        return isinstance(found, type) and self.cls in found.__mro__

    def label(self, json: Any, out: Writer) -> Any:
        return out.tag("class", [name_of(self.cls), json])

    def read_class(self, name: str, json: Any, source: Reader) -> Any:
        match self.kinship(name):
            case 2:
                return self.read(json, source)
            case 1:
                return source.any.read_class(name, json, source)
        raise Unfit(f"the value was saved as a {name}, which is not a {self.name} in this build: {MIGRATE}")


class Fields(Nominal, Compound):
    """The form of a class that is encoded as a JSON object with a member for each field."""

    shapes = frozenset([dict])

    def __init__(self, cls: Any, name: str) -> None:
        self.cls, self.name, self.classes = cls, name, frozenset([cls])
        self.fields: dict[str, Form] = {}
        self.firsts: dict[str, Callable[[Any], Any]] = {}
        # The allowed and the required members of an argument, and the string defaults that identify the class in a
        # union.
        self.parameters: dict[str, Form] = {}
        self.required: list[str] = []
        self.defaults: dict[str, str] = {}
        self.lenient = any(base in lenient for base in cls.__mro__)
        # The validators of attrs raise `TypeError` as well as `ValueError`.
        self.invalid: tuple[type[Exception], ...] = (
            (ValueError, TypeError) if hasattr(cls, "__attrs_attrs__") else (ValueError,)
        )

    def wanted(self) -> str:
        return f"{self.name}: want {{{', '.join(self.parameters)}}}"

    def write_other(self, value: Any, out: Writer, depth: int) -> Any:
        if self.cls in type(value).__mro__:
            return out.any.write(value, out, depth)
        return out.mistyped(self, value, depth)

    def written(self, values: dict[str, Any], out: Writer, depth: int) -> dict[str, Any]:
        json, fields = values, self.fields
        try:
            for name, item in values.items():
                form = fields[name]
                if type(item) not in form.same:
                    if json is values:
                        json = values.copy()
                    if item is None and self.defaults_to_none(name) and not form.holds(None, 0):
                        json[name] = out.undeclared(None, depth)
                    else:
                        json[name] = form.write(item, out, depth)
        except Unfit as error:
            raise error.at(f".{name}") from None
        return json

    def defaults_to_none(self, name: str) -> bool:
        """True for a field such as `note: str = None`, which is implicitly optional."""
        field = getattr(self.cls, "__dataclass_fields__", {}).get(name)
        return (field.default if field else getattr(self.cls, name, self)) is None

    def read_field(self, name: str, json: Any, source: Reader) -> Any:
        try:
            return self.fields[name].read(json, source)
        except Unfit as error:
            raise error.at(f".{name}") from None

    def refuse(self, unknown: list[str], missing: list[str]) -> None:
        """Raises an error for unknown or missing fields, because a restore must neither lose nor invent data."""
        reasons = [f"{short(name)} is unknown" for name in unknown] + [f"{name} is missing" for name in missing]
        if reasons:
            remedy = (
                "to rename or drop a field of" if unknown else "give a new field a default value; or, to compute it for"
            )
            reason = f"{', '.join(reasons)}; {remedy} {self.name}, {MIGRATE}"
            raise Unknown(reason, unknown[0]) if unknown else Unfit(reason)

    def known_members(self, json: dict[str, Any], source: Reader) -> dict[str, Any]:
        if source.drops_unknown:
            json = {name: item for name, item in json.items() if name in self.fields}
        unknown = [name for name in json if name not in self.fields]
        self.refuse(unknown, [name for name in self.required if name not in json])
        return json

    def take(self, json: Any) -> Any:
        if type(json) is not dict:
            raise Mismatch(json, self)
        parameters, arguments = self.parameters, {}
        for name, item in json.items():
            if name in parameters:
                form = parameters[name]
                try:
                    arguments[name] = item if type(item) in form.taken else form.take(item)
                except Unfit as error:
                    raise error.at(f".{name}") from None
            elif not self.lenient:
                raise Unfit(f"{short(name)} is unknown")
        for name in self.required:
            if name not in arguments:
                raise Unfit(f"{name} is missing")
        try:
            return self.cls(**arguments)
        except self.invalid as error:
            raise Unfit(error.args[0] if len(self.invalid) > 1 and error.args else error) from None


class Record(Fields):
    """The form of a class that is restored attribute by attribute. Only the default factories of new fields run."""

    def __init__(self, cls: Any, name: str) -> None:
        super().__init__(cls, name)
        self.mutable = not is_frozen(cls)
        self.blank = blank_maker(cls)
        self.slots = slots_of(cls)
        self.put: Callable[[Any, str, Any], None] = (
            setattr if cls.__setattr__ is object.__setattr__ else object.__setattr__
        )

    def prepare(self) -> None:
        self.names = self.fields.keys()
        self.only_slots = not self.cls.__dictoffset__ and self.slots.keys() == self.names
        self.tables = [name for name in self.firsts if getattr(self.fields[name], "cls", None) is defaultdict]

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        if self.only_slots:
            try:
                values = {name: getattr(value, name) for name in self.names}
            except AttributeError:
                return self.irregular(value, out, depth)
        elif self.slots or not self.cls.__dictoffset__ or (values := value.__dict__).keys() != self.names:
            return self.irregular(value, out, depth)
        return self.written(values, out, depth)

    def irregular(self, value: Any, out: Writer, depth: int) -> Any:
        """Encodes an instance that lacks a field or has undeclared attributes."""
        attributes = attributes_of(value, self.slots)
        names = attributes if not self.slots and attributes.keys() >= self.names else self.names
        values = {name: getattr(value, name) for name in names if name in self.names and hasattr(value, name)}
        json = self.written(values, out, depth).copy()
        json |= {name: out.tag("as", ["unset", None]) for name in self.names if name not in values}
        return json | write_attributes(
            self.cls, {name: attributes[name] for name in attributes if name not in self.names}, out, depth
        )

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is not dict or len(json) == 1 and source.marked and tag_of(json):
            return self.read_other(json, source)
        if source.opening is not None:
            return source.build(self, self.blank(), json)
        value = self.blank()
        self.fill(value, json, source)
        return value

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        if json.keys() != self.names:
            return self.fill_irregular(value, json, source)
        fields, put = self.fields, self.put
        try:
            for name, item in json.items():
                form = fields[name]
                if type(item) in form.same:
                    put(value, name, item)
                elif not source.marked or item != UNSET:
                    put(value, name, form.read(item, source))
        except Unfit as error:
            raise error.at(f".{name}") from None
        if self.tables:
            self.give_factories(value, json, source)

    def fill_irregular(self, value: Any, json: Any, source: Reader) -> None:
        others = {name: item for name, item in json.items() if name not in self.names}
        has_room = self.cls.__dictoffset__
        unknown = [
            name for name in others if not (is_attribute(others[name], source) and (has_room or name in self.slots))
        ]
        if unknown and source.drops_unknown:
            return self.fill(value, {name: item for name, item in json.items() if name not in unknown}, source)
        self.refuse(unknown, [name for name in self.names if name not in json and name not in self.firsts])
        for name in json if json.keys() >= self.names else self.names:
            if name in others:
                continue
            if name not in json:
                self.put(value, name, self.firsts[name](value))
            elif not source.marked or json[name] != UNSET:
                self.put(value, name, self.read_field(name, json[name], source))
        read_attributes(value, others, self.slots, source)
        self.give_factories(value, json, source)

    def give_factories(self, value: Any, json: Any, source: Reader) -> None:
        """Gives each `defaultdict` that was saved as a `dict` the factory of its field's default value."""
        for name in self.tables:
            saved = json.get(name)
            if shape_of(saved) is dict and not (source.marked and tag_of(saved) in ("as", "ref")):
                getattr(value, name).default_factory = getattr(self.firsts[name](value), "default_factory", None)


def is_attribute(json: Any, source: Reader) -> bool:
    return source.marked and tag_of(json) == "as" and named(json["~#as"])[0] == ATTRIBUTE


def write_attributes(cls: type, attributes: dict[str, Any], out: Writer, depth: int) -> dict[str, Any]:
    """Encodes undeclared attributes with a tag, which distinguishes them from fields that a later build has removed."""
    json = {}
    for name, item in attributes.items():
        if out.is_row and is_cached(cls, name):
            continue
        try:
            json[out.key(name)] = out.tag("as", [ATTRIBUTE, out.any.write(item, out, depth + 2)])
        except Unfit as error:
            raise error.at(f".{name}") from None
    return json


def read_attributes(value: Any, json: dict[str, Any], slots: dict[str, Any], source: Reader) -> None:
    for key, item in json.items():
        try:
            name, attribute = source.key(key), source.any.read(item, source)
        except Unfit as error:
            raise error.at(f".{key}") from None
        if source.is_row and is_cached(type(value), name):
            continue
        if name in slots:
            slots[name].__set__(value, attribute)
        elif hasattr(value, "__dict__"):
            value.__dict__[name] = attribute
        else:
            raise Unknown(f"{short(name)} is unknown; to drop it, {MIGRATE}", key)


class Keyed(Fields):
    """The form of a `TypedDict`, whose values are plain dictionaries at runtime."""

    def __init__(self, cls: Any, name: str) -> None:
        super().__init__(cls, name)
        self.classes = frozenset([dict])

    def holds(self, value: Any, depth: int) -> bool:
        if type(value) is not dict or not self.fields.keys() >= value.keys() >= set(self.required):
            return False
        return not depth or all(self.fields[name].holds(item, depth - 1) for name, item in value.items())

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        return super().write(value, out, depth) if self.holds(value, 0) else out.mistyped(self, value, depth)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        return self.written(value, out, depth)

    def label(self, json: Any, out: Writer) -> Any:
        return json

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is not dict or source.marked and tag_of(json):
            return self.read_other(json, source)
        json = self.known_members(json, source)
        return source.build(self, {}, json)

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        for name, item in json.items():
            value[name] = self.read_field(name, item, source)


class Named(Fields):
    """The form of a `NamedTuple`. Fields are saved by name, so that they can be reordered. A list is also accepted."""

    shapes = frozenset([dict, list])
    tags = frozenset(["tuple"])
    mutable = hollow = False

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        if getattr(value, "__dict__", None):
            raise Unfit(f"a {self.name} has attributes besides its fields: make it a dataclass")
        return self.written(dict(zip(self.fields, value)), out, depth)

    def by_name(self, json: Any) -> Any:
        return dict(zip(self.fields, json)) if type(json) is list and len(json) <= len(self.fields) else json

    def read(self, json: Any, source: Reader) -> Any:
        json = self.by_name(json)
        if type(json) is not dict or source.marked and tag_of(json):
            return self.read_other(json, source)
        source.opening = None
        json = self.known_members(json, source)
        defaults = self.cls._field_defaults
        items = [self.read_field(name, json[name], source) if name in json else defaults[name] for name in self.fields]
        return tuple.__new__(self.cls, items)

    def take(self, json: Any) -> Any:
        return super().take(self.by_name(json))
