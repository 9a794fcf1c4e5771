"""The public API for machines with methods: decorators, events, timers and waiting."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from math import isnan
from struct import Struct
from typing import Any, ParamSpec, TypeVar, overload

from . import host
from .host import running
from .messages import to_json
from .signatures import COMMAND, MARK, QUERY, TIMER, Mark, Method, topic_of
from .times import EPOCH, MICROSECOND

F = TypeVar("F", bound=Callable[..., Any])
P = ParamSpec("P")

EMIT, CANCEL, ADD = 0, 2, 4
HEAD = Struct("<BI").pack
TIMED_HEAD = Struct("<BQI").pack
LENGTH = Struct("<I").pack
# The latest time that the host can represent, in nanoseconds and in seconds (rounded up).
LAST = 2**64 - 1
LAST_SECONDS = LAST // 10**9 + 1


class Wait(Exception):
    """Answers "not yet". The call has no effect, and a waiting client retries after an event on `topic`."""

    def __init__(self, topic: str) -> None:
        super().__init__(topic)
        self.topic = topic


@overload
def command(method: F, /) -> F: ...
@overload
def command() -> Callable[[F], F]: ...
def command(method: Any = None, /, **options: object) -> Any:
    """Marks a method that clients and timers can call, and that may change the state."""
    if options:
        raise TypeError(
            f"`@command` has no option `{min(options)}`, and every refusal is undone: delete the option, or run "
            "`coracle sdk update`"
        )
    mark = partial(marked, Mark(COMMAND))
    return mark if method is None else mark(method)


def query(method: F, /) -> F:
    """Marks a read-only method that clients can call."""
    return marked(Mark(QUERY), method)


def timer(method: F, /) -> F:
    """Marks a method that only timers call."""
    return marked(Mark(TIMER), method)


def marked(mark: Mark, method: F) -> F:
    if not callable(method) or hasattr(method, MARK):
        raise TypeError(
            f"`@{mark.kind}` cannot mark {method!r}: write one of `@command`, `@query` and `@timer` above a method"
        )
    setattr(method, MARK, mark)
    return method


def emit(topic: str, data: Any = None) -> None:
    """Publishes an event to the clients that watch or wait for the topic, if the command succeeds."""
    name, json = topic_of(topic), to_json(data)
    if running.effects is None:
        return outside_of_commands("emit")
    if running.check_event:
        running.check_event(topic, data)
    running.effects.append(HEAD(EMIT, len(name)) + name + LENGTH(len(json)) + json)


def after(delay: float | timedelta, method: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> None:
    """Adds a timer that calls a method after `delay` seconds, even if an equal timer is pending.

    To reschedule a timer, `cancel` it first.
    """
    if isinstance(delay, datetime):
        raise TypeError("`after` takes seconds or a timedelta, not a datetime: use `at`")
    if running.effects is None:
        return outside_of_commands("after")
    time = host.environment.time() + nanoseconds(delay)
    running.effects += timer_effects(time, method, args, kwargs)


def at(time: float | datetime, method: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> None:
    """Adds a timer as `after` does, but for an absolute time: a `datetime`, or seconds since the Unix epoch."""
    if isinstance(time, timedelta):
        raise TypeError("`at` takes a datetime or seconds since the Unix epoch, not a timedelta: use `after`")
    if running.effects is None:
        return outside_of_commands("at")
    since = time.astimezone(UTC) - EPOCH if isinstance(time, datetime) else time
    if isinstance(time, (int, float)):
        check_unit(time)
    running.effects += timer_effects(nanoseconds(since), method, args, kwargs)


def cancel(method: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> None:
    """Removes all timers that were set with this method and these arguments."""
    if running.effects is None:
        return outside_of_commands("cancel")
    running.effects += timer_effects(None, method, args, kwargs)


def due() -> float | None:
    """Returns the scheduled time of the running timer in seconds since the Unix epoch, or None outside a timer."""
    return running.due / 10**9 if running.due else None


def outside_of_commands(name: str) -> None:
    """Rejects an effect outside a command. If a unit test calls the method directly, the effect is ignored."""
    if host.environment is not None:
        raise RuntimeError(
            f"`{name}` works only in a `@command` or a timer: not in a query, in `apply`, or during initialisation"
        )


def nanoseconds(length: float | timedelta) -> int:
    """Converts a duration to nanoseconds. Values out of range are clamped, because they may come from a client."""
    if isinstance(length, timedelta):
        return max(length // MICROSECOND * 1000, 0)
    if isinstance(length, int):
        return max(length * 10**9, 0)
    if isnan(length):
        raise ValueError("the time of a timer is NaN: expected a number of seconds")
    # Round to microseconds, which is the precision of a float that holds a current Unix time.
    return round(min(max(length, 0), LAST_SECONDS) * 10**6) * 1000


def setting(time: int, call: bytes) -> bytes:
    return TIMED_HEAD(ADD, min(time, LAST), len(call)) + call


def check_unit(time: float) -> None:
    """Rejects a number that is a recent or coming time if read in a smaller unit. Its timer would never fire."""
    now = host.environment.time()
    for unit, length in ("milliseconds", 10**6), ("microseconds", 10**3), ("nanoseconds", 1):
        if time > LAST_SECONDS and now // 2 < time * length < now * 4:
            raise ValueError(f"`at` takes seconds or a datetime, but {time} looks like {unit}")


def timer_effects(time: int | None, method: object, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[bytes]:
    """Returns the effects that set a timer, or that cancel the timer if `time` is None."""
    found: Method | None = running.targets.get(getattr(method, "__func__", None))
    if found is None:
        name = getattr(method, "__qualname__", method)
        raise TypeError(
            f"a timer cannot call {name!r}: pass a method of the machine that is not a query, such as `self.expire`"
        )
    if not kwargs and (call := found.plain_timer(args)):
        return [HEAD(CANCEL, len(call)) + call if time is None else setting(time, call)]
    running.writing = "timer"
    try:
        names = found.timer_names(found.bind(args, kwargs), to_cancel=time is None)
    finally:
        running.writing = ""
    return [HEAD(CANCEL, len(name)) + name for name in names] if time is None else [setting(time, names[0])]
