"""What the plain client and the one for asyncio have in common."""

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
    """A sender has connections and sessions, and so belongs to one process.

    Two processes with one session would give different commands the same number, and get each other's answers.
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
        """A process that gets the client from `multiprocessing` has senders of its own."""
        return {**vars(self), "_senders": {}}

    def _check_imports(self) -> None:
        """Raises if a package is missing."""
