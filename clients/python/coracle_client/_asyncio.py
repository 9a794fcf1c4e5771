"""The client for asyncio. The tasks of one event loop may share it, and their calls are batched."""

import asyncio
import contextlib
import importlib
import os
from collections.abc import Generator, Mapping, Sequence
from types import EllipsisType
from typing import TYPE_CHECKING, Any, Self

from . import _calls, _fsms, _starting
from ._base import BaseClient
from ._calls import Arguments, Consistency, Result, Waiter
from ._cluster import Cluster, Flow, MemberRefresher, Pause, Request, Response, T
from ._errors import CLOSED, CoracleError, Problem
from ._events import DEFAULT_PATIENCE, Event, Events
from ._fsms import CREATE_TIMEOUT, FsmInfo, Plugin
from ._lane import Lane, Lanes, Outcome
from ._queries import Batchers

if TYPE_CHECKING:
    from ._aiohttp import Stream


class Sender:
    """The connections and sessions of one event loop in one process."""

    def __init__(self, cluster: Cluster) -> None:
        from ._aiohttp import Connections

        self.connections = Connections(cluster.settings.tls())
        self.loop = asyncio.get_running_loop()
        self.ask = Batchers(cluster, asyncio.Event).ask
        self._cluster = cluster
        self._lanes = Lanes(cluster)
        self._refresher = MemberRefresher(cluster)
        self._follower: asyncio.Task[None] | None = None
        self._tasks: dict[Lane, asyncio.Task[None]] = {}

    async def close(self) -> None:
        tasks = [*self._tasks.values(), *filter(None, [self._follower])]
        self._stop_following()
        await self.connections.close()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def run(self, flow: Flow[T]) -> T:
        try:
            step = next(flow)
            while True:
                if isinstance(step, Request):
                    step = flow.send(await self._send(step))
                elif isinstance(step, Pause):
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(step.seconds):
                            await step.signal.wait()
                    step = flow.send(Response())
                else:
                    await asyncio.sleep(step)
                    step = flow.send(Response())
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            flow.close()

    async def watch(self, request: Request) -> "Stream | Problem":
        opened = await self.connections.watch(request)
        if not isinstance(opened, Problem):
            self._track(request)
        return opened

    def release(self, stream: "Stream") -> None:
        self._untrack(stream.request)
        stream.close()

    def apply(self, fsm: str, command: bytes, until: float) -> asyncio.Future[Outcome]:
        """Queues a command. `until` is the time at which the call stops waiting, or 0 if it does not wait."""
        future: asyncio.Future[Outcome] = self.loop.create_future()
        lane = self._lanes.of(fsm, bool(until))
        lane.add(command, self._cluster.deadline(until), future)
        task = self._tasks.get(lane)
        if task is None or task.done():
            self._tasks[lane] = self.loop.create_task(self._drain(lane))
        return future

    async def _send(self, request: Request) -> Response:
        if not request.is_long_poll:
            return await self.connections.send(request)
        self._track(request)
        try:
            return await self.connections.send(request)
        finally:
            self._untrack(request)

    def _track(self, request: Request) -> None:
        if self._refresher.add(request):
            self._follower = self.loop.create_task(self.run(self._refresher.follow()))

    def _untrack(self, request: Request) -> None:
        self._refresher.discard(request)
        if not self._refresher.is_needed():
            self._stop_following()

    def _stop_following(self) -> None:
        follower, self._follower, self._refresher.is_running = self._follower, None, False
        if follower:
            follower.cancel()

    async def _drain(self, lane: Lane) -> None:
        try:
            while lane.queue:
                await self.run(lane.next_batch())
                # Yield to the event loop, so that callers that were just answered can join the next batch.
                await asyncio.sleep(0)
        finally:
            self._tasks.pop(lane, None)
            lane.fail_queued(CLOSED)


class AsyncClient(BaseClient[Sender]):
    """The asyncio version of `Client`. A command whose task is cancelled may still be applied, at most once."""

    def fsm(self, name: str) -> "AsyncFsm":
        return AsyncFsm(self, name)

    async def create_fsm(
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
        return await self._sender().run(_fsms.create(self._cluster, name, plugin, config, limits, replicas, timeout))

    async def list_fsms(self) -> list[FsmInfo]:
        """Returns the fsms that the token may read, sorted by name."""
        return await self._sender().run(_fsms.listed(self._cluster))

    async def remove_fsm(self, name: str) -> None:
        """Removes an fsm and deletes its state."""
        await self._sender().run(_fsms.remove(self._cluster, name))

    async def close(self) -> None:
        """Closes the client, and ends the calls and watches in progress."""
        self._cluster.closed = True
        await self._sender().close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _check_imports(self) -> None:
        try:
            importlib.import_module("._aiohttp", __package__)
        except ModuleNotFoundError as error:
            raise CoracleError("AsyncClient needs aiohttp: pip install aiohttp", "settings") from error

    def _sender(self) -> Sender:
        place = os.getpid(), asyncio.get_running_loop()
        if sender := self._senders.get(place):
            return sender
        for other, sender in self._senders.copy().items():
            if sender.loop.is_closed():
                self._senders.pop(other, None)
        return self._senders.setdefault(place, Sender(self._cluster))


class AsyncFsm:
    """A handle for calling the methods of one fsm and watching its events."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        self._client = client
        self.name = name

    async def command(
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
        return _calls.value(*await self._call(_calls.command(method, arguments), wait, idempotency_key))

    async def command_at(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        wait: float = 0.0,
        idempotency_key: str | None = None,
    ) -> Result:
        """Calls a command as `command` does, and returns the result with its log index."""
        return _calls.result(*await self._call(_calls.command(method, arguments), wait, idempotency_key))

    async def query(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
        wait: float = 0.0,
    ) -> Any:
        """Calls a query. If the query answers "not yet", waits for up to `wait` seconds."""
        return (await self.query_at(method, arguments, consistency=consistency, min_index=min_index, wait=wait)).value

    async def query_at(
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
        return await sender.run(query)

    async def apply(self, command: bytes, *, idempotency_key: str | None = None) -> bytes:
        """Sends a command to a machine without methods, exactly once."""
        return (await self._call(bytes(memoryview(command)), 0.0, idempotency_key))[0]

    def watch(
        self,
        *topics: str,
        prefix: str | Sequence[str] | EllipsisType = ...,
        after: str | None = None,
        index: int | None = None,
        patience: float = DEFAULT_PATIENCE,
    ) -> "AsyncWatch":
        """Watches events as `Fsm.watch` does.

        The watch receives the events of every command that this event loop sends to the fsm from now on. Use `await` or
        `async with` before you tell another program to send commands.
        """
        events = Events(self._client._cluster, self.name, topics, prefix, after, index, patience)
        return AsyncWatch(self._client, self.name, events)

    async def _call(self, command: bytes, wait: float, key: str | None) -> tuple[bytes, int]:
        cluster, sender = self._client._cluster, self._client._sender()
        await _starting.wait_for_watches(cluster, self.name)
        if key is not None:
            return await sender.run(_calls.keyed(cluster, self.name, command, key, wait))
        waiter = Waiter(cluster, self.name, wait) if wait else None
        until = waiter.until if waiter else 0.0
        while not isinstance(outcome := await sender.apply(self.name, command, until), tuple):
            if waiter is None or not await sender.run(waiter.woken(outcome)):
                raise outcome
        return outcome


class AsyncWatch:
    """Iterates over events in order, without gaps or duplicates. Cancelling a read loses no event."""

    def __init__(self, client: AsyncClient, fsm: str, events: Events) -> None:
        self._client = client
        self._events = events
        self._stream: Stream | None = None
        # The stream is opened in a separate task, which makes progress even if reads are cancelled.
        self._opening: asyncio.Task[None] | None = None
        self._sender: Sender | None = None
        self._process = os.getpid()
        # Several tasks may share the watch, but a stream allows only one reader.
        self._reading = asyncio.Lock()
        self._closed = False
        # A watch with a given position misses nothing, however late it connects.
        self._starting = _starting.start_watch(client._cluster, fsm, self._begin) if events.starts_now else None

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        while not (self._closed or self._client._cluster.closed):
            if self._events.ready:
                return self._events.ready.popleft()
            async with self._reading:
                if self._starting and not self._starting.done():
                    await asyncio.wait([self._starting])
                elif not (self._events.ready or self._closed or self._client._cluster.closed):
                    self._check_start()
                    await self._step()
        self._disconnect()
        raise StopAsyncIteration

    async def close(self) -> None:
        """Closes the watch, which also ends an iteration in another task."""
        self._closed = True
        self._disconnect()

    aclose = close

    async def __aenter__(self) -> Self:
        if self._starting:
            await asyncio.wait([self._starting])
            self._check_start()
        await self._begin()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        # An abandoned watch must release its connection to the node.
        if self._stream and self._sender and self._process == os.getpid() and not self._sender.loop.is_closed():
            # The garbage collector may run in any thread.
            self._sender.loop.call_soon_threadsafe(self._sender.release, self._stream)

    async def _begin(self) -> None:
        while not (self._events.has_begun or self._closed):
            await self._step()

    def _check_start(self) -> None:
        """Raises the error of a failed start every time, because a later start would miss events."""
        if self._starting and not self._closed:
            self._starting.result()

    def _disconnect(self) -> None:
        if self._opening:
            self._opening.cancel()
        stream, self._stream = self._stream, None
        if stream and self._sender and not self._sender.loop.is_closed():
            self._sender.release(stream)

    async def _step(self) -> None:
        if opening := self._opening:
            await asyncio.wait([opening])
            self._opening = None
            if not opening.cancelled():
                opening.result()
        elif self._stream and not self._events.problem:
            self._events.feed(await self._stream.read(self._events.has_first_frame))
        else:
            self._disconnect()
            self._events.check()
            self._opening = asyncio.create_task(self._open())

    async def _open(self) -> None:
        sender = self._client._sender()
        opened = await sender.watch(await sender.run(self._events.next_request()))
        if isinstance(opened, Problem):
            self._events.fail(opened)
        else:
            self._sender, self._stream = sender, opened
