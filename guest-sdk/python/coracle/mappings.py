"""The form (codec) of dictionaries, including the encoding of their keys."""

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date, datetime, timedelta
from enum import Enum
from reprlib import repr as short
from typing import Any
from uuid import UUID

from .base import (
    ESCAPE,
    SCALARS,
    TAG,
    TEXT,
    Compound,
    Form,
    Mismatch,
    Unfit,
    UnknownUnit,
    tag_of,
)
from .scalars import INT
from .splitting import Long, shape_of
from .text import marked_text, parse, with_decimals
from .walks import SHORT, Reader, Writer, fits

FLAVOURS: dict[str, type] = {cls.__name__: cls for cls in (dict, OrderedDict, Counter, defaultdict)}
# Different keys of these types always have different encodings.
DISTINCT = SCALARS - {float} | {bytes, UUID, date, datetime, timedelta}


def is_distinct(key: Any) -> bool:
    return type(key) in DISTINCT or isinstance(key, Enum) or type(key) is tuple and all(map(is_distinct, key))


def hashable(key: Any) -> Any:
    """Converts the lists in a key to tuples, because other languages encode a tuple key as a list."""
    return tuple([hashable(part) for part in key]) if type(key) is list else key


def is_pairs(json: Any) -> bool:
    """Go and JavaScript write a map as a list of pairs if its keys are neither strings nor integers."""
    return type(json) is list and all(type(pair) is list and len(pair) == 2 for pair in json)


def all_text(keys: Any) -> bool:
    return TEXT.issuperset(map(type, keys))


class Mapping(Compound):
    """The form of `dict`, `OrderedDict`, `Counter` and `defaultdict`, which are interchangeable in a field."""

    classes = frozenset(FLAVOURS.values())
    shapes = frozenset([dict])
    tags = frozenset(["map"])
    word = "map"
    key: Form
    item: Form
    # The factory for a `defaultdict` that comes from an argument, or that was saved as a `dict`.
    factory: Callable[[], Any] | None = None

    def __init__(self, cls: type, name: str) -> None:
        self.cls, self.name = cls, name

    def prepare(self) -> None:
        # `spelled` contains the key types that need no codec. Without a declared type, other keys need a `~#map`.
        self.textual = self.key.shapes == TEXT or self.key.untyped
        self.spelled = self.key.same & TEXT if self.textual else INT.same if self.key is INT else frozenset()

    def holds(self, value: Any, depth: int) -> bool:
        if type(value) not in self.classes:
            return False
        return not depth or all(
            self.key.holds(k, depth - 1) and self.item.holds(v, depth - 1) for k, v in value.items()
        )

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) is dict is self.cls and depth < out.max_depth and id(value) not in out.seen:
            # Skip `contents`, because that call is a significant cost for a small dictionary.
            out.note(id(value))
            return self.members(value, out, depth + 1)
        return super().write(value, out, depth)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        cls = type(value)
        if cls is self.cls and cls is not defaultdict:
            return self.members(value, out, depth)
        name = cls.__name__
        if cls is defaultdict:
            name += " " + out.any.spell_function(value.default_factory, out)
        return out.tag("as", [name, self.members(value, out, depth + 2)])

    def members(self, value: Any, out: Writer, depth: int) -> Any:
        if len(value) > SHORT and out.packs and (DISTINCT.issuperset(map(type, value)) or all(map(is_distinct, value))):
            return self.in_runs(value, out, depth)
        return self.run(value, out, depth)

    def in_runs(self, value: Any, out: Writer, depth: int) -> Any:
        def members(run: list[Any], _: int) -> Any:
            json = self.run(dict(run), out, depth)
            assert len(json) == len(run), "the keys must be distinct"
            return json

        if self.key.untyped and not all_text(value):
            return out.tag(
                "map", out.in_runs(b"[]", value.items(), lambda run, _: self.run(dict(run), out, depth, True)["~#map"])
            )
        return out.in_runs(b"{}", value.items(), members)

    def run(self, value: Any, out: Writer, depth: int, as_pairs: bool = False) -> Any:
        form, same, spelled = self.item, self.item.same, self.spelled
        json = value if type(value) is dict else dict(value.items())
        plain = True
        try:
            for key, item in value.items():
                if type(key) not in spelled or type(key) is str and TAG in key:
                    plain = False
                if type(item) not in same:
                    if json is value:
                        json = value.copy()
                    json[key] = form.write(item, out, depth)
        except Unfit as error:
            raise error.at(f"[{short(key)}]") from None
        if as_pairs or not plain:
            return self.with_keys(json, out, depth, as_pairs)
        return dict(zip(map(str, json), json.values())) if self.key is INT else json

    def with_keys(self, json: dict[Any, Any], out: Writer, depth: int, as_pairs: bool) -> Any:
        keys, members = [], {}
        for key, item in json.items():
            tags = out.tags
            try:
                keys.append(out.unpacked(self.key.write, key, depth + 2))
            except Unfit as error:
                raise error.at(f"[{short(key)}]") from None
            members[out.escaped(keys[-1]) if out.tags > tags else self.spell(keys[-1], out)] = item
        if as_pairs or len(members) < len(json) or self.key.untyped and not all_text(json):
            return out.tag("map", [[key, item] for key, item in zip(keys, json.values())])
        return members

    def spell(self, key: Any, out: Writer) -> str:
        if type(key) is not str:
            text = marked_text(key)
            return out.escaped(key) if '{"~#' in text else text
        try:
            if not self.textual and fits(self.key, parse(key), out.any, True):
                return out.escaped(key)
        except ValueError:
            pass
        return out.key(key)

    def read(self, json: Any, source: Reader) -> Any:
        if type(json) is not dict or source.marked and tag_of(json):
            return self.read_other(json, source)
        return source.build(self, {} if self.cls is dict else self.empty(), json)

    def read_long(self, json: Long, source: Reader) -> Any:
        if json.shape is not dict:
            raise Mismatch(json, self)
        return source.build(self, self.empty(), json)

    def empty(self) -> Any:
        return defaultdict(self.factory) if self.cls is defaultdict else self.cls()

    def read_tag(self, word: str, payload: Any, source: Reader) -> Any:
        return source.build(self, self.empty(), {TAG + word: payload})

    def read_as(self, name: str, json: Any, source: Reader) -> Any:
        flavour, _, factory = name.partition(" ")
        if flavour not in FLAVOURS or shape_of(json) is not dict or tag_of(json) not in (None, "map"):
            return self.read(json, source)
        value = source.build(self, FLAVOURS[flavour](), json)
        if flavour == "defaultdict":
            value.default_factory = source.any.read_function(factory, source)
        return value

    def fill(self, value: Any, json: Any, source: Reader) -> None:
        if type(json) is Long:
            keys, items = self.entries_of_runs(json.parts(), source)
        elif source.marked and type(pairs := json.get("~#map")) is Long:
            keys, items = self.entries_of_runs(({"~#map": run} for run in pairs.parts()), source)
        else:
            keys, items = self.entries(json, source)
        if type(value) is dict and type(keys) is dict:
            value.update(keys if type(items) is not list else zip(keys, items))
        elif SCALARS.issuperset(map(type, keys)):
            self.insert(value, keys, items, source)
        else:
            source.when_filled(lambda: self.insert(value, keys, items, source))

    def entries_of_runs(self, runs: Iterable[Any], source: Reader) -> tuple[Any, Any]:
        keys: list[Any] = []
        items: list[Any] = []
        for run in runs:
            more_keys, more_items = self.entries(run, source)
            keys += more_keys
            items += more_items
        return keys, items

    def entries(self, json: Any, source: Reader) -> tuple[Any, Any]:
        """Decodes the keys and the values. If the keys need no conversion, the JSON object represents them."""
        keys: Any = json
        if str not in self.spelled or source.marked and TAG in "".join(json) or source.converts and not all_text(json):
            keys, json = self.split(json, source)
        form, same = self.item, self.item.same
        items = json.values()
        if not same.issuperset(map(type, items)):
            items = []
            try:
                for item in json.values():
                    items.append(item if type(item) in same else form.read(item, source))
            except Unfit as error:
                raise error.at(f"[{short([*keys][len(items)])}]") from None
        return keys, items

    def split(self, json: Any, source: Reader) -> tuple[list[Any], dict[Any, Any]]:
        """Returns the decoded keys, and a dictionary with the JSON of the values in the same order."""
        if source.marked and tag_of(json):
            pairs = json["~#map"]
            if not is_pairs(pairs):
                raise Mismatch(json, self)
            keys = [hashable(self.key.read(key, source)) for key, _ in pairs]
            return keys, {place: item for place, (_, item) in enumerate(pairs)}
        if self.key is INT:
            try:
                keys = [*map(int, json)]
                if source.converts or [*map(str, keys)] == [*json]:
                    return keys, json
            except ValueError:
                pass
        return [self.read_key(text, source) for text in json], json

    def read_key(self, text: Any, source: Reader) -> Any:
        if type(text) is str and source.marked and text[:3] == ESCAPE:
            return hashable(self.key.read(parse(text[3:]), source))
        return self.unspell(text, lambda json: self.key.read(json, source))

    def unspell(self, text: Any, read: Callable[[Any], Any]) -> Any:
        """Decodes a key as JSON if that matches its type, and otherwise as a string."""
        if type(text) is str and not self.textual:
            try:
                return read(parse(text))
            except UnknownUnit:
                raise
            except ValueError:
                pass
        return read(text)

    def insert(self, value: Any, keys: Any, items: Any, source: Reader) -> None:
        try:
            for key, item in zip(keys, items):
                value[key] = item
        except TypeError as error:
            raise Unfit(f"{short(key)} cannot be a key of a {self.name}: {error}") from None
        if len(value) < len(keys) and not source.converts:
            raise Unfit(f"a {self.name} would lose some of these keys, which are equal: {short(keys)}")

    def take(self, json: Any) -> Any:
        if str not in self.spelled and is_pairs(json):
            json = self.members_of(json)
        if type(json) is not dict:
            raise Mismatch(json, self)
        form, taken = self.item, self.item.taken
        value = {key: item if type(item) in taken else form.take(item) for key, item in json.items()}
        if str not in self.spelled:
            value = {self.take_key(text): item for text, item in value.items()}
            if len(value) < len(json):
                raise Unfit(f"some of these keys are equal: {short([*json])}")
        return (
            value
            if self.cls is dict
            else defaultdict(self.factory, value)
            if self.cls is defaultdict
            else self.cls(value)
        )

    def members_of(self, pairs: list[list[Any]]) -> dict[str, Any]:
        members = {key if type(key) is str else with_decimals(key): item for key, item in pairs}
        if len(members) < len(pairs):
            raise Unfit(f"some of these keys are equal: {short([key for key, _ in pairs])}")
        return members

    def take_key(self, text: str) -> Any:
        if self.key is INT:
            with suppress(ValueError):
                return int(text)
        return self.unspell(text, self.key.take)
