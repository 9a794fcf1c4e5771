"""Seeded tests that the generated codecs and the other fast paths agree with the general code."""

import json
import random
import unittest
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag, IntEnum
from functools import partial
from itertools import islice
from types import SimpleNamespace
from typing import Any, Literal
from unittest.mock import patch
from uuid import UUID

from coracle import Refused, Table, host, table
from coracle.messages import result_json
from coracle.signatures import BadCall, Method
from coracle.specialised import result_writer
from coracle.storage import keys, values
from coracle.storage.shapes import Shape
from coracle.storage.store import Span, scanned
from coracle.testing import Harness
from test_tables import Club, User, machine_of, put

Colour = Enum("Colour", {"RED": 'r"', "BLUE": "~#b"})
Level = IntEnum("Level", ["LOW", "HIGH"])
Right = Flag("Right", ["READ", "WRITE"])
TIME = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
ZONES = None, timezone(timedelta(hours=2)), timezone(timedelta(0), "named")
TEXTS = ["", "a", "b", 'q"\\,\n\0', "\xe9\u0100\U0001f600", "%s{}"] * 3 + ["~#ref", "\ud800"]
LEAVES = {
    str: TEXTS,
    int: [0, -1, 7, 2**70],
    float: [0.1, -0.0, 1e22, 3, 2.0, float("inf"), 10**400],
    bool: [False, True],
    bytes: [b"", b"\0\xff"],
    Decimal: [Decimal("1.50"), Decimal("-1E+3"), Decimal("NaN")],
    date: [date.min, TIME.date()],
    datetime: [TIME, TIME.replace(microsecond=6), TIME.replace(fold=1), *(TIME.replace(tzinfo=zone) for zone in ZONES)],
    timedelta: [timedelta(seconds=-1.5)],
    UUID: [UUID(int=5)],
    Colour: [*Colour],
    Level: [*Level],
    Right: [*Right, Right(0), Right(3)],
    Literal["x", "y"]: ["x", "y"],
}
MISTYPED = [None, True, 1, 1.5, "z", Decimal(2), TIME, (1,), {1: 2}]


def random_type(rng, depth):
    """Returns a type, and a function that makes values for it. A few values are mistyped, shared or irregular."""
    kind, make = random_compound(rng, depth) if depth and rng.random() < 0.7 else (rng.choice([*LEAVES]), None)
    made = []

    def value():
        if (roll := rng.random()) < 0.02:
            return rng.choice(MISTYPED)
        if roll > 0.1 or not made:
            made.append(make() if make else rng.choice(LEAVES[kind]))
        return made[-1]

    return kind, value


def random_compound(rng, depth):
    kind, make = random_type(rng, depth - 1)
    match rng.randrange(6):
        case 0:
            return list[kind], lambda: [make() for _ in range(rng.randrange(3))]
        case 1:
            return dict[str, kind], lambda: {rng.choice(TEXTS): make() for _ in range(rng.randrange(3))}
        case 2:
            return kind | None, lambda: rng.choice([None, make()])
    fields = {name: random_type(rng, depth - 1) for name in rng.sample(["value", "field", "_id"], rng.randrange(4))}
    options = {"slots": rng.random() < 0.3, "frozen": rng.random() < 0.3}
    cls = make_dataclass("Row", [(name, kind) for name, (kind, _) in fields.items()], **options)

    def record():
        row = cls(*[make() for _, make in fields.values()])
        if not options["slots"] and rng.random() < 0.03:
            vars(row)["undeclared"] = 1
        return row

    return cls, record


def shape_of(kind):
    declared = table()
    declared.kind = Table[int, kind], User
    return Shape(declared)


@dataclass
class Tree:
    children: "list[Tree]"


class Codecs(unittest.TestCase):
    def test_random_values_of_random_types(self):
        specialised = []
        for seed in range(120):
            kind, make = random_type(random.Random(seed), 3)
            shape = shape_of(kind)
            write_result = result_writer(shape.form)
            for row in [make() for _ in range(12)]:
                stored = values.encode(shape.form, row)
                self.assertEqual(shape.encode(row), stored, seed)
                fast, general = shape.decode(stored, 1, False), values.decode(shape.form, stored)
                self.assertEqual(repr(fast), repr(general), seed)
                self.assertEqual(values.encode(shape.form, fast), values.encode(shape.form, general), seed)
                if result := write_result(row):
                    self.assertEqual(result.encode(errors="backslashreplace"), result_json(row), seed)
                text = shape.write(row)
                specialised.append(bool(result and text and shape.read(json.loads(text)) is not None))
        self.assertTrue(0.6 < sum(specialised) / len(specialised) < 0.95, sum(specialised))

    def test_a_stored_row_that_does_not_fit_is_an_error(self):
        shape, row = shape_of(User), vars(User("a"))
        for wrong in {"age": "1"}, {"age": True}, {"notes": [1]}, {"notes": "a"}, {"mail": 1}, {"other": 1}:
            self.assertRaisesRegex(ValueError, *wrong, shape.decode, json.dumps(row | wrong).encode(), 1, False)

    def test_random_pages_of_flat_records(self):
        rng, matched = random.Random(1), 0
        for _ in range(200):
            fields = [random_type(rng, 0) for _ in range(rng.randint(1, 3))]
            kinds = [(f"field{place}", rng.choice([kind, kind | None])) for place, (kind, _) in enumerate(fields)]
            cls = make_dataclass("Row", kinds, frozen=rng.random() < 0.3)
            shape = shape_of(cls)
            stored = [shape.encode(cls(*[make() if rng.random() < 0.9 else None for _, make in fields])) for _ in "12"]
            page = ",\n".join(value.decode().removeprefix(values.MARKED) for value in stored)
            if (rows := shape.read_page(f"[{page}]")) is not None:
                matched += 1
                self.assertEqual(repr(rows), repr([values.decode(shape.form, value) for value in stored]))
        self.assertGreater(matched, 30)

    def test_a_page_with_an_irregular_row_uses_the_general_codec(self):
        cls, row = make_dataclass("Row", [("id", int), ("name", str)]), '{"id":1,"name":"a"}'
        read_page = shape_of(cls).read_page
        self.assertEqual(read_page(f"[{row},\n{row}]"), [cls(1, "a")] * 2)
        changes = ("1", "01"), ("1", "1.0"), ("1", '"1"'), ('a"', '\t"'), ('a"', '\\n"'), ("}", ',"x":1}'), ("}", "},1")
        for irregular in "null", *(row.replace(*change) for change in changes):
            self.assertIsNone(read_page(f"[{row},\n{irregular}]"), irregular)

    def test_other_types_use_the_general_codec(self):
        for kind, row in (Tree, Tree([Tree([])])), (set[int], {1}), (int | str, "1"), (Any, [TIME]):
            shape = shape_of(kind)
            self.assertEqual(shape.decode(shape.encode(row), 1, False), row)

    def test_arguments_in_any_order_and_with_any_spacing(self):
        def add(self, key: str, count: int = 1): ...

        method = Method("add", add)
        arguments = method.arguments
        for data in b'{"key":"a"}', b'{"count": 2, "key": "a"}':
            self.assertEqual(method.read_arguments(data), json.loads(data))
        for data in b'{"key":1}', b'{"key":"a","count":true}', rb'{"key":"\ud800"}', b'["key"]', b"\xff", b"[" * 9999:
            self.assertIsNone(method.read_arguments(data))
        for data in b'{"key":"a"}', b' {"count":2,"key":"a"}', b'{"key":"a","count":2}\r\n':
            self.assertEqual(arguments(data), json.loads(data))
        for data in b"", b" ", b'{"count":2}', b'{"key":}', b'{"key":"a"}x', b'{"key":"a","other":1}':
            self.assertRaises(BadCall, arguments, data)
            self.assertIsNone(method.read_arguments(data))

    def test_simple_keys(self):
        for part in *TEXTS, "\0", "x" * 1021, "x" * 1022, -1, 0, 2**64 - 1, 2**64, True, None:
            if simple := keys.encode_simple(part):
                self.assertEqual(simple, keys.storable("table", [part]))
        self.assertEqual(len(keys.encode_simple("x" * 1021)), 1024)

    def test_timer_names(self):
        def remind(self, text: str | None, count: int, flag: bool = False): ...

        rng, method, plain = random.Random(1), Method("remind", remind), 0
        for _ in range(300):
            choices = [*TEXTS, None, 1], [*LEAVES[int], 10**200, True, 1.0], [False, True, 0]
            arguments = tuple(map(rng.choice, choices))[: rng.choice([2, 3, 3])]
            if name := method.plain_timer(arguments):
                plain += 1
                self.assertEqual([name], method.timer_names(method.bind(arguments, {}), to_cancel=True))
        self.assertGreater(plain, 30)


class HostRows:
    """The host's interface `rows`, as docs/reference/contract-tables.md describes it."""

    Index = Selection = staticmethod(lambda *fields: fields)

    def __init__(self, store):
        self.store, self.scans = store, 0

    def scan_json(self, selection, start, end, reverse, limit):
        self.scans += 1
        name, _, index = selection
        source, fields = index or (name, 0)
        span = Span(start.encode("latin-1"), end.encode("latin-1"), reverse)
        entries = [entry for entry, _, _ in scanned(self.store, source.encode(), span)][:limit]
        stored = [keys.decode(entry, fields)[1] for entry in entries]
        texts = [self.store.get(name.encode(), key)[4:].decode().removeprefix(values.MARKED) for key in stored]
        return SimpleNamespace(
            values="[" + ",\n".join("null" if "\n" in text else text for text in texts) + "]",
            keys=json.dumps([*map(json_key, stored)]),
            stored_keys="\u0100".join(key.decode("latin-1") for key in stored),
            last=entries[-1].decode("latin-1") if len(entries) == limit else None,
        )


def json_key(key):
    parts = []
    while key:
        (part,), key = keys.decode(key, 1)
        if type(part) is bytes or type(part) is int and abs(part) >= 2**53:
            return None
        parts.append(part)
    return parts if len(parts) > 1 else parts[0]


class Queries(unittest.TestCase):
    def start(self, machine, rows):
        self.host = self.enterContext(patch.object(host, "rows", HostRows(None)))
        harness = put(Harness(machine), rows)
        self.host.store, self.query = harness._store, harness._database.query
        return harness.state.users

    def test_random_scans(self):
        pick, ids = random.Random(1).choice, [*range(-20, 60), 2**60]
        users = self.start(Club, {key: User(pick("ab"), pick(range(3)), notes=[pick(TEXTS)]) for key in ids})
        for _ in range(150):
            source = pick([users, users.by("town", pick("abc")), users.by(("town", "age"), "a", 1)])
            bounds = {name: pick([None, None, pick(ids)]) for name in ("start", "end", "after")}
            bounds |= {"reverse": pick([False, True]), "limit": pick([None, None, 0, 1, 20.0, 70, 2**70])}
            found = self.query(lambda source=source, bounds=bounds: [*source.scan(**bounds)])
            self.assertEqual(found, [*source.scan(**bounds)], bounds)
        self.assertGreater(self.host.scans, 100)

    def test_keys_and_rows_that_a_page_cannot_hold(self):
        shared = [1]
        for kind, ids in (bytes, [b"", b"\xff"]), (str, ["\0", "\u0100"]), (tuple[date], [(date.min,), (date.max,)]):
            rows = dict(zip(ids, [None, [shared, shared]]))
            users = self.start(machine_of(users=(Table[kind, list[list[int]] | None], table())), rows)
            self.assertEqual(self.query(lambda users=users: (dict(users.scan()), dict(users))), (rows, rows))

    def test_a_page_that_is_not_parsed_at_once(self):
        for rows in {1: User("a", notes=["x" * 40_000]), 2: User("b")}, {1: User("a"), 2: User("b")}:
            users = self.start(Club, rows)
            self.host.store.put(b"users", keys.encode([3]), 1, b"damaged")
            self.assertEqual(self.query(lambda users=users: dict(islice(users.scan(), 2))), rows)
            self.assertRaisesRegex(ValueError, r"users\[3\] cannot be read", self.query, partial(list, users))

    def test_a_change_to_a_row_lasts_until_the_query_ends(self):
        def change():
            users[1].age = 9
            self.assertIs(users.by("town", "a").first(), users.get(1))
            return users[1].age, users.get(3, "default")

        users = self.start(Club, {1: User("a"), 2: User("a")})
        self.assertEqual(self.query(change), (9, "default"))
        self.assertEqual(self.query(lambda: users[1].age), 0)

    def test_errors(self):
        users = self.start(Club, {1: User("a"), 2: User("a")})
        unstarted, started, _ = self.query(lambda: (users.scan(), scan := users.scan(), next(scan)))
        for error, reason, step in [
            (RuntimeError, "outlived", unstarted.__next__),
            (RuntimeError, "outlived", started.__next__),
            (RuntimeError, "only a command", lambda: users.pop(1)),
            (RuntimeError, "only a command", lambda: users.update({3: User("b")})),
            (Refused, "want 0 or more", lambda: users.scan(limit=-1)),
            (TypeError, "not a valid key of users", lambda: users.get(True)),
            (KeyError, "3", lambda: users[3]),
        ]:
            self.assertRaisesRegex(error, reason, self.query, step)
