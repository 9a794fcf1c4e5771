"""A connection of the blocking client. It enforces a deadline, because a socket timeout restarts with each byte."""

import codecs
import contextlib
import io
import ipaddress
import socket
import ssl
import time
from typing import Any
from urllib.parse import urlsplit

from ._background import Address, Lookups
from ._cluster import CONNECT_TIMEOUT

PIECE_BYTES = 256 << 10

# Load the codec for host names now, because it cannot be imported during interpreter shutdown.
codecs.lookup("idna")


def _left(deadline: float) -> float:
    if (left := deadline - time.monotonic()) <= 0:
        raise TimeoutError("timed out")
    return left


def _addresses(host: str, port: int, lookups: Lookups, deadline: float) -> list[Address]:
    with contextlib.suppress(ValueError):
        return [(socket.AF_INET if ipaddress.ip_address(host).version == 4 else socket.AF_INET6, (host, port))]
    try:
        return lookups.of(host, port).result(_left(deadline))
    except TimeoutError:
        raise TimeoutError(f"looking up {host} has timed out") from None


def _connect(addresses: list[Address], deadline: float) -> socket.socket:
    failure = OSError("the host name has no address")
    for tried, (family, address) in enumerate(addresses):
        # Divide the remaining time among the addresses, so that an unresponsive one cannot use all of it.
        timeout = min(CONNECT_TIMEOUT, _left(deadline) / (len(addresses) - tried))
        try:
            with contextlib.ExitStack() as failed:
                sock = failed.enter_context(socket.socket(family, socket.SOCK_STREAM))
                sock.settimeout(timeout)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                sock.connect(address)
                failed.pop_all()
                return sock
        except OSError as error:
            failure = OSError(str(error))
    raise failure


class Link:
    def __init__(self, endpoint: str, tls: ssl.SSLContext | None, lookups: Lookups, deadline: float) -> None:
        url = urlsplit(endpoint)
        host, is_tls = url.hostname or "", url.scheme == "https"
        self.deadline = deadline
        # `SSLSocket.shutdown` discards state that a concurrent reader needs. Save the plain method now, because gevent
        # may replace the class later.
        self._shutdown = socket.socket.shutdown
        self._socket = _connect(_addresses(host, url.port or (443 if is_tls else 80), lookups, deadline), deadline)
        try:
            if is_tls:
                assert tls, "an HTTPS endpoint requires a certificate authority"
                self._socket.settimeout(min(CONNECT_TIMEOUT, _left(deadline)))
                self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        except BaseException:
            self.close()
            raise

    def send(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            self._socket.settimeout(_left(self.deadline))
            rest = rest[self._socket.send(rest[:PIECE_BYTES]) :]

    def receive(self, buffer: Any) -> int:
        self._socket.settimeout(_left(self.deadline))
        return self._socket.recv_into(buffer)

    def makefile(self, _: str) -> io.BufferedReader:
        """Implements the only socket method that `HTTPResponse` uses."""
        return io.BufferedReader(_Reader(self))

    def is_quiet(self) -> bool:
        """Returns True if the connection is open and has no unread data."""
        try:
            self._socket.settimeout(0)
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError, TimeoutError))
        return False

    def interrupt(self) -> None:
        """Wakes a blocked reader, and shuts the connection down even if a forked process shares the socket."""
        with contextlib.suppress(OSError):
            self._shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()


class _Reader(io.RawIOBase):
    def __init__(self, link: Link) -> None:
        self._link = link

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._link.receive(buffer)
