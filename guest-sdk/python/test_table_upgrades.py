"""Tables across an upgrade in a `Harness`: the checks, migrations, defaults and new indexes."""

import json
import unittest
from dataclasses import field, make_dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any, Literal, TypedDict
from uuid import UUID, uuid4

from coracle import Refused, Table, table
from coracle.storage import keys
from coracle.testing import Harness, Trap, upgraded
from test_tables import User, keys_of, machine_of, put, run


def build(row: Any = User, key: Any = int, **options: Any) -> Any:
    return machine_of(users=(Table[key, row], table(**options)))


def record(*fields: Any) -> Any:
    return make_dataclass("Row", fields)


def filled(count: int, **options: Any) -> Harness[Any]:
    return put(Harness(build(**options)), {key: User("a", key) for key in range(count)})


def in_months(row: Any, version: int) -> None:
    assert version == 1
    row["age"] *= 12


class Restores(unittest.TestCase):
    def test_refusals(self) -> None:
        old = filled(300, version=2)
        for reason, new in {
            "not declared.*dropped_tables.*deletes its rows": machine_of(others=(Table[int, int], table())),
            "has rows.*dropped_tables.*deletes its rows": machine_of(),
            r"key type changed from \(integer\)": build(key=str, version=2),
            "version 2.*supports the stored version": build(),
            "version 2.*`migrate`": build(version=3),
            "row.age is gone": build(record(("town", str)), version=2),
            "row.name is new": build(record(*User.__annotations__.items(), ("name", str)), version=2),
            r"users\[99\] cannot be read": build(version=3, migrate=lambda row, _: {} if row["age"] == 99 else row),
            r"users\[200\] cannot be read": build(
                version=3, migrate=lambda row, _: row["x"] if row["age"] == 200 else row
            ),
        }.items():
            self.assertRaisesRegex(Refused, f"the table users.*{reason}", upgraded, old, new)
        old._store.clear(b".catalog")
        self.assertRaisesRegex(Refused, "catalog lacks", upgraded, old, build(version=2))

    def test_a_row_that_does_not_fit_refuses_the_upgrade_and_changes_nothing(self) -> None:
        old, new = filled(201), build(version=2, migrate=lambda row, _: {} if row["age"] == 100 else in_months(row, 1))
        self.assertRaisesRegex(Refused, r"users\[100\] cannot be read.*town is missing", upgraded, old, new)
        self.assertEqual([user.age for user in old.state.users.values()], [*range(201)])
        lists = put(Harness(build(list[int])), {key: [key, 100] for key in range(201)})
        self.assertRaisesRegex(Refused, r"users\[100\].*would lose", upgraded, lists, build(set[int]))

    def test_a_type_may_only_widen(self) -> None:
        for value, narrow, wide in [
            (1, int, float),
            (1, int, Any),
            ("a", Literal["a"], Literal["a", "b"]),
            ("a", Literal["a"], str),
            ([], list[int], list[int | None]),
            ({}, dict[str, int], dict[str, float]),
            ((1, 2), tuple[int, int], tuple[int, ...]),
        ]:
            self.assertEqual(upgraded(put(Harness(build(narrow)), {1: value}), build(wide)).state.users[1], value)
            self.assertRaisesRegex(
                Refused, "fewer values", upgraded, put(Harness(build(wide)), {1: value}), build(narrow)
            )

    def test_a_field_that_rows_may_lack_stays_optional(self) -> None:
        class Loose(TypedDict, total=False):
            n: int

        old = put(Harness(build(Loose)), {1: {"n": 1}})
        self.assertRaisesRegex(Refused, "row.n is no longer optional", upgraded, old, build(record(("n", int))))

    def test_another_sdks_rows_are_read_and_left_alone(self) -> None:
        new = build(record(("n", int)))
        for extra in {"title": "Count"}, {"minimum": 0}:
            old, kind = (
                Harness(new),
                {"type": "object", "title": "X", "properties": {"n": {"type": "integer"} | extra}, "required": ["n"]},
            )
            old._store.put(
                b".catalog",
                b"users",
                0,
                json.dumps({"key": ["integer"], "layouts": {7: {"version": 1, "type": kind}}}).encode(),
            )
            old._store.put(b"users", b"\5" + bytes(8), 7, b'{ "n": 4 }')
            club = upgraded(old, new)
            self.assertEqual((run(club, lambda state: state.users[0].n), club._store.journal), (4, []))

    def test_the_same_plugin_writes_nothing(self) -> None:
        new = build(version=2, migrate=in_months, indexes=["age"])
        club = put(upgraded(filled(1), new), {0: User("b")})
        self.assertEqual(upgraded(club, new)._store.journal, [])

    def test_the_same_plugin_writes_nothing_behind_a_rollback(self) -> None:
        first, second = record(("n", int)), record(("n", int, 0))
        club = put(upgraded(put(Harness(build(first)), {1: first(1)}), build(second)), {2: second()})
        club = put(upgraded(club, build(first)), {2: first(2)})
        self.assertEqual(upgraded(club, build(first))._store.journal, [])

    def test_the_old_version_can_return_until_the_first_write(self) -> None:
        old, new = build(indexes=["age"]), build(version=2, migrate=in_months, indexes=["age"])
        club = upgraded(upgraded(filled(3), new), new)
        self.assertEqual(keys_of(upgraded(club, old).state.users.by("age", 2)), [2])
        self.assertRaisesRegex(Refused, "rows of version 2", upgraded, put(club, {9: User("b")}), old)

    def test_dropping_leaves_nothing(self) -> None:
        old = filled(3, indexes=["age"])
        self.assertEqual(upgraded(old, machine_of({"dropped_tables": ["users"]}))._store.tables(), b"")
        self.assertEqual(upgraded(old, build())._store.count(b"users.age"), 0)

    def test_a_map_moves_into_its_table(self) -> None:
        rows = {key: User("a" * 200, key) for key in range(1000)}
        old = put(Harness(machine_of(users=(dict[int, User], {}))), rows)
        users = upgraded(old, build(unique=["age"])).state.users
        self.assertEqual(dict(users.by("age")), rows)
        self.assertRaisesRegex(Refused, "users.town is unique", upgraded, old, build(unique=["town"]))
        self.assertRaisesRegex(Refused, "version 1 first", upgraded, old, build(version=2, migrate=in_months))
        clashing = machine_of({"migrate": lambda _: {"users": {"0": {"town": ""}}}}, users=(Table[int, User], table()))
        self.assertRaisesRegex(Refused, "has the key 0 too", upgraded, filled(1), clashing)


class StableValues(unittest.TestCase):
    def test_a_migration_runs_once_and_can_then_be_deleted(self) -> None:
        new = build(version=2, migrate=in_months, indexes=["age"])
        club = filled(3, indexes=["age"])
        for version in new, new, build(version=2, indexes=["age"]):
            club = upgraded(club, version)
            self.assertEqual([user.age for _, user in club.state.users.by("age").scan(start=12)], [12, 24])

    def test_a_changed_default_leaves_existing_rows_alone(self) -> None:
        first = record(("n", int))
        club = put(Harness(build(first)), {1: first(1)})
        for default in "EUR", "USD":
            club = upgraded(club, build(record(("n", int), ("currency", str, default)), indexes=["currency"]))
            self.assertEqual(keys_of(club.state.users.by("currency", "EUR")), [1])

    def test_random_values_and_times_are_stored(self) -> None:
        first = record(("n", int))
        old = put(Harness(build(first)), {1: first(1), 2: first(2)})
        added = ("id", UUID, field(default_factory=uuid4)), ("at", datetime, field(default_factory=datetime.now))
        for options in {}, {"version": 2, "migrate": lambda row, _: row | {"id": uuid4()}}:
            club = upgraded(old, build(record(("n", int), *added), unique=["id"], **options))
            club.advance(60)
            for key in 1, 2:
                self.assertEqual(keys_of(club.state.users.by("id", club.state.users[key].id)), [key])
                self.assertEqual(run(club, lambda state, key=key: state.users[key].at.timestamp()), old.now)

    def test_a_migration_preserves_what_it_does_not_change(self) -> None:
        row = record(("map", dict[int, bytes]), ("big", int), ("exact", Decimal), ("a", list[int]), ("b", list[int]))
        shared = [1]
        value = row({907: b"\xff", 12: b"", 344: b"a"}, 10**40 + 1, Decimal("1.50"), shared, shared)
        club = upgraded(put(Harness(build(row)), {1: value}), build(row, version=2, migrate=lambda row, _: {**row}))
        converted = club.state.users[1]
        self.assertEqual(repr(converted), repr(value))
        self.assertIs(converted.a, converted.b)

    def test_a_migration_reads_other_rows_in_their_new_version(self) -> None:
        def migrate(row: Any, version: int) -> None:
            row["age"] += new().users[0].age if row["age"] else 10

        new = build(version=2, migrate=migrate)
        self.assertEqual([user.age for user in upgraded(filled(3), new).state.users.values()], [10, 11, 12])


class Indexes(unittest.TestCase):
    def test_a_new_index_is_complete_at_once(self) -> None:
        club = upgraded(filled(350), build(unique=["age", "mail"]))
        self.assertEqual((keys_of(club.state.users.by("age")), club.timers), ([*range(350)], []))
        self.assertRaisesRegex(Refused, "is unique", put, club, {-1: User("b", 349)})

    def test_an_older_test_may_still_fire_the_backfill(self) -> None:
        club = upgraded(filled(2), build(indexes=["age"]))
        club.fire("coracle_fill_indexes")
        club.coracle_fill_indexes()
        self.assertEqual(keys_of(club.state.users.by("age")), [0, 1])

    def test_a_row_that_does_not_fit_the_index_refuses_the_upgrade(self) -> None:
        new = build(unique=["town"])
        for town, reason in ("a", "two rows have 'a'"), ("a" * 2000, "at most 1024"):
            old = put(filled(2), {1: User(town)})
            self.assertRaisesRegex(Refused, rf"users\[1\].*{reason}", upgraded, old, new)
            self.assertEqual(keys_of(upgraded(put(old, {1: User("b")}), new).state.users.by("town")), [0, 1])

    def test_an_unreadable_row_can_be_deleted_or_replaced(self) -> None:
        club = filled(2, indexes=["town"], unique=["age"])
        for key in 0, 1:
            value = {"~#class": ["Removed", {"town": "a", "age": key}]}
            club._store.put(b"users", keys.encode([key]), 1, json.dumps(value).encode())
        self.assertRaisesRegex(Trap, r"users\[0\] cannot be read", run, club, lambda state: state.users[0])
        run(club, lambda state: state.users.__delitem__(0))
        put(club, {1: User("b")})
        self.assertEqual((keys_of(club.state.users.by("age", 0)), club._store.count(b"users.town")), ([1], 1))
