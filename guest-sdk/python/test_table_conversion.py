"""What a plugin gives the host: the declaration of its tables, and converted rows."""

import json
import random
import struct
import unittest
from array import array
from collections import ChainMap, UserDict
from dataclasses import field, make_dataclass
from enum import Enum
from functools import cache
from types import ModuleType
from typing import Any, NamedTuple, TypedDict
from unittest.mock import patch
from uuid import UUID, uuid4

import test_methods
from coracle import Refused, Table, emit, host, register, table
from coracle.catalog import catalog
from coracle.definition import definitions
from coracle.storage import keys
from coracle.testing import Harness, upgraded
from test_table_upgrades import build, in_months, record
from test_tables import machine_of, put, steps

KEY = keys.encode([7])
ROLLBACK = 1


def sized(*parts):
    return b"".join(struct.pack("<I", len(part)) + part for part in parts)


def request(value, flags=0, version=1, key=KEY, name=b"users"):
    return b"coracle_convert " + struct.pack("<BI", flags, version) + sized(name, key, value)


class PluginTest(unittest.TestCase):
    def start(self, machine):
        self.enterContext(patch.object(host, "store", Harness(machine)._store))
        return test_methods.Host(self, definitions[machine].plugin)


class Declaration(PluginTest):
    def row_type(self, *types):
        return definitions[build(*types)].database(None).declaration()["declared"][0]["type"]

    def test_the_schema_has_the_tables_and_the_marker(self):
        users = Table[tuple[str, int], record(("n", int))], table(unique=["n"], version=2, migrate=in_months)
        schema = self.start(machine_of({"dropped_tables": ["carts"]}, users=users)).schema
        declared = {
            "name": "users",
            "key": ["string", "integer"],
            "version": 2,
            "migrates": True,
            "type": {"type": "object", "properties": {"n": {"type": "integer"}}, "required": ["n"]},
            "indexes": [{"name": "n", "unique": True, "encoding": "python-2"}],
        }
        self.assertEqual(schema["tables"], {"sdk": "python", "dropped": ["carts"], "declared": [declared]})
        self.assertEqual(schema["methods"][2:], [{"name": "coracle_convert", "kind": "table_conversion"}])

    def test_a_change_that_json_schema_hides_changes_the_type(self):
        for before, after in [
            ([dict[str, int]], [dict[int, int]]),
            ([tuple[list[int], set[int]]], [tuple[set[int], list[int]]]),
            ([int, str], [int, UUID]),
            ([int, Enum("Key", "a b")], [int, Enum("Key", "a")]),
        ]:
            self.assertNotEqual(self.row_type(*before), self.row_type(*after))
        self.assertEqual(self.row_type(set[int], UUID), self.row_type(set[int], UUID))

    def test_the_type_covers_the_classes_that_a_row_names(self):
        base = record(("n", int))
        for declared in base, dict[str, Any]:
            types = []
            for kind in int, int, str:
                with patch.dict(catalog.forms, clear=True):
                    catalog.of_class(make_dataclass("Child", [("more", kind)], bases=(base,)))
                    types.append(self.row_type(declared))
            self.assertEqual(types[0], types[1])
            self.assertNotEqual(types[1], types[2])

    def test_a_registered_class_is_opaque(self):
        class Code(str):
            pass

        register(Code, save=str, load=Code, kind=str)
        self.assertTrue(self.row_type(list[Code])["items"]["x-opaque"])
        self.assertTrue(self.row_type(dict[Code, int])["x-opaque"])
        self.assertNotIn("x-opaque", self.row_type(set[str]))

    def test_a_huge_row_type_fits_into_the_schema(self):
        row = int
        for _ in range(10):
            row = record(("left" * 30, row), ("right" * 30, row))
        self.assertLess(len(self.start(build(row)).plugin.schema), 256 << 10)

    def test_a_missing_catalog_is_refused(self):
        node = self.start(build())
        host.store.clear(b".catalog")
        with patch("coracle.plugin.Err", LookupError):
            self.assertRaisesRegex(LookupError, "users.*0.4.0", node.plugin.init)


class Conversion(PluginTest):
    def test_the_result_has_the_key_the_row_and_the_entries(self):
        node = self.start(build(version=2, migrate=in_months, indexes=["town"], unique=["age"]))
        for version, age in (1, 24), (2, 2):
            row = b'{"town":"a","age":%d,"mail":null,"notes":[]}' % age
            expected = sized(KEY, row, keys.encode([age, 7]), keys.encode(["a", 7])).decode()
            self.assertEqual(node.apply(request(b'{"town":"a","age":2}', version=version), due=1), [(0, expected, [])])
        self.assertEqual(host.store.journal, [])
        self.assertEqual(node.apply(request(b"{}"))[0][0], 3)

    def test_a_migration_reads_an_index_that_is_being_built(self):
        row = record(("n", int))
        old = Harness(machine_of({}, users=(Table[int, row], table()), rates=(Table[int, row], table())))
        old._store.put(b"users", KEY, 1, b'{"n":0}')
        for key, number in enumerate([30, 10, 20]):
            old._store.put(b"rates", keys.encode([key]), 1, b'{"n":%d}' % number)

        def upgrade(source):
            def migrate(*_):
                found = getattr(machine(), source).by("n").scan(end=30, reverse=True)
                return {"n": int("".join(str(key) for key, _ in found) or 0)}

            users, rates = table(indexes=["n"], version=2, migrate=migrate), table(indexes=["n"])
            machine = machine_of({}, users=(Table[int, row], users), rates=(Table[int, row], rates))
            return upgraded(old, machine)

        self.assertEqual(upgrade("rates").state.users[7].n, 21)
        self.assertRaisesRegex(Refused, "users.n depends on the migration", upgrade, "users")
        with patch("coracle.storage.unbuilt.MAX_ROWS", 2):
            self.assertRaisesRegex(Refused, "separate upgrade", upgrade, "rates")

    def test_a_migration_cannot_copy_a_random_value_that_the_same_upgrade_generates(self):
        before = Table[int, record(("n", int))]
        after = Table[int, record(("n", int), ("id", float, field(default_factory=random.random)))]
        old = Harness(machine_of({}, orders=(before, table()), users=(before, table())))
        old._store.put(b"users", KEY, 1, b'{"n":5}')
        for key in range(20):
            old._store.put(b"orders", keys.encode([key]), 1, b'{"n":0}')

        def upgrade(migrate):
            orders = table(version=2, migrate=lambda *_: migrate(machine().users))
            machine = machine_of({}, orders=(after, orders), users=(after, table(indexes=["n"])))
            return upgraded(old, machine)

        for copy in [
            lambda users: {"n": 0, "id": users[7].id},
            lambda users: {"n": 0, "id": users[7].id + random.random()},
            lambda users: {"n": 0, "id": uuid4().int * users[7].id},
            lambda users: {"n": 0, "id": next(iter(users.values())).id},
            lambda users: {"n": random.randrange(10**9), "id": next(iter(users.by("n").scan()))[1].id},
        ]:
            self.assertRaisesRegex(Refused, r"row.id depends on a random value of users\[7\]", upgrade, copy)
        new = upgrade(lambda users: {"n": users[7].n, "id": random.choice([0.0, 1.0])})
        self.assertEqual(new.state.orders[19].n, 5)

    def test_a_copy_that_the_check_cannot_see_matches_the_stored_random_value(self):
        def shop(version):
            # Only the first lookup is copied, so the repeated conversions agree with it.
            first = cache(lambda: machine().users[0])
            orders = table(version=version, migrate=lambda *_: first())
            users = table(version=version, migrate=lambda *_: uuid4().hex)
            machine = machine_of({}, orders=(Table[int, str], orders), users=(Table[int, str], users))
            return machine

        old, ids = put(Harness(shop(1)), dict.fromkeys(range(100), "")), set()
        old._store.put(b"orders", KEY, 1, b'""')
        for _ in range(2):
            new = upgraded(old, shop(2))
            self.assertEqual(new.state.orders[7], new.state.users[0])
            ids.update(new.state.users.values())
        self.assertEqual(len(ids), 200)

    def test_a_table_counts_as_reading_itself_if_the_restore_has_copied_the_state_to_a_variable(self):
        module = ModuleType(__name__)
        self.enterContext(patch("coracle.storage.variables.own_modules", lambda: [module]))
        old = put(Harness(machine_of(users=(Table[int, int], table()), fee=(int, 3))), {7: 0})
        for keep, expected in [
            (lambda fee: setattr(module, "fee", fee), {b"users"}),
            (lambda fee: module.rates.update(fee=fee), {b"users"}),
            (lambda fee: setattr(module.settings, "fee", fee), {b"users"}),
            (lambda fee: setattr(module.function, "fee", fee), {b"users"}),
            (lambda fee: module.function(fee), {b"users"}),
            (lambda fee: module.method(fee), {b"users"}),
            (lambda fee: setattr(module.subclass, "fee", fee), {b"users"}),
            (lambda fee: module.floats.append(fee), {b"users"}),
            (lambda fee: module.wrapped.update(fee=fee), {b"users"}),
            (lambda fee: module.chained.update(fee=fee), {b"users"}),
            (lambda fee: module.slotted.update(fee=fee), {b"users"}),
            (lambda fee: None, {b".copies"}),
        ]:

            def function(fee, fees=[]):  # noqa: B006
                fees.append(fee)

            vars(module).update(function=function, method=[].append, floats=array("d", [0.5] * 65536))
            vars(module).update(wrapped=UserDict(), chained=ChainMap())
            module.slotted = type("Settings", (dict,), {"__slots__": (), "__getattr__": dict.__getitem__})()
            module.subclass = type("Rates", (dict,), {})()
            vars(module).update(fee=0, rates={}, settings=record(("fee", int))(0))
            type(module.settings).__module__ = __name__
            options = {"migrate": lambda state, keep=keep: keep(state.pop("fee"))}
            new = machine_of(options, users=(Table[int, int], table(version=2, migrate=lambda *_: module.fee)))
            database = upgraded(old, new)._database
            with patch.object(database.store, "count") as count:
                database.run_conversion(database.rows["users"], KEY, lambda: [b""])
            self.assertEqual({call.args[0] for call in count.mock_calls}, expected)

    def test_an_input_changes_once_a_copy_differs_from_the_initial_value_of_its_variable(self):
        module = ModuleType(__name__)
        self.enterContext(patch("coracle.storage.variables.own_modules", lambda: [module]))

        def restored(fee, options):
            module.fee = 0
            old = put(Harness(machine_of(users=(Table[int, int], table()), fee=(int, fee))), {7: 0})
            users = Table[int, int], table(version=2, migrate=lambda *_: module.fee)
            return upgraded(old, machine_of(options, users=users, fee=(int, 0)))._database

        def inputs_of(database):
            with patch.object(database.store, "count") as count:
                database.run_conversion(database.rows["users"], KEY, lambda: [b""])
            return [call.args[0] for call in count.mock_calls]

        copying = {"migrate": lambda state: setattr(module, "fee", state["fee"])}
        inputs = inputs_of(restored(0, copying))
        counts = [[restored(fee, copying).store.count(name) for name in inputs] for fee in (0, 3)]
        self.assertEqual(counts, [[0], [1]])
        self.assertEqual(inputs_of(restored(3, {})), [])

    def test_a_conversion_reports_the_fields_of_the_state_that_it_reads(self):
        users = Table[int, int], table(version=2, migrate=lambda *_: node.plugin.state.fee)
        node = self.start(machine_of({}, users=users, fee=(int, 3), calls=(int, 0)))
        with patch.object(host.store, "count") as count:
            self.assertEqual(node.apply(request(b"0"), due=1), [(0, sized(KEY, b"3").decode(), [])])
        count.assert_called_once_with(b".state.fee")

    def test_refusals(self):
        node = self.start(build(version=2, migrate=lambda *_: steps.pop()()))
        steps[:] = [lambda: emit("x"), node.plugin.state.users.clear]
        for reason, command in [
            ("only a command", request(b"{}")),
            ("`emit` works only", request(b"{}")),
            ("'extra' is unknown", request(b'{"town":"a","extra":1}', version=2)),
            ("town is missing", request(b"{}", ROLLBACK, version=2)),
            ("has the key", request(b"{}", key=keys.encode(["a"]))),
            ("has the key", request(b"{}", key=KEY + KEY)),
            ("carts", request(b"{}", name=b"carts")),
            ("malformed", request(b"{}")[:-1]),
            ("malformed", b"coracle_convert"),
        ]:
            [(status, answer, _)] = node.apply(command, due=1)
            self.assertEqual(status, 1)
            self.assertIn(reason, answer)

    def test_a_rollback_drops_added_fields_at_any_depth(self):
        class Keyed(TypedDict):
            n: int

        class Named(NamedTuple):
            n: int

        small, large = record(("n", int)), record(("n", int), ("m", int))
        node = self.start(build(tuple[list[Keyed], dict[str, Named], small | None, small | large, small | large]))

        def row(**added):
            one = {"n": 1, **added}
            return json.dumps([[one], {"k": one}, one, one, one | {"m": 2}], separators=(",", ":")).encode()

        for mark in b"", b'{"~#state":1,"shared":[]}\n':
            outcomes = node.apply(request(mark + row(added=0), ROLLBACK), due=1)
            self.assertEqual(outcomes, [(0, sized(KEY, row()).decode(), [])])

    def test_a_rollback_does_not_guess_the_class(self):
        node = self.start(build(record(("n", int)) | record(("n", int))))
        self.assertIn("ambiguous", node.apply(request(b'{"n":1,"added":0}', ROLLBACK), due=1)[0][1])
