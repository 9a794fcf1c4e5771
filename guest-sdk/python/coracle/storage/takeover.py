"""Takes over the tables of the plugin before: checks them against this build, and brings the catalog up to date."""

import json
from collections.abc import Sequence
from itertools import islice
from typing import NoReturn

from ..base import StateError, Unfit
from ..schema import Json
from .indexes import FAILED, FILLING, READY
from .row_types import essence, loss
from .rows import Rows, Unreadable
from .shapes import Shape
from .store import MAX_LAYOUTS, Span, Store, layouts_in_use, scanned

CATALOG = b".catalog"
# So many rows are read at each end of a table.
SAMPLE = 100
MIGRATE = "raise the table's `version`, and give it a `migrate`"


def refuse(table: str, reason: str) -> NoReturn:
    raise StateError(f"the table {table}", Unfit(reason))


def save(rows: Rows) -> None:
    rows.store.put(CATALOG, rows.shape.table, 0, json.dumps(rows.record, separators=(",", ":")).encode())


def take_over(store: Store, tables: dict[str, Rows], dropped: Sequence[str]) -> None:
    used = layouts_in_use(store)
    records = {name.decode(): json.loads(value) for name, _, value in scanned(store, CATALOG, Span())}
    indexes = {f"{name}.{index}" for name, record in records.items() for index in record.get("indexes") or ()}
    others = [name for name in used if name not in tables and not name.startswith(".")]
    for name in others:
        if name not in indexes and name not in dropped:
            refuse(name, f'it has rows, and is not declared: declare it, or delete them with `@machine(dropped_tables=["{name}"])`')
    kept = {index for name, rows in tables.items() for index in plan(rows, records.get(name, {}), used.get(name, []))}
    for name in others:
        if name not in kept:
            store.clear(name.encode())
    for name in records:
        if name not in tables:
            store.remove(CATALOG, name.encode())
    for name, rows in tables.items():
        if rows.record != records.get(name):
            save(rows)


def plan(rows: Rows, old: Json, used: list[str]) -> list[str]:
    """Gives a table its layout and its row of the catalog. Returns the indexes that stay as they are."""
    shape, layouts = rows.shape, old.get("layouts", {})
    check(shape, old, used)
    highest = max(map(int, layouts), default=0)
    equal = (int(number) for number, each in layouts.items() if each["version"] == shape.version and essence(each["type"]) == shape.type)
    rows.layout = max(equal, default=highest + 1)
    own = str(rows.layout)
    if own not in used and len(used) >= MAX_LAYOUTS:
        refuse(shape.name, f"its rows have {MAX_LAYOUTS} layouts, which is the most: first change or delete the rows of an old one")
    # After a rollback the layout is known, and a later one has no rows.
    has_changed = rows.layout > highest or rows.layout < highest and str(highest) not in used
    kept, indexes = [], {}
    for index in shape.indexes.values():
        before, wanted = (old.get("indexes") or {}).get(index.name, {}), {"unique": index.is_unique, "version": shape.version}
        is_lacking = any(field not in layouts[number]["type"].get("properties", ()) for number in used for field in index.fields)
        if wanted.items() <= before.items() and before["state"] != FAILED and not (has_changed and is_lacking):
            indexes[index.name] = before
            kept.append(index.title)
        else:
            indexes[index.name] = wanted | {"state": FILLING if used else READY}
    rows.record = {"key": shape.words, "layouts": layouts, "indexes": indexes}
    # A restore by the same plugin writes nothing, so it leaves the layouts that have lost their rows.
    if has_changed or rows.record != old:
        layout = layouts.get(own, {"version": shape.version, "type": shape.type})
        rows.record["layouts"] = {number: layouts[number] for number in used} | {own: layout}
    sample(rows)
    return kept


def check(shape: Shape, old: Json, used: list[str]) -> None:
    for number in used:
        layout = old.get("layouts", {}).get(number)
        if layout is None:
            refuse(shape.name, f"the catalog lacks the layout {number} of its rows: use another name, and name this one as dropped")
        if old["key"] != shape.words:
            before, now = ", ".join(old["key"]), ", ".join(shape.words)
            refuse(shape.name, f"its keys are ({before}), not ({now}): keep them, and copy the rows into a new table")
        version = layout["version"]
        if version > shape.version:
            refuse(shape.name, f"it has rows of version {version}, and this build has {shape.version}: use a build that knows them")
        if version < shape.version and not shape.migrate:
            refuse(shape.name, f"it has rows of version {version}, and this build has {shape.version}: give the table a `migrate`")
        if version == shape.version and (lost := loss(essence(layout["type"]), shape.type)):
            refuse(shape.name, f"{lost}: {MIGRATE}")


def sample(rows: Rows) -> None:
    count = rows.count()
    for reverse, most in (False, min(count, SAMPLE)), (True, min(max(count - SAMPLE, 0), SAMPLE)):
        for row in islice(scanned(rows.store, rows.shape.table, Span(reverse=reverse), most), most):
            try:
                rows.decoded(*row)
            except Unreadable as wrong:
                refuse(rows.shape.name, f"{wrong}: mend the type or the migration, or {MIGRATE}")
