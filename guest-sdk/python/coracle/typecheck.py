"""Checks rows, results and events against their annotations, which Python does not enforce."""

from contextlib import suppress
from decimal import Decimal
from reprlib import repr as short
from typing import Any

from .base import Compound, Form, Unfit
from .catalog import catalog
from .messages import bare
from .scalars import BOOL
from .walks import Writer


class WrongType(Unfit):
    """A value does not have the declared type of its field."""


class CheckingWriter(Writer):
    """Converts a value that has an equal in the declared type, such as `0` for a `Decimal`, and rejects the others."""

    def __init__(self) -> None:
        super().__init__(catalog.any)
        self.packs, self.is_row = False, True

    def mistyped(self, form: Form, value: Any, depth: int) -> Any:
        options: list[Form] = getattr(form, "options", [form])
        if any(is_substitute(value, option) for option in options):
            return self.undeclared(value, depth)
        with suppress(ValueError):
            json = bool(value) if BOOL in options and value in (0, 1) else bare(value)
            is_whole = type(value) in (float, Decimal) and Decimal(value).is_finite() and value == int(value)
            converted = form.take(int(value) if is_whole else json)
            # A float is rejected even when it is exact, or the mistake would show only for some amounts.
            if (type(value), type(converted)) != (float, Decimal) and self.accepts(value, converted):
                return form.write(converted, self, depth)
        raise WrongType(f"is the {type(value).__name__} {short(value)}, but is declared as {form.name}")

    def accepts(self, value: object, converted: object) -> bool:
        return converted == value

    def checked(self, form: Form, value: object, name: str) -> Any:
        """Returns the value's JSON, or raises a `TypeError` that names the field."""
        try:
            return self.walk(form, value)
        except WrongType as error:
            raise TypeError(f"{name}{error.path()} {error.reason()}: convert the value, or change the type") from None


class OutputWriter(CheckingWriter):
    """Checks results and events. A client sees only JSON, so a string is acceptable for a UUID, for example."""

    def accepts(self, value: object, converted: object) -> bool:
        return True


def is_substitute(value: object, form: Form) -> bool:
    """True for what a type checker accepts, and for one kind of container or record in the place of another."""
    if form.holds(value, 0) or type(value) not in form.classes and isinstance(value, tuple(form.classes)):
        return True
    if isinstance(value, (int, float)):
        return complex in form.classes
    if isinstance(value, (str, bytes)):
        # An abstract type such as `Sequence[str]` has the form of a list, under its own name.
        return list in form.classes and not form.name.lower().startswith("list")
    return isinstance(form, Compound) and isinstance(catalog.of_class(type(value)), Compound)


def check_output(form: Form, value: object, name: str) -> None:
    """Raises a `TypeError` if a client could not read a result or an event as its declared type."""
    # Unlike a state, a result may have private attributes that cannot be saved.
    with suppress(Unfit, RecursionError):
        OutputWriter().checked(form, value, name)


def covers(declared: str, topic: str) -> bool:
    """A topic that ends in a letter or digit covers itself and what follows it after a slash. Any other is a prefix."""
    is_word = declared[-1:].isalnum() or not declared[-1:].isascii()
    return topic == declared or topic.startswith(declared + "/" if is_word else declared)
