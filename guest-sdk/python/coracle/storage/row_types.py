"""Describes row types in the format of the table catalog."""

from ..base import Form
from ..enums import moved
from ..records import Fields, Keyed, Named, Record
from ..schema import Json, Types

# Marks a field that a row may lack. A field that merely has a default is always written.
OPTIONAL = "x-optional"
# Marks a value whose reader can change without any change to its type.
OPAQUE = "x-opaque"
# The numbers of the enum members in a table's keys and rows.
MEMBERS = "x-members"


class RowTypes(Types):
    """Describes values as they are stored, including private fields and the field names of a `NamedTuple`."""

    def described(self, form: Form) -> Json:
        return self.record(form) if isinstance(form, Named) else super().described(form)

    def record(self, form: Fields) -> Json:
        required = (
            [name for name in form.fields if name not in form.firsts] if isinstance(form, Record) else form.required
        )
        properties = {name: self.of(each) for name, each in form.fields.items()}
        if isinstance(form, Keyed):
            properties |= {name: kind | {OPTIONAL: True} for name, kind in properties.items() if name not in required}
        return {"type": "object", "properties": properties, "required": required}


def type_of(form: Form) -> Json:
    return essence(RowTypes(Types(None)).of(form))


def essence(kind: Json) -> Json:
    """Removes titles and client hints from a type, because changing them must not create a new layout."""
    json = {word: kind[word] for word in ("type", OPTIONAL, OPAQUE) if word in kind}
    json |= {word: sorted(kind[word], key=repr) for word in ("enum", "required") if kind.get(word)}
    json |= {word: essence(kind[word]) for word in ("items", "additionalProperties") if word in kind}
    json |= {word: [*map(essence, kind[word])] for word in ("anyOf", "prefixItems") if word in kind}
    if "properties" in kind:
        json["properties"] = {name: essence(each) for name, each in kind["properties"].items()}
    if kind.get("type") == "string" and "format" in kind:
        json["format"] = kind["format"]
    return json


def renumbering(old: Json, new: Json) -> str | None:
    """Describes an enum member whose number differs between two layouts, unless a migration can convert it."""
    remedies = {"key": "give the members their former numbers"}
    if old["version"] == new["version"]:
        remedies["row"] = f"{remedies['key']}, or raise the table's `version`, and convert them in its `migrate`"
    for part, remedy in remedies.items():
        before, after = (layout.get("type", {}).get(MEMBERS, {}).get(part, {}) for layout in (old, new))
        for name, stored, now in moved(before, after):
            return f"{name} is stored as {stored} in a {part}, but is now {now}: {remedy}"
    return None
