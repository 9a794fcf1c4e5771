"""Inspects classes for their fields, types, default values and constructor parameters."""

import dataclasses
import dis
import inspect
import sys
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from itertools import pairwise
from types import MemberDescriptorType
from typing import (
    Any,
    ClassVar,
    NamedTuple,
    TypeVar,
    get_args,
    get_origin,
    get_type_hints,
)

# The flag of a class that is written in C.
IMMUTABLE_TYPE = 1 << 8
# Attributes that `typing` and attrs add to instances, and that need not be saved.
ATTRS_HASH = "_attrs_cached_hash"
BOOKKEEPING = frozenset(["__orig_class__", ATTRS_HASH])


class Field(NamedTuple):
    name: str
    # Returns the default value for an instance that is being created.
    first: Callable[[Any], Any] | None = None
    # The name of the field's parameter in `__init__`, or None if the field has a converter.
    parameter: str | None = None
    # The default value, if it is a constant.
    default: Any = None


def annotations_of(owner: Any) -> dict[str, Any]:
    """Returns the annotations of a class or function, including unresolved forward references."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(owner, format=annotationlib.Format.FORWARDREF)
    return inspect.get_annotations(owner)


def parameters_of(function: Any) -> dict[str, inspect.Parameter]:
    try:
        if sys.version_info >= (3, 14):
            import annotationlib

            signature = inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
        else:
            signature = inspect.signature(function)
    except ValueError:
        return {}
    return dict(signature.parameters)


def evaluate(annotation: Any, owner: Any) -> Any:
    """Resolves the forward references in an annotation of a class or a function."""
    module = vars(sys.modules[owner.__module__]) if owner.__module__ in sys.modules else {}
    inner = {owner.__name__: owner, **vars(owner)} if isinstance(owner, type) else {}
    parameters = {each.__name__: each for each in getattr(owner, "__type_params__", ())}
    holder = type("Holder", (), {"__annotations__": {"it": annotation}})
    return get_type_hints(holder, module, inner | module | parameters, include_extras=True)["it"]


def is_class_variable(annotation: Any) -> bool:
    return (
        annotation is ClassVar or get_origin(annotation) is ClassVar or "ClassVar" in str(annotation).partition("[")[0]
    )


def substitute(kind: Any, arguments: dict[Any, Any]) -> Any:
    if isinstance(kind, TypeVar):
        return arguments.get(kind, Any)
    variables = getattr(kind, "__parameters__", ()) if get_origin(kind) else ()
    return kind[tuple(arguments.get(each, Any) for each in variables)] if variables else kind


def type_arguments(cls: type, given: tuple[Any, ...]) -> dict[type, dict[Any, Any]]:
    """Returns the values of the type variables of a class and of its base classes."""
    own = dict(zip(getattr(cls, "__parameters__", ()), given))
    found = {cls: own}
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        origin = get_origin(base) or base
        if isinstance(origin, type):
            found |= type_arguments(origin, tuple(substitute(each, own) for each in get_args(base)))
    return found


def declarations(cls: type) -> dict[str, tuple[Any, type]]:
    """Returns each annotation of a class, with the class that declares it."""
    found: dict[str, tuple[Any, type]] = {}
    for owner in reversed(cls.__mro__):
        for attribute in vars(owner).get("__attrs_attrs__", ()):
            if attribute.type is not None and not attribute.inherited:
                found[attribute.name] = attribute.type, owner
        found |= {name: (annotation, owner) for name, annotation in annotations_of(owner).items()}
    return found


def has_fields(cls: type) -> bool:
    return dataclasses.is_dataclass(cls) or hasattr(cls, "__attrs_attrs__")


def fields_of(cls: type) -> list[Field]:
    if hasattr(cls, "__attrs_attrs__"):
        fields = [attrs_field(each) for each in cls.__attrs_attrs__]
    elif dataclasses.is_dataclass(cls):
        fields = [dataclass_field(each) for each in dataclasses.fields(cls)]
    else:
        annotated = [name for name, (annotation, _) in declarations(cls).items() if not is_class_variable(annotation)]
        names = dict.fromkeys([*annotated, *set_by_init(cls)])
        fields = [plain_field(cls, name) for name in names]
    # A restore must not run property setters. Their backing attributes are saved like any other attribute.
    return [field for field in fields if not is_property(inspect.getattr_static(cls, field.name, None))]


def is_property(attribute: Any) -> bool:
    return hasattr(type(attribute), "__set__") and type(attribute) is not MemberDescriptorType


def dataclass_field(field: "dataclasses.Field[Any]") -> Field:
    factory = field.default_factory
    if factory is not dataclasses.MISSING:
        return Field(field.name, lambda _: factory(), field.name)
    if field.default is not dataclasses.MISSING:
        return Field(field.name, lambda _: field.default, field.name, field.default)
    return Field(field.name, None, field.name)


def attrs_field(field: Any) -> Field:
    attr = sys.modules["attr"]
    default, converter = field.default, field.converter
    parameter = None if converter else field.alias
    if default is attr.NOTHING:
        return Field(field.name, None, parameter)

    def first(instance: Any) -> Any:
        value = default
        if isinstance(default, attr.Factory):
            value = default.factory(instance) if default.takes_self else default.factory()
        if hasattr(converter, "takes_field"):
            return converter.converter(value, *[instance] * converter.takes_self, *[field] * converter.takes_field)
        return converter(value) if converter else value

    return Field(field.name, first, parameter, default)


def plain_field(cls: type, name: str) -> Field:
    if hasattr(cls, name) and name not in slots_of(cls):
        return Field(name, lambda _: getattr(cls, name), name)
    return Field(name, None, name)


def set_by_init(cls: type) -> Iterator[str]:
    """Yields the attributes that `__init__` assigns with `self.name = ...`, including those of base classes."""
    for owner in reversed(cls.__mro__):
        code = getattr(inspect.unwrap(vars(owner).get("__init__", object)), "__code__", None)
        if code is None or not code.co_argcount:
            continue
        steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
        for load, store in pairwise(steps):
            # One instruction may load two variables.
            last = load.argval[-1] if "FAST" in load.opname and type(load.argval) is tuple else load.argval
            if store.opname == "STORE_ATTR" and last == code.co_varnames[0]:
                yield store.argval


def slots_of(cls: type) -> dict[str, MemberDescriptorType]:
    owners = [vars(owner) for owner in reversed(cls.__mro__) if "__slots__" in vars(owner)]
    return {name: slot for owner in owners for name, slot in owner.items() if type(slot) is MemberDescriptorType}


def attributes_of(value: Any, slots: dict[str, MemberDescriptorType]) -> dict[str, Any]:
    """Returns all attributes of an instance, whether or not its class declares them."""
    found = {}
    for name, slot in slots.items():
        try:
            found[name] = slot.__get__(value)
        except AttributeError:
            pass
    # For an instance without a dictionary, `getattr` would run the author's `__getattr__`.
    if type(value).__dictoffset__:
        found |= getattr(value, "__dict__", {})
    return {name: item for name, item in found.items() if name not in BOOKKEEPING}


def is_cached(cls: type, name: str) -> bool:
    """True for the result of a `cached_property`."""
    # attrs replaces the property by a slot, and keeps its function in a default of `__getattr__`.
    defaults = getattr(getattr(cls, "__getattr__", None), "__defaults__", None)
    if hasattr(cls, "__attrs_attrs__") and defaults and type(defaults[0]) is dict and name in defaults[0]:
        return True
    return isinstance(inspect.getattr_static(cls, name, None), cached_property)


def native_base(cls: type) -> Any:
    """Returns the first class in the method resolution order that is implemented in C."""
    return next(base for base in cls.__mro__ if base.__flags__ & IMMUTABLE_TYPE and base.__module__ != "typing")


def blank_maker(cls: type) -> Callable[[], Any]:
    """Returns a function that creates instances without running any code of their class."""
    make = partial(native_base(cls).__new__, cls)
    if ATTRS_HASH not in getattr(getattr(cls.__hash__, "__code__", None), "co_names", ()):
        return make

    def with_hash() -> Any:
        blank = make()
        object.__setattr__(blank, ATTRS_HASH, None)
        return blank

    return with_hash


def is_frozen(cls: type) -> bool:
    """True if instances are immutable and are compared by value."""
    by_dataclass = getattr(vars(cls).get("__dataclass_params__"), "frozen", False)
    by_attrs = "__attrs_attrs__" in vars(cls) and getattr(cls.__setattr__, "__name__", "") == "_frozen_setattrs"
    return (by_dataclass or by_attrs) and compares(cls)


def compares(cls: Any) -> bool:
    return cls.__eq__ is not object.__eq__


def shared_containers(cls: type) -> list[str]:
    """Returns the class attributes that are empty containers. They are probably meant as state, but are not saved."""
    declared, assigned = declarations(cls), set(set_by_init(cls))
    return [
        name
        for owner in cls.__mro__
        for name, value in vars(owner).items()
        if type(value).__module__ in ("builtins", "collections") and type(value).__hash__ is None and not value
        if not name.startswith("__") and not name.isupper() and name not in assigned
        if not (name in declared and is_class_variable(declared[name][0]))
    ]
