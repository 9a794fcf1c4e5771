"""Records which strings of a snapshot are text and which are the base64 of bytes, because their JSON is the same.

The record is trailing whitespace (docs/reference/state-form.md), because released SDKs reject other additions.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from json import loads
from typing import Any
from zlib import crc32

from .base import Form, StateError, Unfit
from .classes import Derived, Narrow
from .enums import BITS, subclasses_of
from .mappings import Mapping
from .migration import Tagged
from .records import Fields
from .scalars import Bytes
from .sequences import Items, Row
from .unions import Union

TEXT, BYTES = "text", "bytes"
OPPOSITE = {TEXT: BYTES, BYTES: TEXT}
# The steps to any item of a list or map, and to any key of a map. Other steps are `.FIELD` and `[POSITION]`.
ITEM, KEY = "[]", "{}"
# The limit on the types that are examined, outermost first.
MAX_TYPES = 4096
# The positions that are examined in a saved tuple that has become a list.
POSITIONS = [f"[{position}]" for position in range(16)]

Path = tuple[str, ...]
# The places of strings, with their kinds. In a union of records, a place may have both kinds.
Kinds = dict[tuple[Path, str], None]

of_machine: dict[type, Kinds] = {}


def steps_of(form: Form) -> list[tuple[Path, Form]]:
    if isinstance(form, Fields):
        fields: list[tuple[Path, Form]] = [((f".{name}",), field) for name, field in form.fields.items()]
        return fields + [((), subclass) for subclass in subclasses_of(form.cls)]
    if isinstance(form, Row):
        return [((f"[{position}]",), part) for position, part in enumerate(form.parts)]
    if isinstance(form, Items):
        return [((ITEM,), form.item)]
    if isinstance(form, Mapping):
        return [((KEY,), form.key), ((ITEM,), form.item)]
    if isinstance(form, Union):
        # A string without a tag belongs to the first option that has strings.
        return [((), option) for option in form.options if option not in form.by_shape.get(str, [])[1:]]
    return [((), form.inner)] if isinstance(form, (Derived, Narrow)) else []


def kinds_in(roots: Iterable[tuple[Path, Form]]) -> Kinds:
    kinds: Kinds = {}
    pending: deque[tuple[Path, Form, tuple[Form, ...]]] = deque((path, form, ()) for path, form in roots)
    for _ in range(MAX_TYPES):
        if not pending:
            break
        path, form, outer = pending.popleft()
        if steps := steps_of(form):
            pending += [(path + step, part, (*outer, form)) for step, part in steps if part not in outer]
        elif str in form.shapes:
            kinds[path, BYTES if isinstance(form, Bytes) else TEXT] = None
    return kinds


def mark(path: Iterable[str], kind: str) -> bytes:
    checksum = crc32(f"{kind} {''.join(path)}".encode(errors="surrogatepass"))
    return f"{checksum:032b}\r".encode().translate(bytes.maketrans(b"01", BITS))


def marks(cls: type) -> bytes:
    return b"".join([mark(path, kind) for path, kind in of_machine.get(cls, {})])


def former_paths(path: Path) -> Iterator[Path]:
    """Yields a path, and the paths that it had if one of its lists was a tuple, or one of its tuples a list."""
    yield path
    for at, step in enumerate(path):
        for former in POSITIONS if step == ITEM else [ITEM] if step[0] == "[" else []:
            yield (*path[:at], former, *path[at + 1 :])


def is_unconverted(before: list[str], after: list[str], is_key: bool) -> bool:
    """One equal string proves nothing, because a converted value may equal the saved form of another value."""
    if is_key:
        # The parts of a compound key are parsed anew, so their identity cannot show that they were left alone.
        return not {*before}.isdisjoint(after)
    return bool(after) and ({*after} <= {*before} or not {*map(id, before)}.isdisjoint(map(id, after)))


class Check:
    """Compares the marks of a snapshot with the types of this build."""

    def __init__(self, cls: type) -> None:
        self.kinds, self.spaces = of_machine.get(cls, {}), bytearray()

    def watch(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            if end := len(piece.rstrip(BITS + b"\r")):
                self.spaces.clear()
            self.spaces += piece[end:]
            yield piece

    def guarded(self, migrate: Callable[[Any], Any] | None) -> Callable[[Any], Any] | None:
        """Returns a migration that also raises `StateError` if it leaves a string whose kind has changed."""
        found = set(bytes(self.spaces).splitlines(keepends=True))
        changed = [
            (former, path, kind)
            for path, kind in self.kinds
            if found and mark(path, kind) not in found and (path, OPPOSITE[kind]) not in self.kinds
            for former in former_paths(path)
            if mark(former, OPPOSITE[kind]) in found and (former, OPPOSITE[kind]) not in self.kinds
            if mark(former, kind) not in found
        ]

        def checked(state: Any) -> Any:
            saved = [[*strings_at(state, former)] for former, _, _ in changed]
            answer = migrate(state) if migrate else None
            for (_, path, kind), before in zip(changed, saved):
                if is_unconverted(before, [*strings_at(state if answer is None else answer, path)], KEY in path):
                    reason = (
                        f"{''.join(path)[1:]} was saved as {OPPOSITE[kind]}, but would now be read as {kind}: restore "
                        "its type, or convert it in `@machine(migrate=...)`, which sees bytes as base64"
                    )
                    raise StateError("the state", Unfit(reason))
            return answer

        return checked if changed else migrate


def strings_at(value: Any, path: Path) -> Iterator[str]:
    """Yields the strings at a place in a state that `migrate` sees. The empty string is the same in both kinds."""
    while type(value) is Tagged:
        value = value.value
    if not path:
        if isinstance(value, str) and value:
            yield value
        return
    step, parts = path[0], []
    if isinstance(value, dict):
        parts = [*value] if step == KEY else [*value.values()] if step == ITEM else [value.get(step[1:])]
    elif isinstance(value, list):
        parts = [item for position, item in enumerate(value) if step in (ITEM, f"[{position}]")]
    for part in parts:
        if step == KEY and path[1:] and isinstance(part, str):
            # A compound key is saved as the text of its JSON.
            with suppress(ValueError):
                part = loads(part)
        yield from strings_at(part, path[1:])
