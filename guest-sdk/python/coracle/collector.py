"""Schedules the collection of cyclic garbage.

By default, Python occasionally traverses the whole heap during a command. If that command runs out of fuel, it is
undone along with the collector's counters, so every later command would fail in the same way. Objects that outlive a
call are therefore frozen, which hides them from Python's collector. A full collection runs only after heap growth,
on fuel that the host lends for this purpose.
"""

import gc
from collections.abc import Callable
from sys import getallocatedblocks
from typing import Protocol

# `coracle build` patches `getallocatedblocks` to measure the heap in units of this size.
BLOCK_BYTES = 16
# A full collection runs when the heap has grown by an eighth, and by at least `MIN_GROWTH` blocks.
EIGHTHS = 8
MIN_GROWTH = (2 << 20) // BLOCK_BYTES


class Lender(Protocol):
    def begin_collection(self) -> None: ...

    def end_collection(self) -> None: ...


class Collector:
    def __init__(self, host: Lender, blocks: Callable[[], int] = getallocatedblocks) -> None:
        self.host, self.blocks = host, blocks
        # The smallest heap size since the last full collection.
        self.least = 0

    def collect(self, walks_frozen: bool = True) -> None:
        """Collects the whole heap, or only the objects that are not frozen yet."""
        self.host.begin_collection()
        if walks_frozen:
            gc.unfreeze()
        gc.collect()
        gc.freeze()
        self.least = self.blocks()
        self.host.end_collection()

    def after_commands(self) -> None:
        """Collects the objects that the call has allocated, and the whole heap if that has grown enough."""
        gc.collect(0)
        gc.freeze()
        used = self.blocks()
        if used < self.least:
            self.least = used
        elif used - self.least > max(self.least // EIGHTHS, MIN_GROWTH):
            self.collect()
