"""Commands mean what they say, and answers have no tags."""

import unittest
from collections import Counter, deque
from dataclasses import InitVar, dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, NamedTuple, NotRequired, TypedDict
from uuid import UUID

from coracle import Refused, allow_unknown_fields
from coracle.forms import decoder, encode


@dataclass
class Confirm:
    hold: str
    op: str = "confirm"

    def __post_init__(self):
        if self.hold == "expired":
            raise Refused("too late")


@dataclass
class Cancel:
    hold: str
    op: str = "cancel"


@dataclass
class Refund:
    hold: str
    reason: str
    op: str = "refund"


class Side(Enum):
    BID = "bid"
    ASK = "ask"


@dataclass
class Bid:
    side: Literal[Side.BID]
    price: Decimal


@allow_unknown_fields
@dataclass
class Ask:
    side: Literal[Side.ASK]
    price: Decimal


class Note(TypedDict):
    text: str
    day: NotRequired[date]


class Place(NamedTuple):
    row: int
    seat: int = 1


@dataclass
class Login:
    password: InitVar[str]
    length: int = field(init=False)

    def __post_init__(self, password):
        if not password:
            raise ValueError("the password is empty")
        self.length = len(password)


class Commands(unittest.TestCase):
    def test_what_commands_mean(self):
        for kind, data, command in [
            (Confirm | Cancel, b'{"op":"cancel","hold":"expired"}', Cancel("expired")),
            (Bid | Ask, b'{"side":"ask","price":1.10,"more":1}', Ask(Side.ASK, Decimal("1.10"))),
            (Bid | dict, b'{"side":"bid","price":"2"}', Bid(Side.BID, Decimal(2))),
            (Decimal, b"0.1234567890123456789012345678901", Decimal("0.1234567890123456789012345678901")),
            (int, b"1234567890123456789", 1234567890123456789),
            (list[float], b"[1.10,6.02e23,9007199254740992]", [1.1, 6.02e23, 2.0**53]),
            (timedelta, b"1e-7", timedelta()),
            (datetime, b'"2026-01-02T03:04:05.0000001Z"', datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)),
            (float | int, b"9007199254740993", 2**53 + 1),
            (Any, b'{"~#ref":0,"a":[1.10]}', {"~#ref": 0, "a": [1.1]}),
            (Note, b'{"text":"a","day":"2026-01-02"}', {"text": "a", "day": date(2026, 1, 2)}),
            (list[Place], b'[[1,2],{"row":3}]', [Place(1, 2), Place(3)]),
            (date | datetime, b"2026-01-02T03:04:05Z", datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)),
            (tuple[timedelta, timedelta], b'[1.5,"-2"]', (timedelta(seconds=1.5), timedelta(seconds=-2))),
            (dict[UUID, deque[int]], b'{"%s":[1]}' % str(UUID(int=1)).encode(), {UUID(int=1): deque([1])}),
            (Counter[int], b'{"1":2}', Counter([1, 1])),
            (Side | str, b"bid", Side.BID),
            (Login, b'{"password":"abc"}', Login("abc")),
        ]:
            with self.subTest(data):
                self.assertEqual(repr(decoder(kind)(data)), repr(command))

    def test_what_is_malformed(self):
        for kind, data, reason in [
            (Confirm | Cancel, b'{"hold":"a"}', "ambiguous: it fits Confirm and Cancel"),
            (Confirm | Cancel | str, b'{"op":"cancle","hold":"a"}', "ambiguous"),
            (Confirm | Refund, b'{"op":"refund","hold":"a"}', "reason is missing"),
            (list[int] | set[int], b"[1]", "ambiguous"),
            (Bid | Ask, b'{"side":"bid","price":1,"more":1}', "'more' is unknown"),
            (Bid | Ask, b'{"side":"buy","price":1}', "as Bid: side: 'buy' is not of type Literal"),
            (Note, b'{"text":"a","dya":"2026-01-02"}', "'dya' is unknown"),
            (Login, b'{"password":"a","length":1}', "'length' is unknown"),
            (Login, b'{"password":""}', "the password is empty"),
            (Cancel, b'{"~#class":["Confirm",{"hold":"a"}]}', "'~#class' is unknown"),
            (float, b"9007199254740993", "cannot hold 9007199254740993 exactly"),
            (list[Any], b"[9007199254740993.0]", "cannot hold 9007199254740993.0 exactly"),
            (Any, b'{"id":9007199254740993.0}', "cannot hold 9007199254740993.0 exactly"),
            (Any, b"[1e400]", "inf is not of type float"),
            (datetime, b"2026-01-02", "not of type datetime"),
            (int, b"1.5", "not of type int"),
            (list[float], b"[NaN]", "NaN is not JSON"),
            (Decimal, b'"NaN"', "not of type Decimal"),
            (Decimal, b"1e99999999999999999999", "Decimal"),
            (timedelta, b"1e19", "not of type timedelta"),
            (dict[int, int], b'{"1":1,"01":2}', "keys are equal"),
            (set[Any], b"[[1]]", "not of type set"),
        ]:
            with self.subTest(data), self.assertRaisesRegex(ValueError, reason):
                decoder(kind)(data)


class Answers(unittest.TestCase):
    def test_answers_have_the_bare_form(self):
        for answer, data in [
            (Decimal("1.50"), b"1.50"),
            (Bid(Side.BID, Decimal("1.50")), b'{"side":"bid","price":"1.50"}'),
            ({date(2026, 1, 2): timedelta(minutes=1), (1, "a"): b"a"}, rb'{"2026-01-02":"60","[1,\"a\"]":"YQ=="}'),
            ([float("nan"), deque([Place(1)]), {"~#ref": 0}], b'["NaN",[[1,1]],{"~#ref":0}]'),
            (["\ud800"], rb'["\ud800"]'),
            (10**5000, b"1" + b"0" * 5000),
        ]:
            with self.subTest(data[:40]):
                self.assertEqual(encode(answer), data)
