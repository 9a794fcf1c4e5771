"""Random values of a type, and whether two values are the same in every way."""

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import partial
from random import Random
from types import FunctionType, NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin
from uuid import UUID

import kinds
from kinds import (
    KEYS,
    KINDS,
    Account,
    Animal,
    Bag,
    Box,
    Cat,
    Dog,
    Movie,
    Name,
    Node,
    Pair,
    Point,
    Rights,
    Stock,
    Twin,
)
from shelves import Shelf

TEXTS = ["", "a", "1", "red", "NaN", "null", '"a"', "~#ref", "~#:1", "\N{SNOWMAN}\n", "\ud800", "\ud83d" + "\ude00", "MTIz", "1/2"]
FLOATS = [0.0, -0.0, 1.5, 2.0, 1e300, 5e-324, float("inf"), -float("inf"), float("nan"), 3, True]
ZONES = [None, UTC, timezone(timedelta(hours=-3, minutes=-30)), timezone(timedelta(hours=1), "CET")]
MAX_DEPTH = 4


def factories(start):
    return [None, int, list, Counter, lambda: 7, lambda: defaultdict(list), lambda: start, partial(list, (1, 2))]


class Chance:
    def __init__(self, seed):
        self.random = Random(seed)
        self.pick = self.random.choice
        self.made = []
        self.depth = 0

    def some(self):
        return range(self.random.randrange(4) if self.depth < MAX_DEPTH else 0)

    def value(self, kind):
        """Now and then it is one that exists already, or of another type than it should."""
        luck = self.random.random()
        known = [value for its, value in self.made if kind in (its, Any)] if luck < 0.2 else []
        if known:
            return self.pick(known)
        self.depth += 1
        value = self.new(self.pick(KINDS) if luck > 0.97 and self.depth < MAX_DEPTH else kind)
        self.depth -= 1
        return value

    def keep(self, kind, value):
        """What is kept before it is filled can be part of a cycle."""
        self.made.append((kind, value))
        return value

    def key(self, kind):
        key = self.new(self.pick(KEYS) if kind is Any else kind)
        return key if str(key).lower() != "nan" else 0

    def new(self, kind):
        origin, inner = get_origin(kind) or kind, get_args(kind)
        if kind is Any:
            return self.new(self.pick(KINDS if self.depth < MAX_DEPTH else kinds.SCALARS))
        if origin in (Union, UnionType):
            return self.new(self.pick(inner))
        if origin is Literal:
            return self.pick(inner)
        if origin is Annotated:
            return self.new(inner[0])
        if origin in (list, deque, Sequence):
            items = self.keep(kind, deque(maxlen=self.pick([None, 2, 9])) if origin is deque else [])
            items.extend([self.value(inner[0]) for _ in self.some()])
            return items
        if origin in (set, frozenset):
            return self.keep(kind, origin(self.key(inner[0]) for _ in self.some()))
        if origin is tuple:
            return tuple(self.value(inner[0]) for _ in self.some()) if ... in inner else tuple(map(self.key, inner))
        if origin in (dict, Mapping, Counter, OrderedDict, defaultdict, Bag):
            return self.mapping(kind, origin, *(*inner, int)[:2] if inner else (str, Any))
        if origin is Box:
            return self.keep(kind, Box(self.value(inner[0])))
        return self.instance(kind)

    def mapping(self, kind, cls, key, item):
        if cls is Mapping or cls is dict and self.random.random() < 0.2:
            cls = self.pick([dict, Counter, OrderedDict, defaultdict])
        mapping = self.keep(kind, defaultdict(self.pick(factories([self.new(int)]))) if cls is defaultdict else cls())
        for _ in self.some():
            mapping[self.key(key)] = self.value(item)
        return self.with_attributes(mapping) if cls is Bag else mapping

    def instance(self, kind):
        if kind is Node:
            node = self.keep(Node, Node(self.pick("ab"), None, set(), {}))
            for _ in self.some():
                node.next = self.value(Node)
                other = self.pick([value for its, value in self.made if its is Node])
                node.friends.add(other)
                other.notes[node] = self.value(Any)
            return node
        if kind is Stock:
            stock = self.keep(Stock, Stock(self.new(int)))
            stock.left -= 3
            if self.random.random() < 0.2:
                del stock.left
            return self.with_attributes(stock)
        if kind is Animal:
            name = self.new(str)
            return self.keep(Animal, self.pick([Animal(name), Cat(name), Dog(name, self.new(set[str]))]))
        if kind is Movie:
            return self.keep(Movie, {"title": self.value(str)} | ({"seen": self.value(list[date])} if self.some() else {}))
        if kind is Pair:
            return Pair(self.value(int), self.value(list[str]))
        if kind is Account:
            return self.with_attributes(self.keep(Account, Account(self.value(Any))))
        if kind in (Twin, Shelf, bytearray):
            return self.keep(kind, kind(self.new(str if kind is Twin else bytes)))
        return self.scalar(kind)

    def with_attributes(self, value):
        for _ in self.some()[2:]:
            setattr(value, self.pick(["extra", "_hidden", "~#ref"]), self.value(Any))
        return value

    def scalar(self, kind):
        pick, below = self.pick, self.random.randrange
        if kind is Rights:
            return Rights(below(4))
        if isinstance(kind, type) and issubclass(kind, Enum):
            return pick([*kind])
        makers = {
            str: lambda: pick(TEXTS),
            int: lambda: pick([0, 1, -7, 2**53 + 1, -(2**200), below(1000)]),
            float: lambda: pick(FLOATS),
            bool: lambda: pick([False, True]),
            bytes: lambda: self.random.randbytes(below(4)),
            complex: lambda: complex(pick(FLOATS), pick(FLOATS)),
            Decimal: lambda: Decimal(pick(["0", "-0", "1.50", "1E+30", "0.1234567890123456789012345678901234", "NaN", "-Infinity"])),
            Fraction: lambda: Fraction(below(9), 6),
            UUID: lambda: UUID(int=self.random.getrandbits(128)),
            date: lambda: date.fromordinal(1 + below(3_000_000)),
            time: lambda: time(below(24), 30, 0, pick([0, 5]), pick(ZONES), fold=pick([0, 0, 1])),
            datetime: lambda: datetime.combine(self.new(date), self.new(time)),
            timedelta: lambda: pick([timedelta.min, timedelta.max, timedelta(0), timedelta(seconds=-1.5), timedelta(seconds=100)]),
            Point: lambda: Point(self.new(int), self.new(str)),
            Name: lambda: Name(pick(TEXTS)),
            kinds.UserId: lambda: below(100),
        }
        return None if kind in (None, NoneType) else makers[kind]()


def difference(one, other):
    """None if they are equal, of the same types in all parts, and share the same objects. `==` would not end in a cycle."""
    pairs, back, waiting, sets = {}, {}, [(one, other, "")], []
    while waiting:
        one, other, path = waiting.pop()
        if type(one) is not type(other):
            return f"{path}: {type(one)} and {type(other)}"
        if type(one).__hash__ in (None, object.__hash__) and not isinstance(one, (FunctionType, type, NoneType, partial)):
            met = id(one) in pairs
            if pairs.setdefault(id(one), (one, other))[1] is not other or back.setdefault(id(other), one) is not one:
                return f"{path}: shared in only one"
            if met:
                continue
        if isinstance(one, set) and Node in map(type, one):
            sets.append((one, other, path))
            continue
        ones, others = parts(one), parts(other)
        if ones is None:
            if repr(one) != repr(other) or (one != other and "nan" not in repr(one).lower()):
                return f"{path}: {one!a} and {other!a}"
        elif ones.keys() != others.keys():
            return f"{path}: {[*ones]!a} and {[*others]!a}"
        else:
            waiting += [(ones[name], others[name], f"{path}/{name!a}") for name in ones]
    for one, other, path in sets:
        known = [node for node in one if id(node) in pairs]
        if len(one) != len(other) or not all(pairs[id(node)][1] in other for node in known):
            return f"{path}: other members"
    return None


def parts(value):
    """What a value holds, by names. None for one that holds nothing."""
    if isinstance(value, (Enum, type, Fraction, UUID)):
        return None
    if isinstance(value, FunctionType):
        return {"code": value.__code__.co_code, "caught": [cell.cell_contents for cell in value.__closure__ or ()]}
    found = dict(getattr(value, "__dict__", {}))
    for name in [*getattr(value, "__slots__", ()), "default_factory", "maxlen", "func", "args"]:
        if hasattr(value, name):
            found[name] = getattr(value, name)
    if isinstance(value, dict):
        return found | dict(enumerate(part for item in value.items() for part in item))
    if isinstance(value, (list, tuple, deque, set, frozenset)):
        return found | dict(enumerate(sorted(value, key=repr) if isinstance(value, (set, frozenset)) else value))
    return found or None
