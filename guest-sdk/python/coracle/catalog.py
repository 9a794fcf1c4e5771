"""Maps each type to its form (codec). All unsupported types are reported together when a machine is built."""

import typing
from collections import Counter, abc, defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import InitVar
from datetime import tzinfo
from decimal import Decimal
from enum import Enum
from types import BuiltinFunctionType, FunctionType, NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    ForwardRef,
    Literal,
    NewType,
    TypeVar,
    get_args,
    get_origin,
)

from . import layouts
from .anything import Anything
from .base import Form, Unfit
from .classes import BASES, Converted, Derived, Member, Narrow, hooks
from .faults import Fault, Faults, no_form, title
from .functions import FUNCTIONS
from .mappings import FLAVOURS, Mapping
from .names import is_own
from .records import Fields, Keyed, Named, Record
from .scalars import BOOL, BYTES, DECIMAL, FLOAT, INT, NONE, STR, UUIDS, Choice, RawText
from .sequences import Deques, Items, Row, Sets, Tuples
from .standard import CALLABLES, standard_hooks
from .table_fields import Declaration
from .times import DATES, DURATIONS, TIMES
from .unions import Union

LEAVES: dict[type, Form] = {cls: form for form in (FLOAT, STR, INT, BOOL, NONE) for cls in form.classes}
LEAVES |= {cls: form for form in (BYTES, DECIMAL, UUIDS, TIMES, DATES, DURATIONS) for cls in form.classes}
SEQUENCES: dict[type, type[Items]] = {list: Items, deque: Deques, tuple: Tuples, set: Sets, frozenset: Sets}
# The usual concrete class of each abstract type. Values of other classes are saved with a type tag.
USUAL: dict[type, type] = {abc.Mapping: dict, abc.MutableMapping: dict, abc.Set: set, abc.MutableSet: set}
USUAL |= dict.fromkeys([abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable], list)
# The exceptions from evaluating an annotation that is invalid, or that uses a name before its definition.
UNRESOLVED = NameError, AttributeError, SyntaxError, TypeError
QUALIFIERS = "Required", "NotRequired", "ReadOnly"
# Base classes from these modules store no instance data.
EMPTY_BASES = "abc", "collections.abc", "typing"


class Catalog:
    def __init__(self) -> None:
        self.forms: dict[Any, Form] = {}
        self.any = Anything(self.of_class)
        self.has_decimals = False
        # State while forms are created: the new forms, the errors, the current field, and the owner of its annotation.
        self.fresh: list[tuple[Any, Form]] = []
        self.faults: list[Fault] = []
        self.place: tuple[Any, str] = None, ""
        self.scope: Any = Catalog
        self.any.prepare()

    def of_type(self, kind: Any, owner: Any = None, name: str = "") -> Form:
        """Returns the form of a declared type. Raises `Faults` if the type is unsupported."""
        self.place, self.scope = (owner, name), owner or Catalog
        if owner is not None:
            try:
                kind = layouts.evaluate(kind, owner)
            except UNRESOLVED as error:
                raise Faults([Fault(owner, name, str(error), unresolved=True)]) from None
        form, faults = self.finished(kind, keep=False)
        if faults:
            raise Faults(faults)
        return form

    def of_class(self, cls: type) -> Form:
        """Returns the form for a value's runtime class. Fields with unsupported types are treated as untyped."""
        if cls in LEAVES or cls is RawText:
            return LEAVES.get(cls, STR)
        if cls in (FunctionType, BuiltinFunctionType) or issubclass(cls, type):
            return FUNCTIONS
        if cls in CALLABLES and cls not in self.forms:
            self.forms[cls] = narrow = Narrow(cls, CALLABLES[cls])
            narrow.inner = self.any
        if cls not in self.forms and not layouts.has_fields(cls):
            # A hook also applies to subclasses, such as `PosixPath` for `Path`. Each value is checked when it is saved.
            for base in [base for base in cls.__mro__ if base in hooks][:1]:
                hooks[cls] = hooks[base]
        form = self.forms.get(cls) or self.finished(cls, keep=True)[0]
        if form is self.any:
            raise Unfit(no_form(cls))
        return form

    def finished(self, kind: Any, keep: bool) -> tuple[Form, list[Fault]]:
        self.fresh, self.faults = [], []
        form = self.form(kind)
        for key, fresh in self.fresh:
            fresh.prepare()
            if self.faults and not keep and key is not None:
                self.forms.pop(key, None)
        return form, self.faults

    def fault(self, text: str, unresolved: bool = False) -> Form:
        self.faults.append(Fault(*self.place, text, unresolved))
        return self.any

    @contextmanager
    def at(self, owner: Any, name: str) -> Iterator[None]:
        outer = self.place, self.scope
        self.place, self.scope = (owner, name), owner
        yield
        self.place, self.scope = outer

    def bare(self, kind: Any) -> Any:
        """Resolves aliases and forward references, and strips qualifiers such as `Annotated` and `Final`."""
        while True:
            origin = get_origin(kind) or kind
            if isinstance(kind, (str, ForwardRef)):
                kind = layouts.evaluate(kind, self.scope)
            elif isinstance(kind, NewType):
                kind = kind.__supertype__
            elif isinstance(kind, InitVar):
                kind = kind.type
            elif type(origin).__name__ == "TypeAliasType":
                kind = layouts.substitute(origin.__value__, dict(zip(origin.__type_params__, get_args(kind))))
            elif origin is Annotated or origin is Final or getattr(origin, "_name", None) in QUALIFIERS:
                kind = (*get_args(kind), Any)[0]
            elif isinstance(kind, TypeVar):
                return Any
            else:
                return NoneType if kind is None else str if kind is typing.LiteralString else kind

    def form(self, kind: Any) -> Form:
        try:
            kind = self.bare(kind)
        except UNRESOLVED as error:
            return self.fault(str(error), unresolved=True)
        key = in_its_order(kind)
        try:
            if key in self.forms and key not in CALLABLES:
                return self.forms[key]
        except TypeError:
            key = None  # `Annotated` may contain unhashable values.

        def known(form: Any) -> Any:
            """Registers a form before its parts are created, because the type may be recursive."""
            self.fresh.append((key, form))
            if key is not None:
                self.forms[key] = form
            return form

        faults = len(self.faults)
        form = self.new_form(kind, get_origin(kind) or kind, get_args(kind), known)
        if len(self.faults) > faults and not isinstance(form, Fields):
            self.forms.pop(key, None)  # The next field of this type must be reported too.
        return form

    def new_form(self, kind: Any, origin: Any, inner: tuple[Any, ...], known: Callable[[Any], Any]) -> Form:
        form: Any
        if origin in (typing.Union, UnionType):
            form = known(Union())
            form.link([*dict.fromkeys(self.form(option) for option in self.options(inner))])
        elif origin is Literal:
            form = known(Choice(inner, [self.form(type(value)) for value in inner]))
        elif (
            origin in (Any, object, abc.Hashable, tzinfo)
            or getattr(origin, "_is_protocol", False)
            and is_own(origin.__module__)
        ):
            form = self.any
        elif not isinstance(origin, type):
            form = self.fault(no_form(origin))
        elif origin in LEAVES:
            self.has_decimals |= origin is Decimal
            form = LEAVES[origin]
        elif origin in hooks or origin in standard_hooks():
            form = known(
                Converted(origin, hooks[origin]) if origin in hooks else Narrow(origin, standard_hooks()[origin])
            )
            form.inner = self.form(form.hook.kind)
            form.shapes = form.inner.shapes
        elif origin is tuple and inner[1:] != (...,) and kind not in (tuple, typing.Tuple):  # noqa: UP006
            form = known(Row(title(kind)))
            form.parts = [self.form(part) for part in inner]
        elif (cls := USUAL.get(origin, origin)) in SEQUENCES:
            form = known(SEQUENCES[cls](cls, title(kind)))
            form.item = self.form((*inner, Any)[0])
        elif cls in FLAVOURS.values():
            form = known(Mapping(cls, title(kind)))
            key, item = ((*inner, Any)[0], int) if cls is Counter else (*inner, Any, Any)[:2]
            form.key, form.item = self.form(key), self.form(item)
            made = getattr(form.item, "cls", None) or next(
                (each for each in (float, int, str) if each in form.item.classes), None
            )
            form.factory = form.item.empty if made is defaultdict else made
        else:
            form = self.class_form(kind, origin, inner, known)
        assert isinstance(form, Form)
        return form

    def options(self, kinds: tuple[Any, ...]) -> Iterator[Any]:
        for kind in kinds:
            try:
                kind = self.bare(kind)
            except UNRESOLVED:
                pass  # `form` reports the error.
            yield from self.options(get_args(kind)) if get_origin(kind) in (typing.Union, UnionType) else [kind]

    def class_form(self, kind: Any, cls: Any, inner: tuple[Any, ...], known: Callable[[Any], Any]) -> Any:
        if issubclass(cls, Enum):
            return known(Member(cls))
        if hasattr(cls, "__required_keys__"):
            return self.link(
                known(Keyed(cls, title(kind))), [layouts.Field(name) for name in layouts.annotations_of(cls)], inner
            )
        if issubclass(cls, tuple) and hasattr(cls, "_field_defaults"):
            fields = [layouts.Field(name, None, name, cls._field_defaults.get(name)) for name in cls._fields]
            return self.link(known(Named(cls, title(kind))), fields, inner)
        for name, member in vars(cls).items():
            if isinstance(member, Declaration) and member.kind is None:
                with self.at(cls, name):
                    self.fault(no_form(Declaration))
        base = layouts.native_base(cls)
        own = all(
            is_own(each.__module__) or each.__module__ in EMPTY_BASES
            for each in cls.__mro__
            if each not in base.__mro__
        )
        if not (own and is_own(cls.__module__) or layouts.has_fields(cls)):
            return self.fault(no_form(cls))
        if base in BASES:
            form = known(Derived(cls, base))
            form.inner = self.form(base)
            form.shapes = form.inner.shapes
            return form
        if base is not object and not (issubclass(base, Exception) and layouts.has_fields(cls)):
            return self.fault(no_form(cls))
        for name in layouts.shared_containers(cls):
            with self.at(cls, name):
                self.fault(
                    "this class attribute is shared and is not saved: make it a field, or annotate it as `ClassVar`"
                )
        return self.link(known(Record(cls, title(kind))), layouts.fields_of(cls), inner)

    def link(self, form: Fields, fields: list[layouts.Field], inner: tuple[Any, ...]) -> Fields:
        """Creates the forms of a record's fields and constructor parameters."""
        cls = form.cls
        declared, arguments = layouts.declarations(cls), layouts.type_arguments(cls, inner)
        kinds: dict[str, Any] = {}

        def form_of(name: str, annotation: Any, owner: Any) -> Form:
            with self.at(owner, name):
                try:
                    kinds[name] = layouts.evaluate(annotation, owner)
                except UNRESOLVED as error:
                    return self.fault(str(error), unresolved=True)
                return self.form(layouts.substitute(kinds[name], arguments.get(owner, arguments[cls])))

        for field in fields:
            form.fields[field.name] = form_of(field.name, *declared.get(field.name, (Any, cls)))
            if field.first:
                form.firsts[field.name] = field.first
            tag = field.default.value if isinstance(field.default, Enum) else field.default
            if type(tag) is str and field.parameter:
                form.defaults[field.parameter] = tag
        if isinstance(form, Keyed):
            form.parameters = form.fields
            form.required = [name for name in form.fields if is_required(cls, name, kinds.get(name))]
            return form
        # Parameters that only `__init__` uses are not saved, so their types may be unsupported.
        faults = len(self.faults)
        by_parameter = {field.parameter: field.name for field in fields}
        for name, parameter in layouts.parameters_of(cls).items():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                continue
            annotated = parameter.annotation is not parameter.empty
            if name in by_parameter and (layouts.has_fields(cls) or isinstance(form, Named) or not annotated):
                form.parameters[name] = form.fields[by_parameter[name]]
            else:
                form.parameters[name] = form_of(name, parameter.annotation if annotated else Any, cls)
            if parameter.default is parameter.empty:
                form.required.append(name)
        del self.faults[faults:]
        return form


def in_its_order(kind: Any) -> Any:
    """Returns a cache key that distinguishes `A | B` from `B | A`, because decoding picks the first matching type."""
    inner = get_args(kind)
    return (kind, *map(in_its_order, inner)) if inner else kind


def is_required(cls: Any, name: str, kind: Any) -> bool:
    """True if a `TypedDict` key is required. `__required_keys__` ignores qualifiers in string annotations."""
    qualifier = getattr(get_origin(kind), "_name", None)
    return qualifier == "Required" or qualifier != "NotRequired" and name in cls.__required_keys__


catalog = Catalog()
