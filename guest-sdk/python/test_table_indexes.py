"""An index agrees with a filter over the rows as they are read back."""

import unittest
from dataclasses import make_dataclass
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from itertools import product
from typing import Any, Literal
from unittest.mock import patch

from coracle import Refused, Table, table
from coracle.testing import Harness, Trap, upgraded
from test_tables import keys_of, machine_of, put, run


class Rank(IntEnum):
    FIRST = 1


class Tint(StrEnum):
    RED = "red"


class Suit(Enum):
    CLUBS = "clubs"


# A field's type, a value of that type, and equal values of other types.
EQUALS: list[tuple[Any, Any, list[Any]]] = [
    (int, 1, [True, 1.0, Decimal("1.0"), Rank.FIRST]),
    (int | None, 0, [False, -0.0]),
    (int | bool, 1, [True]),
    (int | str, 1, [True, Decimal(1)]),
    (bool, True, [1, Rank.FIRST]),
    (Rank, Rank.FIRST, [1, True, Decimal(1)]),
    (Literal[1, 2], 1, [True, Rank.FIRST]),
    (Tint, Tint.RED, ["red"]),
    (str, "red", [Tint.RED]),
    (bytes, b"a", [bytearray(b"a")]),
]
CASES = [(kind, value, other) for kind, value, others in EQUALS for other in others]


def declare(kind: Any, **options: Any) -> tuple[Any, Any]:
    row: Any = make_dataclass("Row", [("at", kind)])
    return row, machine_of(users=(Table[int, row], table(**options)))


class Indexes(unittest.TestCase):
    def check_lookup(self, harness: Harness[Any], value: Any) -> None:
        self.assertEqual(harness.state.users[1].at, value)
        for method in "look", "change":
            self.assertEqual(run(harness, lambda state: keys_of(state.users.by("at", value)), method), [1])

    def test_equal_values_have_one_entry(self) -> None:
        for (kind, value, other), is_deferred in product(CASES, (True, False)):
            with self.subTest(kind=kind, other=other):
                row, machine = declare(kind, unique=["at"], defer_unique=is_deferred)
                harness = put(Harness(machine), {1: row(other)})
                self.check_lookup(harness, value)
                for duplicate in value, other:
                    self.assertRaisesRegex(Refused, "is unique", put, harness, {2: row(duplicate)})
                run(harness, lambda state: state.users.pop(1) and None)
                self.assertEqual(harness._store.count(b"users.at"), 0)

    def test_an_upgrade_indexes_the_rows_that_an_earlier_sdk_stored_unchecked(self) -> None:
        for kind, value, other in *CASES, (bool, True, 1.0):
            with self.subTest(kind=kind, other=other):
                row, machine = declare(kind)
                with patch("coracle.storage.values.type_checked", lambda _form, _row, encoded, *_: encoded):
                    old = put(Harness(machine), {1: row(other)})
                self.check_lookup(upgraded(old, declare(kind, indexes=["at"])[1]), value)

    def test_a_value_without_an_equal_in_its_type_is_not_stored(self) -> None:
        for kind, other in (Suit, "clubs"), (int, "1"), (int, 1.5), (bool, 2):
            row, machine = declare(kind, indexes=["at"])
            self.assertRaisesRegex(Trap, "is declared as", put, Harness(machine), {1: row(other)})

    def test_ranges_follow_the_order_of_the_values(self) -> None:
        binary = [b"", b"\0", b"\0\1", b"\xff"]
        cases: list[tuple[Any, list[Any]]] = [
            (int, [-1, False, True, 2]),
            (bytes, binary),
            (bytearray, [*map(bytearray, binary)]),
        ]
        for kind, ascending in cases:
            row, machine = declare(kind, indexes=["at"])
            users = put(Harness(machine), dict(enumerate(map(row, ascending)))).state.users
            self.assertEqual(keys_of(users.by("at").scan(start=ascending[0], end=ascending[3])), [0, 1, 2])
