"""Runs work such as DNS lookups in background threads, which are unavailable during interpreter shutdown."""

import socket
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

# Seconds for which resolved addresses are cached, so that a slow lookup still serves the next attempt.
ADDRESS_TTL = 5.0

# An address family and a socket address.
Address = tuple[int, Any]


def start(work: Callable[..., object], *arguments: object) -> bool:
    """Runs `work` in a daemon thread. Returns False if no thread can be started."""
    # A thread that is started during interpreter shutdown never runs.
    if sys.is_finalizing():
        return False
    try:
        threading.Thread(target=work, args=arguments, name="coracle", daemon=True).start()
    except RuntimeError:
        return False
    return True


class Lookups:
    """Resolves host names in background threads, because the system's resolver has no timeout."""

    def __init__(self) -> None:
        self._begun: dict[tuple[str, int], Future[list[Address]]] = {}
        self._expires: dict[tuple[str, int], float] = {}

    def of(self, host: str, port: int) -> Future[list[Address]]:
        name = host, port
        found = self._begun.get(name)
        if found and time.monotonic() < self._expires.get(name, float("inf")) and not sys.is_finalizing():
            return found
        self._expires.pop(name, None)
        found = Future()
        # A running future cannot be cancelled, so one caller cannot end the lookup for all.
        found.set_running_or_notify_cancel()
        if not start(self._look_up, name, found):
            self._look_up(name, found)
        self._begun[name] = found
        return found

    def _look_up(self, name: tuple[str, int], found: Future[list[Address]]) -> None:
        try:
            addresses = socket.getaddrinfo(*name, type=socket.SOCK_STREAM)
        except (OSError, ValueError) as error:
            self._expires[name] = 0.0
            found.set_exception(OSError(f"{name[0]} cannot be looked up: {error}"))
        else:
            self._expires[name] = time.monotonic() + ADDRESS_TTL
            found.set_result([(info[0], info[4]) for info in addresses])
