"""Types of all kinds that a state may have."""

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import InitVar, dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag, IntEnum
from fractions import Fraction
from typing import (
    Annotated,
    Any,
    Generic,
    Literal,
    NamedTuple,
    NewType,
    NotRequired,
    TypedDict,
    TypeVar,
)
from uuid import UUID

from coracle import register
from shelves import Shelf

register(Shelf, save=list, load=Shelf)

T = TypeVar("T")
UserId = NewType("UserId", int)


class Colour(Enum):
    RED = "red"
    ONE = "1"
    TWO = 2


class Level(IntEnum):
    LOW = 1
    HIGH = 2


class Planet(Enum):
    EARTH = 5.97, 6.37
    MARS = 0.64, 3.39


class Rights(Flag):
    READ = 1
    WRITE = 2


class Pair(NamedTuple):
    left: int
    right: list[str]


class Movie(TypedDict):
    title: str
    seen: NotRequired[list[date]]


@dataclass(frozen=True)
class Point:
    x: int
    y: str


@dataclass
class Stock:
    """All of its code changes something whenever it runs."""

    total: int
    bonus: InitVar[int] = 1
    left: int = field(init=False)
    _log: list[str] = field(default_factory=list)

    def __post_init__(self, bonus):
        self.total += bonus
        self.left = self.total
        self._log.append("made")


@dataclass
class Animal:
    name: str


@dataclass
class Dog(Animal):
    tricks: set[str]


@dataclass
class Cat(Animal):
    pass


@dataclass
class Twin:
    name: str


@dataclass(slots=True)
class Box(Generic[T]):
    item: T


@dataclass(eq=False)
class Node:
    name: str
    next: "Node | None"
    friends: "set[Node]"
    notes: "dict[Node, Any]"


class Account:
    def __init__(self, owner):
        self.owner = owner
        self.__moves = [owner]


class Name(str):
    pass


class Bag(dict):
    pass


SCALARS = [str, int, float, bool, None, bytes, Decimal, UUID, datetime, date, timedelta, Colour, Level, Planet, Rights]
KEYS = [*SCALARS, Point, Name, tuple[int, str], frozenset[int], Literal["a", 1, True], int | str, Colour | str, Fraction]
KINDS = [
    *KEYS,
    *[Any, time, complex, bytearray, UserId, Pair, Movie, Stock, Animal, Node, Account, Bag, Shelf, Box[bytes], Box[Node]],
    *[list[Node], list[Animal], list[float], list[Any], set[Point], set[float], tuple[Pair, ...], deque[Stock], Sequence[int]],
    *[dict, dict[str, list[int]], dict[int, Movie], Mapping[str, int], Counter[str], OrderedDict[str, Node]],
    *[defaultdict[str, list[int]], Annotated[list[int], {}], dict[Any, Any]],
    *[dict[key, int] for key in KEYS],
    *[Animal | Twin | None, Twin | Animal, list[int] | set[int] | tuple[int, ...], list[Twin] | list[Animal], Movie | dict[str, str]],
    *[Decimal | float, Level | int, bytes | str, UUID | str | date, Node | Twin | None, Fraction | str, Pair | list[Any]],
]
