"""The blocking client. Threads may share it, and their calls are batched."""

import threading
from collections.abc import Mapping, Sequence
from types import EllipsisType
from typing import Any, Self

from . import _calls, _fsms
from ._base import BaseClient
from ._calls import Arguments, Consistency, Result, Waiter
from ._connections import Stream
from ._errors import Problem
from ._events import DEFAULT_PATIENCE, Event, Events
from ._fsms import CREATE_TIMEOUT, FsmInfo, Plugin
from ._sender import Sender, sender_key


class Client(BaseClient[Sender]):
    """A blocking client for a cluster.

    Omitted settings come from CORACLE_ENDPOINTS, CORACLE_TOKEN and CORACLE_CA, or from the context. `ca` is the path or
    the contents of ca.crt. `timeout` limits a call in seconds, including retries but excluding `wait`.

    The client works after a fork, under gevent, in a signal handler and at exit.
    """

    def fsm(self, name: str) -> "Fsm":
        return Fsm(self, name)

    def create_fsm(
        self,
        name: str,
        plugin: Plugin,
        *,
        config: Mapping[str, str] | None = None,
        limits: Mapping[str, int] | None = None,
        replicas: int | None = None,
        timeout: float = CREATE_TIMEOUT,
    ) -> FsmInfo:
        """Creates an fsm from a plugin's path, bytes or SHA-256 digest, and returns when the fsm is ready.

        The call is safe to retry. Once the cluster responds, it has `timeout` seconds, which include compilation.
        `replicas` is the number of nodes that run the fsm, and defaults to the setting of the tenant or cluster.
        """
        return self._sender().run(_fsms.create(self._cluster, name, plugin, config, limits, replicas, timeout))

    def list_fsms(self) -> list[FsmInfo]:
        """Returns the fsms that the token may read, sorted by name."""
        return self._sender().run(_fsms.listed(self._cluster))

    def remove_fsm(self, name: str) -> None:
        """Removes an fsm and deletes its state."""
        self._sender().run(_fsms.remove(self._cluster, name))

    def close(self) -> None:
        """Closes the client, and ends the calls and watches in progress."""
        self._cluster.closed = True
        for sender in list(self._senders.values()):
            sender.connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _sender(self) -> Sender:
        here = sender_key()
        return self._senders.get(here) or self._senders.setdefault(here, Sender(self._cluster))


class Fsm:
    """A handle for calling the methods of one fsm and watching its events."""

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self.name = name

    def command(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        wait: float = 0.0,
        idempotency_key: str | None = None,
    ) -> Any:
        """Calls a command exactly once. If the command answers "not yet", waits for up to `wait` seconds.

        All calls with the same `idempotency_key` count as one command, and return its outcome.
        """
        return _calls.value(*self._call(_calls.command(method, arguments), wait, idempotency_key))

    def command_at(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        wait: float = 0.0,
        idempotency_key: str | None = None,
    ) -> Result:
        """Calls a command as `command` does, and returns the result with its log index."""
        return _calls.result(*self._call(_calls.command(method, arguments), wait, idempotency_key))

    def query(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
        wait: float = 0.0,
    ) -> Any:
        """Calls a query. If the query answers "not yet", waits for up to `wait` seconds."""
        return self.query_at(method, arguments, consistency=consistency, min_index=min_index, wait=wait).value

    def query_at(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
        wait: float = 0.0,
    ) -> Result:
        """Calls a query as `query` does, and returns the result with the log index of the state that was read."""
        cluster, sender = self._client._cluster, self._client._sender()
        query = _calls.query(cluster, sender.ask, self.name, method, arguments, consistency, min_index, wait)
        return sender.run(query)

    def apply(self, command: bytes, *, idempotency_key: str | None = None) -> bytes:
        """Sends a command to a machine without methods, exactly once."""
        return self._call(bytes(memoryview(command)), 0.0, idempotency_key)[0]

    def watch(
        self,
        *topics: str,
        prefix: str | Sequence[str] | EllipsisType = ...,
        after: str | None = None,
        index: int | None = None,
        patience: float = DEFAULT_PATIENCE,
    ) -> "Watch":
        """Watches the events on `topics` and on the topics that start with `prefix`, or all events without either.

        A topic also selects those that follow it after a `/`. A topic that does not end in a letter or digit, such as
        `key/`, is a prefix. An empty topic is an error, and so is an empty list of prefixes without topics.

        The watch starts after the cursor `after`, after the log index `index`, or otherwise now.

        While no node answers, the watch keeps trying and logs a warning. If you give `patience`, the watch raises
        `NotApplied` after that many seconds of an outage, and resumes when you read it again.
        """
        return Watch(self._client, Events(self._client._cluster, self.name, topics, prefix, after, index, patience))

    def _call(self, command: bytes, wait: float, key: str | None) -> tuple[bytes, int]:
        cluster, sender = self._client._cluster, self._client._sender()
        if key is not None:
            return sender.run(_calls.keyed(cluster, self.name, command, key, wait))
        waiter = Waiter(cluster, self.name, wait) if wait else None
        until = waiter.until if waiter else 0.0
        while not isinstance(outcome := sender.apply(self.name, command, until), tuple):
            if waiter is None or not sender.run(waiter.woken(outcome)):
                raise outcome
        return outcome


class Watch:
    """Iterates over events in order, without gaps or duplicates."""

    def __init__(self, client: Client, events: Events) -> None:
        self._client = client
        self._events = events
        self._stream: Stream | None = None
        self._sender = client._sender()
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
            self._disconnect()
        raise StopIteration

    def close(self) -> None:
        """Closes the watch, which also ends an iteration in another thread."""
        self._closed = True
        if stream := self._own_stream():
            stream.link.interrupt()
        if self._reading.acquire(blocking=False):
            self._disconnect()
            self._reading.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        # An abandoned watch must release its connection to the node.
        self._disconnect()

    def _own_stream(self) -> Stream | None:
        # A forked process must not read its parent's stream, or the parent would miss events.
        return self._stream if self._sender.connections.is_own() else None

    def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream and self._sender.connections.is_own():
            self._sender.release(stream)

    def _step(self) -> None:
        events, stream, sender = self._events, self._stream, self._client._sender()
        if stream and sender is self._sender and not events.problem:
            try:
                events.feed(stream.read(events.has_first_frame))
            except BaseException:
                # Drop the stream: an exception from a signal handler may have lost bytes that were read but not parsed.
                self._disconnect()
                raise
            return
        self._disconnect()
        events.check()
        opened = sender.watch(sender.run(events.next_request()))
        if isinstance(opened, Problem):
            events.fail(opened)
        else:
            self._sender, self._stream = sender, opened
