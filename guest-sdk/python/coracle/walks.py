"""One walk through a state, to write or to read it: which objects are shared, and how deep it goes."""

from collections import deque
from collections.abc import Callable
from reprlib import repr as short
from typing import TYPE_CHECKING, Any

from .base import ANY, ESCAPE, TAG, Compound, Form, Unfit, tag_of
from .text import marked_text, parse

if TYPE_CHECKING:
    from .anything import Anything

# A state that is nested deeper than this is cut into pieces of the second depth, which stand in `shared`.
# Python frees what is nested by a recursion, for which the stack of a plugin has room about 700 times.
MAX_DEPTH = 500
PIECE_DEPTH = 40
# How many references a reader follows, one within the other, before it leaves the next for later.
MAX_OPEN = 100
ROOT = "root"


class Writer:
    """Makes JSON of a state. The first walk hopes that nothing is shared; if it was wrong, a second one uses what it has found."""

    def __init__(self, anything: "Anything", first: "Writer | None" = None, max_depth: int = MAX_DEPTH) -> None:
        self.any = anything
        self.second = first is not None
        self.twice: set[int] = first.twice if first else set()
        self.seen: set[int] = self.twice if first else set()
        self.note: Callable[[int], object] = id if first else self.seen.add
        self.max_depth = PIECE_DEPTH if first and first.shared else max_depth
        self.refers: bool = first is not None and bool(first.twice or first.shared)
        self.stand_ins: dict[int, tuple[Any, Any]] = first.stand_ins if first else {}
        self.tags = 0
        # Whether a key looks like a tag and was left as it is, which only a plain state may.
        self.unescaped = False
        # Whether something is made of contents that a cycle could keep from being ready.
        self.fragile = False
        self.shared: list[Any] = []
        self.places: dict[int, tuple[int | str, Compound | None]] = {}
        self.waiting: deque[tuple[int, Compound | None, Any]] = deque()

    def walk(self, form: Form, state: Any) -> Any:
        if isinstance(form, Compound) and id(state) in self.twice:
            self.places[id(state)] = ROOT, None
            json = form.contents(state, self, 1)
        else:
            json = form.write(state, self, 0)
        while self.waiting:
            place, declared, value = self.waiting.popleft()
            if declared:
                self.shared[place] = declared.contents(value, self, 1)
            else:
                self.shared[place] = self.any.for_all_places(value, self)
        return json

    def must_repeat(self) -> bool:
        return bool(self.twice or self.shared or self.tags and self.unescaped)

    def tag(self, word: str, payload: Any) -> Any:
        self.tags += 1
        return {TAG + word: payload}

    def undeclared(self, value: Any, depth: int) -> Any:
        """Writes a value that is not of the type of its place."""
        return self.tag("as", [ANY, self.any.write(value, self, depth + 2)])

    def key(self, text: str) -> str:
        if text[:2] != TAG:
            return text
        self.unescaped = not self.second
        return self.escaped(text) if self.second else text

    def escaped(self, json: Any) -> str:
        self.tags += 1
        return ESCAPE + marked_text(json)

    def stand_in(self, value: Any, make: Callable[[Any], Any]) -> Any:
        """What is written in place of a value. It is kept, since objects are known by their addresses."""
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
        if id(value) not in self.places:
            self.places[id(value)] = self.add(form, value), form
        place, declared = self.places[id(value)]
        if declared and declared is not form and isinstance(place, int):
            # Nobody knows by which of its types a reader will come to it first.
            self.places[id(value)] = place, None
            self.waiting.append((place, None, value))
        return self.tag("ref", place)

    def add(self, form: Compound, value: Any) -> int:
        self.waiting.append((len(self.shared), form, value))
        self.shared.append(None)
        return len(self.shared) - 1


class Undecided(Exception):
    """A trial has come to a reference."""


class Reader:
    """Makes a state of JSON."""

    def __init__(self, anything: "Anything", marked: bool, shared: list[Any] | None = None) -> None:
        self.any = anything
        self.marked = marked
        # None in a plain state, and in a trial.
        self.shared = shared
        # Whether a list may lose its duplicates to a set, and the like: an author's own `restore` has asked for that.
        self.converts = False
        # Whether JSON without a type is its own value: it has no tags, no Decimals, and nobody else has it.
        self.verbatim = False
        self.made: dict[int | str, Any] = {}
        self.open: set[int | str] = set()
        # The place in `shared` of the object that is made next.
        self.opening: int | str | None = None
        self.unfilled: list[tuple[Compound, Any, Any]] = []
        self.unfinished: list[Callable[[], object]] = []

    def walk(self, form: Form, json: Any) -> Any:
        self.opening = ROOT if self.shared is not None else None
        return self.whole(form, json)

    def whole(self, form: Form, json: Any) -> Any:
        """Reads a value, and leaves nothing of it for later."""
        unfilled, unfinished = len(self.unfilled), len(self.unfinished)
        value = form.read(json, self)
        self.fill_since(unfilled)
        for finish in self.unfinished[unfinished:]:
            finish()
        del self.unfinished[unfinished:]
        return value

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
        """For what takes hashes: in a cycle, an object is met before it has its fields."""
        if self.shared is None:
            finish()
        else:
            self.unfinished.append(finish)

    def entry(self, place: Any) -> Any:
        if self.shared is None:
            raise Undecided
        if type(place) is not int or not 0 <= place < len(self.shared):
            raise Unfit(f"there is no shared object {short(place)}")
        return self.shared[place]

    def resolve(self, form: Form, place: Any) -> Any:
        if place == ROOT and ROOT in self.made:
            return self.made[ROOT]
        json = self.entry(place)
        if place in self.made:
            value = self.made[place]
            if not form.holds(value, 0) and tag_of(json) not in ("as", "class"):
                raise Unfit(f"it is of type {form.name} here, and the same object is a {type(value).__name__} elsewhere")
            return value
        if place in self.open or tag_of(json) == "ref":
            raise Unfit("it holds itself, and cannot be made before what it holds")
        self.open.add(place)
        self.opening = place
        value = self.made[place] = form.read(json, self)
        self.opening = None
        self.open.remove(place)
        return value

    def key(self, text: str) -> Any:
        return self.any.read(parse(text[3:]), self) if self.marked and text[:3] == ESCAPE else text


def fits(form: Form, json: Any, anything: "Anything", marked: bool) -> bool:
    """Whether a form would read this, as far as that shows without the shared objects."""
    try:
        form.read(json, Reader(anything, marked))
    except ValueError:
        return False
    except Undecided:
        pass
    return True
