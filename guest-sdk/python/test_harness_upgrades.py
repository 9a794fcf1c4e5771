"""The rules for upgrades that the machine of the shared cases in tests/languages/kits cannot show."""

import shutil
import subprocess
import sys
import unittest
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

from coracle import (
    Answer,
    Refused,
    after,
    cancel,
    command,
    emit,
    index,
    machine,
    query,
    send,
    timer,
)
from coracle.testing import Harness, Network, Trap, answer, upgraded


@machine
class Alarm:
    @command
    def stop(self) -> None:
        cancel(self.ring, 1, "late", 30, timedelta(minutes=1), None)

    @timer
    def ring(
        self, n: int, why: str = "late", volume: float = 30.0, pause: timedelta | None = timedelta(0, 60), to=None
    ) -> None:
        pass

    def on_start(self) -> None:
        after(10, self.ring, 1)
        after(11, self.ring, 1)
        cancel(self.ring, 2)
        after(12, self.ring, 2)


@machine
class Gate:
    is_open: bool = False

    @command
    def ask(self) -> None:
        send("out", "ask", then=self.told)

    @command
    def plan(self) -> None:
        after(1, self.ask)

    @timer
    def told(self, answer: Answer) -> None:
        assert self.is_open
        emit(answer.outcome)

    @command
    def notify(self) -> None:
        send("out", "notify")


@machine
class PlainGate:
    is_open: bool = False

    def apply(self) -> None: ...

    def query(self) -> None: ...


@machine
class BrokenGate:
    is_open: bool = False

    @command
    def ask(self) -> None: ...

    def on_start(self) -> None:
        raise KeyError("start")


PETS = """
from dataclasses import dataclass
from typing import Any
from coracle import Table, command, machine, query, table

@dataclass
class Pet:
    name: str

class Cat(Pet):
    def version(self):
        return VERSION

@machine
class Home:
    typed: Pet | None = None
    untyped: Any = None
    rows: Table[int, Pet] = table()

    @command
    def adopt(self) -> None:
        self.typed, self.untyped, self.rows[VERSION] = Cat("a"), Cat("b"), Cat("c")

    @query
    def versions(self) -> list[int]:
        return [pet.version() for pet in (self.typed, self.untyped, *self.rows.values())]
"""

UPGRADES = """
import main, older.main, oldest
from coracle.testing import Harness, upgraded

home = Harness(oldest.Home)
for module in older.main, main, oldest:
    home.adopt()
    home = upgraded(home, module.Home)
    print(*home.versions())
"""


class Upgrades(unittest.TestCase):
    def test_timers_and_messages_need_methods(self):
        gate = Harness(Gate)
        with self.assertRaisesRegex(TypeError, "'plain' cannot be linked"):
            Network(gate=gate, plain=upgraded(gate, PlainGate)).link("gate", "out", "plain")
        for method, reason in ("plan", "timer ask"), ("notify", "link out"):
            gate.call(method)
            with self.assertRaisesRegex(Refused, reason):
                upgraded(gate, PlainGate)

    def test_a_dormant_answer_precedes_a_new_answer_after_an_upgrade(self):
        gate = Harness(Gate)
        gate.ask()
        gate.ask()
        with self.assertRaises(Trap):
            answer(gate, "out", "unknown")
        gate.state.is_open = True
        gate = upgraded(gate, Gate)
        answer(gate, "out")
        self.assertEqual(gate.take_events(), [("unknown", None), ("ok", None)])

    def test_advance_reports_a_bug_in_on_start_once(self):
        gate = upgraded(Harness(Gate), BrokenGate)
        with self.assertRaisesRegex(Trap, "on_start"):
            gate.advance(0)
        gate.advance(0)

    def test_on_start_keeps_equal_timers_unless_it_cancels_them(self) -> None:
        alarm = Harness(Alarm, now=100)
        alarm.advance(5)
        self.assertEqual([each.due for each in upgraded(alarm, Alarm).timers], [110, 111, 117])

    def test_an_omitted_argument_equals_its_default(self) -> None:
        alarm = Harness(Alarm)
        alarm.stop()
        self.assertEqual([each.arguments for each in alarm.timers], [{"n": 2}])

    def test_objects_get_the_classes_of_the_new_version(self):
        with TemporaryDirectory() as folder:
            for version, name in enumerate(["oldest.py", "older/main.py", "main.py"]):
                file = Path(folder, name)
                shutil.copytree(Path(__file__).with_name("coracle"), file.with_name("coracle"), dirs_exist_ok=True)
                file.write_text(PETS.replace("VERSION", str(version)))
            output = subprocess.check_output([sys.executable, "-c", UPGRADES], cwd=folder, text=True)
        self.assertEqual(output.splitlines(), ["1 1 1", "2 2 2 2", "0 0 0 0 0"])


@machine
class Indexes:
    @command
    def written(self) -> int:
        return index()

    @query
    def read(self) -> int:
        return index()


class Batches(unittest.TestCase):
    def test_consecutive_commands_share_an_index(self):
        harness = Harness(Indexes)
        self.assertEqual([harness.written(), harness.written(), harness.read(), harness.written()], [1, 1, 1, 2])
        harness.advance(1)
        self.assertEqual(harness.written(), 3)
