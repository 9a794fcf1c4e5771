"""Unit tests without WebAssembly: a `Harness` runs a machine in Python itself, as a node would.

    from coracle.testing import Harness

    queue = Harness(Queue)
    queue.push("paint")
    queue.take(seconds=10)
    queue.advance(10)
    assert queue.stats().ready == 1
"""

from typing import TYPE_CHECKING

from .harness import BadCall, Event, Harness, Trap, upgraded
from .network import Network, answer, respond, sent, set_queue_full
from .outbox import Message
from .timers import Timer

__all__ = ["BadCall", "Event", "Harness", "Timer", "Trap", "upgraded"]

# `import *` leaves these out, since it would replace the same names in an older program.
if TYPE_CHECKING:
    __all__ += ["Message", "Network", "answer", "respond", "sent", "set_queue_full"]
