"""Commands, queries and waits as they go over the wire."""

import json
import re
import time
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple
from urllib.parse import quote

from ._cluster import Cluster, Flow, duration, fsm_path
from ._errors import BadCall, CoracleError, NotYet, Problem

# Seconds for which one node is asked to wake a waiter.
WAIT_SLICE = 20.0
# Seconds before a command is tried again because no node could wait for it.
BLIND_PAUSE = 0.25

Consistency = Literal["linearizable", "leader", "lease", "stale"]
Arguments = Mapping[str, Any] | None

_METHOD = re.compile(r"\w+", re.ASCII)
_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


class Result(NamedTuple):
    """What a method has returned, and the log index from which a watch can go on."""

    value: Any
    # The field's usual name matters more than `tuple.index`.
    index: int  # type: ignore[assignment]


def _encoded(method: str, arguments: Arguments) -> bytes:
    if not _METHOD.fullmatch(method):
        raise BadCall(f"{method!r} is no name of a method", "bad-call")
    try:
        return _encode(dict(arguments or {})).encode()
    except (TypeError, ValueError) as error:
        raise BadCall(f"the arguments of {method}: want JSON values by name: {error}", "bad-call") from None


def command(method: str, arguments: Arguments) -> bytes:
    encoded = _encoded(method, arguments)
    return b"%b %b" % (method.encode(), encoded)


def result(reply: bytes, index: int) -> Result:
    try:
        return Result(json.loads(reply.decode()), index)
    except ValueError:
        message = f"the call has succeeded, but {reply[:80]!r} is not JSON; use apply for an fsm without methods"
        raise CoracleError(message, "bad-reply", index) from None


def query(
    cluster: Cluster, fsm: str, method: str, arguments: Arguments, consistency: Consistency, min_index: int | None
) -> Flow[Result]:
    body = _encoded(method, arguments)
    # The route takes commands too, but none with a consistency.
    headers = {"Content-Type": "application/json", "Coracle-Consistency": consistency}
    if min_index is not None:
        headers["Coracle-Min-Index"] = str(min_index)
    deadline = time.monotonic() + cluster.timeout
    response = yield from cluster.read(f"{fsm_path(fsm)}/call/{method}", body, deadline, headers)
    if isinstance(response, Problem):
        raise response.error()
    return result(response.body, int(response.headers.get("coracle-index", 0)))


def woken(cluster: Cluster, fsm: str, not_yet: NotYet, until: float) -> Flow[bool]:
    """Whether the command is worth another try before the time is up."""
    path = f"{fsm_path(fsm)}/wait?topic={quote(not_yet.topic, safe='')}&index={not_yet.index}"
    while (left := until - time.monotonic()) > 0:
        held = min(left, WAIT_SLICE)
        request = cluster.request(path, None, time.monotonic() + cluster.timeout, {"Coracle-Wait": duration(held)}, held)
        response = yield request
        if problem := response.problem():
            # The try says what is wrong, if anything still is.
            if problem.retryable:
                cluster.move_on(request.endpoint)
            yield min(left, BLIND_PAUSE)
            return True
        try:
            if json.loads(response.body)["woken"]:
                return True
        except (ValueError, KeyError, TypeError):
            yield min(left, BLIND_PAUSE)
            return True
    return False
