"""The base class of the blocking client and the asyncio client."""

import os
from collections.abc import Hashable, Sequence
from typing import Any, Generic, TypeVar

from . import _context
from ._cluster import Cluster, Request, Response
from ._connections import Connections

S = TypeVar("S")


def _send_alone(settings: _context.Settings, request: Request) -> Response:
    connections = Connections(settings.tls())
    try:
        return connections.send(request)
    finally:
        connections.close()


class BaseClient(Generic[S]):
    """Holds the cluster's settings and the senders, each of which owns the connections and sessions of one process.

    Processes that shared a session would give different commands the same number, and receive each other's responses.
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
        self._cluster = Cluster(_context.find(endpoints, token, ca, context), timeout, _send_alone)
        self._senders: dict[Hashable, S] = {}
        self._check_imports()

    def __getstate__(self) -> dict[str, Any]:
        """Omits the senders, so that a process that receives the client from `multiprocessing` creates its own."""
        return {**vars(self), "_senders": {}}

    def _check_imports(self) -> None:
        """Raises an error if a required package is missing."""
