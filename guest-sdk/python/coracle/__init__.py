"""Replicated state machines in Python: a class with a state, `apply` and `query`.

    from coracle import Refused, machine

    @machine
    class Counter:
        total: int = 0

        def apply(self, add: int) -> int:
            if self.total + add < 0:
                raise Refused("the total cannot be negative")
            self.total += add
            return self.total

        def query(self) -> int:
            return self.total

`apply` carries out a command and may change the state; `query` only looks at it. The type of the parameter says what a
command is: `bytes`, as they come; `str`, any text; or what JSON can hold, such as numbers, lists and dataclasses. Answers
leave in the same way.

The fields of the class are the state. Snapshots hold nothing else: what is in other variables gets lost. What is
saved comes back equal, and no `__init__` runs again for it. `register` adds a class of somebody else's to the types that work.

`Refused` refuses a command. Any other exception is taken for a bug, and its traceback goes to the log of the node. In
both cases, what the command has changed is undone.

In place of `apply` and `query` a machine may have named methods, marked `@command` and `@query`. Those can `emit` events,
set timers with `after` and `at`, `cancel` them, and have a client `Wait` for an event. A field of such a machine may be a
`Table`, whose rows are on disk. With `send` a method calls another machine or a hook, and a timer takes the `Answer`.

`time`, `random`, `print` and `logging` work as ever, and show the same on all replicas. What Python has no word for is here:
`index`, `config` and `caller`. The project's files exist only during the build, so import your own modules at the top.
"""

from typing import TYPE_CHECKING

from .answers import Answer
from .classes import register
from .definition import machine
from .forms import from_json
from .host import caller, config, index
from .methods import Wait, after, at, cancel, command, due, emit, query, timer
from .plugin import Refused
from .records import allow_unknown_fields
from .sends import send
from .tables import Selection, Table, table

__all__ = [
    "Refused",
    "Selection",
    "Table",
    "Wait",
    "after",
    "allow_unknown_fields",
    "at",
    "caller",
    "cancel",
    "command",
    "config",
    "due",
    "emit",
    "from_json",
    "index",
    "machine",
    "query",
    "register",
    "table",
    "timer",
]

# `import *` leaves these out, since it would replace the same names in an older program.
if TYPE_CHECKING:
    __all__ += ["Answer", "send"]
