"""The timers of a machine, in the order in which a node fires them."""

from collections.abc import Callable
from typing import Any, NamedTuple

from ..signatures import Method
from ..text import FLOATS, parse
from .timer_keys import equal_timers

SECOND = 10**9
# A chain of this many immediately due timers is delayed by a second, because simulated time does not pass by itself.
MAX_CHAINED = 100


class Timer(NamedTuple):
    method: str
    # The arguments as plain JSON values.
    arguments: dict[str, Any]
    # The scheduled time, in seconds since the Unix epoch.
    due: float
    # A dormant timer waits for an upgrade, because its method has trapped or has refused an answer.
    dormant: bool = False


class Pending(NamedTuple):
    # The firing time: the due time, or the time at which the timer was set if that is later.
    ready: int
    due: int
    number: int
    command: bytes
    # The length of the chain of immediately due timers that led to this timer.
    chained: int = 0
    dormant: bool = False
    # The link whose full queue has made the timer dormant.
    blocked_by: str | None = None

    @classmethod
    def at_once(cls, now: int) -> "Pending":
        return cls(now, now, 0, b"")


def method_of(command: bytes) -> str:
    return command.partition(b" ")[0].decode()


class Timers:
    def __init__(self) -> None:
        self.all: list[Pending] = []
        self.count = 0

    def add(self, command: bytes, due: int, now: int, by: Pending | None) -> None:
        chained = by.chained + 1 if by and due <= now else 0
        ready = now + SECOND if chained == MAX_CHAINED else max(due, now)
        self.count += 1
        # A due time of 0 is reserved for calls that do not come from a timer.
        self.all.append(Pending(ready, max(due, 1), self.count, command, chained % MAX_CHAINED))

    def commands(self) -> list[bytes]:
        return [each.command for each in self.all]

    def equal_to(self, command: bytes, method: Method | None) -> list[Pending]:
        """Returns the timers that make this call, even if their arguments are written differently."""
        equal = {command, *(equal_timers(method, command, self.commands()) if method else [])}
        return [each for each in self.all if each.command in equal]

    def cancel_equal(self, command: bytes, method: Method | None) -> None:
        equal = {*self.equal_to(command, method)}
        self.all = [each for each in self.all if each not in equal]

    def cancel_method(self, name: str) -> None:
        self.all = [each for each in self.all if method_of(each.command) != name]

    def has_pending(self, matches: Callable[[bytes], bool]) -> bool:
        return any(not each.dormant and matches(each.command) for each in self.all)

    def pop(self, until: int) -> Pending | None:
        """Removes and returns the next timer, if it fires no later than `until`."""
        first = min((each for each in self.all if not each.dormant), default=None)
        if first is None or first.ready > until:
            return None
        self.all.remove(first)
        return first

    def keep_dormant(self, timer: Pending, blocked_by: str | None = None) -> None:
        # An answer was never set as a timer, so it gets its place in the order here.
        self.count += 1
        number = timer.number or self.count
        self.all.append(timer._replace(dormant=True, number=number, blocked_by=blocked_by))

    def unblock(self, link: str) -> None:
        self.all = [each._replace(dormant=False) if each.blocked_by == link else each for each in self.all]

    def revive(self) -> None:
        """Makes the dormant timers due again."""
        self.all = [each._replace(dormant=False) for each in self.all]

    def listed(self) -> list[Timer]:
        calls = [(each.command.decode().partition(" "), each) for each in sorted(self.all)]
        return [
            Timer(name, parse(json or "{}", FLOATS), each.due / SECOND, each.dormant) for (name, _, json), each in calls
        ]
