"""What only the harness for Python has. tests/languages/kits has the cases that all of them share."""

import os
import random
import sys
import time
import unittest
from collections import OrderedDict, defaultdict, deque
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from io import BytesIO, StringIO
from random import Random, seed
from time import monotonic, time_ns
from unittest.mock import patch
from uuid import UUID

from coracle import (
    Answer,
    Refused,
    after,
    caller,
    command,
    config,
    emit,
    index,
    machine,
    query,
    send,
    timer,
)
from coracle.testing import BadCall, Harness, Timer, Trap, answer, upgraded
from coracle.testing.undo import checkpoint


class Size(Enum):
    SMALL = "s"


@dataclass(slots=True)
class Parcel:
    id: UUID
    price: Decimal
    size: Size
    keeps: timedelta
    label: bytes
    tags: set[str]
    sent: datetime


@dataclass
class Stamp:
    made: datetime = field(default_factory=datetime.now)


def parcel():
    return Parcel(
        UUID(int=7), Decimal("0.10"), Size.SMALL, timedelta(hours=1), b"\xff", {"a"}, datetime(2030, 1, 1, tzinfo=UTC)
    )


@machine(events={"sent/": Parcel})
class Depot:
    parcel: Parcel = field(default_factory=parcel)
    stamp: Stamp = field(default_factory=Stamp)
    recent: OrderedDict[str, int] = field(default_factory=lambda: OrderedDict(a=1, b=2))
    lanes: defaultdict[str, deque[int]] = field(default_factory=lambda: defaultdict(deque, a=deque([1], 2)))
    raw: bytearray = field(default_factory=bytearray)
    ticks: int = 0

    @command
    def send(self, parcel: Parcel) -> Parcel:
        emit("sent/1", parcel)
        emit("other", parcel.price)
        return parcel

    @command
    def wreck(self) -> None:
        self.peek()
        raise Refused("no")

    @query
    def peek(self) -> None:
        self.parcel.tags.add("b")
        del self.parcel.price
        self.stamp.made = None
        self.recent.move_to_end("a")
        self.lanes["a"].extend([2, 3])
        self.lanes["b"].append(1)
        self.raw += b"a"

    @command
    def tick(self, every: float) -> None:
        self.ticks += 1
        after(every, self.tick, every)

    @timer
    def divide(self, by: int) -> None:
        self.ticks = 12 // by

    @query
    def clocks(self) -> list[str]:
        local = datetime.now()
        today = date.today()
        return [
            str(each)
            for each in (time.time(), time_ns(), local, Stamp().made, today, time.strftime("%H"), local.timestamp())
        ]

    @query
    def other_clocks(self) -> list[float | str]:
        return [
            monotonic(),
            time.perf_counter(),
            time.monotonic_ns(),
            time.perf_counter_ns(),
            time.ctime(),
            time.asctime(),
        ]

    @query
    def clocks_of_another_thread(self) -> list[float]:
        with ThreadPoolExecutor() as pool:
            return pool.submit(lambda: [time.monotonic(), time.time(), datetime.now(UTC).timestamp()]).result()


@machine
class Sum:
    total: int = 0

    def apply(self, add: int) -> None:
        self.total += 13 // add
        self.total += add
        if add == 13:
            emit("unlucky")
        raise Refused("no")

    def query(self) -> bytes:
        return b"\xff"


MISTAKES = [
    (lambda: random.seed(1), "would be ignored"),
    (lambda: seed(1), "would be ignored"),
    (lambda: os.putenv("TZ", "Asia/Tokyo"), "would be ignored"),
    (lambda: sys.exit(0), "SystemExit"),
]


@machine
class Careless:
    tries: int = 0

    @command
    def make(self, mistake: int) -> None:
        self.tries += 1
        MISTAKES[mistake][0]()


@machine
class Alarm:
    rings: int = 0

    @command
    def wind(self) -> None:
        after(60, self.ring, 2)

    @timer
    def ring(self, times: int) -> None:
        self.rings += times


class Harnesses(unittest.TestCase):
    def test_what_fails_in_a_plugin_is_a_trap_and_works_in_the_test_itself(self):
        careless = Harness(Careless)
        for mistake, (_, words) in enumerate(MISTAKES):
            with self.subTest(mistake):
                self.assertRaisesRegex(Trap, words, careless.make, mistake)
        self.assertEqual(careless.state.tries, 0)
        seed(1)
        self.assertEqual(random.random(), Random(1).random())

    def test_without_one_methods_run_and_their_effects_are_dropped(self):
        Harness(Depot, config={"a": "b"}).tick(1)
        Depot().tick(1)
        self.assertEqual([index(), config("a"), caller()], [0, None, None])

    def test_results_and_events_have_their_declared_types(self):
        depot, given = Harness(Depot), parcel()
        sent = depot.send(given)
        self.assertEqual(sent, given)
        self.assertIsNot(sent, given)
        self.assertEqual(depot.take_events(), [("sent/1", given), ("other", "0.10")])
        self.assertRaises(BadCall, depot.send, given, given)
        self.assertRaises(BadCall, depot.send, given, parcel=given)
        with self.assertRaisesRegex(AttributeError, "`state`"):
            depot.ticks()

    def test_a_refusal_and_a_query_leave_every_kind_of_value_as_it_was_in_its_place(self):
        depot = Harness(Depot)
        before, lane = repr(depot.state), depot.state.lanes["a"]
        self.assertRaises(Refused, depot.wreck)
        depot.peek()
        self.assertEqual(repr(depot.state), before)
        self.assertIs(depot.state.lanes["a"], lane)

    def test_the_machine_has_the_time_of_the_harness_in_utc_and_the_test_keeps_its_own(self):
        self.addCleanup(time.tzset)
        self.enterContext(patch.dict(os.environ, TZ="JST-9"))
        time.tzset()
        depot = Harness(Depot, now=datetime(2001, 9, 9, 1, 46, 40, tzinfo=UTC))
        depot.advance(timedelta(milliseconds=250))
        seconds, spelled = "1000000000.25", "2001-09-09 01:46:40.250000"
        self.assertEqual(
            depot.clocks(), [seconds, "1000000000250000000", spelled, spelled, "2001-09-09", "01", seconds]
        )
        self.assertGreater(
            min(time.time(), time_ns() / 1e9, Stamp().made.timestamp(), datetime.now(UTC).timestamp()), depot.now
        )
        self.assertEqual(time.timezone, -9 * 3600)
        self.assertRaises(ValueError, depot.advance, -1)

    def test_every_clock_follows_the_harness(self):
        depot = Harness(Depot, now=1)
        depot.advance(2)
        self.assertEqual(depot.other_clocks(), [3, 3, 3e9, 3e9, *["Thu Jan  1 00:00:03 1970"] * 2])

    def test_other_threads_keep_the_real_clocks(self):
        self.assertNotIn(1, Harness(Depot, now=1).clocks_of_another_thread())

    def test_generators_and_buffers_are_undone(self):
        dice, text, data, closed = state = Random(1), StringIO("a"), BytesIO(b"a"), BytesIO()
        closed.close()
        undo = checkpoint(state)
        first = dice.random()
        text.write("bc")
        data.write(b"bc")
        undo()
        self.assertEqual((dice.random(), text.read(), data.read()), (first, "a", b"a"))

    def test_a_timer_that_sets_itself_for_at_once_lets_time_pass(self):
        depot = Harness(Depot, now=1)
        depot.tick(0)
        depot.advance(2)
        self.assertEqual((depot.state.ticks, depot.timers), (301, [Timer("tick", {"every": 0}, 3)]))

    def test_a_timer_method_is_fired_and_a_trap_has_its_cause(self):
        depot = Harness(Depot)
        depot.divide(4)
        with self.assertRaises(Trap) as raised:
            depot.divide(0)
        self.assertIsInstance(raised.exception.__cause__, ZeroDivisionError)
        self.assertEqual(depot.state.ticks, 3)

    def test_a_dormant_timer_fires_again_after_an_upgrade(self):
        depot = Harness(Depot)
        depot.tick(60)
        depot.state.ticks = None
        self.assertRaises(Trap, depot.advance, 60)
        depot.state.ticks = 0
        both = [depot, upgraded(depot, Depot)]
        for each in both:
            each.advance(0)
        self.assertEqual([each.state.ticks for each in both], [0, 1])

    def test_a_timer_whose_method_is_gone_or_changed_is_dormant_until_it_fits_again(self) -> None:
        @machine
        class Gone(Alarm):
            @query
            def ring(self) -> None: ...

        @machine
        class Changed(Alarm):
            @timer
            def ring(self, tune: str) -> None: ...

        alarm = Harness(Alarm)
        alarm.wind()
        for cls in Gone, Changed:
            later = upgraded(alarm, cls)
            self.assertRaisesRegex(Trap, "timer ring does not fit", later.advance, 60)
            self.assertEqual([each.dormant for each in later.timers], [True])
            mended = upgraded(later, Alarm)
            mended.advance(0)
            self.assertEqual((mended.state.rings, mended.timers), (2, []))

    def test_an_answer_that_no_longer_fits_its_callback_is_a_bad_call(self) -> None:
        @machine
        class Asking(Alarm):
            @command
            def ask(self) -> None:
                send("bell", "wind", {}, then=(self.heard, 2))

            @timer
            def heard(self, times: int, answer: Answer) -> None: ...

        @machine
        class Changed(Alarm):
            @timer
            def heard(self, tune: str, answer: Answer) -> None: ...

        asking = Harness(Asking)
        asking.ask()
        later = upgraded(asking, Changed)
        self.assertRaises(BadCall, answer, later, "bell")
        self.assertEqual([each.dormant for each in later.timers], [True])

    def test_with_one_apply_a_bug_and_a_refusal_are_undone(self):
        total = Harness(Sum)
        self.assertRaises(Refused, total.apply, 14)
        self.assertRaises(Trap, total.apply, 13)
        self.assertEqual((total.state.total, total.query()), (0, b"\xff"))
