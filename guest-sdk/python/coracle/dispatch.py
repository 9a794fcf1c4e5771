"""Implements the host contract for a machine with methods (docs/reference/contract.md)."""

from collections.abc import Callable
from functools import partial
from reprlib import repr as short
from typing import TYPE_CHECKING, Any, NoReturn

from . import host
from .host import running
from .messages import result_json
from .methods import HEAD, LENGTH, Wait
from .plugin import Plugin, Refused, refusal_for_host, refusing, text_of
from .schema import CONVERT, schema_of
from .signatures import COMMAND, QUERY, TIMER, BadCall, Method, Methods, topic_of

if TYPE_CHECKING:
    from .storage.database import Database

OK, REFUSED, NOT_YET, BAD_CALL = range(4)
# This status flag makes the host undo the command's memory changes. The response frame ends with that command.
UNDO = 128
# A query has no status code, so these error prefixes take its place.
QUERY_WAITS, BAD_QUERY = "\x02not yet: ", "\x03bad call: "


class Dispatcher(Plugin):
    """Calls the method that a command or a query names."""

    def __init__(self, cls: Any, methods: Methods, database: "Database | None" = None) -> None:
        def of_kind(*kinds: str) -> dict[bytes, Method]:
            return {each.name.encode(): each for each in methods.all if each.kind in kinds and not each.faults}

        self.cls, self.database = cls, database
        self.schema = schema_of(methods, database.declaration() if database else None)
        self.commands, self.queries, self.timers = of_kind(COMMAND), of_kind(QUERY), of_kind(COMMAND, TIMER)
        self.on_query = self.answer
        running.targets = {each.function: each for each in methods.all if each.kind != QUERY}
        running.position = 0

    def made(self, make: Callable[[], Any]) -> Any:
        return self.database.open(make) if self.database else make()

    def describe(self) -> Any:
        host.methods.declare(self.schema)
        return super().describe()

    @refusing()
    def apply(self, frame: bytes) -> bytes:
        effects: list[bytes] = []
        running.effects, running.due = effects, host.methods.due()
        try:
            return self.outcomes(frame, effects)
        finally:
            running.effects, running.due, running.position = None, 0, 0

    def outcomes(self, frame: bytes, effects: list[bytes]) -> bytes:
        state, methods = self.state, self.timers if running.due else self.commands
        end, count, parts = 4, 0, [b""]
        database = self.database
        while end < len(frame):
            start = end + 4
            end = start + int.from_bytes(frame[end:start], "little")
            name, _, data = frame[start:end].partition(b" ")
            running.position = count
            count += 1
            if database and name == CONVERT and running.due:
                parts += conversion_outcome(database, data)
                continue
            try:
                method = methods.get(name)
                if method is None:
                    raise BadCall(unknown(name, methods, "method for timers" if running.due else COMMAND))
                if database:
                    answer = self.run_command(database, method, data)
                else:
                    answer = self.answer_of(method, state, data)
            except BadCall as wrong:
                status, answer = BAD_CALL, text_of(wrong)
            except Refused as refusal:
                status, answer = REFUSED, text_of(refusal)
            except Wait as wait:
                status, answer = NOT_YET, topic_of(wait.topic)
            else:
                parts += HEAD(OK, len(answer)), answer, LENGTH(len(effects)), *effects
                effects.clear()
                continue
            effects.clear()
            if status != BAD_CALL:
                parts += HEAD(status + UNDO, len(answer)), answer
                break
            parts += HEAD(status, len(answer)), answer
        else:
            if self.collector:
                self.collector.after_commands()
        parts[0] = LENGTH(count)
        return b"".join(parts)

    def run_command(self, database: "Database", method: Method, data: bytes) -> bytes:
        return database.run(lambda: self.answer_of(method, self.state, data), may_write=True)

    def query(self, request: bytes) -> bytes:
        # Decorating this method with `refusing` would add a slow variadic call to every query.
        try:
            return self.answer(self.state, request)
        except Refused as refusal:
            # Raising the refusal again from another function would create a reference cycle that keeps its text.
            raise refusal_for_host(refusal) from None
        except Exception as bug:  # noqa: BLE001
            report_bug(bug)

    def answer(self, state: Any, request: bytes) -> bytes:
        name, _, data = request.partition(b" ")
        method = self.queries.get(name)
        try:
            if method is None:
                raise BadCall(unknown(name, self.queries, QUERY))
            if (database := self.database) is None:
                return self.answer_of(method, state, data)
            if not database.can_read_pages:
                return database.query(partial(self.answer_of, method, state, data))
            database.begin_query()
            try:
                return self.answer_of(method, state, data)
            finally:
                database.end_query()
        except BadCall as wrong:
            raise Refused(BAD_QUERY + text_of(wrong).decode()) from None
        except Wait as wait:
            raise Refused(QUERY_WAITS + topic_of(wait.topic).decode()) from None

    def answer_of(self, method: Method, state: Any, data: bytes) -> bytes:
        """Calls a method, and encodes its result before tables are written, so that the result refers to no row."""
        running.arguments = data
        if (arguments := method.read_arguments(data)) is None:
            arguments = method.arguments(data)
        result = method.function(state, **arguments)
        if text := method.write_result(result):
            return text.encode() if text.isascii() else text.encode("utf-8", "backslashreplace")
        return b"null" if result is None or method.kind == TIMER else result_json(result)


@refusing()
def report_bug(bug: Exception) -> NoReturn:
    raise bug


def conversion_outcome(database: "Database", request: bytes) -> list[bytes]:
    try:
        answer = database.convert(request)
    except Refused as refusal:
        reason = text_of(refusal)
        return [HEAD(REFUSED, len(reason)), reason]
    return [HEAD(OK, len(answer)), answer, LENGTH(0)]


def unknown(name: bytes, methods: dict[bytes, Method], kind: str) -> str:
    known = b", ".join(methods).decode() or "none"
    return f"there is no {kind} {short(name.decode(errors='replace'))}; the machine has {known}"
