"""Schedules the collection of cyclic garbage.

By default, Python occasionally traverses the whole heap during a command. If that command runs out of fuel, it is
undone along with the collector's counters, so every later command would fail in the same way. Objects that outlive a
call are therefore frozen, which hides them from Python's collector. A full collection runs only after heap growth.
"""

import gc
import logging
from collections.abc import Callable
from sys import getallocatedblocks

# `coracle build` patches `getallocatedblocks` to measure the heap in units of this size.
BLOCK_BYTES = 16
# A full collection runs when the heap has grown by an eighth (more after failures), and by at least `MIN_GROWTH`
# blocks.
EIGHTHS = 8
MIN_GROWTH = (2 << 20) // BLOCK_BYTES
# The default `command_fuel` suffices to traverse this many objects. A larger heap is collected only after it doubles,
# which is impossible within the default `memory_bytes`.
MAX_OBJECTS = 2_600_000
# A call receives fuel for each of its commands, up to this number of commands.
PAID_COMMANDS = 4
# The maximum number of attempts at a collection, and the maximum number of log entries that one attempt spans.
MAX_TRIES = 3
MAX_ENTRIES = 64
NO_FUEL = "cyclic garbage may be accumulating: if commands have just run out of fuel, raise the limit `command_fuel`"


def counts_the_heap() -> bool:
    """True if the build has patched `getallocatedblocks`, which it does only for known interpreter versions."""
    before, sample = getallocatedblocks(), bytes(256 * BLOCK_BYTES)
    return getallocatedblocks() - before >= len(sample) // BLOCK_BYTES


class Collector:
    def __init__(self, index: Callable[[], int], blocks: Callable[[], int] = getallocatedblocks) -> None:
        self.index, self.blocks = index, blocks
        # The smallest heap size since the last full collection, and the allowed growth in eighths.
        self.least = 0
        self.growth = 1
        # The heap size after the last full collection.
        self.walked = 0
        # The heap size after the last collection of any kind.
        self.collected = 0
        # The log index after which a collection is attempted, and the number of entries that the attempt spans.
        self.planned: int | None = None
        self.entries = 1
        self.tries = 0
        self.failures = 0

    def collect(self, walks_frozen: bool = True) -> None:
        """Collects the whole heap, or only the objects that are not frozen yet."""
        if walks_frozen:
            gc.unfreeze()
        gc.collect()
        gc.freeze()
        self.least = self.walked = self.collected = self.blocks()
        self.growth = 1
        self.planned, self.tries, self.failures = None, 0, 0

    def after_commands(self, count: int) -> None:
        """Collects the objects that the call has allocated, and schedules or runs a full collection if one is due."""
        gc.collect(0)
        gc.freeze()
        used = self.collected = self.blocks()
        if self.planned is not None:
            self.attempt(self.planned, used, MAX_OBJECTS * min(count, PAID_COMMANDS))
        elif used < self.least:
            self.least = used
        elif used - self.least > max(self.least * self.growth // EIGHTHS, MIN_GROWTH):
            self.planned = self.index()

    def before_query(self) -> None:
        """Collects the garbage of earlier queries. Python's collector counts objects, and so overlooks large ones."""
        if self.blocks() - self.collected > MIN_GROWTH:
            gc.collect()
            self.collected = self.blocks()

    def attempt(self, planned: int, used: int, objects: int) -> None:
        """Runs a planned collection, but only directly after the entry that planned it.

        A call that runs out of fuel is undone, so a gap in the log indexes is the only sign of a failed attempt.
        """
        gap = self.index() - planned
        if gap == 0:
            return
        if 0 < gap <= self.entries:
            if used >= 2 * self.walked or gc.get_freeze_count() <= objects:
                return self.collect()
            self.least, self.planned, self.tries = used, None, 0
            return
        self.tries += 1
        if self.tries < MAX_TRIES:
            # Refusals leave gaps, too.
            self.planned, self.entries = planned + gap, min(max(gap, 1), MAX_ENTRIES)
            return
        logging.getLogger(__package__).warning(NO_FUEL)
        self.least, self.growth, self.failures = used, 1 << self.failures, self.failures + 1
        self.planned, self.entries, self.tries = None, 1, 0
