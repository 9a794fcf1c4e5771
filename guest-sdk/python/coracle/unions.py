"""The form (codec) of union types."""

from enum import Enum
from reprlib import repr as short
from types import NoneType
from typing import Any

from .base import ANY, NUMBERS, SCALARS, Ambiguous, Form, Mismatch, Unfit, named, tag_of
from .records import Fields
from .scalars import FLOAT, INT, NONE, Choice
from .splitting import shape_of
from .walks import Reader, Undecided, Writer, fits

# The number of container levels that are inspected to distinguish, for example, `list[int]` from `list[str]`.
LOOK = 6
# The prefix of a `~#as` name that identifies an option of a union.
OPTION = "type "


class Union(Form):
    """Decodes untagged saved JSON as the first matching type, and tags the values for which that would be wrong.

    An argument must match exactly one type, or identify its type with a discriminator field.
    """

    def link(self, options: list[Form]) -> None:
        self.options = options
        self.optional = [each for each in options if each is not NONE] if len(options) == 2 and NONE in options else []
        self.name = " | ".join(option.name for option in options)
        self.shapes = frozenset(shape for option in options for shape in option.shapes)
        self.by_shape = {shape: [each for each in options if shape in each.shapes] for shape in self.shapes}
        self.same = frozenset(shape for shape, (first, *_) in self.by_shape.items() if shape in first.same)
        self.taken = frozenset(
            shape
            for shape, (first, *rest) in self.by_shape.items()
            if shape in first.taken and all(shape in each.same for each in rest)
        )

    def prepare(self) -> None:
        options = self.options
        self.by_class = {
            cls: [each for each in options if cls in each.classes] for option in options for cls in option.classes
        }
        self.alone = {option for option in options if all(self.by_shape[shape] == [option] for shape in option.shapes)}
        self.by_name: dict[str, Form] = {}
        for option in options:
            name = OPTION + option.name
            while name in self.by_name:
                name += "'"
            self.by_name[name] = option
        self.names = {option: name for name, option in self.by_name.items()}
        records = [option for option in options if isinstance(option, Fields)]
        self.literals, self.defaults = literal_tags(records), default_tags(records)
        # Fast lookups from member names to the only matching class, for saved states and for arguments.
        self.of_state: dict[tuple[str, ...], Form] = {}
        self.of_command: dict[tuple[str, ...], Form] = {}
        objects = self.by_shape.get(dict, [])
        for record in records:
            others = [each for each in objects if each is not record]
            if all(isinstance(each, Fields) and not each.fields.keys() >= record.fields.keys() for each in others):
                self.of_state[tuple(record.fields)] = record
            if not (self.literals or self.defaults) and self.narrowed(objects, record.parameters) == [record]:
                self.of_command[tuple(record.parameters)] = record

    def holds(self, value: Any, depth: int) -> bool:
        return any(option.holds(value, depth) or is_subclass(value, option) for option in self.options)

    def option_of(self, value: Any) -> Form | None:
        options = self.by_class.get(type(value), ())
        if len(options) == 1:
            return options[0]
        for option in options:
            if option.holds(value, LOOK):
                return option
        others = (option for option in self.options if option.untyped or is_subclass(value, option))
        return options[0] if options else next(others, None)

    def write(self, value: Any, out: Writer, depth: int) -> Any:
        option = self.option_of(value)
        if option is None:
            return out.mistyped(self, value, depth)
        if option in self.alone:
            return option.write(value, out, depth)
        json = out.unpacked(option.write, value, depth)
        is_usual = type(json) is dict and self.of_state.get(tuple(json)) is option
        if is_usual or self.is_found(option, json, out):
            return json
        if tag_of(json) is None:
            labelled = option.label(json, out)
            if self.is_found(option, labelled, out):
                return labelled
        return out.tag("as", [self.names[option], json])

    def is_found(self, option: Form, json: Any, out: Writer) -> bool:
        """True if a reader would decode this JSON as the given option."""
        marked = not out.unescaped
        word = tag_of(json) if marked else None
        if word == "as" and json["~#as"][0] == ANY:
            return True
        if word != "ref":
            for candidate in self.candidates(json, marked):
                if candidate is option:
                    return True
                if fits(candidate, json, out.any, marked):
                    break
        return False

    def candidates(self, json: Any, marked: bool) -> list[Form]:
        word = tag_of(json) if marked else None
        if word is None:
            usual = type(json) is dict and self.of_state.get(tuple(json))
            return [usual] if usual else self.by_shape.get(shape_of(json), [])
        options = [option for option in self.options if NoneType not in option.classes or word == "undefined"]
        if word == "class" and len(options) > 1:
            name, _ = named(json["~#class"])
            kin = [option for option in options if option.kinship(name) or option.untyped]
            return sorted(kin, key=lambda option: -option.kinship(name))
        return sorted(options, key=lambda option: option.word != word)

    def read(self, json: Any, source: Reader) -> Any:
        word = tag_of(json) if source.marked else None
        if word == "ref":
            return source.resolve(self, json["~#ref"])
        if word == "as":
            name, inner = named(json["~#as"])
            if name == ANY or name.startswith(OPTION):
                return (source.any if name == ANY else self.by_name.get(name, self)).read(inner, source)
        candidates = self.candidates(json, source.marked)
        if source.drops_unknown and len(candidates) > 1:
            candidates = [self.closest(candidates, json, source)]
        if len(candidates) == 1:
            return candidates[0].read(json, source)
        reasons = []
        for candidate in candidates:
            # Try with a separate reader, because the shared objects from a failed attempt could not be discarded.
            trial = source if source.shared is None else type(source)(source.any, True)
            try:
                value = candidate.read(json, trial)
            except Undecided:
                if trial is source:
                    raise
            except Unfit as error:
                reasons.append((candidate, error))
                continue
            return value if trial is source else candidate.read(json, source)
        raise FitsNone(json, self, reasons)

    def closest(self, candidates: list[Form], json: Any, source: Reader) -> Form:
        """Returns the option that loses the fewest fields. If unknown fields are ignored, several options can match."""
        losses: dict[Form, int] = {}
        for option in candidates:
            if fits(option, json, source.any, source.marked):
                return option
            if fits(option, json, source.any, source.marked, drops_unknown=True):
                fields = option.fields if isinstance(option, Fields) else {}
                losses[option] = len(json.keys() - fields.keys()) if type(json) is dict else 0
        best = [option for option, lost in losses.items() if lost == min(losses.values())]
        if not best:
            raise Mismatch(json, self)
        if len(best) > 1:
            names = " and ".join(option.name for option in best)
            raise Ambiguous(f"{short(json)} is ambiguous without its added fields: it fits {names}")
        return best[0]

    def take(self, json: Any) -> Any:
        # `T | None` accepts everything that `T` accepts, including the formats that only other languages write.
        candidates = self.by_shape.get(type(json)) or (self.optional if type(json) in (list, dict) else [])
        if len(candidates) > 1 and type(json) is dict:
            if usual := self.of_command.get(tuple(json)):
                return usual.take(json)
            candidates = self.narrowed(candidates, json)
        if len(candidates) == 1:
            return candidates[0].take(json)
        taken, reasons = [], []
        for candidate in candidates:
            try:
                taken.append((candidate, candidate.take(json)))
            except Ambiguous:
                raise
            except Unfit as error:
                reasons.append((candidate, error))
        if not taken:
            raise FitsNone(json, self, reasons)
        value = json if type(json) is int and taken[0][0] is FLOAT and INT in candidates else taken[0][1]
        # `Any` is only a fallback, and an enum value identifies its type, so neither causes ambiguity.
        rivals = [(form, other) for form, other in taken[1:] if not form.untyped and not alike(value, other)]
        if rivals and not any(isinstance(each, Enum) for _, each in taken):
            names = " and ".join(form.name for form, _ in [taken[0], *rivals])
            hint = '; give each a field such as `op: Literal["name"]`' if type(json) is dict else ""
            raise Ambiguous(f"{short(json)} is ambiguous: it fits {names}{hint}")
        return value

    def narrowed(self, candidates: list[Form], json: dict[str, Any]) -> list[Form]:
        """Filters the candidates by member names and discriminator fields, before any user code runs."""
        for name, options in self.literals.items():
            tag = json.get(name)
            if type(tag) in SCALARS and (type(tag), tag) in options:
                candidates = [each for each in options[type(tag), tag] if each in candidates] or candidates
        if len(candidates) == 1:
            return candidates
        knowing = [each for each in candidates if not isinstance(each, Fields) or each.parameters.keys() >= json.keys()]
        for name, option_by in self.defaults.items():
            tag = json.get(name)
            option = option_by.get(tag) if type(tag) is str else None
            if option and option in candidates and (option in knowing or option.lenient):
                return [option]
        complete = [
            each for each in knowing if not isinstance(each, Fields) or all(map(json.__contains__, each.required))
        ]
        return complete or candidates


class FitsNone(Mismatch):
    def reason(self) -> str:
        json, form, reasons = self.args
        why = "; ".join(f"as {option.name}: {error}" for option, error in reasons if isinstance(option, Fields))
        return Mismatch(json, form).reason() + (f" ({why})" if why else "")


def is_subclass(value: Any, option: Form) -> bool:
    return isinstance(option, Fields) and option.cls in type(value).__mro__


def alike(one: Any, other: Any) -> bool:
    return (type(one) is type(other) or type(one) in NUMBERS and type(other) in NUMBERS) and bool(one == other)


def literal_tags(records: list[Fields]) -> dict[str, dict[Any, list[Form]]]:
    """Maps the values of each field that is a `Literal` in all classes to the classes that allow them."""
    tags: dict[str, dict[Any, list[Form]]] = {}
    for record in records:
        for name, form in record.parameters.items():
            if isinstance(form, Choice) and all(isinstance(each.parameters.get(name), Choice) for each in records):
                for _, value in form.values:
                    bare = value.value if isinstance(value, Enum) else value
                    if type(bare) in SCALARS:
                        tags.setdefault(name, {}).setdefault((type(bare), bare), []).append(record)
    return tags


def default_tags(records: list[Fields]) -> dict[str, dict[str, Fields]]:
    """Maps the defaults of each field to their classes, if they are distinct strings as in `op: str = "cancel"`."""
    tags = {}
    for name in dict.fromkeys(name for record in records for name in record.defaults):
        having = [record for record in records if name in record.defaults]
        options = {record.defaults[name]: record for record in having}
        if len(options) == len(having) > 1:
            tags[name] = options
    return tags
