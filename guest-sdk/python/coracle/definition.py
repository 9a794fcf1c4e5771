"""Implements `@machine`, which turns a class into a state machine and validates its declarations."""

import gc
import inspect
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import MISSING, Field, dataclass, field, fields
from functools import cache, partial
from io import BufferedReader, BytesIO
from typing import (
    TYPE_CHECKING,
    Any,
    BinaryIO,
    ClassVar,
    TypeVar,
    dataclass_transform,
    overload,
)

from . import enums, functions, host, layouts, library, names, string_kinds
from .base import Form
from .catalog import catalog
from .dispatch import Dispatcher
from .faults import Fault, Faults
from .forms import restore, snapshot
from .migration import OwnRestore
from .plugin import Plugin
from .records import Nominal
from .signatures import QUERY, Methods, has_methods, members_of
from .state import dump, unlimited
from .table_fields import Declaration

if TYPE_CHECKING:
    from .storage.database import Database
    from .storage.store import Store

T = TypeVar("T")
Migrate = Callable[[dict[str, Any]], dict[str, Any] | None]

NO_FIRST_VALUE = "the field needs an initial value"
NO_INTERFACE = (
    "the build did not detect the methods: write `@command` and `@query` without aliases, in a module of the "
    "project, give each package an `__init__.py`, and build with a `coracle` that supports methods"
)
NO_STORE = (
    "the build did not detect the tables: write `Table[...] = table(...)` or `dropped_tables=` without aliases, "
    "in a module of the project, and build with a `coracle` that supports tables"
)

# The machines that a `Harness` can run. Filled only outside a WebAssembly component.
definitions: dict[type, "Definition"] = {}


@overload
def machine(cls: type[T]) -> type[T]: ...
@overload
def machine(
    *, migrate: Migrate | None = None, events: dict[str, Any] | None = None, dropped_tables: Sequence[str] = ()
) -> Callable[[type[T]], type[T]]: ...
@dataclass_transform(field_specifiers=(field,))
def machine(
    cls: Any = None,
    *,
    migrate: Migrate | None = None,
    events: dict[str, Any] | None = None,
    dropped_tables: Sequence[str] = (),
) -> Any:
    """Turns a class into a state machine and a dataclass. Each field needs a type and an initial value.

    `migrate` receives each saved state as dictionaries and lists before it is decoded, and may adapt it to this build.

    `events` maps topics, or topic prefixes, to the types of their events, for use by clients.

    `dropped_tables` names tables of earlier builds, whose rows an upgrade deletes.

    For a custom snapshot format, define `snapshot(self, file)` and the class method `restore(cls, file)`.
    """
    if cls is None:
        return partial(machine, migrate=migrate, events=events, dropped_tables=dropped_tables)
    module = sys.modules[cls.__module__]
    names.adopt(module)
    definition = Definition(cls, migrate, events or {}, dropped_tables)
    # The build calls this after the module has run, when all annotations can be resolved.
    vars(module)["Machine"] = cache(definition.plugin)
    if host.environment is None:
        faults = [fault for fault in definition.examine() if not fault.unresolved]
        if faults:
            raise Faults(faults)
        definitions[definition.cls] = definition
    return definition.cls


class Definition:
    def __init__(self, cls: Any, migrate: Migrate | None, events: dict[str, Any], dropped: Sequence[str] = ()) -> None:
        self.flaws: list[Fault] = []
        self.firsts: dict[str, Any] = {}
        self.messages: list[Form | None] = []
        self.events = events
        self.methods: Methods | None = None
        if cls.__name__ == "Machine":
            stop([Fault(cls, "", "the class needs another name, because `Machine` is reserved")])
        if "__init__" in vars(cls):
            stop(
                [
                    Fault(
                        cls,
                        "",
                        "a machine must not have an __init__ or @dataclass: declare fields, such as `total: int = 0`",
                    )
                ]
            )
        self.dropped = dropped
        self.tables = {name: member for name, member in members_of(cls).items() if isinstance(member, Declaration)}
        self.has_store = bool(self.tables or dropped)
        if self.has_store:
            self.set_tables_apart(cls)
        self.give_first_values(cls)
        # Slots prevent assignments to undeclared attributes, which the next snapshot would lose.
        self.cls: Any = dataclass(slots=True)(cls)
        inherited = [each.name for each in fields(self.cls) if each.default is each.default_factory is MISSING]
        self.flaws += [Fault(cls, name, NO_FIRST_VALUE) for name in inherited]
        self.is_automatic = not (hasattr(cls, "snapshot") and hasattr(cls, "restore"))
        self.has_restore_code = bool(migrate) or hasattr(cls, "restore")
        if not hasattr(cls, "snapshot"):
            self.cls.snapshot = snapshot
        if not hasattr(cls, "restore"):
            self.cls.restore = classmethod(lambda cls, file: restore(cls, file, migrate))
        elif migrate:
            self.flaws.append(Fault(cls, "", "the class defines `restore`, so `migrate` would never be called"))
        else:
            self.cls.restore = staticmethod(partial(own_restore, self.cls, self.cls.restore))

    def set_tables_apart(self, cls: Any) -> None:
        """Excludes tables from the dataclass fields, so that snapshots omit them."""
        if not has_methods(cls):
            self.flaws.append(
                Fault(cls, "", "a machine with tables needs methods with `@command` or `@query`, and no `apply`")
            )
        declared = layouts.declarations(cls)
        for name, table in self.tables.items():
            table.kind = table.kind or declared.get(name, (Any, cls))
        cls.__annotations__ = layouts.annotations_of(cls) | dict.fromkeys(self.tables, ClassVar)

    def database(self, store: "Store") -> "Database | None":
        if not self.has_store:
            return None
        from .storage.database import Database

        return Database(self.cls, self.shapes, self.dropped, store, self.has_restore_code)

    def give_first_values(self, cls: Any) -> None:
        """Checks the initial values of the fields, and gives each instance its own copy of the mutable values."""
        annotations = layouts.annotations_of(cls)
        for name, annotation in annotations.items():
            if layouts.is_class_variable(annotation) or "KW_ONLY" in str(annotation):
                continue
            first = getattr(cls, name, MISSING)
            if first is MISSING or isinstance(first, Field) and first.default is first.default_factory is MISSING:
                self.flaws.append(Fault(cls, name, NO_FIRST_VALUE))
                setattr(cls, name, first := None)
            if not isinstance(first, Field):
                self.firsts[name] = first
                if type(first).__hash__ is None:
                    setattr(cls, name, field(default_factory=partial(deepcopy, first)))
        for name, value in [*vars(cls).items()]:
            if (
                name not in annotations
                and not name.startswith("__")
                and (type(value).__hash__ is None or isinstance(value, Field))
            ):
                self.flaws.append(
                    Fault(cls, name, "the field needs a type to be part of the state, or `ClassVar` to be excluded")
                )
                delattr(cls, name)

    def examine(self) -> list[Fault]:
        faults = [*self.flaws]

        def form_of(kind: Any, owner: Any = None, name: str = "") -> Form | None:
            try:
                return catalog.of_type(kind, owner, name)
            except Faults as found:
                faults.extend(found.faults)
                return None

        state = form_of(self.cls) if self.is_automatic else None
        if self.has_store:
            from .storage.shapes import shapes_of

            self.shapes, of_tables = shapes_of(self.cls, self.tables, self.dropped)
            faults += of_tables
        self.messages = []
        if self.events or has_methods(self.cls):
            self.methods = Methods(self.cls, self.events)
            faults += self.methods.faults
        for name in () if self.methods else ("apply", "query"):
            method = getattr(self.cls, name, None)
            if method is None:
                faults.append(
                    Fault(self.cls, "", f"the class needs a method `{name}`, or methods with `@command` and `@query`")
                )
                continue
            parameters = [*layouts.parameters_of(method).values()][1:]
            if len(parameters) > 1 or parameters and parameters[0].annotation is inspect.Parameter.empty:
                faults.append(Fault(method, "", "the method needs one parameter with a type, such as `command: str`"))
            elif parameters:
                self.messages.append(form_of(parameters[0].annotation, inspect.unwrap(method), parameters[0].name))
            else:
                self.messages.append(None)
        self.survey()
        if self.is_automatic:
            faults += self.unsavable(getattr(state, "fields", {}), faults)
        if not faults:
            self.record_types()
        return faults

    def record_types(self) -> None:
        """Includes method parameters, because pending timers, callbacks and messages also outlive a build."""
        if self.cls.snapshot is not snapshot:
            return
        # The fields of a machine that inherits `snapshot` and `restore` have not been validated.
        with suppress(Faults):
            forms = [catalog.of_type(self.cls)]
            for method in self.methods.all if self.methods else ():
                if method.kind != QUERY:
                    # An untyped parameter receives plain JSON, and never an enum member.
                    forms += [form for form in method.parameters.values() if form is not catalog.any]
            enums.of_machine[self.cls] = enums.numbers_in(forms)
            # A table may take over the entries of a saved map.
            tables = [((f".{shape.name}",), shape.as_map) for shape in self.shapes] if self.has_store else []
            string_kinds.of_machine[self.cls] = string_kinds.kinds_in([((), forms[0]), *tables])

    def survey(self) -> None:
        """Registers the project's classes and functions by name. All instances of a build must know the same names."""
        modules = names.own_modules()
        names.declare([form.cls for form in catalog.forms.values() if isinstance(form, Nominal)])
        names.declare([cls for module in modules for cls in names.own_classes(module)])
        for module in modules:
            functions.learn(module)

    def unsavable(self, forms: dict[str, Form], known: list[Fault]) -> list[Fault]:
        """Returns errors for initial values that cannot be saved, unless their types were reported already."""
        faults = []
        for name, first in self.firsts.items():
            try:
                dump(forms.get(name, catalog.any), first)
            except ValueError as error:
                text = str(error).partition(": ")[2]
                if all(fault.text != text and fault.name != name for fault in known):
                    faults.append(Fault(self.cls, name, text))
        return faults

    def plugin(self) -> Plugin:
        faults = self.examine()
        if faults:
            stop(faults)
        if self.methods and host.methods is None:
            stop([Fault(self.cls, "", NO_INTERFACE)])
        if self.has_store and host.store is None:
            stop([Fault(self.cls, "", NO_STORE)])
        # Create the forms at build time, because a command has little fuel.
        for cls in [cls for module in names.own_modules() for cls in names.own_classes(module)]:
            with suppress(ValueError):
                catalog.of_class(cls)
        # An untyped field can hold the classes that were just added.
        self.record_types()
        if host.environment is not None:
            library.take_along()
            if self.has_store:
                # The host restores an instance for each batch of a conversion, which must not walk all modules.
                gc.collect()
                gc.freeze()
        return (
            Dispatcher(self.cls, self.methods, self.database(host.store))
            if self.methods
            else Plugin(self.cls, *self.messages)
        )


def own_restore(cls: type, method: Callable[[BinaryIO], Any], file: BinaryIO) -> Any:
    if numbers := enums.of_machine.get(cls):
        with unlimited("the state"):
            file = BufferedReader(BytesIO(b"".join(enums.checked([file.read()], numbers))))
    return OwnRestore().call(method, file)


def stop(faults: list[Fault]) -> None:
    """Reports declaration errors. A build prints them without a traceback."""
    if host.environment is None:
        raise Faults(faults)
    sys.exit(str(Faults(faults)))
