"""Reads server-sent events, and knows where a watch goes on."""

import base64
import json
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

from ._cluster import (
    FIRST_PAUSE,
    LONGEST_PAUSE,
    MAX_REPLY_BYTES,
    Cluster,
    Flow,
    Request,
    fsm_path,
)
from ._errors import BadCall, Problem


@dataclass(frozen=True, slots=True)
class Event:
    """`data` is a JSON value, or bytes if the machine gave something else."""

    topic: str
    data: Any
    index: int
    time_ms: int
    cursor: str


class Events:
    def __init__(self, cluster: Cluster, fsm: str, topics: Sequence[str], after: str | None, index: int | None) -> None:
        if after is not None and index is not None:
            raise BadCall("a watch begins at one place: give `after` or `index`", "bad-call")
        self.ready: deque[Event] = deque()
        self.has_begun = False
        # Why the stream has ended. It counts when the events before it are taken.
        self.problem: Problem | None = None
        # For it to begin, from the first attempt on.
        self._deadline: float | None = None
        self._cluster = cluster
        self._path = fsm_path(fsm) + "/watch?"
        self._topics = [("topic", topic) for topic in topics]
        self._from = [(name, str(it)) for name, it in (("after", after), ("index", index)) if it is not None]
        self._buffer = bytearray()
        self._endpoint = ""
        self._pause = FIRST_PAUSE
        self._has_heard = False

    def check(self) -> None:
        """Raises what no other node would say otherwise."""
        is_late = not self.has_begun and self._deadline is not None and time.monotonic() >= self._deadline
        if self.problem and (is_late or not self.problem.retryable):
            self._deadline = None
            raise self.problem.error()

    def next_request(self) -> Flow[Request]:
        """That for the next stream, when it is time."""
        cluster = self._cluster
        self._deadline = self._deadline or time.monotonic() + cluster.timeout
        if self.problem:
            self.problem, self._pause = None, min(2 * self._pause, LONGEST_PAUSE)
            cluster.move_on(self._endpoint)
            yield self._pause
        yield from cluster.discover(time.monotonic() + cluster.timeout)
        self._buffer.clear()
        path = self._path + urlencode(self._topics + self._from, quote_via=quote)
        request = cluster.request(path, None, time.monotonic() + cluster.timeout)
        self._endpoint, self._has_heard = request.endpoint, False
        return request

    def feed(self, piece: bytes) -> None:
        """Takes more of the stream; nothing is its end."""
        searched = max(0, len(self._buffer) - 1)
        self._buffer += piece
        end = self._buffer.rfind(b"\n\n", searched)
        if not piece or (end < 0 and len(self._buffer) > MAX_REPLY_BYTES):
            self.problem = Problem.lost(f"the stream of {self._endpoint} broke off")
        elif end >= 0:
            frames = bytes(self._buffer[:end]).split(b"\n\n")
            del self._buffer[: end + 2]
            try:
                for frame in frames:
                    self._take(frame)
            except (ValueError, KeyError, TypeError, RecursionError) as error:
                self.problem = Problem("bad-reply", f"{self._endpoint} has sent no event: {error!r}")

    def _take(self, frame: bytes) -> None:
        fields = dict(line.partition(b": ")[::2] for line in frame.split(b"\n"))
        name = fields.get(b"event")
        if name == b"problem":
            self.problem = Problem.read(fields[b"data"])
        elif name is None and b"data" in fields:
            said = json.loads(fields[b"data"])
            data = said["data"] if "data" in said else base64.b64decode(said["data_base64"])
            self.ready.append(Event(said["topic"], data, said["index"], said["time_ms"], said["cursor"]))
        if b"id" in fields:
            self._from = [("after", fields[b"id"].decode())]
            # Every stream has a first frame, also one that always breaks off behind it.
            if self._has_heard:
                self._pause = FIRST_PAUSE
            self.has_begun = self._has_heard = True
