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
# A full collection runs when the heap has grown by an eighth, and by at least `MIN_GROWTH` blocks.
EIGHTHS = 8
MIN_GROWTH = (2 << 20) // BLOCK_BYTES
# The default `command_fuel` suffices to traverse this many objects. A larger heap is collected only after it doubles,
# which is impossible within the default `memory_bytes`.
MAX_OBJECTS = 2_600_000
# A call receives fuel for each of its commands, up to this number of commands.
PAID_COMMANDS = 4
# After this many entries have passed over a planned collection, the share of entries that attempt it starts to fall.
PATIENCE = 6
# If the fuel suffices, the probability that this many entries pass over a collection is below one in a million.
HOPELESS_PASSES = 256
NO_FUEL = "cyclic garbage may be accumulating: if commands have just run out of fuel, raise the limit `command_fuel`"


def lot_of(index: int) -> float:
    """Maps a log index to a number from 0 to 1. No regular pattern of indexes avoids a range."""
    for factor in 0x21F0AAAD, 0x735A2D97:
        index = (index ^ index >> 15) * factor & 0xFFFFFFFF
    return (index ^ index >> 15) / (1 << 32)


class Collector:
    def __init__(self, index: Callable[[], int], blocks: Callable[[], int] = getallocatedblocks) -> None:
        self.index, self.blocks = index, blocks
        # The smallest heap size since the last full collection.
        self.least = 0
        # The heap size after the last full collection.
        self.walked = 0
        # The log index of the last call, while a full collection is planned.
        self.planned: int | None = None
        # The entries that have succeeded without attempting that collection.
        self.passes = 0

    def collect(self, walks_frozen: bool = True) -> None:
        """Collects the whole heap, or only the objects that are not frozen yet."""
        if walks_frozen:
            gc.unfreeze()
        gc.collect()
        gc.freeze()
        self.least = self.walked = self.blocks()
        self.planned, self.passes = None, 0

    def after_commands(self, count: int) -> None:
        """Collects the objects that the call has allocated, and schedules or runs a full collection if one is due."""
        gc.collect(0)
        gc.freeze()
        used = self.blocks()
        if self.planned is not None:
            self.attempt(self.planned, used, MAX_OBJECTS * min(count, PAID_COMMANDS))
        elif used < self.least:
            self.least = used
        elif used - self.least > max(self.least // EIGHTHS, MIN_GROWTH):
            self.planned = self.index()

    def attempt(self, planned: int, used: int, objects: int) -> None:
        """Runs a planned collection in some entries, and lets the others succeed.

        A call that runs out of fuel leaves no trace, and a gap in the log indexes proves nothing, because refusals and
        messages leave gaps too. With a falling share of attempts, the number of failures grows only logarithmically.
        """
        index = self.index()
        if index == planned:
            return
        is_next = self.passes == 0 and index == planned + 1
        if is_next or lot_of(index) < PATIENCE / max(self.passes, PATIENCE) / 2:
            if used >= 2 * self.walked or gc.get_freeze_count() <= objects:
                return self.collect()
            self.least, self.planned, self.passes = used, None, 0
            return
        self.planned, self.passes = index, self.passes + 1
        if self.passes == HOPELESS_PASSES:
            logging.getLogger(__package__).warning(NO_FUEL)
