"""Commands, queries and waits as they go over the wire."""

import functools
import json
import re
import time
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple
from urllib.parse import quote

from ._cluster import (
    FIRST_PAUSE,
    LONGEST_PAUSE,
    Cluster,
    Flow,
    Response,
    duration,
    fsm_path,
)
from ._errors import BadCall, CoracleError, NotYet, Problem

# Seconds for which one node is asked to wake a waiter.
WAIT_SLICE = 20.0
# Seconds after which a command is tried again although no node could wait for it. They double: each try is a write.
FIRST_BLIND_TRY = 0.25
LONGEST_BLIND_TRY = 4.0

Consistency = Literal["linearizable", "leader", "lease", "stale"]
Arguments = Mapping[str, Any] | None

_encode = json.JSONEncoder(ensure_ascii=False, check_circular=False, allow_nan=False, separators=(",", ":")).encode
_decode = json.JSONDecoder().decode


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


def command(method: str, arguments: Arguments) -> bytes:
    named = _named(method)
    try:
        return named + _encode(arguments if type(arguments) is dict else dict(arguments or {})).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise BadCall(f"the arguments of {method}: want JSON values by name: {error}", "bad-call") from None


def value(reply: bytes, index: int) -> Any:
    try:
        return _decode(reply.decode())
    except (ValueError, RecursionError):
        message = f"the call has succeeded, but {reply[:80]!r} is not JSON; use apply for an fsm without methods"
        raise CoracleError(message, "bad-reply", index) from None


def result(reply: bytes, index: int) -> Result:
    return Result(value(reply, index), index)


def query(
    cluster: Cluster, fsm: str, method: str, arguments: Arguments, consistency: Consistency, min_index: int | None
) -> Flow[Result]:
    body = command(method, arguments).partition(b" ")[2]
    # The route takes commands too, but none with a consistency.
    headers = {"Content-Type": "application/json", "Coracle-Consistency": consistency}
    if min_index is not None:
        headers["Coracle-Min-Index"] = str(min_index)
    deadline = time.monotonic() + cluster.timeout
    response = yield from cluster.read(f"{fsm_path(fsm)}/call/{method}", body, deadline, headers)
    if isinstance(response, Problem):
        raise response.error()
    return result(response.body, int(response.headers.get("coracle-index", 0)))


class Waiter:
    """One call between its tries. Each try is a command of its own, so no node has one that it could send later."""

    def __init__(self, cluster: Cluster, fsm: str, wait: float) -> None:
        self._cluster = cluster
        self._fsm = fsm
        self._until = time.monotonic() + wait
        self._patience = FIRST_BLIND_TRY

    def woken(self, outcome: CoracleError) -> Flow[bool]:
        """Whether the command is worth another try before the time is up."""
        if not isinstance(outcome, NotYet):
            return False
        path = f"{fsm_path(self._fsm)}/wait?topic={quote(outcome.topic, safe='')}&index={outcome.index}"
        cluster, pause = self._cluster, FIRST_PAUSE
        # When to try although no node has said so.
        due: float | None = None
        while (asked := time.monotonic()) < self._until:
            held = min(self._until - asked, WAIT_SLICE)
            request = cluster.request(path, None, asked + cluster.timeout, {"Coracle-Wait": duration(held)}, held)
            response = yield request
            woken, now = _woken(response), time.monotonic()
            if woken or cluster.closed:
                return True
            if woken is False and now - asked >= held / 2:
                due = None
                continue
            # By the index, another node knows what has happened meanwhile.
            if (problem := response.problem()) and problem.retryable:
                cluster.move_on(request.endpoint)
            due = due or min(now + self._patience, self._until)
            yield max(0.0, min(pause, due - now))
            if now + pause >= due:
                self._patience = min(2 * self._patience, LONGEST_BLIND_TRY)
                return True
            pause = min(2 * pause, LONGEST_PAUSE)
        return due is not None


def _woken(response: Response) -> bool | None:
    try:
        return None if response.problem() else bool(json.loads(response.body)["woken"])
    except (ValueError, KeyError, TypeError):
        return None
