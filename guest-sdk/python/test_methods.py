"""Machines with methods, called with frames as the host calls them."""

import gc
import json
import struct
import sys
import unittest
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Literal
from unittest.mock import patch
from uuid import UUID

from coracle import (
    Refused,
    Wait,
    after,
    at,
    caller,
    cancel,
    command,
    due,
    emit,
    host,
    machine,
    query,
    timer,
)
from coracle.catalog import catalog
from coracle.schema import Types

SECOND = 10**9
NOW = 1000 * SECOND


class Host:
    """Runs one machine, and keeps its timers."""

    def __init__(self, test, make):
        self.now, self.due, self.timers, self.index = NOW, 0, {}, 0
        interface = SimpleNamespace(due=lambda: self.due, client=lambda position: b"client %d" % position)
        test.enterContext(patch.object(host, "methods", interface))
        self.plugin = make()
        self.plugin.init()
        self.schema = json.loads(self.plugin.schema)
        test.enterContext(
            patch.object(host, "environment", SimpleNamespace(time=lambda: self.now, index=lambda: self.index))
        )
        test.enterContext(patch("time.time_ns", lambda: self.now))
        test.addCleanup(host.running.__init__)

    def apply(self, *commands, due=0):
        self.due = due
        commands = [each.encode() if isinstance(each, str) else each for each in commands]
        frame = struct.pack("<I", len(commands)) + b"".join(struct.pack("<I", len(each)) + each for each in commands)
        self.rest = self.plugin.apply(frame)
        outcomes = [self.outcome() for _ in range(self.number(4))]
        assert self.rest == b""
        return outcomes

    def take(self, length):
        taken, self.rest = self.rest[:length], self.rest[length:]
        return taken

    def number(self, length):
        return int.from_bytes(self.take(length), "little")

    def text(self):
        return self.take(self.number(4)).decode()

    def outcome(self):
        status, answer = self.number(1), self.text()
        return status, answer, [self.effect() for _ in range(0 if status else self.number(4))]

    def effect(self):
        match self.number(1):
            case 0:
                return f"~ {self.text()} {self.text()}"
            case 4:
                time, call = self.number(8), self.text()
                self.timers[call] = time
                return time, call
        self.timers.pop(call := self.text(), None)
        return None, call

    def wait(self, seconds):
        self.now += seconds * SECOND
        ripe = [call for call in sorted(self.timers, key=self.timers.get) if self.timers[call] <= self.now]
        return [effect for call in ripe for effect in self.apply(call, due=self.timers.pop(call))[0][2]]

    def query(self, request):
        return self.plugin.answer(self.plugin.state, request.encode()).decode()


class Colour(Enum):
    RED = "red"


@dataclass
class Tree:
    name: str
    below: list["Tree"] = field(default_factory=list)


@machine(events={"seen/": Tree})
class Probe:
    count: int = 0

    @command
    def add(self, n: int = 1) -> int:
        """Adds."""
        self.count += n
        emit("added", n)
        if n < 0:
            raise Refused("negative")
        if n == 0:
            raise Wait("more")
        return self.count

    @command
    def careful(self, wait: bool) -> None:
        emit("dropped")
        raise Wait("later") if wait else Refused("no")

    @command
    def who(self) -> tuple[str | None, float | None]:
        return caller(), due()

    @command
    def plant(self, tree: Tree, colour: Colour, size: Literal["s", "m"], data: dict[str, bytes]) -> bytes:
        return data[tree.name]

    @command
    def plan(self, seconds: float) -> None:
        after(seconds, self.ring, "é\n", {"z": 2.0, "a": 0.5})
        after(timedelta(milliseconds=1), self.who)
        at(datetime(1970, 1, 2, tzinfo=UTC), self.add, n=3)
        cancel(self.ring, amounts={"a": 0.5, "z": 2}, text="é\n")

    @command
    def wrong(self, case: int) -> None:
        [
            lambda: after(1, self.add, "one"),
            lambda: after(1, self.add, 1, 2),
            lambda: after(1, self.add, 1, n=2),
            lambda: after(1, self.add, m=2),
            lambda: cancel(self.ring),
            lambda: after(1, self.total),
            lambda: after(float("nan"), self.add),
            lambda: emit("a\nb"),
            lambda: emit("é" * 129),
        ][case]()

    @query
    def total(self, loud: bool = False) -> str:
        if loud:
            emit("loud")
        if self.count < 0:
            raise Wait("more")
        return str(self.count)

    def ring(self, text: str, amounts: dict[str, float]) -> None:
        emit("ring", text)

    def on_members(self, voters: list[int]) -> None:
        emit("voters", voters)

    def helper(self, *anything): ...


PROBE = sys.modules[__name__].Machine.__wrapped__


class Calls(unittest.TestCase):
    def setUp(self):
        self.host = Host(self, PROBE)

    def test_results_are_json(self):
        plant = 'plant {"tree":{"name":"a"},\n"colour":"red","size":"s","data":{"a":"AA=="}}'
        self.assertEqual(
            self.host.apply("add", "who", plant),
            [(0, "1", ["~ added 1"]), (0, '["client 1",null]', []), (0, '"AA=="', [])],
        )
        self.assertEqual(self.host.query("total"), '"1"')

    def test_a_frame_ends_with_what_must_be_undone(self):
        self.assertEqual(self.host.apply('add {"n":-1}', "add"), [(129, "negative", [])])
        self.assertEqual(self.host.apply('add {"n":0}', "add"), [(130, "more", [])])
        self.assertEqual(self.host.apply('careful {"wait":true}', "add"), [(130, "later", [])])

    def test_checks_first_is_rejected_with_the_repair(self):
        self.assertRaisesRegex(TypeError, "`checks_first`.*coracle sdk update", command, checks_first=True)

    def test_bad_calls_say_why(self):
        for call, reason in [
            ("total", "there is no command 'total'; the machine has add, careful,"),
            ("ring", "there is no command 'ring'"),
            (b"\xff", "there is no command"),
            ('add {"m":1}', "add has no parameter 'm'; it has n"),
            ('add {"n":true}', "add: `n`: True is not of type int"),
            ("careful", "careful needs the argument `wait`, of type bool"),
            ("add [1]", "want a JSON object"),
            ("add {", "cannot be read as JSON"),
            (r'add {"n":"\ud800"}', "cannot be read as JSON"),
            ("add " + "[" * 10000, "nested 128 deep"),
        ]:
            with self.subTest(call[:20]):
                (status, answer, _), (following, _, _) = self.host.apply(call, "who")
                self.assertEqual((status, following), (3, 0))
                self.assertIn(reason, answer)
        with self.assertRaisesRegex(Refused, "^\x03bad call: there is no query 'add'; the machine has total"):
            self.host.query("add")

    def test_a_query_that_waits_marks_its_error(self):
        self.host.apply('add {"n":-1}')
        with self.assertRaisesRegex(Refused, "^\x02not yet: more$"):
            self.host.query("total")

    def test_a_refused_query_leaves_no_cyclic_garbage(self):
        self.host.apply('add {"n":-1}')
        self.enterContext(patch("coracle.plugin.Err", LookupError))
        self.addCleanup(gc.enable)
        gc.disable()
        for request in b"total", b"unknown", b"total {":
            gc.collect()
            self.assertRaises(LookupError, self.host.plugin.query, request)
            self.assertEqual(gc.collect(), 0, request)

    def test_timers_have_one_spelling(self):
        ring = r'ring {"amounts":{"a":0.5,"z":2},"text":"é\n"}'
        effects = [(NOW + SECOND // 10, ring), (NOW + 10**6, "who {}"), (86400 * SECOND, 'add {"n":3}'), (None, ring)]
        self.assertEqual(self.host.apply('plan {"seconds":0.1}'), [(0, "null", effects)])
        self.assertEqual(self.host.apply(ring, due=1), [(0, "null", [r'~ ring "é\n"'])])

    def test_times_stay_within_the_clock(self):
        for seconds, time in ("-5", NOW), ("1e30", 2**64 - 1):
            self.assertEqual(self.host.apply(f'plan {{"seconds":{seconds}}}')[0][2][0][0], time)

    def test_timers_know_their_time_and_reach_hooks(self):
        self.assertEqual(self.host.apply("who", due=NOW)[0][1], '["client 0",1000.0]')
        members = 'on_members {"index":1,"learners":[],"voters":[1,2],"witnesses":[]}'
        self.assertEqual(self.host.apply(members, due=1), [(0, "null", ["~ voters [1,2]"])])
        self.assertEqual(self.host.apply("total", due=1)[0][0], 3)

    def test_wrong_effects_are_bugs(self):
        reasons = (
            "not of type int",
            "by position",
            "twice",
            "no parameter",
            "needs the argument",
            "not a query",
            "NaN",
            "not a valid topic",
            "not a valid topic",
        )
        for case, reason in enumerate(reasons):
            with self.subTest(case), self.assertRaisesRegex((TypeError, ValueError), reason):
                self.host.apply(f'wrong {{"case":{case}}}')
        with self.assertRaisesRegex(RuntimeError, "not in a query"):
            self.host.query('total {"loud":true}')

    def test_the_schema_follows_the_types(self):
        methods = {method["name"]: method for method in self.host.schema["methods"]}
        integer, string = {"type": "integer"}, {"type": "string"}
        add = {"name": "add", "kind": "command", "doc": "Adds.", "result": integer}
        params = [{"name": "n", "type": integer, "optional": True, "default": 1}]
        self.assertEqual(methods["add"], add | {"params": params})
        self.assertEqual([name for name in methods if methods[name]["kind"] == "timer"], ["ring", "on_members"])
        self.assertEqual(methods["who"]["result"]["prefixItems"][0], {"anyOf": [string, {"type": "null"}]})
        properties = {"name": string, "below": {"type": "array", "items": {}}}
        tree = {"type": "object", "title": "Tree", "properties": properties, "required": ["name"]}
        self.assertEqual(
            [parameter["type"] for parameter in methods["plant"]["params"]],
            [
                tree,
                string | {"enum": ["red"], "title": "Colour", "x-enum-varnames": ["RED"]},
                string | {"enum": ["s", "m"]},
                {"type": "object", "additionalProperties": string | {"format": "byte"}},
            ],
        )
        self.assertEqual(self.host.schema["events"], [{"topic": "seen/", "type": tree}])


class Formats(unittest.TestCase):
    def test_the_schema_says_what_values_stand_for(self):
        def described(annotation):
            return Types(Types(None)).of(catalog.of_type(annotation, Probe))

        formats = [described(it)["format"] for it in (datetime, date, timedelta, Decimal, UUID, bytes)]
        self.assertEqual(formats, ["date-time", "date", "seconds", "decimal", "uuid", "byte"])
        self.assertEqual(described(datetime)["x-fraction-digits"], 6)
        self.assertEqual(described(dict[UUID, int])["propertyNames"], described(UUID))
        for key in int, float, bool, tuple[int, date]:
            self.assertEqual(described(dict[key, int]), described(dict[str, int]) | {"x-keys": described(key)})
        for kind in set, frozenset:
            self.assertEqual(described(kind[int]), described(list[int]) | {"x-set": True})


class Inexpressible(unittest.TestCase):
    def types_of(self, kind):
        def take(self, odd: kind, count: int) -> None: ...

        take.__doc__ = "Half \ud83d."
        machine(type("Odd", (), {"take": command(take), "__module__": __name__}))
        text = Host(self, sys.modules[__name__].Machine).plugin.schema
        self.assertLessEqual(len(text), 256 << 10)
        self.assertNotIn(b"\\ud", text)
        odd, count = (parameter["type"] for parameter in json.loads(text)["methods"][0]["params"])
        self.assertEqual(count, {"type": "integer"})
        return odd

    def test_a_type_with_too_many_parts(self):
        kind = int
        for level in range(20):
            kind = make_dataclass(f"Level{level}", [("left", kind), ("right", kind), ("name", str)])
        self.assertEqual(self.types_of(kind)["properties"]["name"], {"type": "string"})

    def test_a_type_that_is_too_deep(self):
        kind = int
        for _ in range(130):
            kind = list[kind]
        self.assertEqual(json.dumps(self.types_of(kind)).count("{"), 49)

    def test_values_that_the_host_cannot_compare(self):
        self.assertEqual(self.types_of(Literal["a", "\ud83d"]), {"type": "string"})


@machine
class Halves:
    rung: str = ""

    @command
    def start(self) -> None:
        after(1, self.ring, "a\ud83d")

    def ring(self, text: str) -> None:
        self.rung = text
        emit(text, text)


HALVES = sys.modules[__name__].Machine.__wrapped__


class HalfAPair(unittest.TestCase):
    def test_it_passes_through_timers_topics_and_events(self):
        host = Host(self, HALVES)
        host.apply("start")
        self.assertEqual(host.wait(1), ['~ a\ufffd "a\\ud83d"'])
        self.assertEqual(host.plugin.state.rung, "a\ud83d")


class Building(unittest.TestCase):
    def test_methods_can_be_called_in_a_test(self):
        self.assertEqual(Probe().add(2), 2)

    def test_a_build_that_has_missed_the_methods_says_so(self):
        with self.assertRaisesRegex(TypeError, "the build did not detect"):
            PROBE()

    def test_mistakes_are_found_when_a_machine_is_defined(self):
        async def lazy(self): ...

        for members, reason in [
            ({"a": command(lambda self, job: None)}, "the parameter needs a type"),
            ({"a": command(lambda self, *jobs: None)}, "arguments are passed by name"),
            ({"a": command(lazy)}, "without `async`"),
            ({"a": staticmethod(command(lambda: None))}, "an ordinary method"),
            ({"é": query(lambda self: None)}, "all ASCII"),
            ({"on_start": command(lambda self: None)}, "only the host calls this method"),
            ({"on_start": timer(lambda self, now: None)}, "does not pass this argument"),
            ({"a": timer(lambda self: None)}, "needs methods with `@command`"),
        ]:
            with self.subTest(reason), self.assertRaisesRegex(TypeError, reason):
                machine(type("Wrong", (), {"__module__": __name__} | members))


class Templates(unittest.TestCase):
    def follow(self, name):
        node = Host(self, import_module(f"templates.{name}").Machine.__wrapped__)
        script = (Path(__file__).parent.parent / "scripts" / "exact" / f"{name}.txt").read_text()
        node.now = 1_700_000_000 * SECOND  # As in `coracle test`.
        for step in script.replace("\n  ", "\t").splitlines():
            line, *expected = step.split("\t")
            verb, _, rest = line.partition(" ")
            node.index += verb in ("apply", "query", "wait")
            answers, effects = [], []
            if verb == "apply":
                ((status, answer, effects),) = node.apply(rest)
                answers = [f"{'=!?'[status % 128]} {answer}"]
            elif verb == "query":
                answers = [f"= {node.query(rest)}"]
            elif verb == "wait":
                effects = node.wait(int(rest))
            has_events = any(each.startswith("~") for each in expected)
            self.assertEqual(
                answers + [each for each in effects if has_events and isinstance(each, str)], expected, line
            )

    def test_queue(self):
        self.follow("queue")

    def test_lock(self):
        self.follow("lock")

    def test_config(self):
        self.follow("config")

    def test_the_queue_of_the_readme_gives_a_late_job_out_again(self):
        readme = (Path(__file__).parents[2] / "README.md").read_text()
        listing = readme.split("## A job queue")[1].split("```python\n")[1].split("```")[0]
        with TemporaryDirectory() as folder, patch.object(sys, "path", [folder, *sys.path]):
            Path(folder, "short_queue.py").write_text(listing)
            # Later machines read the sources of all modules.
            self.addCleanup(sys.modules.pop, "short_queue", None)
            node = Host(self, import_module("short_queue").Machine.__wrapped__)
        self.assertEqual(node.apply('push {"job":"a"}', "take")[1][1], '[1000000000,"a"]')
        self.assertEqual(node.wait(30), ['~ ready "a"'])
        outcomes = node.apply('done {"ticket":1000000000}') + node.apply("take", 'done {"ticket":1030000000}')
        self.assertEqual([answer for _, answer, _ in outcomes], ["too late", '[1030000000,"a"]', "null"])
        self.assertEqual(node.timers, {})
