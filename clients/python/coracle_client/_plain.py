"""The client whose calls block. Threads may share it, and their commands are gathered."""

import os
import threading
import time
from collections.abc import Sequence
from queue import SimpleQueue
from typing import Any, Self

from . import _calls, _context
from ._calls import Arguments, Consistency, Result
from ._cluster import Cluster, Flow, Request, Response, T
from ._connections import Connections, Stream, interrupt
from ._errors import CoracleError, NotYet, Problem
from ._events import SILENCE, Event, Events
from ._lane import Lane, Outcome


class Client:
    """A cluster. What is not given comes from CORACLE_ENDPOINTS, CORACLE_TOKEN and CORACLE_CA, or from the context.

    `ca` is the file ca.crt or its text. `timeout` is the seconds for a call with all its attempts, without its waits.
    A process that is forked needs a client of its own.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        ca: str | os.PathLike[str] | None = None,
        context: str | None = None,
        timeout: float = 10.0,
    ) -> None:
        self._cluster = Cluster(_context.find(endpoints, token, ca, context), timeout)
        self._connections = Connections(self._cluster.settings.tls)
        self._lock = threading.Lock()
        self._lanes: dict[str, Lane] = {}
        self._running: set[Lane] = set()
        self._process = os.getpid()

    def fsm(self, name: str) -> "Fsm":
        return Fsm(self, name)

    def close(self) -> None:
        """Ends the calls and watches that are on their way."""
        self._cluster.closed = True
        if os.getpid() == self._process:
            self._connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _check_process(self) -> None:
        # Two processes would give different commands the same number, and get each other's answers.
        if os.getpid() != self._process:
            raise CoracleError("this client was made before a fork; make one in each process", "settings")

    def _run(self, flow: Flow[T]) -> T:
        self._check_process()
        try:
            step = next(flow)
            while True:
                if isinstance(step, Request):
                    step = flow.send(self._connections.send(step))
                else:
                    time.sleep(step)
                    step = flow.send(Response())
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            flow.close()

    def _apply(self, fsm: str, command: bytes) -> tuple[bytes, int]:
        self._check_process()
        told: SimpleQueue[Outcome] = SimpleQueue()
        with self._lock:
            lane = self._lanes.get(fsm) or self._lanes.setdefault(fsm, Lane(self._cluster, fsm))
            job = lane.add(command, told.put)
            if lane not in self._running:
                try:
                    threading.Thread(target=self._drain, args=(lane,), name="coracle", daemon=True).start()
                except RuntimeError:
                    job.is_over = True
                    raise
                self._running.add(lane)
        try:
            outcome = told.get()
        finally:
            job.is_over = True
        if isinstance(outcome, CoracleError):
            raise outcome
        return outcome

    def _drain(self, lane: Lane) -> None:
        try:
            while True:
                with self._lock:
                    if not lane.queue:
                        self._running.discard(lane)
                        return
                self._run(lane.next_batch())
        except BaseException:
            with self._lock:
                self._running.discard(lane)
                while lane.queue:
                    lane.queue.popleft().end(Problem("internal", "the thread that sends commands has failed").error())
            raise


class Fsm:
    """The methods and events of one fsm."""

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self.name = name

    def command(self, method: str, arguments: Arguments = None, *, wait: float = 0.0) -> Any:
        """Calls a command exactly once. If it says "not yet", waits for up to `wait` seconds."""
        return self.command_at(method, arguments, wait=wait).value

    def command_at(self, method: str, arguments: Arguments = None, *, wait: float = 0.0) -> Result:
        """Like `command`, with the log index."""
        client, command, until = self._client, _calls.command(method, arguments), time.monotonic() + wait
        while True:
            # Each try is a command of its own, so no node has one that it could send later.
            try:
                return _calls.result(*client._apply(self.name, command))
            except NotYet as not_yet:
                if not client._run(_calls.woken(client._cluster, self.name, not_yet, until)):
                    raise

    def query(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
    ) -> Any:
        """Calls a query."""
        return self.query_at(method, arguments, consistency=consistency, min_index=min_index).value

    def query_at(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
    ) -> Result:
        """Like `query`, with the log index that it has seen."""
        client = self._client
        return client._run(_calls.query(client._cluster, self.name, method, arguments, consistency, min_index))

    def apply(self, command: bytes) -> bytes:
        """Sends a command to a machine without methods, exactly once."""
        return self._client._apply(self.name, bytes(memoryview(command)))[0]

    def watch(self, *topics: str, after: str | None = None, index: int | None = None) -> "Watch":
        """The events whose topics begin with one of these, or all: from now, behind a cursor, or behind an index."""
        return Watch(self._client, Events(self._client._cluster, self.name, topics, after, index))


class Watch:
    """Events in their order, without a gap or a repeat. It waits for as long as no node answers."""

    def __init__(self, client: Client, events: Events) -> None:
        self._client = client
        self._events = events
        self._stream: Stream | None = None
        self._reading = threading.Lock()
        self._closed = False
        while not events.has_begun:
            self._step()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        with self._reading:
            while not (self._closed or self._client._cluster.closed):
                if self._events.ready:
                    return self._events.ready.popleft()
                self._step()
            self._hang_up()
        raise StopIteration

    def close(self) -> None:
        """Ends the iteration, also that of another thread."""
        self._closed = True
        if stream := self._stream:
            interrupt(stream.socket)
        if self._reading.acquire(blocking=False):
            self._hang_up()
            self._reading.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        # No lock may be taken here, and a loop that is left must not keep its place on the node.
        if self._stream and os.getpid() == self._client._process:
            self._client._connections.abandon(self._stream)

    def _hang_up(self) -> None:
        stream, self._stream = self._stream, None
        if stream:
            self._client._connections.release(stream)

    def _step(self) -> None:
        client, events = self._client, self._events
        if events.problem:
            self._hang_up()
            time.sleep(events.recover(events.problem))
        elif self._stream:
            events.feed(self._stream.read())
        else:
            client._run(client._cluster.discover(time.monotonic() + client._cluster.timeout))
            opened = client._connections.open(events.request())
            if isinstance(opened, Problem):
                events.problem = opened
            elif opened.response.status != 200:
                events.problem = client._connections.finish(opened).problem()
            else:
                opened.socket.settimeout(SILENCE)
                self._stream = opened
