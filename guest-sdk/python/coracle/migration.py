"""Presents the state of an earlier build as dictionaries and lists, which a `migrate` function can change."""

import gc
from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import partial
from io import BytesIO
from json import JSONDecodeError, loads
from sys import intern
from typing import Any, BinaryIO

from .anything import LEAVES
from .base import ESCAPE, SCALARS, TAG, Compound, Form, Unfit, named, tag_of
from .catalog import catalog
from .messages import bare
from .scalars import float_of
from .splitting import shape_of
from .state import (
    FRAMES,
    MARK,
    Saved,
    load,
    parse_state,
    read_state,
    text_of,
    unlimited,
)
from .text import lenient, parse
from .walks import MAX_DEPTH, MAX_OPEN, ROOT, SHORT, Reader, Writer

NEEDS_MIGRATE = "this state is not plain JSON, so `restore` cannot change it: use `@machine(migrate=...)` instead"
# Tags add a few levels of nesting beyond the depth of the containers.
MAX_PACKED_DEPTH = MAX_DEPTH + 50

# The kind of a tag, such as "class", and its name if it has one.
Tag = tuple[str, str | None]


class Tags:
    """Stores the tags around a container, innermost first. The list is created lazily, as most containers have none."""

    __slots__ = ()
    saved_tags: Any

    @property
    def tags(self) -> list[Tag]:
        if type(getattr(self, "saved_tags", None)) is not list:
            self.tags = [*getattr(self, "saved_tags", ())]
        tags: list[Tag] = self.saved_tags
        return tags

    @tags.setter
    def tags(self, tags: list[Tag]) -> None:
        setattr(self, "saved_tags", tags)  # noqa: B010


class Members(Tags, dict[Any, Any]):
    """A dictionary or a record from a saved state."""

    __slots__ = ("saved_tags",)


class Elements(Tags, list[Any]):
    """A list, a set or a tuple of a saved state."""

    __slots__ = ("saved_tags",)


class Tagged:
    """A tagged value that is not a container, such as an untyped enum member. Also wraps an unhashable key."""

    def __init__(self, value: Any, tags: list[Tag]) -> None:
        self.value, self.tags = value, tags


class Escaped(str):
    """A string key that was escaped, because it would otherwise be decoded as another type."""


CONTAINERS = frozenset([Members, Elements, Tagged])


class Opener:
    """Converts a saved state to dictionaries and lists, preserving shared references."""

    def __init__(self, saved: Saved) -> None:
        self.root = saved.json
        self.source = Reader(catalog.any, saved.shared is not None, saved.shared)
        self.opened: dict[Any, Any] = {}
        # The depth of nested references, and the containers whose filling is deferred because of that depth.
        self.depth = 0
        self.unfilled: list[Callable[[], None]] = []

    def state(self) -> Any:
        state = self.open(self.root, ROOT)
        while self.unfilled:
            self.unfilled.pop()()
        return state

    def open(self, json: Any, place: Any = None) -> Any:
        word = tag_of(json) if self.source.marked else None
        if word is None:
            shape = shape_of(json)
            if shape is dict:
                return self.made(Members(), self.fill_members, json, place)
            if shape is list:
                return self.made(Elements(), self.fill_elements, json, place)
            return float_of(json) if shape is Decimal and Decimal(repr(float(json))) == json else json
        payload, name = json[TAG + word], None
        if word in LEAVES:
            return LEAVES[word].read_tag(word, payload, self.source)
        if word == "ref":
            return self.follow(payload)
        if word == "map":
            value = self.made(Members(), self.fill_pairs, payload, place)
        else:
            if word in ("as", "class"):
                name, payload = named(payload)
            value = self.open(payload, place)
        if type(value) not in CONTAINERS or tag_of(payload) == "ref":
            value = Tagged(value, [])
        if name and name.startswith(f"defaultdict {ESCAPE}") and '"~#ref"' in name:
            raise Unfit("a migration cannot keep the factory of a defaultdict that captures a shared object")
        value.tags.append((word, name))
        return value

    def follow(self, place: Any) -> Any:
        if type(place) not in (int, str) or place not in self.opened:
            self.depth += 1
            self.opened[place] = self.open(self.root if place == ROOT else self.source.entry(place), place)
            self.depth -= 1
        return self.opened[place]

    def made(self, container: Any, fill: Callable[[Any, Any], None], json: Any, place: Any) -> Any:
        container.saved_tags = ()
        if place is not None:
            self.opened[place] = container
            if self.depth > MAX_OPEN:
                self.unfilled.append(partial(fill, container, json))
                return container
        fill(container, json)
        return container

    def fill_elements(self, elements: Elements, json: Any) -> None:
        elements.extend([item if type(item) in SCALARS else self.open(item) for item in json])

    def fill_members(self, members: Members, json: Any) -> None:
        # Intern field names, because each separately parsed chunk and shared object has its own copies.
        is_record, is_marked = len(json) <= SHORT, self.source.marked
        for text, item in json.items():
            key = (
                self.key(text)
                if is_marked and text[:3] == ESCAPE
                else intern(text)
                if is_record and self.depth
                else text
            )
            members[key] = item if type(item) in SCALARS else self.open(item)
        refuse_if_lost(members, json)

    def fill_pairs(self, members: Members, pairs: Any) -> None:
        for key, item in pairs:
            members[with_hash(self.open(key))] = self.open(item)
        refuse_if_lost(members, pairs)

    def key(self, text: str) -> Any:
        key = self.open(parse(text[3:]))
        return Escaped(key) if type(key) is str else with_hash(key)


def with_hash(key: Any) -> Any:
    return Tagged(key, []) if type(key) in (Members, Elements) else key


def refuse_if_lost(members: Members, json: Any) -> None:
    if len(members) < len(json):
        raise Unfit("a dictionary would lose keys that are equal in Python")


class TooDeep(RecursionError):
    """The result of a migration is nested too deeply to be encoded as text."""


class Uncut(Writer):
    """A writer that never replaces deep nesting with references, which would be unsafe without type information."""

    def __init__(self, packs: bool, first: Writer | None = None) -> None:
        super().__init__(catalog.any, first)
        self.packs, self.max_depth = packs, MAX_PACKED_DEPTH if packs else FRAMES

    def is_marked(self) -> bool:
        return True

    def cut(self, form: Compound, value: Any) -> Any:
        raise TooDeep


class Opened(Compound):
    """Encodes the result of a migration, so that it can be decoded with the types of this build."""

    classes = CONTAINERS | {dict, list}

    def __init__(self, shared: list[Any]) -> None:
        # Shared objects remain references, because deep chains were split at these objects.
        self.shared = {id(value): value for value in shared if type(value) in CONTAINERS}

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) not in self.classes:
            return str(value) if type(value) is Escaped else out.any.write(value, out, depth)
        if id(value) in self.shared:
            return out.refer(self, value)
        return super().write(value, out, depth)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        tags = value.tags if type(value) is Tagged else getattr(value, "saved_tags", ())
        depth += 2 * len(tags)
        if type(value) is Tagged:
            return self.tagged(self.write(value.value, out, depth), tags, out)
        is_list = isinstance(value, list)
        write = self.elements if is_list else self.pairs if ("map", None) in tags else self.members
        members = value if is_list else value.items()
        if len(value) > SHORT and out.packs:
            brackets = b"{}" if write == self.members else b"[]"
            json: Any = out.in_runs(brackets, members, partial(self.run, write, out, depth))
        else:
            json = write(members, out, depth)
        if ("map", None) in tags and not is_list:
            json = out.tag("map", json)
        return self.tagged(json, tags, out) if tags else json

    def run(self, write: Callable[[Any, Writer, int], Any], out: Writer, depth: int, members: list[Any], _: int) -> Any:
        return write(members, out, depth)

    def elements(self, items: Any, out: Writer, depth: int) -> Any:
        return [item if type(item) in SCALARS else self.write(item, out, depth) for item in items]

    def pairs(self, pairs: Any, out: Writer, depth: int) -> Any:
        return [self.elements(pair, out, depth + 2) for pair in pairs]

    def members(self, pairs: Any, out: Writer, depth: int) -> Any:
        json = {}
        for key, item in pairs:
            if type(key) is not str:
                key = out.escaped(out.unpacked(self.write, key, depth))
            elif TAG in key:
                key = out.key(key)
            json[key] = item if type(item) in SCALARS else self.write(item, out, depth)
        return json

    def tagged(self, json: Any, tags: Iterable[Tag], out: Writer) -> Any:
        for word, name in tags:
            if word != "map":
                json = out.tag(word, json if name is None else [name, json])
        return json


def migrated(saved: Saved, migrate: Callable[[Any], Any]) -> Saved:
    with unlimited("the state"):
        opener = Opener(saved)
        state = opener.state()
        form = Opened([value for place, value in opener.opened.items() if place != ROOT])
        del opener
    answer = migrate(state)
    state = state if answer is None else answer
    form.shared.pop(id(state), None)
    with unlimited("the state"):
        try:
            text, _ = text_of(form, state, Uncut(True), partial(Uncut, True))
        except TooDeep:
            first = Uncut(False)
            first.walk(form, state)
            out = Uncut(False, first)
            return Saved(out.walk(form, state), out.shared)
    # Free the migration's data, which may contain cycles, before the state is decoded.
    del state, answer, form, _
    gc.collect()
    return read_state(text)


class OwnRestore:
    """Runs a custom `restore` method, during which `from_json` creates objects without running their code.

    Such a method expects plain JSON. If it fails to parse a tagged state, it is called again with an untagged copy. If
    the method leaves that copy unchanged, the tagged state is restored. Changes cannot be transferred, and are
    rejected.
    """

    running: "OwnRestore | None" = None

    def __init__(self) -> None:
        self.marked: Saved | None = None
        self.likeness = ""
        self.state: Any = None

    def call(self, restore: Callable[[BinaryIO], Any], file: BinaryIO) -> Any:
        outer, OwnRestore.running = OwnRestore.running, self
        try:
            return restore(file)
        except JSONDecodeError as error:
            if MARK not in error.doc:
                raise
            return self.again(restore, parse_state(error.doc))
        finally:
            OwnRestore.running = outer

    def again(self, restore: Callable[[BinaryIO], Any], saved: Saved) -> Any:
        self.marked = saved
        try:
            with unlimited("the state"):
                self.likeness = lenient(plain(Opener(saved).state(), set()))
        except ValueError:
            raise ValueError(NEEDS_MIGRATE) from None
        state = restore(BytesIO(self.likeness.encode(errors="backslashreplace")))
        if state is not self.state:
            raise ValueError(NEEDS_MIGRATE)
        return state

    def from_json(self, form: Form, json: Any) -> Any:
        if self.marked is None:
            return load(form, Saved(json, None), converts=True)
        if lenient(json) != lenient(loads(self.likeness)):
            raise ValueError(NEEDS_MIGRATE)
        self.state = load(form, self.marked)
        return self.state


def plain(value: Any, around: set[int]) -> Any:
    """Returns a copy of a state from `Opener`, without tags and shared references."""
    if type(value) is Tagged:
        return plain(value.value, around)
    if type(value) not in (Members, Elements):
        return value if type(value) in SCALARS else bare(value)
    if id(value) in around:
        raise Unfit("the state contains a reference cycle")
    around.add(id(value))
    json: Any = [plain(item, around) for item in value]
    if type(value) is Members:
        json = {
            key if type(key) is str else lenient(key): plain(item, around) for key, item in zip(json, value.values())
        }
    around.remove(id(value))
    return json
