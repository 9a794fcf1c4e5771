"""Parses server-sent events, and tracks the position from which a watch resumes."""

import base64
import logging
import math
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, replace
from types import EllipsisType
from typing import Any

from ._cluster import (
    FIRST_PAUSE,
    MAX_PAUSE,
    MAX_REPLY_BYTES,
    Cluster,
    Flow,
    Request,
    escaped,
    fsm_path,
)
from ._errors import BadCall, Problem
from ._json import from_json

# Seconds for which a watch retries while no node is available.
DEFAULT_PATIENCE = math.inf
# Seconds of an outage before the first warning. An ordinary failover is shorter, and logs nothing.
FIRST_WARNING = 5.0
# Seconds between two warnings about the same outage.
WARNING_INTERVAL = 60.0

_logger = logging.getLogger("coracle_client")


@dataclass(frozen=True, slots=True)
class Event:
    """An event from an fsm. `data` is a JSON value, or bytes if the event's data is not JSON."""

    topic: str
    data: Any
    index: int
    time_ms: int
    cursor: str


def _selectors(topics: Sequence[str], prefix: str | Sequence[str] | EllipsisType) -> list[str]:
    """Returns the query parameters of a selection. An empty one is refused, because a node would send all events."""
    prefixes = [] if prefix is ... else [prefix] if isinstance(prefix, str) or prefix is None else list(prefix)
    if not all(isinstance(value, str) for value in (*topics, *prefixes)):
        raise BadCall("each topic and prefix must be a string", "bad-call")
    if "" in topics:
        raise BadCall("a topic is empty; name a topic, or omit the topics to watch all events", "bad-call")
    if prefix is not ... and not prefixes and not topics:
        raise BadCall("the selection is empty; omit `prefix` to watch all events", "bad-call")
    return [f"topic={escaped(value)}" for value in topics] + [f"prefix={escaped(value)}" for value in prefixes]


class Events:
    def __init__(
        self,
        cluster: Cluster,
        fsm: str,
        topics: Sequence[str],
        prefix: str | Sequence[str] | EllipsisType,
        after: str | None,
        index: int | None,
        patience: float,
    ) -> None:
        if after is not None and index is not None:
            raise BadCall("a watch accepts `after` or `index`, but not both", "bad-call")
        if not patience > 0:
            raise BadCall(f"the patience is {patience}; expected a positive number of seconds", "bad-call")
        self.ready: deque[Event] = deque()
        self.starts_now = after is None and index is None
        self.has_begun = False
        # True once the current stream has delivered its first frame.
        self.has_first_frame = False
        # The reason why the stream ended. It is handled after the earlier events have been consumed.
        self.problem: Problem | None = None
        self._cluster = cluster
        self._fsm = fsm
        self._path = fsm_path(fsm) + "/watch?"
        self._topics = _selectors(topics, prefix)
        places = ("after", after), ("index", index)
        self._from = [f"{name}={escaped(str(value))}" for name, value in places if value is not None]
        self._buffer = bytearray()
        self._endpoint = ""
        self._pause = FIRST_PAUSE
        self._patience = patience
        # Seconds for which attempts have failed. The time that the consumer takes does not count.
        self._outage = 0.0
        self._warn_after = FIRST_WARNING
        # The start time of the current attempt, or None while the stream is healthy.
        self._attempt_started: float | None = None

    def fail(self, problem: Problem) -> None:
        self.problem = problem
        if self._attempt_started is not None:
            self._outage += time.monotonic() - self._attempt_started

    def check(self) -> None:
        """Raises an error if the problem is not retryable, or if the outage has exceeded its limit."""
        if not (problem := self.problem):
            return
        if not problem.retryable:
            raise problem.error()
        if self._outage >= self._limit():
            self._reset_outage()
            detail = f"no node has served the watch for {self._limit():g} s: {problem.detail}"
            raise replace(problem, detail=detail).error()
        if self.has_begun and self._outage >= self._warn_after:
            self._warn_after = self._outage + WARNING_INTERVAL
            message = "no node has served the watch of %s for %d s, still trying: %s"
            _logger.warning(message, self._fsm, self._outage, problem.detail)

    def _limit(self) -> float:
        return self._patience if self.has_begun else self._cluster.timeout

    def _reset_outage(self) -> None:
        self._outage, self._warn_after = 0.0, FIRST_WARNING

    def next_request(self) -> Flow[Request]:
        """Returns the request for the next stream, after a backoff if the previous stream failed."""
        cluster = self._cluster
        self._attempt_started = time.monotonic()
        left = self._limit() - self._outage
        deadline = self._attempt_started + left
        if self.problem:
            self.problem, self._pause = None, min(2 * self._pause, MAX_PAUSE)
            cluster.mark_failed(self._endpoint)
            yield min(self._pause, left)
        yield from cluster.discover(deadline)
        self._buffer.clear()
        request = cluster.request(self._path + "&".join(self._topics + self._from), None, deadline, fsm=self._fsm)
        self._endpoint, self.has_first_frame = request.endpoint, False
        return request

    def feed(self, piece: bytes) -> None:
        """Parses the next bytes of the stream. Empty bytes indicate the end of the stream."""
        searched = max(0, len(self._buffer) - 1)
        self._buffer += piece
        end = self._buffer.rfind(b"\n\n", searched)
        if not piece or (end < 0 and len(self._buffer) > MAX_REPLY_BYTES):
            self.fail(Problem.lost(f"the event stream from {self._endpoint} was interrupted"))
        elif end >= 0:
            frames = bytes(self._buffer[:end]).split(b"\n\n")
            del self._buffer[: end + 2]
            try:
                for frame in frames:
                    self._take(frame)
            except (ValueError, KeyError, TypeError) as error:
                self.fail(Problem("bad-reply", f"{self._endpoint} sent an invalid event: {error!r}"))

    def _take(self, frame: bytes) -> None:
        fields = dict(line.partition(b": ")[::2] for line in frame.split(b"\n"))
        name = fields.get(b"event")
        if name == b"problem":
            self.fail(Problem.read(fields[b"data"]))
        elif name is None and b"data" in fields:
            document = from_json(fields[b"data"])
            data = document["data"] if "data" in document else base64.b64decode(document["data_base64"])
            self.ready.append(
                Event(document["topic"], data, document["index"], document["time_ms"], document["cursor"])
            )
        if b"id" in fields:
            self._from = ["after=" + escaped(fields[b"id"].decode())]
            # The first frame does not end an outage, because every stream may fail immediately after it.
            if self.has_first_frame or not self.has_begun:
                self._pause, self._attempt_started = FIRST_PAUSE, None
                self._reset_outage()
            self.has_begun = self.has_first_frame = True
