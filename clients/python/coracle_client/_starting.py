"""Holds back the commands of an event loop until the watches that were created before them are established."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from ._cluster import Cluster
from ._errors import BadCall, NotApplied

_Key = tuple[asyncio.AbstractEventLoop, str, str]

# All clients share this table, because each generated client may have a client of its own.
_starts: dict[_Key, set[asyncio.Task[None]]] = {}


def _key(cluster: Cluster, fsm: str) -> _Key:
    return asyncio.get_running_loop(), cluster.settings.endpoints[0], fsm


def start_watch(cluster: Cluster, fsm: str, begin: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
    """Establishes a watch in the background."""
    try:
        key = _key(cluster, fsm)
    except RuntimeError:
        raise BadCall("a watch starts when it is created, so create it in a coroutine", "bad-call") from None

    def forget(task: asyncio.Task[None]) -> None:
        _starts[key].discard(task)
        if not _starts[key]:
            del _starts[key]
        # The reader of the watch gets the error, so asyncio must not log it as unhandled.
        if not task.cancelled():
            task.exception()

    task = asyncio.create_task(begin())
    _starts.setdefault(key, set()).add(task)
    task.add_done_callback(forget)
    return task


async def wait_for_watches(cluster: Cluster, fsm: str) -> None:
    """Waits until the watches of the fsm that are starting now have been established or have failed."""
    if _starts and (tasks := _starts.get(_key(cluster, fsm))):
        _, pending = await asyncio.wait([*tasks], timeout=cluster.timeout)
        if pending:
            raise NotApplied(f"timed out waiting for a watch of {fsm} to start", "busy")
