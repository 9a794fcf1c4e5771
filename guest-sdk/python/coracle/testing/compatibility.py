"""The compatibility checks that a node applies to a table's new declaration before it converts any row."""

from ..schema import WORDS_OF_VALUES, Json
from ..storage.database import refuse
from ..storage.row_types import OPTIONAL, type_of
from ..storage.shapes import Shape

MIGRATE = "raise the table's `version`, and give it a `migrate`"


def check(shape: Shape, old: Json, used: list[str]) -> None:
    for number in used:
        layout = old.get("layouts", {}).get(number)
        if layout is None:
            refuse(shape.name, f"the catalog lacks the layout {number} of its rows: drop it, and use another name")
        if old["key"] != shape.words:
            before, now = ", ".join(old["key"]), ", ".join(shape.words)
            refuse(
                shape.name,
                f"the key type changed from ({before}) to ({now}): revert it, and copy the rows into a new table",
            )
        version = layout["version"]
        versions = f"it has rows of version {version}, and this build has {shape.version}"
        if version > shape.version:
            refuse(shape.name, f"{versions}: use a build that supports the stored version")
        if version < shape.version and not shape.migrate:
            refuse(shape.name, f"{versions}: give the table a `migrate`")
        if version == shape.version and (lost := loss(layout["type"], type_of(shape.form))):
            refuse(shape.name, f"{lost}: {MIGRATE}")


def loss(old: Json, new: Json, path: str = "row") -> str | None:
    """Describes what the new type would lose or misread, if anything. Python types have no numeric bounds to check."""
    fewer = f"{path} takes fewer values than before"
    if new.keys() <= {OPTIONAL} or old == new:
        return None
    if "anyOf" in old:
        return first_loss([(each, new, path) for each in old["anyOf"]])
    if "enum" in old:
        return None if all(takes(new, value) for value in old["enum"]) else fewer
    if "anyOf" in new:
        losses = [loss(old, each, path) for each in new["anyOf"]]
        return next((each for each in losses if each != fewer), fewer) if all(losses) else None
    if "enum" in new or not covers(new, old.get("type")) or old.get("format") != new.get("format"):
        return fewer
    if "properties" in new:
        if "properties" not in old or "additionalProperties" in old:
            return fewer
        before, now, required = old["properties"], new["properties"], new.get("required", ())
        faults = [f"{path}.{name} is gone" for name in before if name not in now]
        faults += [f"{path}.{name} is new and has no default" for name in required if name not in before]
        faults += [f"{path}.{name} is no longer optional" for name in required if before.get(name, {}).get(OPTIONAL)]
        return ", ".join(faults) or first_loss([(each, now[name], f"{path}.{name}") for name, each in before.items()])
    if "prefixItems" in new:
        before, now = old.get("prefixItems", ()), new["prefixItems"]
        return first_loss([(a, b, f"{path}[]") for a, b in zip(before, now)]) if len(before) == len(now) else fewer
    word = "items" if "items" in new else "additionalProperties"
    parts = [*(old.get("prefixItems") or old.get("properties", {}).values())]
    if word in old or not parts:
        parts.append(old.get(word, {}))
    return first_loss([(each, new.get(word, {}), f"{path}[]") for each in parts])


def first_loss(pairs: list[tuple[Json, Json, str]]) -> str | None:
    return next(filter(None, (loss(*pair) for pair in pairs)), None)


def covers(kind: Json, word: str | None) -> bool:
    return kind.get("type") == word or (kind.get("type"), word) == ("number", "integer")


def takes(kind: Json, value: object) -> bool:
    if "anyOf" in kind:
        return any(takes(each, value) for each in kind["anyOf"])
    if "enum" in kind:
        return value in kind["enum"]
    word = "number" if type(value) is float else WORDS_OF_VALUES.get(type(value))
    return "format" not in kind and covers(kind, word)
