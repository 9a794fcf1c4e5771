"""Decides when garbage with cycles is collected.

Left alone, Python now and then walks the whole state within some command. If that command lacks the fuel, it is undone, and
so are the counters that have started the walk: each later command would meet the same one. So whatever outlives a call is
frozen, which hides it from Python's collector, and the whole heap is walked only when it has grown.
"""

import gc
import logging
from collections.abc import Callable
from sys import getallocatedblocks

# `coracle build` has `getallocatedblocks` count the heap in units of this size.
BLOCK_BYTES = 16
# The heap is walked when it has grown by an eighth, or by several where walks have failed, and at least by so many blocks.
EIGHTHS = 8
MIN_GROWTH = (2 << 20) // BLOCK_BYTES
# The default `command_fuel` pays for a walk through so many objects. A heap with more is walked only when it has doubled,
# which it cannot do within the default `memory_bytes`.
MAX_OBJECTS = 2_600_000
# A call has the fuel of its commands, and of at most so many.
PAID_COMMANDS = 4
# A walk is given up after so many tries, each of which may take up to so many entries of the log.
MAX_TRIES = 3
MAX_ENTRIES = 64
NO_FUEL = "garbage with cycles may be piling up: if commands have just run out of fuel, raise the limit `command_fuel`"


def counts_the_heap() -> bool:
    """True if the build has mended the interpreter, which it does only for the releases that it knows."""
    before, sample = getallocatedblocks(), bytes(256 * BLOCK_BYTES)
    return getallocatedblocks() - before >= len(sample) // BLOCK_BYTES


class Collector:
    def __init__(self, index: Callable[[], int], blocks: Callable[[], int] = getallocatedblocks) -> None:
        self.index, self.blocks = index, blocks
        # The smallest heap since the last walk, and by how many eighths it may grow.
        self.least = 0
        self.growth = 1
        # The heap that the last walk has left.
        self.walked = 0
        # The entry behind which the walk is tried, and in how many entries.
        self.planned: int | None = None
        self.entries = 1
        self.tries = 0
        self.failures = 0

    def collect(self, walks_frozen: bool = True) -> None:
        """Walks the whole heap, or only the objects that are not frozen yet."""
        if walks_frozen:
            gc.unfreeze()
        gc.collect()
        gc.freeze()
        self.least = self.walked = self.blocks()
        self.growth = 1
        self.planned, self.tries, self.failures = None, 0, 0

    def after_commands(self, count: int) -> None:
        """Costs in proportion to what the call has made, unless a walk is due."""
        gc.collect(0)
        gc.freeze()
        used = self.blocks()
        if self.planned is not None:
            self.attempt(self.planned, used, MAX_OBJECTS * min(count, PAID_COMMANDS))
        elif used < self.least:
            self.least = used
        elif used - self.least > max(self.least * self.growth // EIGHTHS, MIN_GROWTH):
            self.planned = self.index()

    def attempt(self, planned: int, used: int, objects: int) -> None:
        """A call that runs out of fuel leaves no trace but a gap in the indexes. So the walk is tried only right behind its plan."""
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
