"""Reads server-sent events, and knows where a watch goes on."""

import base64
import json
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

from ._cluster import FIRST_PAUSE, LONGEST_PAUSE, Cluster, Request, fsm_path
from ._errors import BadCall, Problem

# A node that says nothing for so many seconds is gone. It sends a heartbeat every five.
SILENCE = 12.0
MAX_FRAME_BYTES = 32 << 20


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
        self.deadline = time.monotonic() + cluster.timeout
        self._cluster = cluster
        self._path = fsm_path(fsm) + "/watch?"
        self._topics = [("topic", topic) for topic in topics]
        self._from = [(name, str(it)) for name, it in (("after", after), ("index", index)) if it is not None]
        self._buffer = bytearray()
        self._endpoint = ""
        self._pause = FIRST_PAUSE

    def request(self) -> Request:
        self._buffer.clear()
        path = self._path + urlencode(self._topics + self._from, quote_via=quote)
        request = self._cluster.request(path, None, time.monotonic() + self._cluster.timeout)
        self._endpoint = request.endpoint
        return request

    def recover(self, problem: Problem) -> float:
        """The pause before another node is asked. Raises what no node would say otherwise."""
        if not problem.retryable or (not self.has_begun and time.monotonic() >= self.deadline):
            raise problem.error()
        self.problem = None
        self._cluster.move_on(self._endpoint)
        self._pause = min(2 * self._pause, LONGEST_PAUSE)
        return self._pause

    def feed(self, piece: bytes) -> None:
        """Takes more of the stream; nothing is its end."""
        searched = max(0, len(self._buffer) - 1)
        self._buffer += piece
        end = self._buffer.rfind(b"\n\n", searched)
        if not piece or (end < 0 and len(self._buffer) > MAX_FRAME_BYTES):
            self.problem = Problem.lost(f"the stream of {self._endpoint} broke off")
        elif end >= 0:
            frames = bytes(self._buffer[:end]).split(b"\n\n")
            del self._buffer[: end + 2]
            try:
                for frame in frames:
                    self._take(frame)
            except (ValueError, KeyError, TypeError) as error:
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
            self.has_begun, self._pause = True, FIRST_PAUSE
