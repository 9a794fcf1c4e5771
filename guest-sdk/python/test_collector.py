"""Garbage with cycles goes, and no command pays for a full collection."""

import gc
import unittest
import weakref
from unittest.mock import Mock

from coracle.collector import MIN_GROWTH, Collector


class Ring:
    def __init__(self):
        self.next = self


class Collecting(unittest.TestCase):
    def setUp(self):
        self.addCleanup(gc.unfreeze)
        self.blocks = 0
        self.host = Mock(["begin_collection", "end_collection"])
        self.collector = Collector(self.host, lambda: self.blocks)

    def entry(self, grows: int = 0) -> None:
        self.blocks += grows
        self.collector.after_commands()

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
        self.assertIsNone(old())

    def test_a_start_does_not_walk_what_the_build_has_frozen(self):
        old, young = self.old_garbage(), weakref.ref(Ring())
        self.collector.collect(walks_frozen=False)
        self.assertEqual((young(), old() is None), (None, False))

    def test_a_large_heap_is_collected_when_it_has_grown_by_an_eighth(self) -> None:
        self.entry(80 * MIN_GROWTH)
        old = self.old_garbage()
        self.entry(10 * MIN_GROWTH)
        self.assertIsNotNone(old())
        self.entry(1)
        self.assertIsNone(old())

    def test_only_a_full_collection_runs_on_lent_fuel(self) -> None:
        old = self.old_garbage()
        seen: list[tuple[str, bool]] = []
        self.host.begin_collection.side_effect = lambda: seen.append(("begin", old() is None))
        self.host.end_collection.side_effect = lambda: seen.append(("end", old() is None))
        for grows in MIN_GROWTH, 1, 0:
            self.entry(grows)
        self.assertEqual(seen, [("begin", False), ("end", True)])
