"""Simulates the host when a machine with tables starts: checks and converts the rows, and writes the catalog."""

import json
from functools import partial

from ..plugin import Refused
from ..schema import Json
from ..storage.conversion import convert
from ..storage.database import CATALOG, Database, refuse
from ..storage.declaration import enum_members
from ..storage.keys import decode
from ..storage.row_types import renumbering, type_of
from ..storage.rows import Rows
from ..storage.shapes import Shape
from ..storage.store import MAX_VALUE_BYTES, Span, scanned
from .compatibility import MIGRATE, check
from .store import MemoryStore, Replaced


def prepare_tables(database: Database, store: MemoryStore) -> None:
    """Raises `StateError` if a node would refuse the upgrade. The caller then discards the store."""
    for table, contents in store.contents.items():
        name = table.decode()
        if contents.rows and "." not in name and name not in database.rows and name not in database.dropped:
            remedy = f'declare it, or add `@machine(dropped_tables=["{name}"])`, which deletes its rows'
            refuse(name, f"it has rows, and is not declared: {remedy}")
    old = {table: json.loads(value) for table, _, value in scanned(store, CATALOG, Span())}
    converted = MemoryStore()
    for rows in database.rows.values():
        table = rows.shape.table
        if (replaced := store.replaced.get(table)) and can_return(rows.shape, replaced, store):
            old[table], store.contents[table] = replaced.record, store.replaced.pop(table).contents
        record = plan(rows, old.get(table, {}), [*map(str, +store.of(table).versions)])
        is_converted = old.get(table, {}).get("current") != record["current"]
        unbuilt = [index for index in rows.shape.indexes.values() if is_converted or not store.count(index.table)]
        rows.use_catalog(record | {"indexes": {index.name: {"state": "filling"} for index in unbuilt}})
        converted.put(CATALOG, table, 0, json.dumps(record).encode())
    for rows in database.rows.values():
        convert_table(database, rows, converted)
        table = rows.shape.table
        if old.get(table, {}).get("current", rows.layout) != rows.layout:
            converted.replaced[table] = Replaced(old[table], store.of(table), converted.of(table).rows.copy())
        elif table in store.replaced:
            converted.replaced[table] = store.replaced[table]
    store.contents, store.replaced = converted.contents, converted.replaced


def layout_of(shape: Shape) -> Json:
    return {"version": shape.version, "type": type_of(shape.form)}


def can_return(shape: Shape, replaced: Replaced, store: MemoryStore) -> bool:
    """True if the table can be rolled back. A node retains the previous rows until the first write."""
    previous: Json = replaced.record["layouts"][str(replaced.record["current"])]
    return previous == layout_of(shape) and store.of(shape.table).rows == replaced.converted


def plan(rows: Rows, old: Json, used: list[str]) -> Json:
    """Returns the table's record in the catalog. `used` has the layouts of the stored rows."""
    shape, layouts = rows.shape, old.get("layouts", {})
    check(shape, old, used)
    layout = layout_of(shape)
    # The layouts of a harness have no annotations, so the members of enums are recorded separately.
    enums = {"version": shape.version, "type": enum_members(shape)}
    if used and (reason := renumbering(old.get("enums", enums), enums)):
        refuse(shape.name, reason)
    unused = max(map(int, layouts), default=0) + 1
    current = next((int(number) for number in layouts if layouts[number] == layout), unused)
    return {"key": shape.words, "current": current, "layouts": layouts | {str(current): layout}, "enums": enums}


def convert_table(database: Database, rows: Rows, target: MemoryStore) -> None:
    shape = rows.shape
    for key, layout, stored in scanned(rows.store, shape.table, Span()):
        call = partial(convert, shape, key, stored, rows.versions[layout])
        try:
            value, *entries = database.run_conversion(rows, key, call)
        except Refused as error:
            remedy = f"fix the type or the migration, or {MIGRATE}"
            refuse(shape.name, f"{rows.title(key)} cannot be read ({error}): {remedy}")
        if len(value) > MAX_VALUE_BYTES:
            refuse(shape.name, f"{rows.title(key)} takes {len(value)} bytes: expected at most {MAX_VALUE_BYTES}")
        target.put(shape.table, key, rows.layout, value)
        for index, entry in zip(shape.indexes.values(), entries):
            target.put(index.table, entry, 0, b"")
            claim = index.claim_of_parts(decode(entry, len(index.fields))[0])
            if claim and index.has_duplicate(target, claim):
                refuse(shape.name, f"{rows.title(key)}: {index.duplicate(claim)}; change or delete either row first")
