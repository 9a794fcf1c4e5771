"""Takes over the tables of the plugin before: checks them against this build, and brings the catalog up to date."""

import json
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NoReturn

from ..base import StateError, Unfit
from ..schema import Json
from .indexes import FAILED, FILLING, READY, Index
from .row_types import OPTIONAL, essence, loss
from .rows import Rows, Unreadable
from .shapes import Shape
from .store import MAX_LAYOUTS, Span, Store, layouts_in_use, scanned
from .values import why_unfit

CATALOG = b".catalog"
SDK = "python"
# Each end of a table is read up to the row that reaches either number.
SAMPLE = 100
SAMPLE_BYTES = 64 << 10
MIGRATE = "raise the table's `version`, and give it a `migrate`"
CONSTANT = "have `migrate` and the defaults give the same for the same row"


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
            refuse(name, f'it has rows, and is not declared: declare it, or add `@machine(dropped_tables=["{name}"])`, which deletes its rows')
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
    in_use = {number: layouts[number] for number in used}
    needed = in_use | {own: layouts.get(own, {"version": shape.version, "type": shape.type})}
    rows.varying = varying_defaults(shape, [*in_use.values()])
    kept, indexes = [], {}
    for index in shape.indexes.values():
        before, wanted = (old.get("indexes") or {}).get(index.name, {}), {"unique": index.is_unique, "version": shape.version}
        defaults = {field: shape.default(field) for field in index.fields if any(lacks(each, shape, field) for each in needed.values())}
        if (
            wanted.items() <= before.items()
            and before["state"] != FAILED
            and all(before.get("defaults", {}).get(field, "null") == text for field, text in defaults.items())
            and (before.get("sdk") == SDK or all(is_plain(each, shape, field) for each in in_use.values() for field in index.fields))
        ):
            indexes[index.name] = before | {"sdk": SDK}
            kept.append(index)
        else:
            indexes[index.name] = wanted | {"sdk": SDK, "state": FILLING if used else READY} | ({"defaults": defaults} if defaults else {})
    rows.record = {"key": shape.words, "layouts": layouts, "indexes": indexes}
    for key, row in sample(rows):
        for index in [index for index in kept if misses(rows, index, key, row)]:
            kept.remove(index)
            indexes[index.name].pop("after", None)
            indexes[index.name]["state"] = FILLING
    # A restore by the same plugin writes nothing, so it leaves the layouts that have lost their rows.
    if own not in layouts or rows.record != old:
        rows.record["layouts"] = needed
    return [index.title for index in kept]


def lacks(layout: Json, shape: Shape, field: str) -> bool:
    """True if rows of this layout may take the field's default."""
    kind = layout["type"].get("properties", {}).get(field)
    return layout["version"] == shape.version and (kind is None or OPTIONAL in kind)


def varying_defaults(shape: Shape, layouts: list[Json]) -> list[str]:
    """The indexed fields whose default varies, and which a migration may leave out. Refuses one that rows lack without any."""
    has_older, varying = any(each["version"] < shape.version for each in layouts), []
    for field in shape.indexed_fields:
        is_lacking = any(lacks(each, shape, field) for each in layouts)
        if (is_lacking or has_older) and shape.default_varies(field):
            if is_lacking:
                refuse(shape.name, why_unfit(field))
            varying.append(field)
    return varying


def is_plain(layout: Json, shape: Shape, field: str) -> bool:
    """True if all SDKs spell this field alike in an index."""
    if layout["version"] != shape.version or field not in layout["type"].get("required", ()):
        return False
    kind = layout["type"]["properties"][field]
    return "type" in kind and "format" not in kind


def misses(rows: Rows, index: Index, key: bytes, row: object) -> bool:
    """True if a row's entry is missing, because the build before has read the row otherwise."""
    status, entry = rows.record["indexes"][index.name], index.entry_if_any(rows.shape.indexed(row), key)
    return (status["state"] == READY or key.hex() <= status.get("after", "")) and not (entry and rows.store.get(index.table, entry))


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


def sample(rows: Rows) -> Iterator[tuple[bytes, object]]:
    unread, indexed = rows.count(), rows.shape.indexed
    # One row of each older layout is read twice.
    untried = {int(number) for number in rows.record["layouts"] if rows.shape.indexes} - {rows.layout}
    for reverse in False, True:
        most, size = min(unread, SAMPLE), 0
        for key, layout, value in islice(scanned(rows.store, rows.shape.table, Span(reverse=reverse), most), most):
            try:
                rows.shape.keys.decode(key)
            except ValueError as wrong:
                refuse(rows.shape.name, str(wrong))
            try:
                row = rows.decoded(key, layout, value)
                if layout in untried and indexed(row) != indexed(rows.decoded(key, layout, value)):
                    refuse(rows.shape.name, f"{rows.title(key)} has other indexed fields at each read: {CONSTANT}")
            except Unreadable as wrong:
                refuse(rows.shape.name, f"{wrong}: mend the type or the migration, or {MIGRATE}")
            untried.discard(layout)
            yield key, row
            unread, size = unread - 1, size + len(value)
            if size >= SAMPLE_BYTES:
                break
