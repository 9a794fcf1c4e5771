"""Encodes commands, queries and waits as HTTP requests, and decodes their results."""

import functools
import json
import re
import time
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Literal, NamedTuple, Protocol

from ._cluster import (
    FIRST_PAUSE,
    MAX_PAUSE,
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

# The maximum duration of one wait request, in seconds.
WAIT_SLICE = 20.0
# The largest `Coracle-Wait` that a node accepts, in seconds.
MAX_WAIT = 600.0
# Seconds before a waiting command is retried if no node can serve its wait request. The delay doubles, because each
# retry is a write.
FIRST_POLL_DELAY = 0.25
MAX_POLL_DELAY = 4.0
MAX_KEY_LENGTH = 128


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


Consistency = Literal["linearizable", "leader", "lease", "stale"]
Arguments = Mapping[str, Any] | _Dataclass | None


class Result(NamedTuple):
    """The return value of a method, and the log index from which a watch can continue."""

    value: Any
    # The field's usual name matters more than `tuple.index`.
    index: int  # type: ignore[assignment]


@functools.lru_cache(maxsize=1024)
def _command_prefix(method: str) -> bytes:
    """Validates a method name, and returns the prefix of its commands."""
    if not re.fullmatch(r"\w+", method, re.ASCII):
        raise BadCall(f"{method!r} is not a valid method name", "bad-call")
    return method.encode() + b" "


def command(method: str, arguments: Any) -> bytes:
    named = _command_prefix(method)
    try:
        if type(arguments) is not dict:
            fields = fields_of(arguments)
            arguments = dict(arguments or {}) if fields is None else fields
        return named + to_json(arguments)
    except (TypeError, ValueError, RecursionError) as error:
        raise BadCall(f"invalid arguments for {method}: expected named JSON values: {error}", "bad-call") from None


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
    """Sends a command with an idempotency key. The node does the waiting, since "not yet" would consume the key."""
    if not (isinstance(key, str) and len(key) <= MAX_KEY_LENGTH and re.fullmatch(r"[!-~]+", key)):
        want = f"expected a string of 1 to {MAX_KEY_LENGTH} visible ASCII characters"
        raise BadCall(f"{key!r:.200} is not a valid idempotency key; {want}", "bad-call")
    path, until = fsm_path(fsm) + "/apply", time.monotonic() + max(0.0, wait)
    deadline = until + cluster.timeout

    def attempt() -> Request:
        headers = {"Content-Type": "application/octet-stream", "Idempotency-Key": key}
        if (rest := max(0.0, until - time.monotonic())) > 0:
            headers["Coracle-Wait"] = duration(min(rest, MAX_WAIT))
        request = cluster.request(path, command, deadline, headers, held=min(rest, WAIT_SLICE), fsm=fsm)
        # Reconnect after each slice, in case the node has stopped responding. Disconnecting leaves the key unused.
        request.disconnects_early = rest > WAIT_SLICE
        return request

    response = yield from cluster.repeat(attempt, deadline, True)
    return response.body, response.number("coracle-index")


class Waiter:
    """Waits between the attempts of a call. Each attempt is a separate command, so no node can send it later."""

    def __init__(self, cluster: Cluster, fsm: str, wait: float) -> None:
        self._cluster = cluster
        self._fsm = fsm
        self.until = time.monotonic() + wait if wait > 0 else 0.0
        self._poll_delay = FIRST_POLL_DELAY

    def woken(self, outcome: CoracleError) -> Flow[bool]:
        """Waits for an event after a "not yet". Returns True if the call should be retried."""
        if not isinstance(outcome, NotYet):
            return False
        path = f"{fsm_path(self._fsm)}/wait?topic={escaped(outcome.topic)}&index={outcome.index}"
        cluster, pause = self._cluster, FIRST_PAUSE
        # The time at which to retry even without a notification from a node.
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
            # The log index lets another node find the events that occurred in the meantime.
            if (problem := response.problem()) and problem.retryable:
                cluster.mark_failed(request.endpoint)
            due = due or min(now + self._poll_delay, self.until)
            yield max(0.0, min(pause, due - now))
            if now + pause >= due:
                self._poll_delay = min(2 * self._poll_delay, MAX_POLL_DELAY)
                return True
            pause = min(2 * pause, MAX_PAUSE)
        return due is not None


def _woken(response: Response) -> bool | None:
    try:
        return None if response.problem() else bool(json.loads(response.body)["woken"])
    except (ValueError, KeyError, TypeError):
        return None
