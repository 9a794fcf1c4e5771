"""The test harness, which calls a machine as a node does."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import copy, deepcopy
from datetime import UTC, datetime, timedelta
from functools import partial
from io import BytesIO
from threading import RLock
from types import SimpleNamespace
from typing import Any, Generic, NamedTuple, TypeVar

from .. import host, layouts, names
from ..base import Form
from ..catalog import catalog
from ..definition import Definition, definitions
from ..dispatch import unknown
from ..faults import Faults
from ..forms import export
from ..host import running
from ..messages import result_json, to_json
from ..methods import ADD, CANCEL, EMIT, LAST, Wait, nanoseconds
from ..plugin import Refused, handler
from ..sends import SEND
from ..signatures import COMMAND, QUERY, TIMER, BadCall, Method, topic_of
from ..state import load, parse_state
from ..text import FLOATS, parse
from ..times import EPOCH
from ..typecheck import check_output, covers
from .clock import Clock
from .outbox import Outbox, QueueFull, is_answer
from .store import MemoryStore
from .tables import prepare_tables
from .timers import SECOND, Pending, Timer, Timers, method_of
from .undo import checkpoint
from .versions import successors

__all__ = ["BadCall", "Event", "Harness", "Trap", "upgraded"]

M = TypeVar("M")
T = TypeVar("T")

# The initial time in seconds since the Unix epoch, which `coracle test` also uses.
BEGIN = 1_700_000_000
# The timer commands that a single-node cluster sets when a machine starts, by method name.
START_CALLS = {
    "on_start": b"on_start",
    "on_members": b'on_members {"index":0,"learners":[],"voters":[1],"witnesses":[]}',
}
# Tests for release 0.3.0 fire this timer to build new indexes, which `upgraded` now does.
FILL = "coracle_fill_indexes"

# The SDK and the clock serve one call at a time.
turn = RLock()


class Trap(Exception):
    """The machine raised an unexpected exception, which is available as `__cause__`. The call was undone."""


class Event(NamedTuple):
    topic: str
    # The data has the type that `@machine(events=...)` declares for the topic, or else is plain JSON.
    data: Any


class Harness(Generic[M]):
    """Runs a new machine with simulated settings, time, timers and events. Calls `on_start` and `on_members` first.

    The machine's methods are attributes of the harness: `queue.push("paint")`. Arguments and results pass through JSON.
    A call can raise `Refused`, `Wait`, `BadCall` or `Trap`. Time passes, and timers fire, only in `advance`.
    """

    def __init__(
        self, machine: type[M], *, config: Mapping[str, str] | None = None, now: float | datetime = BEGIN
    ) -> None:
        self._load(machine, MemoryStore())
        self._config = {key.encode(): value.encode() for key, value in (config or {}).items()}
        self._time = nanoseconds(now.astimezone(UTC) - EPOCH if isinstance(now, datetime) else now)
        if not 0 < self._time <= LAST:
            raise ValueError(f"a machine cannot begin at {now!r}: expected a datetime or a Unix time after 1970")
        self._index = 0
        # The time of the last call, if that was a command.
        self._batch_time: int | None = None
        self._timers = Timers()
        self._outbox = Outbox()
        self._successors: dict[type, type] = {}
        self._events: list[Event] = []
        # The first bug in a timer that `advance` has not raised yet.
        self._trap: Trap | None = None
        #: The name of the access token that `caller()` returns during calls.
        self.caller: str | None = "test"
        with self._hosted(None):
            #: The machine instance, for inspection.
            self.state: M = self._create_state(machine)
        for name, command in START_CALLS.items():
            if name in self._methods:
                self._run_timer(Pending.at_once(self._time)._replace(command=command))

    def _load(self, machine: type, store: MemoryStore) -> None:
        self._definition = examined(machine)
        methods = self._definition.methods
        self._methods = {each.name: each for each in methods.all if not each.faults} if methods else {}
        self._topics = methods.events if methods else {}
        self._clock = Clock()
        self._store = store
        self._database = self._definition.database(store)

    def _create_state(self, make: Callable[[], Any]) -> Any:
        if self._database:
            prepare_tables(self._database, self._store)
            return self._database.open(make)
        for name, contents in self._store.contents.items():
            if contents.rows and not name.startswith(b"."):
                raise Refused(
                    f"the table {name.decode().partition('.')[0]} has rows: "
                    "declare it, or name it in `dropped_tables`, which deletes its rows"
                )
        self._store.contents.clear()
        return make()

    def _restart(self) -> None:
        """Runs the lifecycle methods after an upgrade. As on a node, due and dormant timers fire first."""
        self._timers.revive()
        for name, command in START_CALLS.items():
            if name in self._methods:
                self._cancel_timers(command)
                self._timers.add(command, self._time, self._time, None)
            else:
                self._timers.cancel_method(name)
        self._fire_through(lambda command: command in START_CALLS.values())

    def _check_upgrade(self) -> None:
        """Refuses a machine that a node would refuse because of the timers or messages."""
        machine, messages = self._definition.cls.__name__, self._outbox.listed()
        answers = [*filter(is_answer, self._timers.commands())]
        for name in map(method_of, answers + [each.callback for each in messages if each.callback]):
            if name not in self._methods or self._methods[name].kind != TIMER:
                raise Refused(f"an answer is pending for {name}: keep that `@timer` in {machine}")
        if self._methods:
            return
        if messages:
            raise Refused(f"{machine} has no methods, but the link {messages[0].link} has messages: deliver them first")
        for name in map(method_of, self._timers.commands()):
            if name not in START_CALLS:
                raise Refused(f"{machine} has no methods, but the timer {name} is set: cancel the timer first")

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if "state" not in vars(self):
            raise AttributeError(name)
        if name == FILL:
            return partial(self.fire, name)
        methods = self._definition.methods
        kinds = {each.name: each.kind for each in methods.declared} if methods else {"apply": COMMAND, "query": QUERY}
        if name not in kinds:
            raise AttributeError(
                f"the machine has no method {name!r}; it has {', '.join(kinds)}. Its fields are in `state`"
            )
        return partial(self.fire if kinds[name] == TIMER else self.call, name)

    def call(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a command or query as a client does. The result has the type that the method declares."""
        if not self._definition.methods:
            return self._call_untyped(method, *args, **kwargs)
        found = self._find(method, "command or query", COMMAND, QUERY)
        return self._run(found, arguments_of(found, args, kwargs), None)

    def fire(self, method: str, /, *args: Any, **kwargs: Any) -> None:
        """Calls a method as if its timer were due now. Pending timers are not removed."""
        if method == FILL and self._database:
            return
        found = self._find(method, "method for timers", COMMAND, TIMER)
        self._run(found, arguments_of(found, args, kwargs), Pending.at_once(self._time))

    def advance(self, delay: float | timedelta) -> None:
        """Advances time by `delay` seconds, firing each timer when it is due. Raises the first `Trap` at the end."""
        if not (delay.total_seconds() if isinstance(delay, timedelta) else delay) >= 0:
            raise ValueError(f"time cannot advance by {delay!r}: expected 0 or more seconds")
        end = min(self._time + nanoseconds(delay), LAST)
        while timer := self._timers.pop(end):
            self._time = max(self._time, timer.ready)
            self._fire_timer(timer)
        self._time = end
        trap, self._trap = self._trap, None
        if trap:
            raise trap

    def take_events(self) -> list[Event]:
        """Returns the events that were emitted since the previous call of this method, in order."""
        events, self._events = self._events, []
        return events

    @property
    def timers(self) -> list[Timer]:
        """The pending timers, in firing order."""
        return self._timers.listed()

    @property
    def now(self) -> float:
        """The machine's time, in seconds since the Unix epoch."""
        return self._time / SECOND

    def _find(self, name: str, what: str, *kinds: str) -> Method:
        reached = {each.name.encode(): each for each in self._methods.values() if each.kind in kinds}
        if name.encode() not in reached:
            raise BadCall(unknown(name.encode(), reached, what))
        return reached[name.encode()]

    def _fire_through(self, matches: Callable[[bytes], bool]) -> None:
        """Fires the due timers in order, up to the last whose command matches."""
        while self._timers.has_pending(matches) and (timer := self._timers.pop(self._time)):
            self._fire_timer(timer)

    def _fire_timer(self, timer: Pending) -> None:
        try:
            with suppress(Refused, Wait):
                self._run_timer(timer)
        except Trap as trap:
            self._trap = self._trap or trap
        except BadCall as wrong:
            # An upgrade has dropped the method, or changed its parameters.
            if not self._trap:
                self._trap = Trap(f"the timer {method_of(timer.command)} does not fit the machine: {wrong}")
                self._trap.__cause__ = wrong

    def _run_timer(self, timer: Pending) -> None:
        name, _, arguments = timer.command.partition(b" ")
        try:
            self._run(self._find(name.decode(), "method for timers", COMMAND, TIMER), arguments, timer)
        except QueueFull as full:
            self._timers.keep_dormant(timer, full.link)
            raise
        except (Refused, Wait, BadCall, Trap) as error:
            if isinstance(error, (BadCall, Trap)) or is_answer(timer.command):
                self._timers.keep_dormant(timer)
            raise

    def _run(self, method: Method, arguments: bytes, timer: Pending | None) -> Any:
        return typed(method.result, self._apply(method, arguments, timer, None if timer else self.caller))

    def _apply(self, method: Method, arguments: bytes, timer: Pending | None, caller: str | None) -> bytes:
        effects: list[bytes] = []

        def call() -> bytes:
            running.effects, running.due = None if method.kind == QUERY else effects, timer.due if timer else 0
            try:
                result = method.function(self.state, **method.arguments(arguments))
            except Wait as wait:
                topic_of(wait.topic)
                raise
            self._outbox.check_space(effects)
            if method.kind == TIMER:
                return b"null"
            check_output(method.result, result, "result")
            return result_json(result)

        result = self._attempt(method.name, call, caller, is_query=method.kind == QUERY, is_timer=timer is not None)
        # A node repeats these methods after every upgrade, so they add no timer if an equal timer already exists.
        existing = {*self._timers.all} if method.name in START_CALLS else set()
        for effect in effects:
            if not existing or effect[0] != ADD or existing.isdisjoint(self._equal_timers(effect[13:])):
                self._apply_effect(effect, timer)
        return result

    def _call_untyped(self, name: str, command: Any = "") -> Any:
        if name not in ("apply", "query"):
            raise BadCall(f"there is no method {name!r}; the machine has apply, query")
        function = getattr(self._definition.cls, name)
        data = (
            command
            if isinstance(command, bytes)
            else command.encode()
            if isinstance(command, str)
            else to_json(command)
        )
        is_raw = False

        def answer(*given: Any) -> bytes:
            nonlocal is_raw
            result = function(*given)
            is_raw = type(result) is bytes
            return result if type(result) is bytes else to_json(result)

        call = partial(handler(answer, self._definition.messages[name == "query"]), self.state, data)
        result = self._attempt(name, call, self.caller, is_query=name == "query", is_timer=False)
        if is_raw:
            return result
        form: Form = catalog.any
        with suppress(Faults):
            form = catalog.of_type(layouts.annotations_of(function).get("return", Any), function)
        return typed(form, result)

    def _attempt(self, name: str, call: Callable[[], T], caller: str | None, *, is_query: bool, is_timer: bool) -> T:
        """Runs a call, and undoes the changes that a node would discard, including all changes by a query."""
        # Consecutive commands share an index, as in a batch, so that a test fails if a machine takes it for an id.
        self._index += not is_query and (is_timer or self._batch_time != self._time)
        self._batch_time = None if is_query or is_timer else self._time
        undo = checkpoint(self.state)
        self._store.begin(may_write=not is_query)
        is_kept = False
        try:
            with self._hosted(caller):
                result = self._database.run(call, may_write=not is_query) if self._database else call()
            is_kept = True
        except BadCall:
            raise
        except (Exception, SystemExit) as error:
            if isinstance(error, Refused) or isinstance(error, Wait) and self._methods:
                raise
            raise Trap(f"{name} has a bug: {error!r}") from error
        finally:
            if is_query or not is_kept:
                undo()
                self._store.undo()
        return result

    @contextmanager
    def _hosted(self, caller: str | None) -> Iterator[None]:
        name = None if caller is None else caller.encode()
        with turn, self._clock.stopped_at(self._time):
            before = host.environment, host.methods, names.successors, vars(running).copy()
            names.successors = self._successors
            host.environment = SimpleNamespace(
                time=lambda: self._time, index=lambda: self._index, config=self._config.get
            )
            host.methods = SimpleNamespace(client=lambda _: name)
            running.effects, running.due, running.position = None, 0, 0
            running.check_event = self._check_event
            running.targets = {each.function: each for each in self._methods.values() if each.kind != QUERY}
            try:
                yield
            finally:
                host.environment, host.methods, names.successors, usual = before
                vars(running).update(usual)

    def _check_event(self, topic: str, data: object) -> None:
        """As on a node, a declared topic covers the topics that a watch on it receives."""
        matching = [name for name in self._topics if covers(name, topic)]
        if matching:
            check_output(self._topics[max(matching, key=len)], data, f"event {topic}")

    def _event_type(self, topic: str) -> Form:
        prefix = max((each for each in self._topics if topic.startswith(each)), key=len, default="")
        return self._topics.get(prefix, catalog.any)

    def _apply_effect(self, effect: bytes, by: Pending | None) -> None:
        """Applies an effect in the format of docs/reference/contract.md."""
        if effect[0] == EMIT:
            end = 5 + int.from_bytes(effect[1:5], "little")
            topic = effect[5:end].decode()
            self._events.append(Event(topic, typed(self._event_type(topic), effect[end + 4 :])))
        elif effect[0] == SEND:
            self._outbox.add(effect)
        elif effect[0] == CANCEL:
            self._cancel_timers(effect[5:])
        else:
            self._timers.add(effect[13:], int.from_bytes(effect[1:9], "little"), self._time, by)

    def _equal_timers(self, command: bytes) -> list[Pending]:
        return self._timers.equal_to(command, self._methods.get(method_of(command)))

    def _cancel_timers(self, command: bytes) -> None:
        self._timers.cancel_equal(command, self._methods.get(method_of(command)))


def upgraded(harness: Harness[Any], machine: type[M]) -> Harness[M]:
    """Returns a new harness in which `machine` takes over the state, tables, timers and messages of `harness`.

    The original harness is unchanged. Pass the same machine to test a restore. All rows are converted, and new indexes
    are complete. Raises `Refused` if the upgrade is refused.

    Dormant timers and answers fire again: before `on_start` and `on_members` if the machine has either, and otherwise
    in `advance`. If any of these calls traps, the next `advance` raises the `Trap`.
    """
    new, file = copy(harness), BytesIO()
    new._load(machine, harness._store.copy())
    new._timers, new._outbox = deepcopy(harness._timers), deepcopy(harness._outbox)
    new._events, new._trap = [], None
    new._successors = successors(harness._definition.cls, machine, harness._successors)
    new._check_upgrade()
    try:
        with harness._hosted(None):
            export(harness.state, file)
        with new._hosted(None):
            new.state = new._create_state(partial(new._definition.cls.restore, BytesIO(file.getvalue())))
    except ValueError as wrong:
        raise Refused(str(wrong)) from wrong
    new._restart()
    return new


checked: set[type] = set()


def examined(machine: type) -> Definition:
    if not isinstance(machine, type) or machine not in definitions:
        raise TypeError(f"{machine!r} is not a machine: pass the class that has `@machine`, without calling it")
    if machine not in checked:
        # Validate again, because forward references can be resolved by now.
        if faults := definitions[machine].examine():
            raise Faults(faults)
        checked.add(machine)
    return definitions[machine]


def arguments_of(method: Method, positional: tuple[Any, ...], named: dict[str, Any]) -> bytes:
    if len(positional) > len(method.positional):
        raise BadCall(f"{method.name} takes {len(method.positional)} arguments by position, not {len(positional)}")
    given = dict(zip(method.positional, positional))
    for name in given.keys() & named.keys():
        raise BadCall(f"{method.name} gets the argument `{name}` twice")
    return to_json(given | named)


def typed(form: Form, json: bytes) -> Any:
    """Decodes a result as its declared type. Falls back to plain JSON, for example if private fields are missing."""
    text = json.decode()
    if form is not catalog.any:
        with suppress(ValueError):
            return load(form, parse_state(text), converts=True)
        with suppress(ValueError):
            return form.take(parse(text))
    return parse(text, FLOATS)
