"""Runs the flows of the blocking client, and the threads that send its commands."""

import contextlib
import os
import socket
import sys
import threading
import time
from collections import deque
from collections.abc import Hashable
from typing import cast

from ._background import start
from ._cluster import GRACE, Cluster, Flow, MemberRefresher, Pause, Request, Response, T
from ._connections import Connections, Stream
from ._errors import Problem
from ._lane import MAX_LANES, Lane, Lanes, Outcome
from ._queries import Batchers, Query

# Seconds for which an idle sender thread stays alive, because starting a thread costs as much as a call.
LINGER = 1.0
# Seconds past the deadline after which a caller stops waiting for the sender thread.
SENDER_GRACE = 2 * GRACE


def _has_green_sockets() -> bool:
    return socket.socket.__module__.startswith(("gevent", "eventlet"))


def sender_key() -> Hashable:
    """Returns a key that is equal for all callers that can share a sender.

    gevent may replace sockets and locks after a client was created, and its sockets work in only one OS thread.
    """
    return os.getpid(), socket.socket, threading.Lock, _has_green_sockets() and threading.get_native_id()


class Caller:
    __slots__ = ("_outcome", "_ready", "is_over")

    def __init__(self) -> None:
        self.is_over = False
        self._ready = threading.Lock()
        self._ready.acquire()

    def done(self) -> bool:
        return self.is_over

    def set_result(self, outcome: Outcome, /) -> None:
        self.is_over, self._outcome = True, outcome
        self._ready.release()

    def wait(self, deadline: float) -> Outcome:
        left = max(0.0, deadline - time.monotonic()) + SENDER_GRACE
        if self._ready.acquire(timeout=left if left < threading.TIMEOUT_MAX else -1):
            return self._outcome
        return Problem.lost("timed out waiting for the thread that sends commands").error(in_doubt=True)


class Sender:
    """The connections and sessions of one `sender_key`."""

    def __init__(self, cluster: Cluster) -> None:
        self.connections = Connections(cluster.settings.tls())
        self._cluster = cluster
        self._refresher = MemberRefresher(cluster)
        self._lock = threading.Lock()
        self._lanes = Lanes(cluster)
        # The condition that wakes the thread of each active lane.
        self._running: dict[Lane, threading.Condition] = {}
        # The threads that would deadlock if a signal handler or a destructor queued a command.
        self._inside: set[int] = set()
        # Waiting for an OS thread would block all greenlets.
        self._has_threads = not (_has_green_sockets() and threading.get_ident.__module__ == "_thread")
        # The lanes of callers that send their commands themselves.
        self._spare: deque[Lane] = deque(maxlen=MAX_LANES)
        self._batchers = Batchers(cluster, threading.Event)
        # The threads that are in a query. A nested query from a signal handler must not wait for their batches.
        self._querying: set[int] = set()

    def run(self, flow: Flow[T]) -> T:
        try:
            step = next(flow)
            while True:
                if isinstance(step, Request):
                    step = flow.send(self._send(step))
                elif isinstance(step, Pause):
                    cast(threading.Event, step.signal).wait(min(step.seconds, threading.TIMEOUT_MAX))
                    step = flow.send(Response())
                else:
                    time.sleep(step)
                    step = flow.send(Response())
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            flow.close()

    def watch(self, request: Request) -> Stream | Problem:
        opened = self.connections.watch(request)
        if isinstance(opened, Stream):
            self._follow(request)
        return opened

    def release(self, stream: Stream) -> None:
        self._refresher.discard(stream.request)
        self.connections.release(stream)

    def apply(self, fsm: str, command: bytes, until: float) -> Outcome:
        """Sends a command. `until` is the time at which the call stops waiting, or 0 if it does not wait."""
        caller, deadline = Caller(), self._cluster.deadline(until)
        try:
            if not self._enqueue(fsm, bool(until), command, deadline, caller):
                lane = self._take_spare(fsm)
                lane.add(command, deadline, caller)
                self.run(lane.next_batch())
                self._spare.append(lane)
            return caller.wait(deadline)
        finally:
            caller.is_over = True

    def ask(self, query: Query) -> Flow[tuple[bytes, int]]:
        thread = threading.get_ident()
        if not self._has_threads or thread in self._querying or sys.is_finalizing():
            return (yield from query.send_alone(self._cluster))
        try:
            self._querying.add(thread)
            return (yield from self._batchers.ask(query))
        finally:
            self._querying.discard(thread)

    def _send(self, request: Request) -> Response:
        try:
            if request.is_long_poll:
                self._follow(request)
            return self.connections.send(request)
        finally:
            self._refresher.discard(request)

    def _follow(self, request: Request) -> None:
        if self._refresher.add(request) and not start(_follow, self._cluster, self._refresher):
            self._refresher.is_running = False

    def _enqueue(self, fsm: str, waits: bool, command: bytes, deadline: float, caller: Caller) -> bool:
        """Queues a command for a sender thread. Returns False if the caller must send the command itself."""
        thread = threading.get_ident()
        if not self._has_threads or thread in self._inside or sys.is_finalizing():
            return False
        try:
            self._inside.add(thread)
            with self._lock:
                lane = self._lanes.of(fsm, waits)
                if lane not in self._running:
                    more = threading.Condition(self._lock)
                    if not start(self._drain, lane, more):
                        return False
                    self._running[lane] = more
                lane.add(command, deadline, caller)
                if len(lane.queue) == 1:
                    self._running[lane].notify()
                return True
        finally:
            self._inside.discard(thread)

    def _take_spare(self, fsm: str) -> Lane:
        for lane in self._spare.copy():
            # Another thread may take the lane first.
            with contextlib.suppress(ValueError, IndexError):
                if lane.fsm == fsm:
                    self._spare.remove(lane)
                    return lane
        return Lane(self._cluster, fsm, False)

    def _drain(self, lane: Lane, more: threading.Condition) -> None:
        thread = threading.get_ident()
        self._inside.add(thread)
        try:
            while True:
                with self._lock:
                    # If starting this thread was interrupted, another thread may own the lane by now.
                    if self._running.get(lane) is not more:
                        return
                    if not more.wait_for(lambda: lane.queue, LINGER):
                        del self._running[lane]
                        return
                self.run(lane.next_batch())
        except BaseException:
            with self._lock:
                del self._running[lane]
                lane.fail_queued(Problem("internal", "the thread that sends commands has failed"))
            raise
        finally:
            self._inside.discard(thread)


def _follow(cluster: Cluster, refresher: MemberRefresher) -> None:
    """Refreshes the member list on separate connections, because gevent's sockets work in only one thread."""
    sender = Sender(cluster)
    sender.run(refresher.follow())
    sender.connections.close()
