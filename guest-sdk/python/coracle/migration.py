"""States of earlier builds: as dictionaries and lists that an author's function can change."""

from collections.abc import Callable
from decimal import Decimal
from io import BytesIO
from json import JSONDecodeError, loads
from typing import Any, BinaryIO

from .anything import LEAVES
from .base import ESCAPE, SCALARS, TAG, Compound, Form, Unfit, named, tag_of
from .catalog import catalog
from .messages import bare
from .scalars import float_of
from .state import FRAMES, MARK, Saved, load, parse_state, unlimited
from .text import lenient, parse
from .walks import ROOT, Reader, Writer

NEEDS_MIGRATE = "this state holds more than JSON can, so `restore` cannot change it: use `@machine(migrate=...)` in its place"

# A tag around a value: its word, and its name if it has one.
Tag = tuple[str, str | None]


class Members(dict[Any, Any]):
    """A dictionary or an instance of a saved state. It remembers the tags that were around it, from the inside out."""

    tags: list[Tag]


class Elements(list[Any]):
    """The same for a list, a set or a tuple."""

    tags: list[Tag]


class Tagged:
    """Any other value with a tag, such as the member of an enum where no type is declared. Also a key that has no hash."""

    def __init__(self, value: Any, tags: list[Tag]) -> None:
        self.value, self.tags = value, tags


class Escaped(str):
    """A key that was escaped, since its type would take it for something else."""


class Opener:
    """Makes dictionaries and lists of a saved state. A shared object is one object."""

    def __init__(self, saved: Saved) -> None:
        self.root = saved.json
        self.source = Reader(catalog.any, saved.shared is not None, saved.shared)
        self.opened: dict[Any, Any] = {}

    def open(self, json: Any, place: Any = None) -> Any:
        word = tag_of(json) if self.source.marked else None
        if word is None:
            if type(json) is dict:
                return self.members(json.items(), self.key, place)
            if type(json) is list:
                elements = self.remember(Elements(), place)
                elements.extend([self.open(item) for item in json])
                return elements
            return float_of(json) if type(json) is Decimal and Decimal(repr(float(json))) == json else json
        payload, name = json[TAG + word], None
        if word in LEAVES:
            return catalog.any.read(json, self.source)
        if word == "ref":
            json = self.root if payload == ROOT else self.source.entry(payload)
            if payload not in self.opened:
                self.opened[payload] = self.open(json, payload)
            return self.opened[payload]
        if word == "map":
            value = self.members(payload, self.open, place)
        else:
            if word in ("as", "class"):
                name, payload = named(payload)
            value = self.open(payload, place)
        if type(value) not in (Members, Elements, Tagged) or tag_of(payload) == "ref":
            value = Tagged(value, [])
        if name and name.startswith(f"defaultdict {ESCAPE}") and '"~#ref"' in name:
            raise Unfit("a migration cannot keep the factory of a defaultdict that has caught a shared object")
        value.tags.append((word, name))
        return value

    def remember(self, container: Any, place: Any) -> Any:
        container.tags = []
        if place is not None:
            self.opened[place] = container
        return container

    def key(self, text: str) -> Any:
        if not self.source.marked or text[:3] != ESCAPE:
            return text
        key = self.open(parse(text[3:]))
        return Escaped(key) if type(key) is str else key

    def members(self, pairs: Any, key_of: Callable[[Any], Any], place: Any) -> Any:
        members = self.remember(Members(), place)
        for json, item in pairs:
            key = key_of(json)
            members[Tagged(key, []) if type(key) in (Members, Elements) else key] = self.open(item)
        if len(members) < len(pairs):
            raise Unfit("a dictionary would lose keys that are equal in Python")
        return members


class Opened(Compound):
    """Writes what a migration has made of an opened state, to be read by the types of this build."""

    classes = frozenset([dict, list, Members, Elements, Tagged])

    def write_other(self, value: Any, out: Writer, depth: int) -> Any:
        if type(value) is Escaped:
            return str(value)
        return value if type(value) in SCALARS else out.any.write(value, out, depth)

    def contents(self, value: Any, out: Writer, depth: int) -> Any:
        tags = getattr(value, "tags", [])
        if type(value) is Tagged:
            return self.tagged(self.write(value.value, out, depth), tags, out)
        if isinstance(value, list):
            return self.tagged([self.write(item, out, depth) for item in value], tags, out)
        pairs = [[self.write(key, out, depth), self.write(item, out, depth)] for key, item in value.items()]
        if ("map", None) in tags:
            return self.tagged(out.tag("map", pairs), tags, out)
        json = {out.key(key) if type(key) is str else out.escaped(written): item for key, (written, item) in zip(value, pairs)}
        return self.tagged(json, tags, out)

    def tagged(self, json: Any, tags: list[Tag], out: Writer) -> Any:
        for word, name in tags:
            if word != "map":
                json = out.tag(word, json if name is None else [name, json])
        return json


def migrated(saved: Saved, migrate: Callable[[Any], Any]) -> Saved:
    with unlimited("the state"):
        state = Opener(saved).open(saved.json, ROOT)
    answer = migrate(state)
    state = state if answer is None else answer
    with unlimited("the state"):
        # This JSON never becomes text, so it may be of any depth.
        form, first = Opened(), Writer(catalog.any, max_depth=FRAMES)
        first.walk(form, state)
        out = Writer(catalog.any, first, max_depth=FRAMES)
        json = out.walk(form, state)
        return Saved(json, out.shared)


class OwnRestore:
    """While an author's `restore` runs, `from_json` makes objects without running their code.

    Such a method was written for plain JSON. If it stumbles over a marked state, it is called again with plain JSON that looks
    like that state. Where it changes nothing, the marked state is the answer; changes could not be carried over to it.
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
        except JSONDecodeError as wrong:
            if MARK not in wrong.doc:
                raise
            return self.again(restore, parse_state(wrong.doc))
        finally:
            OwnRestore.running = outer

    def again(self, restore: Callable[[BinaryIO], Any], saved: Saved) -> Any:
        self.marked = saved
        try:
            with unlimited("the state"):
                self.likeness = lenient(plain(Opener(saved).open(saved.json, ROOT), set()))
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
    """An opened state without tags and sharing."""
    if type(value) is Tagged:
        return plain(value.value, around)
    if type(value) not in (Members, Elements):
        return value if type(value) in SCALARS else bare(value)
    if id(value) in around:
        raise Unfit("it has a cycle")
    around.add(id(value))
    json: Any = [plain(item, around) for item in value]
    if type(value) is Members:
        json = {key if type(key) is str else lenient(key): plain(item, around) for key, item in zip(json, value.values())}
    around.remove(id(value))
    return json
