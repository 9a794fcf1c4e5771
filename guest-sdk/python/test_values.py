"""Mistakes and conversions that only Python allows. tests/languages/values has the cases that all SDKs share."""

import time
import unittest
from collections.abc import Sequence
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, datetime, timedelta, timezone
from datetime import time as time_of_day
from decimal import Decimal
from enum import StrEnum
from unittest.mock import patch
from uuid import UUID

from coracle import (
    Refused,
    Table,
    after,
    at,
    cancel,
    command,
    emit,
    machine,
    table,
    timer,
)
from coracle.signatures import Method
from coracle.storage import values
from coracle.testing import BadCall, Harness, Trap, upgraded
from test_tables import keys_of, machine_of, put, run

Either = float | int


class Status(StrEnum):
    OPEN = "open"


@dataclass
class Invoice:
    name: str = ""
    total: Decimal = Decimal(0)
    count: int = 0
    status: Status = Status.OPEN
    parts: list[Decimal] = field(default_factory=list)
    note: str = None
    paid: bool = False
    phase: complex = 0j
    codes: Sequence[str] = ()


class Values(unittest.TestCase):
    def setUp(self):
        test = self

        @machine(events={"invoice": Invoice, "count/": int})
        class Books:
            invoices: Table[int, Invoice] = table()

            @command
            def act(self) -> Invoice | None:
                return test.action(self)

            @command
            def take(self, holds: list[timedelta], opens: time_of_day | None = None, either: Either = 0) -> None:
                test.taken = holds, opens, either

            @command
            def rank(self, fees: dict[timedelta, int]) -> None:
                test.taken = fees

            @timer
            def remind(self, total: Decimal, due: datetime | None = None) -> None:
                test.taken = str(total), due.hour

            @timer
            def untyped(self, key) -> None:
                pass

        self.books = Harness(Books)

    def act(self, action):
        self.action = action
        return self.books.act()

    def store(self, invoice):
        self.act(lambda books: books.invoices.__setitem__(1, invoice))

    def test_a_mistyped_field_is_named_in_rows_results_and_events(self):
        paths = self.store, lambda row: self.act(lambda _: row), lambda row: self.act(lambda _: emit("invoice", row))
        for name, value in ("total", 0.5), ("name", None), ("count", 1.5), ("status", "x"), ("parts", [0.1]):
            for path in paths:
                with self.subTest(name), self.assertRaisesRegex(Trap, rf"\.{name}\S* is the"):
                    path(Invoice(**{name: value}))

    def test_a_topic_that_ends_in_a_letter_is_not_checked_as_a_prefix(self):
        self.act(lambda _: emit("invoice_deleted", 7))
        self.assertEqual(self.books.take_events(), [("invoice_deleted", 7)])
        self.assertRaisesRegex(Trap, "event count/open is the str", self.act, lambda _: emit("count/open", "x"))

    def test_an_equal_value_is_stored_with_the_declared_type(self):
        self.store(Invoice(total=sum([]), count=4 / 2, status="open", paid=0))
        self.assertEqual(repr(self.books.state.invoices[1]), repr(Invoice(count=2)))

    def test_what_a_type_checker_accepts_is_stored(self):
        self.store(Invoice(phase=1.5, codes="ab"))
        self.assertEqual(self.books.state.invoices[1], Invoice(phase=1.5, codes="ab"))
        with self.assertRaisesRegex(Trap, "parts is the str"):
            self.store(Invoice(parts="12"))

    def test_a_row_that_was_stored_unchecked_stays_writable(self):
        with patch.object(values, "MISTYPED", b"never"):
            self.store(Invoice(name=None))
        self.act(lambda books: setattr(books.invoices[1], "count", 3))
        self.assertEqual(self.books.state.invoices[1], Invoice(name=None, count=3))

    def test_arguments_lose_only_the_digits_beyond_microseconds(self):
        self.books.take([0.1 + 0.2, 90], "08:30:00.123456789", 2)
        holds = [timedelta(milliseconds=300), timedelta(seconds=90)]
        self.assertEqual(repr(self.taken), repr((holds, time_of_day(8, 30, 0, 123456), 2)))

    def test_only_marked_numbers_are_nanoseconds(self):
        method = Method("take", type(self.books.state).take)
        holds = method.arguments(b'{"holds":[-1500000001\t,1]}')["holds"]
        self.assertEqual(holds, [timedelta(seconds=-1.5), timedelta(seconds=1)])

    def test_the_unmarked_nanoseconds_of_a_go_timer_or_message_are_refused(self):
        self.books.take([10**9])
        self.books.fire("take", [30 * 86400])
        self.assertEqual(self.taken[0], [timedelta(days=30)])
        with self.assertRaisesRegex(BadCall, "`holds`.*nanoseconds"):
            self.books.fire("take", [10**9])
        self.books.caller = "fsm:go"
        with self.assertRaisesRegex(BadCall, "`holds`.*nanoseconds"):
            self.books.take([10**9])

    def test_unmarked_milliseconds_and_keys_from_go_are_refused(self):
        self.books.caller = "fsm:go"
        for nanoseconds in 10**6, -500 * 10**6, 90 * 10**9:
            for name, argument in ("take", [nanoseconds]), ("rank", {str(nanoseconds): 1}):
                with self.subTest(name):
                    self.assertRaisesRegex(BadCall, "nanoseconds", self.books.fire, name, argument)
                    self.assertRaisesRegex(BadCall, "nanoseconds", getattr(self.books, name), argument)

    def test_a_machines_own_timers_take_any_duration(self):
        fees = {timedelta(seconds=seconds): 1 for seconds in (0, 90, 10**6, 10**9)}
        self.books.caller = "fsm:go"
        self.act(lambda books: after(0, books.rank, fees))
        self.books.advance(0)
        self.assertEqual(self.taken, fees)
        self.act(lambda books: after(0, books.take, [10**6]))
        self.books.advance(0)
        self.assertEqual(self.taken[0], [timedelta(seconds=10**6)])

    def test_a_timer_is_named_by_the_declared_types(self):
        self.act(lambda books: after(9, books.remind, 5, "2027-01-05T00:00:00Z"))
        self.act(lambda books: after(9, books.remind, Decimal(5), datetime(2027, 1, 5, tzinfo=UTC)))
        first, second = self.books.timers
        self.assertEqual(first, second)

    def test_a_timer_of_an_earlier_sdk_is_cancelled_but_not_replaced(self):
        for action, left in (lambda books: cancel(books.remind, 5), 0), (lambda books: after(1, books.remind, 5), 2):
            with patch.object(Method, "timer_names", return_value=[b'remind {"total":5}']):
                self.act(lambda books: after(9, books.remind, 5))
            self.act(action)
            self.assertEqual(len(self.books.timers), left)

    def test_a_timer_keeps_zones_and_trailing_zeros(self):
        due = datetime(2027, 1, 5, 9, tzinfo=timezone(timedelta(hours=2)))
        self.act(lambda books: after(9, books.remind, Decimal("1.5"), due.astimezone(UTC)))
        self.act(lambda books: cancel(books.remind, Decimal("1.50"), due))
        self.act(lambda books: after(0, books.remind, Decimal("1.50"), due))
        self.assertEqual(len(self.books.timers), 1)
        self.books.advance(0)
        self.assertEqual(self.taken, ("1.50", 9))

    def test_an_untyped_parameter_warns_that_it_loses_the_type(self):
        with self.assertLogs() as logs:
            self.act(lambda books: after(9, books.untyped, UUID(int=1)))
        self.assertIn("`key` as plain JSON", logs.output[0])

    def test_at_rejects_other_units(self):
        with self.assertRaisesRegex(Trap, "looks like nanoseconds"):
            self.act(lambda books: at(time.time_ns(), books.remind, 5))
        with self.assertRaisesRegex(Trap, "looks like milliseconds"):
            self.act(lambda books: at((time.time() + 30 * 365 * 86400) * 1000, books.remind, 5))

    def test_at_rejects_a_duration(self) -> None:
        with self.assertRaisesRegex(Trap, "not a timedelta: use `after`"):
            self.act(lambda books: at(timedelta(hours=1), books.remind, 5))

    def test_after_rejects_a_time(self) -> None:
        with self.assertRaisesRegex(Trap, "not a datetime: use `at`"):
            self.act(lambda books: after(datetime.now(UTC), books.remind, 5))


class ConvertedFieldsInIndexes(unittest.TestCase):
    CASES = ("paid", 1, True), ("count", Decimal(5), 5), ("count", 10 / 2, 5)

    def test_the_entry_has_the_stored_value(self):
        for name, given, stored in self.CASES:

            def add(state, name=name, given=given, stored=stored):
                state.users[1] = Invoice(**{name: given})
                return keys_of(state.users.by(name, stored))

            with self.subTest(given):
                books = Harness(machine_of(users=(Table[int, Invoice], table(indexes=[name]))))
                self.assertEqual(run(books, add), [1])
                self.assertEqual(keys_of(books.state.users.by(name, stored)), [1])
                run(books, lambda state: state.users.pop(1))
                self.assertEqual(books._store.count(f"users.{name}".encode()), 0)

    def test_a_duplicate_is_refused(self):
        for name, given, stored in self.CASES:
            with self.subTest(given):
                books = Harness(machine_of(users=(Table[int, Invoice], table(unique=[name]))))
                put(books, {1: Invoice(**{name: stored})})
                self.assertRaisesRegex(Refused, "is unique", put, books, {2: Invoice(**{name: given})})

    def test_an_upgrade_converts_the_default_of_a_new_field(self):
        old = make_dataclass("Row", [("note", str, None)])
        books = put(Harness(machine_of(users=(Table[int, old], table()))), {1: old()})
        for name, given, stored in self.CASES:
            with self.subTest(given):
                new = make_dataclass("Row", [("note", str, None), (name, type(stored), given)])
                users = upgraded(books, machine_of(users=(Table[int, new], table(indexes=[name])))).state.users
                self.assertEqual(repr([*users.by(name, stored)]), repr([(1, new(None, stored))]))
