"""Unit tests without WebAssembly: a `Harness` runs a machine in Python itself, as a node would.

    from coracle.testing import Harness

    queue = Harness(Queue)
    queue.push("paint")
    queue.take(seconds=10)
    queue.advance(10)
    assert queue.stats().ready == 1
"""

from .harness import BadCall, Event, Harness, Trap, upgraded
from .timers import Timer

__all__ = ["BadCall", "Event", "Harness", "Timer", "Trap", "upgraded"]
