"""What is saved comes back equal, or somebody is told where the fault is."""

import json
import sys
import unittest
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from io import BytesIO
from ipaddress import IPv4Address, IPv4Network
from itertools import count
from pathlib import Path, PurePath
from typing import Any, ClassVar, NamedTuple
from uuid import UUID
from weakref import WeakSet
from zoneinfo import ZoneInfo, available_timezones

from coracle import from_json, machine, register
from coracle.base import StateError
from coracle.catalog import catalog
from coracle.state import dump, load, parse_state

MARK = '{"~#state":1}\n'
serials = count()


@dataclass
class Job:
    status: str = "waiting"


@dataclass
class UrgentJob(Job):
    pass


@dataclass
class Ticket:
    total: int
    left: int = 0
    serial: int = field(default_factory=lambda: next(serials))

    def __post_init__(self):
        self.left = self.total


@dataclass(frozen=True)
class Branch:
    parent: "Branch | None" = field(compare=False)
    children: "tuple[Branch, ...]" = ()


@dataclass
class Person:
    name: str
    friends: "set[Person] | frozenset[Person]" = field(compare=False)

    def __hash__(self):
        return hash(self.name)


class Span(NamedTuple):
    start: int
    end: int = 9


class Thermostat:
    def __init__(self):
        self.degrees = 20

    @property
    def degrees(self):
        return self._degrees

    @degrees.setter
    def degrees(self, degrees):
        self._degrees = degrees + 1


class Idle:
    def apply(self, command: str): ...
    def query(self): ...


@machine
class Queue(Idle):
    by_id: dict[str, Job] = field(default_factory=dict)
    waiting: list[Job] = field(default_factory=list)
    mean: float = 0.0


def written(kind, value):
    return dump(catalog.of_type(kind), value).decode()


def read(kind, text):
    return load(catalog.of_type(kind), parse_state(text))


def again(kind, value):
    return read(kind, written(kind, value))


def saved(state):
    file = BytesIO()
    state.snapshot(file)
    return BytesIO(file.getvalue())


def shared_queue():
    job = Job()
    return Queue({"a": job}, [job], float("nan"))


class Saving(unittest.TestCase):
    def test_each_union_has_its_own_order(self):
        for kind, first in (Job | UrgentJob, Job), (UrgentJob | Job, UrgentJob):
            self.assertIs(type(read(kind, "{}")), first)
            self.assertIs(type(read(list[kind], "[{}]")[0]), first)

    def test_the_example_of_the_form(self):
        text = '{"~#state":1,"shared":[{"status":"waiting"}]}\n'
        text += '{"by_id":{"a":{"~#ref":0}},"waiting":[{"~#ref":0}],"mean":{"~#float":"NaN"}}\n'
        self.assertEqual(saved(shared_queue()).read().decode(), text)
        for lines in text.splitlines(), text.splitlines()[::-1]:
            queue = Queue.restore(BytesIO("\n".join(lines).encode()))
            self.assertIs(queue.by_id["a"], queue.waiting[0])

    def test_values_have_the_agreed_form(self):
        for kind, value, text in [
            (dict[str, int], {"~#ref": 0}, '{"~#ref":0}'),
            (Any, [{"~#state": 1}], '[{"~#state":1}]'),
            (deque[int], deque([1]), "[1]"),
            (Counter[str], Counter("aa"), '{"a":2}'),
            (Span, Span(1), '{"start":1,"end":9}'),
            (float, 3, "3"),
            (list[float] | list[str], ["a"], '["a"]'),
            (Any, {"~#ref": b"a"}, MARK + r'{"~#:\"~#ref\"":{"~#bytes":"YQ=="}}'),
            (Any, {1: (2, {3})}, MARK + '{"~#map":[[1,{"~#tuple":[2,{"~#set":[3]}]}]]}'),
            (Decimal, Decimal("1.50"), MARK + '{"~#decimal":"1.50"}'),
            (datetime, datetime(2026, 1, 2, tzinfo=UTC), MARK + '{"~#time":"2026-01-02T00:00:00+00:00"}'),
            (timedelta, timedelta(seconds=-1.5), MARK + '{"~#duration":"-1.5"}'),
            (
                dict[date, str],
                {date(2026, 1, 2): "\ud800"},
                MARK + r'{"~#:{\"~#date\":\"2026-01-02\"}":{"~#text":"7aCA"}}',
            ),
            (Job, UrgentJob(), MARK + '{"~#class":["UrgentJob",{"status":"waiting"}]}'),
            (float, True, MARK + '{"~#as":["any",true]}'),
            (dict[str, int], defaultdict(int, a=1), MARK + '{"~#as":["defaultdict int",{"a":1}]}'),
        ]:
            with self.subTest(text):
                self.assertEqual(written(kind, value).strip(), text)
                self.assertEqual(repr(read(kind, text)), repr(value))

    def test_what_other_languages_write_is_read(self):
        for kind, text, value in [
            (int, '{"~#int":"-5"}', -5),
            (Any, '{"~#as":["int32",5]}', 5),
            (int | None, '{"~#undefined":null}', None),
            (Any, '{"~#float":"5"}', 5.0),
            (datetime, '"2026-01-02T00:00:00.000001000Z"', datetime(2026, 1, 2, 0, 0, 0, 1, UTC)),
            (dict[tuple[int, str], int], r'{"~#:[1,\"a\"]":2}', {(1, "a"): 2}),
            (dict[UUID, int], f'{{"{UUID(int=1)}":2}}', {UUID(int=1): 2}),
            (dict[int, Job], '{"~#map":[[1,{"~#class":["Job",{}]}]]}', {1: Job()}),
            (float, '"-Infinity"', -float("inf")),
            (Decimal, "0.12345678901234567890", Decimal("0.12345678901234567890")),
        ]:
            with self.subTest(text):
                self.assertEqual(repr(read(kind, MARK + text)), repr(value))
        for text in '{"~#text":"/w=="}', '{"~#some":null}':
            self.assertEqual(written(Any, read(Any, MARK + text)), f"{MARK}{text}\n")

    def test_a_reader_never_rounds_cuts_or_replaces(self):
        for kind, text, reason in [
            (datetime, MARK + '{"~#time":"2026-01-02T00:00:00.000000001Z"}', "finer"),
            (Any, MARK + '{"~#novel":1}', "~#novel"),
            (Any, MARK + '{"~#class":["NeverDefined",{}]}', "no class NeverDefined"),
            (Job, MARK + '{"~#class":["NeverDefined",{}]}', "saved as a NeverDefined"),
            (Any, MARK + '{"~#ref":0}', "dangling reference to object 0"),
            (Any, '{"~#state":1,"shared":[{"~#ref":0}]}\n{"~#ref":0}', "contains itself"),
            (Any, '{"~#state":2}\n1', "version 2"),
            (Any, "1 2", "unexpected data after"),
            (Any, MARK + '{"~#map":[[1,0],[true,0]]}', "would lose"),
            (set[int], "[1,1]", "would lose"),
            (dict[int, int], '{"007":1}', "007"),
            (int, '"5"', "not of type int"),
            (
                list[Ticket],
                '[{"old":1,"older":2}]',
                r"\[0\]: 'old' is unknown, 'older' is unknown, total is missing.*migrate",
            ),
        ]:
            with self.subTest(text), self.assertRaisesRegex(ValueError, reason):
                read(kind, text)

    def test_the_path_of_an_unknown_field_is_data(self) -> None:
        for text, path in [('{"a.b":[{"old":1}]}', [None, None, "old"]), ('{"a":7}', [])]:
            with self.subTest(text), self.assertRaises(StateError) as caught:
                read(dict[str, list[Ticket]], text)
            self.assertEqual(caught.exception.unknown_field, path)

    def test_no_code_of_a_class_runs_again(self):
        ticket, thermostat = Ticket(10), Thermostat()
        ticket.left = 7
        self.assertEqual(again(Ticket, ticket), ticket)
        self.assertEqual(next(serials), ticket.serial + 1)
        self.assertEqual(again(Thermostat, thermostat).degrees, 21)

    def test_a_new_field_gets_its_first_value(self):
        self.assertEqual(read(Queue, '{"mean":1}'), Queue(mean=1))
        self.assertEqual(read(Span, '{"start":1}'), Span(1))

    def test_a_dict_that_becomes_a_defaultdict_gets_the_factory_of_its_field(self):
        @machine
        class Credit(Idle):
            left: defaultdict[str, int] = field(default_factory=lambda: defaultdict(lambda: 100))

        self.assertEqual(Credit.restore(BytesIO(b'{"left":{}}')).left["ann"], 100)

    def test_cycles_of_frozen_and_of_hashed_objects(self):
        root = Branch(None)
        object.__setattr__(root, "children", (Branch(root), Branch(root)))
        back = again(Branch, root)
        self.assertEqual([child.parent is back for child in back.children], [True, True])
        ann = Person("ann", set())
        ann.friends.add(Person("bob", {ann}))
        back = again(Person, ann)
        self.assertIn(back, next(iter(back.friends)).friends)

    def test_tuples_within_tuples_without_end(self):
        chain = ()
        for link in range(5000):
            chain = link, chain
        chain, links = again(Any, chain), 0
        while chain:
            chain, links = chain[1], links + 1
        self.assertEqual(links, 5000)

    @unittest.skipUnless("Europe/Oslo" in available_timezones(), "there are no time zones")
    def test_the_hour_that_comes_twice(self):
        for fold, offset in (0, "+02:00"), (1, "+01:00"):
            time = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Oslo"), fold=fold)
            self.assertIn(f"02:30:00{offset}[Europe/Oslo]", written(datetime, time))
            self.assertEqual(repr(again(datetime, time)), repr(time))

    @unittest.skipUnless(find_spec("attrs"), "attrs is not installed")
    def test_converters_and_validators_of_attrs_do_not_run_again(self):
        import attrs

        for slots in True, False:

            @attrs.frozen(slots=slots, cache_hash=True)
            class Price:
                _cents: int = attrs.field(converter=lambda euros: euros * 100)
                tax: int = attrs.field(default=attrs.Factory(lambda self: self._cents // 10, takes_self=True))

                @tax.validator
                def once(self, _, value):
                    next(serials)

            price, serial = Price(2), next(serials)
            self.assertEqual(written(set[Price], {price}), '[{"_cents":200,"tax":20}]')
            self.assertEqual(again(set[Price], {price}), {price})
            self.assertEqual(read(Price, '{"_cents":200}'), price)
            self.assertEqual(next(serials), serial + 1)
            self.assertEqual(from_json(Price, {"cents": 2}), price)

    @unittest.skipIf(sys.version_info < (3, 12), "this Python has no `type` statement")
    def test_aliases_and_type_parameters(self):
        scope = {"__name__": __name__, "dataclass": dataclass}
        exec("type Tree[T] = T | list[Tree[T]]\n@dataclass\nclass Grove[T]:\n trees: Tree[T]", scope)  # noqa: S102
        grove = scope["Grove"]([b"a", [b"b"]])
        self.assertEqual(written(scope["Grove"][bytes], grove), '{"trees":["YQ==",["Yg=="]]}')
        self.assertEqual(again(scope["Grove"][bytes], grove), grove)

    def test_a_hook_is_also_for_subclasses(self):
        register(PurePath, save=str, load=PurePath)
        self.assertEqual(again(PurePath, PurePath("a/b")), PurePath("a/b"))

    def test_what_cannot_be_saved_is_refused_with_its_field(self):
        register(IPv4Network, save=lambda net: str(net.network_address), load=IPv4Network)
        for value, reason in (iter([]), "list_iterator"), (IPv4Network("10.0.0.0/8"), "would be restored as"):
            with self.subTest(reason), self.assertRaisesRegex(ValueError, rf"Queue.by_id\['a'\].status: .*{reason}"):
                saved(Queue({"a": Job(value)}))


class Building(unittest.TestCase):
    def test_all_faults_are_told_at_once(self):
        @dataclass
        class Host:
            address: IPv4Address
            seen = []  # noqa: RUF012
            known: ClassVar[list[str]] = []

        with self.assertRaises(TypeError) as found:

            @machine
            class Faulty:
                hosts: list[Host] = field(default_factory=list)
                total: int
                watchers: WeakSet = field(default_factory=WeakSet)
                source: Any = iter([])

                def apply(self, command: Callable): ...
                def query(self, question): ...

        for fault in [
            r"test_states.py, line \d+: Host.address: cannot save the unregistered class",
            "Host.seen: this class attribute is shared",
            "Faulty.total: the field needs an initial value",
            r"Faulty.watchers: .*\n    from coracle import register\n    register\(WeakSet, save=list, load=WeakSet\)",
            "Faulty.source: the type list_iterator cannot be saved",
            "Faulty.apply.command: the type Callable cannot be saved",
            "Faulty.query: the method needs one parameter",
        ]:
            self.assertRegex(str(found.exception), fault)


class Migrating(unittest.TestCase):
    def test_a_field_that_is_gone_is_refused_unless_it_is_dropped(self):
        @dataclass
        class Task:
            state: str

        def migrate(state):
            del state["mean"]
            for task in state["waiting"]:
                task["state"] = task.pop("status")
            state["first"] = state["waiting"][0]

        class Tasks(Idle):
            by_id: dict[str, Task] = field(default_factory=dict)
            waiting: deque[Task] = field(default_factory=deque)
            first: Task | None = None

        tasks = machine(migrate=migrate)(Tasks)
        after = tasks.restore(saved(shared_queue()))
        self.assertEqual(after.first, Task("waiting"))
        self.assertTrue(after.first is after.by_id["a"] is after.waiting[0])
        with self.assertRaisesRegex(ValueError, "'mean' is unknown"):
            load(catalog.of_type(tasks), parse_state(saved(shared_queue()).read().decode()))

    def test_a_restore_that_was_written_for_plain_json(self):
        @machine
        class Office(Idle):
            by_id: dict[str, Job] = field(default_factory=dict)
            waiting: list[Job] = field(default_factory=list)
            mean: float = 0.0
            ticket: Ticket | None = None

            @classmethod
            def restore(cls, file):
                state = json.load(file)
                if "old" in state:
                    state["ticket"] = state.pop("old")
                return from_json(cls, state)

        self.assertEqual(Office.restore(BytesIO(b'{"old":{"total":10,"left":7}}')).ticket.left, 7)
        office = Office.restore(saved(shared_queue()))
        self.assertIs(office.by_id["a"], office.waiting[0])
        with self.assertRaisesRegex(ValueError, "migrate"):
            Office.restore(BytesIO(MARK.encode() + b'{"old":null}'))

    def test_the_example_of_the_page(self):
        page = Path(__file__).resolve().parents[2] / "tests/languages/state/python/migration/main.py"
        spec = spec_from_file_location("page", page)
        sys.modules["page"] = module = module_from_spec(spec)
        spec.loader.exec_module(module)
        lock = module.Lock.restore(BytesIO(b'{"held":{"door":{"owner":"ann","token":1}},"tokens":1}'))
        self.assertEqual(lock.held, {"door": module.Holder("ann", "1")})
        self.assertEqual(module.Lock.restore(saved(lock)), lock)

    def test_from_json_makes_a_value_as_a_command_outside_of_restore(self):
        self.assertEqual(from_json(Ticket, {"total": 10}).left, 10)
