"""Values as JSON, by their types: the functions for a machine that reads or writes its state itself."""

from collections.abc import Callable
from typing import Any, BinaryIO

from . import enums, string_kinds
from .catalog import catalog
from .host import running
from .messages import decoder_of, dumps, encode
from .migration import OwnRestore, migrated
from .packing import BLOCK_BYTES
from .state import Saved, dump, load, packed, parse_state, read_state
from .text import FLOATS
from .text import parse as parse_with

__all__ = ["decoder", "dumps", "encode", "form", "from_json", "parse", "restore", "snapshot"]


def from_json(kind: Any, json: Any) -> Any:
    """Makes a value of this type of what `json.load` has read.

    Within `restore` it is made as it was saved, without its `__init__`. Elsewhere it is made as a command is.
    """
    made = catalog.of_type(kind)
    return OwnRestore.running.from_json(made, json) if OwnRestore.running else made.take(json)


def export(state: Any, file: BinaryIO) -> None:
    """Writes the snapshot from which another build restores the machine."""
    if type(state).snapshot is snapshot:
        snapshot(state, file, string_kinds.marks(type(state)))
    else:
        state.snapshot(file)


def snapshot(state: Any, file: BinaryIO, marks: bytes = b"") -> None:
    for piece in packed(catalog.of_type(type(state)), state):
        file.write(piece)
    file.write(marks)
    if numbers := enums.of_machine.get(type(state)):
        file.write(enums.trailer(numbers))


def restore(cls: type, file: BinaryIO, migrate: Callable[[Any], Any] | None = None) -> Any:
    made = catalog.of_type(cls)
    strings = string_kinds.Check(cls)
    pieces = strings.watch(iter(lambda: file.read(BLOCK_BYTES), b""))
    saved = read_state(enums.checked(pieces, enums.of_machine.get(cls, {})))
    if migrate := strings.guarded(migrate):
        saved = migrated(saved, migrate)
    return load(made, running.database.move_maps(saved) if running.database else saved)


def decoder(kind: Any) -> Callable[[bytes], Any]:
    """A function for commands of this type. They are JSON if that fits, otherwise text."""
    return decoder_of(catalog.of_type(kind))


def parse(text: str) -> Any:
    return parse_with(text, FLOATS)


def form(kind: Any) -> tuple[Callable[[Any], Any], Callable[[Any], Any]]:
    """Two functions: one makes a value of plain JSON, the other plain JSON of a value. Both refuse what would not come back."""
    made = catalog.of_type(kind)

    def write(value: Any) -> Any:
        saved = parse_state(dump(made, value).decode(), FLOATS)
        if saved.shared is not None:
            raise ValueError(f"plain JSON cannot hold this {made.name}")
        return saved.json

    return lambda json: load(made, Saved(json, None), converts=True), write
