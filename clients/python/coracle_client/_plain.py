"""The client whose calls block. Threads may share it, and their commands are gathered."""

import os
import threading
import time
from queue import SimpleQueue
from typing import Any, Self

from . import _calls
from ._base import BaseClient
from ._calls import Arguments, Consistency, Result, Waiter
from ._cluster import Cluster, Flow, Request, Response, T
from ._connections import Connections, Stream, interrupt
from ._errors import Problem
from ._events import Event, Events
from ._lane import Lane, Outcome

# Seconds for which the thread that sends commands waits for more, since starting one costs as much as a call.
LINGER = 1.0


class Caller:
    __slots__ = ("is_over", "told")

    def __init__(self) -> None:
        self.told: SimpleQueue[Outcome] = SimpleQueue()
        self.is_over = False

    def done(self) -> bool:
        return self.is_over

    def set_result(self, outcome: Outcome, /) -> None:
        self.is_over = True
        self.told.put(outcome)


class Sender:
    """The connections and sessions of one process."""

    def __init__(self, cluster: Cluster) -> None:
        self.connections = Connections(cluster.settings.tls)
        self._cluster = cluster
        self._lock = threading.Lock()
        self._lanes: dict[str, Lane] = {}
        # Each wakes the thread of its lane.
        self._running: dict[Lane, threading.Condition] = {}

    def run(self, flow: Flow[T]) -> T:
        try:
            step = next(flow)
            while True:
                if isinstance(step, Request):
                    step = flow.send(self.connections.send(step))
                else:
                    time.sleep(step)
                    step = flow.send(Response())
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            flow.close()

    def apply(self, fsm: str, command: bytes) -> Outcome:
        caller = Caller()
        try:
            with self._lock:
                lane = self._lanes.get(fsm) or self._lanes.setdefault(fsm, Lane(self._cluster, fsm))
                lane.add(command, caller)
                if lane not in self._running:
                    more = threading.Condition(self._lock)
                    threading.Thread(target=self._drain, args=(lane, more), name="coracle", daemon=True).start()
                    self._running[lane] = more
                elif len(lane.queue) == 1:
                    self._running[lane].notify()
            return caller.told.get()
        finally:
            caller.is_over = True

    def _drain(self, lane: Lane, more: threading.Condition) -> None:
        try:
            while True:
                with self._lock:
                    # If its start was interrupted, another thread may have the lane by now.
                    if self._running.get(lane) is not more:
                        return
                    if not more.wait_for(lambda: lane.queue, LINGER):
                        del self._running[lane]
                        return
                self.run(lane.next_batch())
        except BaseException:
            with self._lock:
                del self._running[lane]
                lane.give_up(Problem("internal", "the thread that sends commands has failed"))
            raise


class Client(BaseClient[Sender]):
    """A cluster. What is not given comes from CORACLE_ENDPOINTS, CORACLE_TOKEN and CORACLE_CA, or from the context.

    `ca` is the file ca.crt or its text. `timeout` is the seconds for a call with all its attempts, without its waits.
    A process that is forked may go on using it.
    """

    def fsm(self, name: str) -> "Fsm":
        return Fsm(self, name)

    def close(self) -> None:
        """Ends the calls and watches that are on their way."""
        self._cluster.closed = True
        self._sender().connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _sender(self) -> Sender:
        process = os.getpid()
        return self._senders.get(process) or self._senders.setdefault(process, Sender(self._cluster))


class Fsm:
    """The methods and events of one fsm."""

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self.name = name

    def command(self, method: str, arguments: Arguments = None, *, wait: float = 0.0) -> Any:
        """Calls a command exactly once. If it says "not yet", waits for up to `wait` seconds."""
        return _calls.value(*self._call(_calls.command(method, arguments), wait))

    def command_at(self, method: str, arguments: Arguments = None, *, wait: float = 0.0) -> Result:
        """Like `command`, with the log index."""
        return _calls.result(*self._call(_calls.command(method, arguments), wait))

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
        query = _calls.query(self._client._cluster, self.name, method, arguments, consistency, min_index)
        return self._client._sender().run(query)

    def apply(self, command: bytes) -> bytes:
        """Sends a command to a machine without methods, exactly once."""
        return self._call(bytes(memoryview(command)), 0.0)[0]

    def watch(self, *topics: str, after: str | None = None, index: int | None = None) -> "Watch":
        """The events whose topics begin with one of these, or all: from now, behind a cursor, or behind an index."""
        return Watch(self._client, Events(self._client._cluster, self.name, topics, after, index))

    def _call(self, command: bytes, wait: float) -> tuple[bytes, int]:
        sender = self._client._sender()
        waiter = Waiter(self._client._cluster, self.name, wait) if wait else None
        while not isinstance(outcome := sender.apply(self.name, command), tuple):
            if waiter is None or not sender.run(waiter.woken(outcome)):
                raise outcome
        return outcome


class Watch:
    """Events in their order, without a gap or a repeat. It waits for as long as no node answers."""

    def __init__(self, client: Client, events: Events) -> None:
        self._client = client
        self._events = events
        self._stream: Stream | None = None
        self._process = os.getpid()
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
        if stream := self._own_stream():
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
        if stream := self._own_stream():
            self._client._sender().connections.abandon(stream)

    def _own_stream(self) -> Stream | None:
        # What a forked process read from its parent's stream, the parent would miss.
        return self._stream if self._process == os.getpid() else None

    def _hang_up(self) -> None:
        stream, self._stream = self._own_stream(), None
        if stream:
            self._client._sender().connections.release(stream)

    def _step(self) -> None:
        events, stream = self._events, self._own_stream()
        if stream and not events.problem:
            try:
                events.feed(stream.read())
            except BaseException:
                # A signal's handler may have raised when bytes were read and not yet taken.
                self._hang_up()
                raise
            return
        self._hang_up()
        events.check()
        sender = self._client._sender()
        opened = sender.connections.watch(sender.run(events.next_request()))
        if isinstance(opened, Problem):
            events.problem = opened
        else:
            self._stream, self._process = opened, os.getpid()
