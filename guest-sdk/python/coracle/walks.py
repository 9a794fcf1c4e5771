"""Traverses a state to encode or decode it, tracking shared objects and the nesting depth."""

from collections import deque
from collections.abc import Callable, Iterable
from itertools import islice
from json.encoder import encode_basestring
from reprlib import repr as short
from typing import Any

from .base import ANY, ESCAPE, TAG, Compound, Form, Mismatch, Unfit, tag_of
from .packing import BLOCK_BYTES, Packed, Packer
from .splitting import Long
from .text import marked_text, parse

# A state that is nested deeper than `MAX_DEPTH` is split into pieces of `PIECE_DEPTH`, which are stored in `shared`.
# Python's JSON functions are recursive, and a plugin's stack allows about 700 levels.
MAX_DEPTH = 500
PIECE_DEPTH = 40
# The maximum number of nested references that a reader follows before it defers the next reference.
MAX_OPEN = 100
ROOT = "root"
# A container with more than `SHORT` members is serialised in chunks of `MIN_RUN` to `MAX_RUN` members.
SHORT = 64
MIN_RUN, MAX_RUN = 8, 1024


class Untyped(Form):
    """The operations that a walk needs from the form of values without a declared type."""

    def for_all_places(self, value: Any, out: "Writer") -> Any:
        raise NotImplementedError

    def spell_function(self, function: Any, out: "Writer") -> str:
        raise NotImplementedError

    def read_function(self, text: str, source: "Reader") -> Any:
        raise NotImplementedError


class Writer:
    """Encodes a state. The first pass assumes that nothing is shared. If it finds sharing, a second pass follows."""

    # A row omits the results of `cached_property`, which would otherwise outlive every change to its fields.
    is_row = False

    def __init__(self, anything: Untyped, first: "Writer | None" = None) -> None:
        self.any = anything
        self.second = first is not None
        self.twice: set[int] = first.twice if first else set()
        self.seen: set[int] = self.twice if first else set()
        self.note: Callable[[int], object] = id if first else self.seen.add
        self.max_depth = PIECE_DEPTH if first and first.shared else MAX_DEPTH
        self.refers: bool = first is not None and bool(first.twice or first.shared)
        self.stand_ins: dict[int, tuple[Any, Any]] = first.stand_ins if first else {}
        self.tags = 0
        # True if a key resembles a tag and was not escaped, which is valid only in an untagged state.
        self.unescaped = False
        # True if restoring some value requires contents that a cycle could leave incomplete.
        self.fragile = False
        # True if long containers and shared objects are serialised immediately.
        self.packs = True
        self.packer = Packer()
        # Parallel lists for the shared objects: their JSON, their values, and their forms (None if there are several).
        self.shared: list[Any] = []
        self.values: list[Any] = []
        self.forms: list[Compound | None] = []
        self.places: dict[int, int | str] = {}
        self.waiting: deque[int] = deque()
        self.reached = 0

    def walk(self, form: Form, state: Any) -> Any:
        if isinstance(form, Compound) and id(state) in self.twice:
            self.places[id(state)] = ROOT
            json = form.contents(state, self, 1)
        else:
            json = form.write(state, self, 0)
        while self.waiting:
            place = self.waiting.popleft()
            self.reached = max(self.reached, place + 1)
            declared, value = self.forms[place], self.values[place]
            entry = declared.contents(value, self, 1) if declared else self.any.for_all_places(value, self)
            if self.second:
                self.shared[place] = self.lean(entry) if self.packs else entry
        return json

    def forget(self) -> None:
        """Frees the data about shared objects."""
        for table in self.shared, self.values, self.forms, self.places:
            table.clear()

    def is_marked(self) -> bool:
        return bool(self.tags) or self.packer.has_tagged

    def must_repeat(self) -> bool:
        return bool(self.twice or self.shared or self.is_marked() and self.unescaped)

    def lean(self, json: Any) -> bytes | Packed:
        """Serialises a shared object into a compact value, because a state may have a million shared objects."""
        packed = Packed()
        self.packer.add(packed, json)
        return packed if packed.blocks else bytes(packed.rest)

    def in_runs(self, brackets: bytes, members: Iterable[Any], write: Callable[[list[Any], int], Any]) -> Packed:
        """Serialises a long container in chunks. `write` receives a chunk and the index of its first member."""
        packed, rest, done, count = Packed(), iter(members), 0, MIN_RUN
        while run := [*islice(rest, count)]:
            size = packed.size
            packed.add(b"," if done else brackets[:1])
            self.packer.add(packed, write(run, done), brackets=False)
            done += len(run)
            count = min(max(count * BLOCK_BYTES // (packed.size - size), MIN_RUN), MAX_RUN)
        assert done, "an empty container must not be split into chunks"
        packed.add(brackets[1:])
        return packed

    def unpacked(self, write: Callable[[Any, "Writer", int], Any], value: Any, depth: int) -> Any:
        """Encodes a value without serialising it, so that the caller can inspect the JSON."""
        packs, self.packs = self.packs, False
        json = write(value, self, depth)
        self.packs = packs
        return json

    def tag(self, word: str, payload: Any) -> Any:
        self.tags += 1
        return {TAG + word: payload}

    def undeclared(self, value: Any, depth: int) -> Any:
        """Encodes a value that does not have its declared type."""
        return self.tag("as", [ANY, self.any.write(value, self, depth + 2)])

    def mistyped(self, form: Form, value: Any, depth: int) -> Any:
        """Writes a value that `form` does not hold. A state keeps it, because a snapshot must not fail."""
        return self.undeclared(value, depth)

    def key(self, text: str) -> str:
        if text[:2] != TAG:
            return text
        self.unescaped = not self.second
        return self.escaped(text) if self.second else text

    def escaped(self, json: Any) -> str:
        self.tags += 1
        if type(json) is dict and len(json) == 1:
            # Most keys are a tag around an ASCII string, for which setting up an encoder would take much longer.
            ((word, text),) = json.items()
            if type(text) is str and text.isascii() and word.isascii():
                return f"{ESCAPE}{{{encode_basestring(word)}:{encode_basestring(text)}}}"
        return ESCAPE + marked_text(json)

    def stand_in(self, value: Any, make: Callable[[Any], Any]) -> Any:
        """Returns the substitute that is encoded for a value. Both are kept alive, as objects are tracked by `id`."""
        if id(value) not in self.stand_ins:
            self.stand_ins[id(value)] = value, make(value)
        return self.stand_ins[id(value)][1]

    def again(self, form: Compound, value: Any) -> Any:
        if self.second:
            return self.refer(form, value)
        self.twice.add(id(value))
        return self.tag("ref", 0)

    def cut(self, form: Compound, value: Any) -> Any:
        if form.mutable:
            self.note(id(value))
        if form.hollow:
            return self.refer(form, value)
        return self.tag("ref", self.add(form, value))

    def refer(self, form: Compound, value: Any) -> Any:
        place = self.places.get(id(value))
        if place is None:
            place = self.places[id(value)] = self.add(form, value)
        elif isinstance(place, int) and self.forms[place] not in (form, None):
            # The object has several declared types, and a reader may reach it through any of them first.
            self.forms[place] = None
            # The object was already encoded with its first type, so encode it again.
            if place < self.reached:
                self.waiting.append(place)
        return self.tag("ref", place)

    def add(self, form: Compound, value: Any) -> int:
        place = len(self.shared)
        self.waiting.append(place)
        self.shared.append(None)
        self.values.append(value)
        self.forms.append(form)
        return place


class Undecided(Exception):
    """A trial decoding has reached a reference, which it cannot resolve."""


class Reader:
    """Decodes a state from JSON."""

    # A row discards the results of `cached_property` that an earlier SDK has stored.
    is_row = False

    def __init__(
        self, anything: Untyped, marked: bool, shared: list[Any] | Long | None = None, drops_unknown: bool = False
    ) -> None:
        self.any = anything
        self.marked = marked
        # The JSON of the shared objects. None for an untagged state, and in a trial decoding.
        self.shared = shared
        # Whether a record ignores the fields that its class lacks, as the rollback of a table requires.
        self.drops_unknown = drops_unknown
        # True if lossy conversions, such as from a list to a set, are allowed, as in a custom `restore`.
        self.converts = False
        # True if untyped JSON can be used without copying: it has no tags, no Decimals and no other owner.
        self.verbatim = False
        self.made: dict[int | str, Any] = {}
        self.open: set[int | str] = set()
        # The index in `shared` of the next object to be created.
        self.opening: int | str | None = None
        self.unfilled: list[tuple[Compound, Any, Any]] = []
        self.unfinished: list[Callable[[], object]] = []

    def walk(self, form: Form, json: Any) -> Any:
        self.opening = ROOT if self.shared is not None else None
        return self.whole(form, json)

    def whole(self, form: Form, json: Any) -> Any:
        """Decodes a value completely, including the work that would otherwise be deferred."""
        unfilled, unfinished = len(self.unfilled), len(self.unfinished)
        value = form.read(json, self)
        self.fill_since(unfilled)
        for finish in self.unfinished[unfinished:]:
            finish()
        del self.unfinished[unfinished:]
        return value

    def read_bare(self, form: Form, json: Any) -> Any:
        """Reads JSON that has no tag, and is not of the shape that its form expects."""
        if type(json) is not Long:
            raise Mismatch(json, form)
        return form.read_long(json, self)

    def fill_since(self, unfilled: int) -> None:
        while len(self.unfilled) > unfilled:
            form, hollow, json = self.unfilled.pop()
            form.fill(hollow, json, self)

    def build(self, form: Compound, hollow: Any, json: Any) -> Any:
        if self.opening is not None:
            self.made[self.opening], self.opening = hollow, None
            if len(self.open) > MAX_OPEN:
                self.unfilled.append((form, hollow, json))
                return hollow
        form.fill(hollow, json, self)
        return hollow

    def when_filled(self, finish: Callable[[], object]) -> None:
        """Defers work that hashes objects, because an object in a cycle is reached before its fields are set."""
        if self.shared is None:
            finish()
        else:
            self.unfinished.append(finish)

    def entry(self, place: Any) -> Any:
        if self.shared is None:
            raise Undecided
        if type(place) is not int or not 0 <= place < len(self.shared):
            raise Unfit(f"dangling reference to object {short(place)} of the saved state")
        return self.shared[place]

    def resolve(self, form: Form, place: Any) -> Any:
        if place == ROOT and ROOT in self.made:
            return self.made[ROOT]
        if type(place) is int and place in self.made and form.holds(self.made[place], 0):
            return self.made[place]
        json = self.entry(place)
        if place in self.made:
            value = self.made[place]
            if tag_of(json) not in ("as", "class"):
                raise Unfit(
                    f"the value is of type {form.name} here, but the same object is a {type(value).__name__} elsewhere"
                )
            return value
        if place in self.open or tag_of(json) == "ref":
            raise Unfit("the value contains itself, but cannot be created before its contents")
        self.open.add(place)
        self.opening = place
        value = self.made[place] = form.read(json, self)
        self.opening = None
        self.open.remove(place)
        return value

    def key(self, text: str) -> Any:
        return self.any.read(parse(text[3:]), self) if self.marked and text[:3] == ESCAPE else text


class RowWriter(Writer):
    is_row = True


class RowReader(Reader):
    is_row = True


def fits(form: Form, json: Any, anything: Untyped, marked: bool, drops_unknown: bool = False) -> bool:
    """True if the form can decode the JSON, as far as can be determined without the shared objects."""
    try:
        form.read(json, Reader(anything, marked, None, drops_unknown))
    except ValueError:
        return False
    except Undecided:
        pass
    return True
