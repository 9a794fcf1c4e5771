"""Garbage with cycles goes, and no lack of fuel makes all commands fail."""

import gc
import unittest
import weakref
from itertools import cycle, islice
from unittest.mock import patch

from coracle.collector import MIN_GROWTH, Collector


class Ring:
    def __init__(self):
        self.next = self


class OutOfFuel(Exception):
    pass


class Collecting(unittest.TestCase):
    def setUp(self):
        self.addCleanup(gc.unfreeze)
        self.index = self.blocks = 0
        self.collector = Collector(lambda: self.index, lambda: self.blocks)

    def entry(self, grows=0, gap=1):
        self.index += gap
        self.blocks += grows
        self.collector.after_commands(1)

    def old_garbage(self):
        ring = Ring()
        self.entry()
        return weakref.ref(ring)

    def test_a_cycle_goes_with_its_call_or_when_the_heap_has_grown(self):
        young, old = weakref.ref(Ring()), self.old_garbage()
        self.entry(MIN_GROWTH)
        self.entry()
        self.assertEqual((young(), old() is None), (None, False))
        self.entry(1)
        self.entry()
        self.assertIsNone(old())

    def test_a_start_does_not_walk_what_the_build_has_frozen(self):
        old, young = self.old_garbage(), weakref.ref(Ring())
        self.collector.collect(walks_frozen=False)
        self.assertEqual((young(), old() is None), (None, False))

    def test_no_pattern_of_gaps_keeps_it_or_causes_a_warning(self):
        for gaps in [2], [1000], [1, 1, 500], [*range(2, 200)]:
            with self.subTest(gaps), self.assertNoLogs("coracle"):
                old = self.old_garbage()
                for gap in islice(cycle(gaps), 20):
                    self.entry(2 * MIN_GROWTH, gap)
                self.assertIsNone(old())

    def test_a_heap_with_too_many_objects_is_walked_only_when_it_has_doubled(self):
        self.blocks = 8 * MIN_GROWTH
        self.collector.collect()
        old = self.old_garbage()
        self.enterContext(patch("coracle.collector.MAX_OBJECTS", 0))
        for is_gone in False, True:
            self.entry(5 * MIN_GROWTH)
            self.entry()
            self.assertEqual(old() is None, is_gone)

    def test_few_commands_fail_if_the_fuel_is_never_enough(self):
        def collect():
            raise OutOfFuel

        self.collector.collect = collect
        failed = 0
        with self.assertLogs("coracle") as logs:
            for _ in range(2000):
                before = vars(self.collector).copy()
                try:
                    self.entry(MIN_GROWTH // 16)
                except OutOfFuel:
                    vars(self.collector).update(before)
                    failed += 1
        self.assertIn(failed, range(1, 40))
        self.assertIn("command_fuel", logs.output[0])
