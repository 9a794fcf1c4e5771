"""Commands, queries and waits as they go over the wire."""

import functools
import json
import re
import time
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Literal, NamedTuple, Protocol

from ._cluster import (
    FIRST_PAUSE,
    LONGEST_PAUSE,
    Cluster,
    Flow,
    Request,
    Response,
    duration,
    escaped,
    fsm_path,
)
from ._errors import BadCall, CoracleError, NotYet
from ._json import fields_of, from_json, to_json
from ._queries import Query

# Seconds for which one node is asked to wake a waiter.
WAIT_SLICE = 20.0
# A node takes no longer `Coracle-Wait`.
LONGEST_WAIT = 600.0
# Seconds after which a command is tried again although no node could wait for it. They double: each try is a write.
FIRST_BLIND_TRY = 0.25
LONGEST_BLIND_TRY = 4.0
MAX_KEY_LENGTH = 128


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


Consistency = Literal["linearizable", "leader", "lease", "stale"]
Arguments = Mapping[str, Any] | _Dataclass | None


class Result(NamedTuple):
    """What a method has returned, and the log index from which a watch can go on."""

    value: Any
    # The field's usual name matters more than `tuple.index`.
    index: int  # type: ignore[assignment]


@functools.lru_cache(maxsize=1024)
def _named(method: str) -> bytes:
    """How a command begins."""
    if not re.fullmatch(r"\w+", method, re.ASCII):
        raise BadCall(f"{method!r} is no name of a method", "bad-call")
    return method.encode() + b" "


def command(method: str, arguments: Any) -> bytes:
    named = _named(method)
    try:
        if type(arguments) is not dict:
            fields = fields_of(arguments)
            arguments = dict(arguments or {}) if fields is None else fields
        return named + to_json(arguments)
    except (TypeError, ValueError, RecursionError) as error:
        raise BadCall(f"the arguments of {method}: want JSON values by name: {error}", "bad-call") from None


def value(reply: bytes, index: int) -> Any:
    try:
        return from_json(reply)
    except ValueError:
        message = f"the call has succeeded, but {reply[:80]!r} is not JSON; use apply for an fsm without methods"
        raise CoracleError(message, "bad-reply", index) from None


def result(reply: bytes, index: int) -> Result:
    return Result(value(reply, index), index)


def query(
    cluster: Cluster,
    ask: Callable[[Query], Flow[tuple[bytes, int]]],
    fsm: str,
    method: str,
    arguments: Arguments,
    consistency: Consistency,
    min_index: int | None,
    wait: float,
) -> Flow[Result]:
    call, waiter = command(method, arguments), Waiter(cluster, fsm, wait)
    while True:
        try:
            reply, index = yield from ask(Query(fsm, call, consistency, min_index, cluster.deadline(waiter.until)))
        except NotYet as error:
            if not (yield from waiter.woken(error)):
                raise
        else:
            return result(reply, index)


def keyed(cluster: Cluster, fsm: str, command: bytes, key: str, wait: float) -> Flow[tuple[bytes, int]]:
    """A command under the caller's key. The node tries it again, since a "not yet" that it answers uses the key up."""
    if not (isinstance(key, str) and len(key) <= MAX_KEY_LENGTH and re.fullmatch(r"[!-~]+", key)):
        want = f"want a text of 1 to {MAX_KEY_LENGTH} visible ASCII characters"
        raise BadCall(f"{key!r:.200} is no idempotency key; {want}", "bad-call")
    path, until = fsm_path(fsm) + "/apply", time.monotonic() + max(0.0, wait)
    deadline = until + cluster.timeout

    def attempt() -> Request:
        headers = {"Content-Type": "application/octet-stream", "Idempotency-Key": key}
        if (rest := max(0.0, until - time.monotonic())) > 0:
            headers["Coracle-Wait"] = duration(min(rest, LONGEST_WAIT))
        request = cluster.request(path, command, deadline, headers, held=min(rest, WAIT_SLICE), fsm=fsm)
        # A node that has fallen silent is not waited for to the end, and to hang up leaves the key unused.
        request.is_cut = rest > WAIT_SLICE
        return request

    response = yield from cluster.repeat(attempt, deadline, True)
    return response.body, response.number("coracle-index")


class Waiter:
    """One call between its tries. Each try is a command of its own, so no node has one that it could send later."""

    def __init__(self, cluster: Cluster, fsm: str, wait: float) -> None:
        self._cluster = cluster
        self._fsm = fsm
        self.until = time.monotonic() + wait if wait > 0 else 0.0
        self._blind_delay = FIRST_BLIND_TRY

    def woken(self, outcome: CoracleError) -> Flow[bool]:
        """Whether the call is worth another try before the time is up."""
        if not isinstance(outcome, NotYet):
            return False
        path = f"{fsm_path(self._fsm)}/wait?topic={escaped(outcome.topic)}&index={outcome.index}"
        cluster, pause = self._cluster, FIRST_PAUSE
        # When to try although no node has said so.
        due: float | None = None
        while (asked := time.monotonic()) < self.until:
            held = min(self.until - asked, WAIT_SLICE)
            headers = {"Coracle-Wait": duration(held)}
            request = cluster.request(path, None, asked + held + cluster.timeout, headers, held=held, fsm=self._fsm)
            response = yield request
            woken, now = _woken(response), time.monotonic()
            if woken or cluster.closed:
                return True
            if now >= cluster.deadline(self.until):
                return False
            if woken is False and now - asked >= held / 2:
                due = None
                continue
            # By the index, another node knows what has happened meanwhile.
            if (problem := response.problem()) and problem.retryable:
                cluster.move_on(request.endpoint)
            due = due or min(now + self._blind_delay, self.until)
            yield max(0.0, min(pause, due - now))
            if now + pause >= due:
                self._blind_delay = min(2 * self._blind_delay, LONGEST_BLIND_TRY)
                return True
            pause = min(2 * pause, LONGEST_PAUSE)
        return due is not None


def _woken(response: Response) -> bool | None:
    try:
        return None if response.problem() else bool(json.loads(response.body)["woken"])
    except (ValueError, KeyError, TypeError):
        return None
