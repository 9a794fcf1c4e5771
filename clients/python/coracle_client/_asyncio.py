"""The client for asyncio. The tasks of one event loop may share it, and their commands are gathered."""

import asyncio
import os
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Self

from . import _calls, _context
from ._calls import Arguments, Consistency, Result
from ._cluster import Cluster, Flow, Request, Response, T
from ._errors import CLOSED, CoracleError, NotYet, Problem
from ._events import SILENCE, Event, Events
from ._lane import Lane, Outcome

if TYPE_CHECKING:
    from ._aiohttp import Stream


class AsyncClient:
    """Like `Client`. A command whose task is cancelled may still be applied, at most once."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        ca: str | os.PathLike[str] | None = None,
        context: str | None = None,
        timeout: float = 10.0,
    ) -> None:
        try:
            from ._aiohttp import Connections
        except ModuleNotFoundError as error:
            raise CoracleError("AsyncClient needs aiohttp: pip install aiohttp", "settings") from error
        self._cluster = Cluster(_context.find(endpoints, token, ca, context), timeout)
        self._connections = Connections(self._cluster.settings.tls)
        self._lanes: dict[str, Lane] = {}
        self._running: dict[Lane, asyncio.Task[None]] = {}

    def fsm(self, name: str) -> "AsyncFsm":
        return AsyncFsm(self, name)

    async def close(self) -> None:
        """Ends the calls and watches that are on their way."""
        self._cluster.closed = True
        await self._connections.close()
        await asyncio.gather(*self._running.values(), return_exceptions=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _run(self, flow: Flow[T]) -> T:
        try:
            step = next(flow)
            while True:
                if isinstance(step, Request):
                    step = flow.send(await self._connections.send(step))
                else:
                    await asyncio.sleep(step)
                    step = flow.send(Response())
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            flow.close()

    async def _apply(self, fsm: str, command: bytes) -> tuple[bytes, int]:
        told: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        lane = self._lanes.get(fsm) or self._lanes.setdefault(fsm, Lane(self._cluster, fsm))
        job = lane.add(command, lambda outcome: None if told.done() else told.set_result(outcome))
        if lane not in self._running:
            self._running[lane] = asyncio.create_task(self._drain(lane))
        try:
            outcome = await told
        finally:
            job.is_over = True
        if isinstance(outcome, CoracleError):
            raise outcome
        return outcome

    async def _drain(self, lane: Lane) -> None:
        try:
            while lane.queue:
                await self._run(lane.next_batch())
                # Those who were just answered can join the next batch.
                await asyncio.sleep(0)
        finally:
            del self._running[lane]
            while lane.queue:
                lane.queue.popleft().end(CLOSED.error())


class AsyncFsm:
    """The methods and events of one fsm."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        self._client = client
        self.name = name

    async def command(self, method: str, arguments: Arguments = None, *, wait: float = 0.0) -> Any:
        """Calls a command exactly once. If it says "not yet", waits for up to `wait` seconds."""
        return (await self.command_at(method, arguments, wait=wait)).value

    async def command_at(self, method: str, arguments: Arguments = None, *, wait: float = 0.0) -> Result:
        """Like `command`, with the log index."""
        client, command, until = self._client, _calls.command(method, arguments), time.monotonic() + wait
        while True:
            # Each try is a command of its own, so no node has one that it could send later.
            try:
                return _calls.result(*await client._apply(self.name, command))
            except NotYet as not_yet:
                if not await client._run(_calls.woken(client._cluster, self.name, not_yet, until)):
                    raise

    async def query(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
    ) -> Any:
        """Calls a query."""
        return (await self.query_at(method, arguments, consistency=consistency, min_index=min_index)).value

    async def query_at(
        self,
        method: str,
        arguments: Arguments = None,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
    ) -> Result:
        """Like `query`, with the log index that it has seen."""
        client = self._client
        return await client._run(_calls.query(client._cluster, self.name, method, arguments, consistency, min_index))

    async def apply(self, command: bytes) -> bytes:
        """Sends a command to a machine without methods, exactly once."""
        return (await self._client._apply(self.name, bytes(memoryview(command))))[0]

    def watch(self, *topics: str, after: str | None = None, index: int | None = None) -> "AsyncWatch":
        """Like `Fsm.watch`. It begins with `async with`, or else when the first event is asked for."""
        return AsyncWatch(self._client, Events(self._client._cluster, self.name, topics, after, index))


class AsyncWatch:
    """Events in their order, without a gap or a repeat. It loses none if the wait for one is cancelled."""

    def __init__(self, client: AsyncClient, events: Events) -> None:
        self._client = client
        self._events = events
        self._stream: Stream | None = None
        self._closed = False

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        self._events.deadline = time.monotonic() + self._client._cluster.timeout
        while not (self._closed or self._client._cluster.closed):
            if self._events.ready:
                return self._events.ready.popleft()
            await self._step()
        self._hang_up()
        raise StopAsyncIteration

    async def close(self) -> None:
        """Ends the iteration, also that of another task."""
        self._closed = True
        self._hang_up()

    aclose = close

    async def __aenter__(self) -> Self:
        self._events.deadline = time.monotonic() + self._client._cluster.timeout
        while not self._events.has_begun:
            await self._step()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _hang_up(self) -> None:
        stream, self._stream = self._stream, None
        if stream:
            stream.close()

    async def _step(self) -> None:
        client, events = self._client, self._events
        if events.problem:
            self._hang_up()
            await asyncio.sleep(events.recover(events.problem))
        elif self._stream:
            events.feed(await self._stream.read(SILENCE))
        else:
            await client._run(client._cluster.discover(time.monotonic() + client._cluster.timeout))
            request = events.request()
            opened = await client._connections.open(request)
            if isinstance(opened, Problem):
                events.problem = opened
            elif opened.response.status != 200:
                events.problem = (await opened.finish(request.timeout)).problem()
            else:
                self._stream = opened
