"""HTTP for the plain client, by `http.client`."""

import contextlib
import selectors
import socket
import ssl
import threading
import time
from http.client import (
    HTTPConnection,
    HTTPException,
    HTTPSConnection,
    IncompleteRead,
)

from ._cluster import CONNECT_TIMEOUT, SILENCE, Request, Response
from ._errors import CLOSED, Problem

# Unused connections that are kept for each node.
MAX_IDLE = 32
PIECE_BYTES = 256 << 10

_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Stream:
    """A response whose head has come."""

    def __init__(self, request: Request, connection: HTTPConnection) -> None:
        self.request = request
        self.connection = connection
        # First, since a connection lets go of it if the response is its last.
        self.socket: socket.socket = connection.sock
        self.response = connection.getresponse()

    def read(self) -> bytes:
        """What has come; nothing if the stream has ended, broken or fallen silent."""
        try:
            return self.response.read1(PIECE_BYTES)
        except (OSError, HTTPException, ValueError):
            return b""


def interrupt(sock: socket.socket) -> None:
    """Wakes the thread that reads from it."""
    with contextlib.suppress(OSError):
        socket.socket.shutdown(sock, socket.SHUT_RDWR)


class Connections:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._lock = threading.Lock()
        self._idle: dict[str, list[HTTPConnection]] = {}
        self._busy: set[socket.socket] = set()
        self._closed = False

    def send(self, request: Request) -> Response:
        stream = self._open(request)
        return Response(failure=stream) if isinstance(stream, Problem) else self._finish(stream)

    def watch(self, request: Request) -> Stream | Problem:
        stream = self._open(request)
        if isinstance(stream, Problem):
            return stream
        if stream.response.status != 200:
            return self._finish(stream).problem() or CLOSED
        with contextlib.suppress(OSError):
            stream.socket.settimeout(SILENCE)
        return stream

    def _open(self, request: Request) -> Stream | Problem:
        try:
            connection = self._connection(request)
        except OSError as error:
            return Problem.unreachable(f"{request.endpoint} cannot be reached: {error}")
        sock = connection.sock
        with self._lock:
            if self._closed:
                connection.close()
                return CLOSED
            self._busy.add(sock)
        try:
            sock.settimeout(request.timeout)
            # A node that refuses a large body may hang up before all of it is sent, and still say why.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                method = "GET" if request.body is None else "POST"
                connection.request(method, request.path, request.body, request.headers)
            return Stream(request, connection)
        except BaseException as error:
            with self._lock:
                self._busy.discard(sock)
            connection.close()
            if isinstance(error, (OSError, HTTPException)):
                return Problem.lost(f"{request.endpoint} gave no answer: {error}")
            raise

    def _finish(self, stream: Stream) -> Response:
        """Reads the rest."""
        head, pieces, is_whole = stream.response, [], False
        response = Response(head.status, {name.lower(): value for name, value in head.getheaders()})
        room, deadline = stream.request.most_bytes, time.monotonic() + stream.request.timeout
        try:
            while piece := head.read1(PIECE_BYTES):
                pieces.append(piece)
                if (room := room - len(piece)) < 0 or time.monotonic() > deadline:
                    raise HTTPException("it does not end")
            if head.length:
                raise IncompleteRead(b"", head.length)
            is_whole = True
        except (OSError, HTTPException) as error:
            response.failure = Problem.lost(f"the answer of {stream.request.endpoint} broke off: {error}")
        finally:
            self.release(stream, is_whole and not head.will_close)
        response.body = b"".join(pieces)
        return response

    def release(self, stream: Stream, is_reusable: bool = False) -> None:
        stream.response.close()
        with self._lock:
            self._busy.discard(stream.socket)
            idle = self._idle.setdefault(stream.request.endpoint, [])
            if is_reusable and not self._closed and len(idle) < MAX_IDLE:
                idle.append(stream.connection)
                return
        stream.connection.close()

    def abandon(self, stream: Stream) -> None:
        """Like `release`, for the garbage collector, which may run while its thread has the lock."""
        self._busy.discard(stream.socket)
        stream.response.close()
        stream.connection.close()

    def close(self) -> None:
        with self._lock:
            self._closed = True
            for idle in self._idle.values():
                while idle:
                    idle.pop().close()
            for sock in self._busy.copy():
                interrupt(sock)

    def _connection(self, request: Request) -> HTTPConnection:
        while connection := self._take_idle(request.endpoint):
            # What is sent to a node that has hung up would be in doubt for no reason.
            with _Selector() as selector:
                selector.register(connection.sock, selectors.EVENT_READ)
                if not selector.select(0):
                    return connection
            connection.close()
        scheme, _, address = request.endpoint.partition("://")
        timeout = min(request.timeout, CONNECT_TIMEOUT)
        if scheme == "https":
            connection = HTTPSConnection(address, timeout=timeout, context=self._tls)
        else:
            connection = HTTPConnection(address, timeout=timeout)
        connection.connect()
        return connection

    def _take_idle(self, endpoint: str) -> HTTPConnection | None:
        with self._lock:
            idle = self._idle.get(endpoint)
            return idle.pop() if idle else None
