from dataclasses import dataclass
from fractions import Fraction
from typing import Literal

from coracle import allow_unknown_fields, register

register(Fraction, save=str, load=Fraction, kind=str)


@dataclass
class Buy:
    op: Literal["buy"]
    share: Fraction


@allow_unknown_fields
@dataclass
class Sell:
    op: Literal["sell"]
    share: Fraction


Order = Buy | Sell
