"""Reads server-sent events, and knows where a watch goes on."""

import base64
import logging
import math
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from ._cluster import (
    FIRST_PAUSE,
    LONGEST_PAUSE,
    MAX_REPLY_BYTES,
    Cluster,
    Flow,
    Request,
    escaped,
    fsm_path,
)
from ._errors import BadCall, Problem
from ._json import from_json

# Seconds for which a watch goes on while no node serves it.
DEFAULT_PATIENCE = math.inf
# Seconds of an outage before the first warning. An ordinary failover is shorter, and logs nothing.
FIRST_WARNING = 5.0
# Seconds between two warnings about the same outage.
WARNING_INTERVAL = 60.0

_logger = logging.getLogger("coracle_client")


@dataclass(frozen=True, slots=True)
class Event:
    """`data` is a JSON value, or bytes if the machine gave something else."""

    topic: str
    data: Any
    index: int
    time_ms: int
    cursor: str


class Events:
    def __init__(
        self, cluster: Cluster, fsm: str, topics: Sequence[str], after: str | None, index: int | None, patience: float
    ) -> None:
        if after is not None and index is not None:
            raise BadCall("a watch begins at one place: give `after` or `index`", "bad-call")
        if not patience > 0:
            raise BadCall(f"the patience is {patience}; want a number of seconds above 0", "bad-call")
        self.ready: deque[Event] = deque()
        self.has_begun = False
        # Whether the present stream has had its first frame.
        self.has_heard = False
        # Why the stream has ended. It counts when the events before it are taken.
        self.problem: Problem | None = None
        self._cluster = cluster
        self._fsm = fsm
        self._path = fsm_path(fsm) + "/watch?"
        self._topics = [f"topic={escaped(it)}" for it in topics]
        places = ("after", after), ("index", index)
        self._from = [f"{name}={escaped(str(it))}" for name, it in places if it is not None]
        self._buffer = bytearray()
        self._endpoint = ""
        self._pause = FIRST_PAUSE
        self._patience = patience
        # Seconds for which attempts have failed. The time that the consumer takes does not count.
        self._outage = 0.0
        self._warn_after = FIRST_WARNING
        # When the present attempt began, unless all is well.
        self._asked: float | None = None

    def fail(self, problem: Problem) -> None:
        self.problem = problem
        if self._asked is not None:
            self._outage += time.monotonic() - self._asked

    def check(self) -> None:
        """Raises what no other node would say otherwise, or if none has served it for too long."""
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
        """The request for the next stream, after the pause that a failure calls for."""
        cluster = self._cluster
        self._asked = time.monotonic()
        left = self._limit() - self._outage
        deadline = self._asked + left
        if self.problem:
            self.problem, self._pause = None, min(2 * self._pause, LONGEST_PAUSE)
            cluster.move_on(self._endpoint)
            yield min(self._pause, left)
        yield from cluster.discover(deadline)
        self._buffer.clear()
        request = cluster.request(self._path + "&".join(self._topics + self._from), None, deadline, fsm=self._fsm)
        self._endpoint, self.has_heard = request.endpoint, False
        return request

    def feed(self, piece: bytes) -> None:
        """Takes more of the stream; nothing is its end."""
        searched = max(0, len(self._buffer) - 1)
        self._buffer += piece
        end = self._buffer.rfind(b"\n\n", searched)
        if not piece or (end < 0 and len(self._buffer) > MAX_REPLY_BYTES):
            self.fail(Problem.lost(f"the stream of {self._endpoint} broke off"))
        elif end >= 0:
            frames = bytes(self._buffer[:end]).split(b"\n\n")
            del self._buffer[: end + 2]
            try:
                for frame in frames:
                    self._take(frame)
            except (ValueError, KeyError, TypeError) as error:
                self.fail(Problem("bad-reply", f"{self._endpoint} has sent no event: {error!r}"))

    def _take(self, frame: bytes) -> None:
        fields = dict(line.partition(b": ")[::2] for line in frame.split(b"\n"))
        name = fields.get(b"event")
        if name == b"problem":
            self.fail(Problem.read(fields[b"data"]))
        elif name is None and b"data" in fields:
            said = from_json(fields[b"data"])
            data = said["data"] if "data" in said else base64.b64decode(said["data_base64"])
            self.ready.append(Event(said["topic"], data, said["index"], said["time_ms"], said["cursor"]))
        if b"id" in fields:
            self._from = ["after=" + escaped(fields[b"id"].decode())]
            # Every stream has a first frame, also one that always breaks off behind it.
            if self.has_heard or not self.has_begun:
                self._pause, self._asked = FIRST_PAUSE, None
                self._reset_outage()
            self.has_begun = self.has_heard = True
