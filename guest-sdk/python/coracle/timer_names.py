"""Normalises the arguments of timers, for hosts that compare timers as bytes and types that a schema omits."""

from decimal import Decimal
from typing import Any

from .base import Form
from .mappings import Mapping
from .records import Fields
from .scalars import DECIMAL, NONE, Spelled
from .sequences import Items, Row, Sets, in_order
from .unions import Union

# A timer's method receives a decimal with its trailing zeros, so `cancel` tries each number of places up to this.
MAX_DECIMAL_PLACES = 6


class Normaliser:
    """Rewrites valid JSON as a value of the declared type writes it, such as `5` for a `Decimal` as `"5"`."""

    def __init__(self, places: int | None = None) -> None:
        self.places = places
        self.has_decimals = False

    def value(self, form: Form | None, json: Any) -> Any:
        match form, json:
            case _, None:
                return None
            case Union(options=options), _:
                others = [option for option in options if option is not NONE]
                return self.value(others[0], json) if len(others) == 1 else json
            case Spelled() as spelled, _:
                return self.text(spelled, spelled.take(json))
            case Items(item=item), list():
                items = [self.value(item, each) for each in json]
                return in_order({repr(each): each for each in items}.values()) if isinstance(form, Sets) else items
            case Row(parts=parts), list():
                return [*map(self.value, parts, json)]
            case Mapping(item=item), dict():
                return {key: self.value(item, each) for key, each in json.items()}
            case Fields(parameters=fields), dict():
                return self.members(fields, json)
            case Fields(parameters=fields), list():
                return [*map(self.value, fields.values(), json)]
        return json

    def members(self, forms: dict[str, Form], json: dict[str, Any]) -> dict[str, Any]:
        return {name: self.value(forms.get(name), item) for name, item in json.items()}

    def text(self, form: Spelled, value: Any) -> str:
        self.has_decimals |= form is DECIMAL
        return with_places(value, self.places) if form is DECIMAL and self.places is not None else form.spell(value)


def with_places(number: Decimal, places: int) -> str:
    """Adds or removes trailing zeros, without rounding."""
    if "E" in str(number):
        return str(number)
    whole, _, fraction = str(number).partition(".")
    return f"{whole}.{fraction.rstrip('0').ljust(places, '0')}".removesuffix(".")
