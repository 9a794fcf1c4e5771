"""Tables within commands and queries."""

import json
import logging
import random
import subprocess
import sys
import unittest
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypedDict
from unittest.mock import patch

import test_methods
from coracle import Refused, Table, command, host, machine, query, table
from coracle.definition import definitions
from coracle.storage import keys
from coracle.storage.shapes import Shape
from coracle.testing import Harness, Trap, respond, sent, upgraded
from coracle.testing.harness import examined
from templates.shop import Shop

HERE = Path(__file__).parent
steps: list[Callable[[Any], Any]] = []
# Tests keep the rows that they insert, of which the SDK warns.
logging.getLogger("coracle.storage").addHandler(logging.NullHandler())


@dataclass
class User:
    town: str
    age: int = 0
    mail: str | None = None
    notes: list[str] = field(default_factory=list)


class Runner:
    @command
    def change(self) -> Any:
        return steps.pop(0)(self)

    @query
    def look(self) -> Any:
        return steps.pop(0)(self)


def machine_of(options: Any = None, **fields: tuple[Any, Any]) -> Any:
    members = {name: first for name, (_, first) in fields.items()}
    members |= {"__module__": __name__, "__annotations__": {name: kind for name, (kind, _) in fields.items()}}
    return examined(machine(**options or {})(type("Made", (Runner,), members))).cls


def run(harness: Harness[Any], step: Callable[[Any], Any], method: str = "change") -> Any:
    steps[:] = [step]
    return harness.call(method)


def put(harness: Harness[Any], rows: dict[Any, Any]) -> Harness[Any]:
    run(harness, lambda state: state.users.update(rows))
    return harness


def keys_of(pairs: Any) -> list[Any]:
    return [key for key, _ in pairs]


@machine
class Club(Runner):
    users: Table[int, User] = table(indexes=["town", ("town", "age")], unique=["mail"])
    other: Any = None


def club_of(count: int) -> Harness[Any]:
    return put(Harness(Club), {key: User("a", key) for key in range(count)})


class Keys(unittest.TestCase):
    def test_they_are_those_of_all_sdks(self) -> None:
        words = {"null": None, "false": False, "true": True}
        kinds: Any = {"i": int, "b": bytes.fromhex, "s": lambda text: bytes.fromhex(text).decode()}
        lines = [line.split() for line in (HERE.parent / "keys.txt").read_text().splitlines() if line[0] != "#"]
        self.assertTrue(lines)
        for data, *texts in lines:
            parts = [words[text] if text in words else kinds[text[0]](text[2:]) for text in texts]
            self.assertEqual(keys.storable("t", parts).hex(), data)
            self.assertEqual(keys.decode(bytes.fromhex(data), len(parts)), (parts, b""))

    def test_tuples_have_prefixes_and_bounds_may_lie_beyond_all_keys(self) -> None:
        rows = dict.fromkeys([("a", -(2**63)), ("a", 2**64 - 1), ("a\0", 0), ("b", 0)], 1)
        users = put(Harness(machine_of(users=(Table[tuple[str, int], int], table()))), rows).state.users
        self.assertEqual(keys_of(users.scan(prefix="a")), [*rows][:2])
        self.assertEqual(keys_of(users.scan(after="a")), [*rows][2:])
        self.assertEqual(keys_of(users.scan(after=("a", -(2**70)), end=("a", 2**70))), [*rows][:2])
        for wrong in "a", ("a", "1"), ("a", True):
            self.assertRaisesRegex(TypeError, "not a valid key of users", users.get, wrong)

    def test_what_does_not_fit_is_refused_and_not_found(self) -> None:
        club = Harness(machine_of(users=(Table[tuple[str, int], User], table(indexes=["town"]))))
        for key, town, reason in [
            (("x" * 1024, 0), "", "at most 1024"),
            (("", 2**64), "", "want an integer"),
            (("\ud800", 0), "", "surrogate"),
            (("", 0), "x" * 1024, "users.town: the key"),
            (("", 0), "x" * 2**20, "at most 1048576"),
        ]:
            self.assertRaisesRegex(Refused, reason, put, club, {key: User(town)})
            self.assertIsNone(club.state.users.get(key))


class AgainstAMap(unittest.TestCase):
    def test_random_commands(self) -> None:
        for seed in range(4):
            self.random, club, model, refusals = random.Random(seed), Harness(Club), {}, 0
            for count in range(120):
                draft, gives_up = deepcopy(model), self.random.random() < 0.15
                try:
                    run(club, partial(self.command, draft, gives_up))
                    model = draft
                except Refused:
                    refusals += 1
                mails = [user.mail for user in draft.values() if user.mail]
                self.assertEqual(model is not draft, gives_up or len(set(mails)) < len(mails), seed)
                self.assertEqual(dict(club.state.users.scan()), model, seed)
                for index in b"users.town", b"users.town,age", b"users.mail":
                    self.assertEqual(club._store.count(index), len(model), seed)
                if count % 40 == 0:
                    club = upgraded(club, Club)
            self.assertTrue(20 < refusals < 100, refusals)

    def command(self, model: dict[int, User], gives_up: bool, club: Club) -> None:
        pick, users, in_hand = self.random.choice, club.users, {}
        for _ in range(10):
            key, roll = pick(range(-20, 30)), pick(range(200))
            new = User(pick("ab"), pick(range(4)), pick([None] * 30 + [*"uvwxyz"]))
            self.assertEqual((key in users, len(users)), (key in model, len(model)))
            if roll == 0:
                for each in users, model, in_hand:
                    each.clear()
            elif roll < 70:
                users[key] = in_hand[key] = new
                model[key] = deepcopy(new)
            elif roll < 90:
                self.assertEqual(users.pop(key, None), model.pop(key, None))
                in_hand.pop(key, None)
            elif roll < 140 and model:
                key = pick([*(in_hand or model)])
                for user in in_hand.get(key) or users[key], model[key]:
                    user.town, user.age, user.mail = new.town, new.age, new.mail
                    user.notes.append("")
            else:
                in_hand.update(self.scan(users, model)[:3])
        if gives_up:
            raise Refused("no")

    def scan(self, users: Table[int, User], model: dict[int, User]) -> list[tuple[int, User]]:
        pick = self.random.choice
        source, places, bounds = pick(
            [
                (users, {key: key for key in model}, range(-20, 30)),
                (users.by("town", "a"), {key: key for key in model if model[key].town == "a"}, range(-20, 30)),
                (
                    users.by(("town", "age")),
                    {key: (it.town, it.age, key) for key, it in model.items()},
                    [("a", 1, 0), ("b", 2, 5)],
                ),
            ]
        )
        start, end, after = (pick([None, None, pick(bounds)]) for _ in range(3))
        reverse, limit = pick([False, True]), pick([None, None, 0, 1, 20])
        wanted = [
            (key, model[key])
            for place, key in sorted(zip(places.values(), places), reverse=reverse)
            if (start is None or place >= start) and (end is None or place < end)
            if after is None or (place < after if reverse else place > after)
        ]
        found = [*source.scan(start=start, end=end, after=after, reverse=reverse, limit=limit)]
        self.assertEqual(found, wanted[:limit])
        return found


class Commands(unittest.TestCase):
    def test_unique_values_can_be_swapped(self) -> None:
        def swap(it: Club) -> None:
            it.users[1].mail = "y"
            self.assertEqual(keys_of(it.users.by("mail", "y")), [1, 2])
            it.users[2].mail = "x"

        club = put(Harness(Club), {1: User("a", mail="x"), 2: User("b", mail="y")})
        run(club, swap)
        self.assertEqual(club.state.users.by("mail", "x").first().town, "b")
        self.assertRaisesRegex(Refused, "users.mail is unique.*'x'", put, club, {3: User("c", mail="x")})

    def test_a_scan_follows_the_writes_of_its_loop(self) -> None:
        def loop(by_index: bool, it: Club) -> list[int]:
            seen = []
            for key, user in it.users.by(("town", "age")) if by_index else it.users.scan():
                seen.append(key)
                self.assertIs(user, it.users[key])
                user.age += 1000
                del it.users[key + 1]
                it.users[key + 500] = User("z")
            return seen

        for by_index in False, True:
            self.assertEqual(run(club_of(60), partial(loop, by_index)), [*range(0, 60, 2)])
        self.assertEqual(run(club_of(5), lambda state: [state.users.clear() for _ in state.users]), [None])

    def test_scans_in_a_loop_do_not_go_through_all_rows_again(self) -> None:
        def loop(it: Club) -> None:
            first = it.users[0]
            for key, user in it.users.scan():
                user.town = str(key)
                self.assertIs(it.users.by("town", str(key)).first(), user)
                self.assertLess(len(it.users._rows.watch.rows), 30)
            first.town = "late"
            self.assertTrue(it.users.by("town", "late"))

        # A mock would keep the rows.
        club, calls, encode = club_of(300), [], Shape.encode
        with patch.object(Shape, "encode", lambda *given: calls.append(1) or encode(*given)):
            run(club, loop)
        self.assertLess(len(calls), 4 * 300)

    def test_a_scan_goes_on_behind_a_full_answer(self) -> None:
        club = put(Harness(Club), {key: User("a", notes=["x" * 600_000]) for key in range(5)})
        self.assertEqual([*reversed(club.state.users)], [4, 3, 2, 1, 0])

    def test_rows_hold_what_a_state_holds(self) -> None:
        cycle: list[Any] = []
        cycle.append(cycle)
        odd = [
            None,
            {"~#float": "1"},
            float("inf"),
            "\ud800",
            {(1, 2): {3}},
            Decimal("1.50"),
            date(2020, 1, 2),
            [*range(99)],
            cycle,
        ]
        old = put(Harness(machine_of(users=(Table[int, Any], table()))), dict(enumerate(odd)))
        new = upgraded(old, machine_of(users=(Table[int, Any], table(version=2, migrate=lambda row, _: row))))
        for club in old, new:
            self.assertEqual(run(club, lambda state: repr([*state.users.values()]), "look"), repr(odd))

    def test_other_records_have_indexes_too(self) -> None:
        class Keyed(TypedDict):
            day: date

        class Named(NamedTuple):
            day: date

        for kind in Keyed, Named:
            club = Harness(machine_of(users=(Table[bytes, kind], table(indexes=["day"]))))
            put(club, {b"%d" % day: kind(day=date(2020, 1, day)) for day in (1, 2, 10)})
            self.assertEqual(keys_of(club.state.users.by("day").scan(after=(date(2020, 1, 1), b"1"))), [b"2", b"10"])

    def test_a_value_or_bound_of_another_type_than_its_index_is_a_bug(self) -> None:
        class Loan(NamedTuple):
            member: int
            due: date
            note: str | None
            paid: bool
            size: Literal["s", 1]

        club = Harness(machine_of(users=(Table[int, Loan], table(indexes=[*Loan._fields, ("member", "due")]))))
        loans = put(club, {7: Loan(1, date(2020, 1, 2), None, True, "s")}).state.users
        midnight = datetime.fromisoformat("2020-01-02T00:00:00Z")
        for name, wrong in (
            ("member", "1"),
            ("member", True),
            ("due", 2),
            ("due", midnight),
            ("note", 1),
            ("paid", 1),
            ("size", True),
        ):
            self.assertRaisesRegex(
                TypeError, f"users.{name} does not accept .* for {name}: expected", loans.by(name, wrong).first
            )
            for bound in "start", "end", "after":
                self.assertRaisesRegex(TypeError, "does not accept", loans.by(name).scan, **{bound: wrong})
        self.assertRaisesRegex(
            TypeError, "does not accept 7 for due: expected date", loans.by(("member", "due"), 1).scan, after=7
        )
        for name, value in ("due", "2020-01-02"), ("note", None), ("paid", True), ("size", "s"):
            self.assertEqual(keys_of(loans.by(name, value)), [7])
        self.assertEqual(keys_of(loans.by("due").scan(start="2020-01", end=date.max)), [7])

    def test_no_change_is_lost_in_silence(self) -> None:
        club, scans = club_of(2), []
        run(club, lambda state: scans.append(state.users.scan()))
        for method, reason, step in [
            ("change", r"state keeps users\[1\]", lambda state: setattr(state, "other", {"a": [state.users[1]]})),
            ("change", "cannot be replaced", lambda state: setattr(state, "users", {})),
            ("change", "outlived", lambda _: next(scans[0])),
            ("change", "expected a User", lambda state: state.users.update({1: "ann"})),
            ("change", "part of another value", lambda state: state.users[1].notes.append(state.users)),
            ("look", "only a command", lambda state: state.users[1].notes.append("")),
            ("look", "only a command", lambda state: state.users.pop(1)),
            ("look", "only a command", lambda state: state.users.clear()),
        ]:
            self.assertRaisesRegex(Trap, reason, run, club, step, method)

    def test_a_refusal_in_a_batch_asks_for_the_undo(self) -> None:
        def refusing(step: Callable[[Club], Any], it: Club) -> None:
            step(it)
            raise Refused("no")

        self.enterContext(patch.object(host, "store", Harness(Club)._store))
        node = test_methods.Host(self, definitions[Club].plugin)
        steps[:] = [
            lambda state: state.users.update({1: User("a")}),
            partial(refusing, lambda state: setattr(state.users[1], "age", 9)),
            lambda state: state.users.update({2**64: User("a")}),
        ]
        self.assertEqual([each[:2] for each in node.apply(*["change"] * 3)], [(0, "null"), (129, "no")])
        self.assertEqual(node.apply("change")[0][0], 129)


@dataclass
class Line:
    count: int = 0


@dataclass(slots=True)
class Slotted:
    count: int = 0


class Basket(NamedTuple):
    lines: list[Line]
    by_name: dict[str, int]
    slotted: Slotted
    tags: set[str]


@machine
class Market(Runner):
    users: Table[int, Basket] = table()
    others: Table[int, Basket] = table()
    other: Any = None


def basket() -> Basket:
    return Basket([Line()], {"a": 1}, Slotted(), set())


def market_of(count: int) -> Harness[Any]:
    market = Harness(Market)
    run(market, lambda state: state.users.update({key + 1: basket() for key in range(count)}))
    return market


def keep(part: Callable[[Any], Any], market: Harness[Any] | None = None) -> Harness[Any]:
    market = market or market_of(1)
    run(market, lambda state: setattr(state, "other", part(state)))
    return market


class KeptParts(unittest.TestCase):
    def test_a_later_change_is_a_bug(self) -> None:
        for part, change in [
            (lambda state: state.users[1].lines, lambda kept: kept.append(Line())),
            (lambda state: state.users[1].lines, lambda kept: setattr(kept[0], "count", 1)),
            (lambda state: [*state.users[1].lines], lambda kept: setattr(kept[0], "count", 1)),
            (lambda state: state.users[1].by_name, lambda kept: kept.update(b=kept.pop("a"))),
            (lambda state: state.users[1].slotted, lambda kept: setattr(kept, "count", 1)),
            (lambda state: state.users[1], lambda kept: kept.tags.add("x")),
            (lambda state: state.users.setdefault(2, basket()).tags, lambda kept: kept.add("x")),
        ]:
            market = keep(part)
            run(market, lambda state: state.other)
            upgraded(market, Market)
            self.assertRaisesRegex(
                Trap,
                r"read from users\[.\].*fetch the row again",
                run,
                market,
                lambda state, change=change: change(state.other),
            )
            self.assertEqual(run(market, lambda state: state.users[1] == basket()), True)

    def test_a_row_deep_in_a_large_state_is_watched(self) -> None:
        club = keep(lambda state: [*range(20_000), state.users[0]], club_of(1))
        self.assertRaisesRegex(Trap, r"read from users\[0\]", run, club, lambda state: setattr(state.other[-1], "age", 1))

    def test_a_migrated_row_is_watched(self) -> None:
        new = machine_of(users=(Table[int, User], table(version=2, migrate=lambda row, _: row)), other=(Any, None))
        club = keep(lambda state: state.users[0].notes, upgraded(club_of(1), new))
        self.assertRaisesRegex(Trap, r"read from users\[0\]", run, club, lambda state: state.other.append(""))
        self.assertEqual(run(club, lambda state: state.other), [])

    def test_a_part_that_its_row_has_twice_is_watched(self) -> None:
        club = Harness(machine_of(users=(Table[int, Any], table()), other=(Any, None)))
        run(club, lambda state: state.users.update({1: [notes := [], {"notes": notes}]}))
        self.assertRaisesRegex(
            Trap, "read from users", run, keep(lambda state: state.users[1][0], club), lambda state: state.other.append(1)
        )

    def test_what_no_row_has_given_away_may_change(self) -> None:
        def taken_out(it: Market) -> Any:
            return it.users[1].lines.pop()

        def lent(it: Market) -> Any:
            line = Line()
            it.users[1].lines.append(line)
            it.others[1] = basket()._replace(lines=[line])
            return line

        for part in (
            taken_out,
            lent,
            lambda state: state.users.pop(1).lines[0],
            lambda state: deepcopy(state.users[1].lines[0]),
        ):
            self.assertEqual(run(keep(part), lambda state: setattr(state.other, "count", 5) or state.other.count), 5)

    def test_what_only_rows_share_is_not_watched(self) -> None:
        def share(it: Market) -> None:
            it.others[1] = it.users[1]._replace(lines=[*it.users[1].lines])

        self.assertEqual(keep(share)._database.kept.parts, [])

    def test_the_oldest_of_many_parts_is_watched(self) -> None:
        market = keep(lambda state: [row.lines for row in state.users.values()], market_of(500))
        self.assertRaisesRegex(Trap, r"read from users\[1\]", run, market, lambda state: state.other[0].clear())

    def test_the_first_kept_part_is_logged(self) -> None:
        with self.assertLogs() as logs:
            keep(lambda state: state.users[1].lines)
        self.assertRegex("".join(logs.output), r"users\[1\].*upgrade")

    @patch("coracle.storage.held.MAX_WEIGHT", 2048)
    def test_the_watch_is_bounded_and_warns_of_what_it_leaves_out(self) -> None:
        market = keep(lambda state: state.users[1].lines, market_of(100))
        with self.assertNoLogs():
            for _ in range(70):
                keep(lambda state: state.users[1].lines, market)
        with self.assertLogs() as logs:
            for _ in range(2):
                keep(lambda state: [row.lines for row in state.users.values()], market)
        self.assertEqual(len(logs.output), 1)
        self.assertLess(len(market._database.kept.parts), 100)
        self.assertRaisesRegex(Trap, r"read from users\[100\]", run, market, lambda state: state.other[-1].clear())


class Declarations(unittest.TestCase):
    def test_faults(self) -> None:
        for reason, declared in {
            "cannot be the key": (Table[float, int], table()),
            "needs the types": (Table, table()),
            "not a field of User": (Table[int, User], table(indexes=["name"])),
            "cannot be on notes": (Table[int, User], table(indexes=["notes"])),
            "must be a list": (Table[int, User], table(unique="town")),
            "invalid version 0": (Table[int, User], table(version=0)),
            "part of another value": (list[Table[int, int]], []),
        }.items():
            self.assertRaisesRegex(TypeError, reason, machine_of, users=declared)

    def test_a_machine_without_tables_does_not_load_their_code(self) -> None:
        code = "import sys, templates.lock; print('coracle.storage' in sys.modules)"
        self.assertEqual(subprocess.check_output([sys.executable, "-B", "-c", code], cwd=HERE, text=True), "False\n")


class Template(unittest.TestCase):
    def test_the_shop_follows_its_script(self) -> None:
        shop = Harness(Shop)
        for step in (HERE.parent / "scripts" / "shop.txt").read_text().replace("\n  ", "\t").splitlines():
            line, *expected = step.split("\t")
            answers = []
            match line.split():
                case ["call", name, *pairs]:
                    given = {
                        key: int(text) if text.isdigit() else text for key, text in (pair.split("=") for pair in pairs)
                    }
                    try:
                        answers.append(
                            "= "
                            + json.dumps(shop.call(name, **given), default=vars, sort_keys=True, separators=(",", ":"))
                        )
                    except Refused as refusal:
                        answers.append(f"! {refusal}")
                case ["answer", link, status, *body]:
                    respond(shop, link, int(status), " ".join(body))
                case ["restore"]:
                    shop = upgraded(shop, Shop)
                case ["wait", time]:
                    shop.advance(int(time.removesuffix("s")))
            if any(each.startswith(">") for each in expected):
                answers += [
                    f"> {link} {name} " + json.dumps(given, separators=(",", ":")) for link, name, given in sent(shop)
                ]
            self.assertEqual(answers + [f"~ {topic} {data}" for topic, data in shop.take_events()], expected, line)
