"""Text prefixes, and UUIDs, dates, times and enums in keys and indexes."""

import json
import unittest
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, time
from enum import Enum, IntEnum
from typing import Literal
from uuid import UUID

from coracle import Refused, Table, table
from coracle.storage import keys
from coracle.testing import Harness, Trap, upgraded
from test_tables import HERE, keys_of, machine_of, put, run


class Status(Enum):
    SENT = "sent"
    PAID = "paid"
    PAID_LATE = "paid late"


class Priority(IntEnum):
    HIGH = 10
    LOW = 2


def keyed_by(kind):
    return machine_of(users=(Table[kind, int], table()))


def with_keys(kind, values):
    return put(Harness(keyed_by(kind)), dict.fromkeys(values, 0))


def with_index(kind, values):
    row = make_dataclass("Row", [("value", kind | None)], namespace={"__module__": __name__})
    harness = Harness(machine_of(users=(Table[int, row], table(unique=["value"]))))
    return put(harness, {-position: row(value) for position, value in enumerate(values)})


class Prefixes(unittest.TestCase):
    def test_a_text_prefix_matches_the_start_of_a_string_key(self):
        names = ["", "a", "a\0", "a\0b", "a\1", "user", "user:", "user:1", "user:\U0010ffff", "user;"]
        users = with_keys(str, names).state.users
        for prefix in [*names, "us", "z"]:
            self.assertEqual(keys_of(users.scan(prefix=prefix)), [name for name in names if name.startswith(prefix)])
        self.assertEqual(keys_of(users.scan(prefix="user:", after="user:", limit=1)), ["user:1"])
        self.assertEqual(keys_of(users.scan(prefix="user:", after="user:1", reverse=True)), ["user:"])

    def test_a_bytes_prefix_matches_the_start_of_a_bytes_key(self):
        names = [b"", b"\0", b"\0\xff", b"\1", b"\xff", b"\xff\xff"]
        users = with_keys(bytes, names).state.users
        for prefix in names:
            self.assertEqual(keys_of(users.scan(prefix=prefix)), [name for name in names if name.startswith(prefix)])

    def test_tuples_and_indexes_match_whole_parts(self):
        users = with_keys(tuple[str, int], [("a", 1), ("ab", 1)]).state.users
        self.assertEqual(keys_of(users.scan(prefix="a")), [("a", 1)])
        self.assertEqual(keys_of(with_index(str, ["a", "ab"]).state.users.by("value", "a")), [0])
        self.assertRaisesRegex(TypeError, "no `prefix`", with_keys(int, [1]).state.users.scan, prefix=1)


class TypedKeys(unittest.TestCase):
    def check_order(self, kind, values):
        for key_type, expected in (kind, values), (tuple[int, kind], [(1, value) for value in values]):
            users = upgraded(with_keys(key_type, expected[::-1]), keyed_by(key_type)).state.users
            self.assertEqual([*users], expected)
            self.assertEqual([*map(type, users)], [*map(type, expected)])
            self.assertTrue(all(key in users for key in expected))
            self.assertEqual(keys_of(users.scan(after=expected[0])), expected[1:])
        users = with_index(kind, [None, *values]).state.users
        self.assertEqual([row.value for _, row in users.by("value")], [None, *values])
        self.assertEqual([row.value for _, row in users.by("value").scan(start=values[1])], values[1:])
        self.assertEqual(keys_of(users.by("value", values[0])), [-1])

    def test_encoding_and_order_are_those_of_all_sdks(self):
        lines = [line.split() for line in (HERE.parent / "typed-keys.txt").read_text().splitlines()]
        for name, kind in ("instant", datetime), ("date", date), ("uuid", UUID):
            cases = [line[1:] for line in lines if line[0] == name]
            values = [getattr(kind, "fromisoformat", kind)(text) for text, _ in cases]
            self.check_order(kind, values)
            store = with_keys(kind, values)._store
            self.assertEqual(store.contents[b"users"].order, [keys.encode([stored]) for _, stored in cases])
            catalog = json.loads(store.get(b".catalog", b"users")[4:])
            self.assertEqual(catalog["key"], ["instant" if kind is datetime else "string"])

    def test_enums_sort_by_value_and_naive_times_stay_naive(self):
        self.check_order(Status, [Status.PAID, Status.PAID_LATE, Status.SENT])
        self.check_order(Priority, [Priority.LOW, Priority.HIGH])
        self.check_order(Literal["s", "m"], ["m", "s"])
        self.check_order(time, [time(9), time(9, 0, 0, 500_000), time(9, 0, 0, 500_001), time(10)])
        self.check_order(datetime, [*map(datetime.fromisoformat, ["0001-01-01", "2026-01-01T10:00:00.000001"])])

    def test_equal_values_match_however_they_are_written(self):
        utc, oslo = map(datetime.fromisoformat, ["2026-01-01T10:00Z", "2026-01-01T11:00+01:00"])
        self.assertIn(oslo, with_keys(datetime, [utc]).state.users)
        self.assertRaisesRegex(Refused, "is unique", with_index, datetime, [utc, oslo])
        self.assertTrue(with_index(datetime, [utc]).state.users.by("value", oslo.isoformat()))
        self.assertTrue(with_index(UUID, [UUID(int=255)]).state.users.by("value", UUID(int=255).hex.upper()))

    def test_a_malformed_date_is_not_a_bound(self):
        users = with_index(date, [date(2026, 1, 9)]).state.users
        for text in "2026-1-5", "01/05/2026", "20260105", "today":
            for bound in "start", "end", "after":
                self.assertRaisesRegex(TypeError, "expected a date", users.by("value").scan, **{bound: text})
            self.assertFalse(users.by("value", text))
        for start, end in ("", "9999"), ("2026-01", "2026-01~"), ("2026-01-08 10:00", "2026-01-32"):
            self.assertEqual(keys_of(users.by("value").scan(start=start, end=end)), [0])

    def test_an_index_cursor_can_hold_a_typed_key(self):
        harness = Harness(machine_of(users=(Table[tuple[date, Status], Invoice], table(indexes=["status"]))))
        first, second = (date.min, Status.PAID), (date.min, Status.SENT)
        users = put(harness, {first: invoice(1), second: invoice(2)}).state.users
        self.assertEqual(keys_of(users.by("status").scan(after=(Status.PAID, first))), [second])

    def test_a_value_of_another_type_is_an_error(self):
        now = datetime.now(UTC)
        for kind, wrong in (date, now), (datetime, now.date()), (UUID, "1"), (Status, Priority.LOW), (Priority, True):
            self.assertRaisesRegex(TypeError, "not a valid key of users", with_keys(kind, []).state.users.get, wrong)
        for wrong in now.date(), 5, "soon":
            selection = with_index(datetime, []).state.users.by("value", wrong)
            self.assertRaisesRegex(TypeError, "expected datetime", selection.first)
        self.assertRaisesRegex(Trap, "'lost'", with_keys, Status, ["lost"])
        self.assertRaisesRegex(Refused, "time zone", with_keys, time, [now.timetz()])
        self.assertRaisesRegex(Refused, "years", with_keys, datetime, [datetime.fromisoformat("0001-01-01T00:00+01")])
        self.assertRaisesRegex(TypeError, "cannot be the key", keyed_by, Literal["s", 1])

    def test_an_upgrade_refuses_keys_that_the_new_type_would_not_find(self):
        for kind, text in (UUID, UUID(int=1).hex), (Status, "lost"), (date, "20260101"):
            self.assertRaisesRegex(Refused, "has the key", upgraded, with_keys(str, [text]), keyed_by(kind))
        self.assertEqual([*upgraded(with_keys(str, ["paid"]), keyed_by(Status)).state.users], [Status.PAID])

    def test_a_dictionary_with_typed_keys_becomes_a_table(self):
        key = datetime.now(UTC), Status.PAID
        old = put(Harness(machine_of(users=(dict[tuple[datetime, Status], int], {}))), {key: 1})
        self.assertEqual(upgraded(old, keyed_by(tuple[datetime, Status])).state.users, {key: 1})


@dataclass
class Invoice:
    id: UUID
    due: date | None
    status: Status
    priority: Priority


def invoice(number):
    return Invoice(UUID(int=250 + number), date(2026, 1, number), Status.PAID, Priority.HIGH)


def billing():
    indexed = table(indexes=[("status", "due"), "priority"], unique=["id"])
    return machine_of(users=(Table[tuple[str, int], Invoice], indexed))


def add_invoices(harness):
    return put(harness, {("ann", number): invoice(number) for number in (1, 2)})


def dump(harness):
    return [
        f"{name.decode()} {key.hex()} {layout} {value.hex()}".strip()
        for name, contents in sorted(harness._store.contents.items())
        for key, (layout, value) in sorted(contents.rows.items())
    ]


def layouts(line):
    return json.loads(bytes.fromhex(line.split()[-1]))["layouts"]


class EarlierRelease(unittest.TestCase):
    def test_tables_of_0_3_0_keep_their_bytes(self):
        lines, old = (HERE.parent / "tables-0.3.0" / "python.txt").read_text().splitlines(), Harness(billing())
        for name, key, layout, *value in map(str.split, lines):
            old._store.put(name.encode(), bytes.fromhex(key), int(layout), bytes.fromhex("".join(value)))
        new = upgraded(old, billing())
        catalog, *rows = dump(new)
        self.assertEqual(rows, lines[1:])
        self.assertEqual(layouts(catalog), layouts(lines[0]))
        self.assertEqual(new.state.users.by("id", invoice(2).id).first(), invoice(2))
        self.assertEqual(keys_of(new.state.users.by(("status", "due"), Status.PAID, date(2026, 1, 1))), [("ann", 1)])
        run(new, lambda state: state.users.clear())
        self.assertEqual(dump(add_invoices(new))[1:], lines[1:])
