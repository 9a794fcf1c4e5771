"""Manages the tables of a running machine, and commits their changes at the end of each call."""

from collections.abc import Callable, Sequence
from json import loads
from os import urandom
from reprlib import repr as short
from typing import Any, NoReturn, TypeVar

from .. import host
from ..base import StateError, Unfit
from ..host import running
from ..plugin import Refused
from ..schema import Json
from ..splitting import whole
from ..state import Saved, reader_of, unlimited
from ..table_fields import databases
from ..tables import Table
from .conversion import Conversion, answer_request
from .declaration import declaration_of
from .draws import SEED_BYTES, Draws
from .held import Kept
from .lookups import Lookups, convert_checked
from .rows import Rows
from .shapes import Shape
from .state_reads import StateReads
from .store import NUMBER, Store
from .transaction import Transaction
from .variables import have_changed, variables

T = TypeVar("T")

# The batch size for moving a map into a table, so that its JSON is never in memory all at once.
MOVE_ROWS = 256
CATALOG = b".catalog"
# Has a row if the restore has changed a variable. Only the temporary instance of an upgrade writes that row.
COPIES = b".copies"


def refuse(table: str, reason: str) -> NoReturn:
    raise StateError(f"the table {table}", Unfit(reason))


class Database(Transaction):
    def __init__(
        self, cls: type, shapes: list[Shape], dropped: Sequence[str], store: Store, has_restore_code: bool
    ) -> None:
        super().__init__(store)
        self.cls, self.dropped, self.has_restore_code = cls, dropped, has_restore_code
        # True if the author's `restore` or `migrate` has changed a variable outside the state.
        self.has_copied_state = False
        self.seed = urandom(SEED_BYTES)
        self.rows = {shape.name: Rows(self, shape) for shape in shapes}
        self.tables: dict[str, Table[Any, Any]] = {name: Table(rows) for name, rows in self.rows.items()}
        self.state: object = None
        self.state_reads: StateReads | None = None
        self.kept = Kept()
        self.can_read_pages = False

    def declaration(self) -> Json:
        return declaration_of(self.cls, [rows.shape for rows in self.rows.values()], self.dropped)

    def convert(self, request: bytes) -> bytes:
        # The host discards this instance, so an event, timer or message of a migration would be lost.
        effects, running.effects = running.effects, None
        try:
            self.state_reads = self.state_reads or StateReads(self.state, self.store)
            return self.state_reads.watch(lambda: answer_request(self.rows, request, self.run_conversion))
        finally:
            running.effects = effects

    def run_conversion(self, rows: Rows, key: bytes, conversion: Conversion) -> list[bytes]:
        if self.has_restore_code and rows.is_rewritten():
            # A conversion may read a copy unnoticed. The host converts a table that reads itself at the end of the
            # upgrade, from the final state. A copy that equals the variable's initial value shows only in a later
            # restore, whose write to `COPIES` then restarts the backfill.
            self.store.count(rows.shape.table if self.has_copied_state else COPIES)

        def run_with(lookups: Lookups, draws: Draws) -> list[bytes]:
            self.lookups, self.draws = lookups, draws
            try:
                return self.run(conversion, may_write=False)
            finally:
                self.lookups = self.draws = None

        return convert_checked(run_with, Draws(self.seed, rows.shape.table, key))

    def open(self, make: Callable[[], object]) -> Any:
        """Loads the catalog, and then calls `make` to create or restore the state."""

        def begin() -> None:
            self.state = make()

        for name, rows in self.rows.items():
            record = loads(self.store.get(CATALOG, rows.shape.table)[NUMBER.size :] or b"{}")
            if "current" not in record:
                raise Refused(f"the catalog has no current layout for the table {name}: use Coracle 0.4.0 or later")
            rows.use_catalog(record)
        self.can_read_pages = host.rows is not None and not any(rows.unbuilt for rows in self.rows.values())
        if self.can_read_pages:
            for rows in self.rows.values():
                rows.for_queries.prepare()
        # All instances that one log entry restores draw the same seed.
        self.seed = urandom(SEED_BYTES)
        before = variables() if self.has_restore_code and any(map(Rows.is_rewritten, self.rows.values())) else None
        self.run(begin, may_write=True)
        self.has_copied_state = before is not None and have_changed(before, self.state)
        if self.has_copied_state:
            self.store.put(COPIES, b"", 0, b"")
        databases[id(self.state)] = self
        return self.state

    def query(self, call: Callable[[], T]) -> T:
        """Runs a query without watching its rows. A change to a row is discarded, like a change to the state."""
        if not self.can_read_pages:
            return self.run(call, may_write=False)
        self.begin_query()
        try:
            return call()
        finally:
            self.end_query()

    def begin_query(self) -> None:
        running.database, self.call, self.is_untracked = self, object(), True

    def end_query(self) -> None:
        running.database, self.call, self.is_untracked = None, None, False
        self.loaded.clear()

    def run(self, call: Callable[[], T], may_write: bool) -> T:
        """Runs a command or a query, and stores its changes if it succeeds."""
        running.database, self.call, self.may_write = self, object(), may_write
        try:
            result = call()
            used = [rows for rows in self.rows.values() if rows.held]
            for rows in used:
                rows.commit()
            if may_write:
                self.kept.check()
                self.kept.take(self.state, used, self.parts)
            return result
        finally:
            running.database, self.call, self.may_write = None, None, False
            if self.parts.objects:
                self.parts.clear()
            for rows in self.rows.values():
                if rows.held:
                    rows.forget()

    def move_maps(self, saved: Saved) -> Saved:
        """Moves the maps that have become tables, and returns the rest of the state."""
        fields = whole(saved.json)
        if not isinstance(fields, dict):
            return saved
        for name, rows in self.rows.items():
            if (json := fields.pop(name, None)) is None:
                continue
            if json != {} and rows.shape.version > 1:
                refuse(
                    name, "the entries of the state's map have no version: move them into a table of version 1 first"
                )
            with unlimited(name):
                entries = reader_of(saved).whole(rows.shape.as_map, json)
            if not isinstance(entries, dict):
                refuse(
                    name,
                    f"the state has {short(entries)} under this name: convert it to a map in `@machine(migrate=...)`",
                )
            for count, (key, row) in enumerate(entries.items(), 1):
                try:
                    if key in self.tables[name]:
                        refuse(
                            name, f"the state's map has the key {short(key)} too: remove it in `@machine(migrate=...)`"
                        )
                    self.tables[name][key] = row
                    if count % MOVE_ROWS == 0 or count == len(entries):
                        rows.commit()
                        rows.forget()
                        self.parts.clear()
                except TypeError as error:
                    refuse(name, f"{error}; fix the state's map in `@machine(migrate=...)`")
        return saved._replace(json=fields)
