"""The HTTP transport of the blocking client.

This module uses no locks, because a signal handler or the garbage collector could re-enter it and deadlock. Each update
is a single operation on a list or a set.
"""

import contextlib
import os
import ssl
import time
from http.client import HTTPException, HTTPResponse, IncompleteRead
from typing import Any

from ._background import Lookups
from ._cluster import HEARTBEAT_TIMEOUT, IDLE_TIMEOUT, Request, Response
from ._errors import CLOSED, Problem
from ._link import PIECE_BYTES, Link

# The maximum number of idle connections per node.
MAX_IDLE = 32


class Stream:
    """A response whose headers have been received."""

    def __init__(self, request: Request, link: Link) -> None:
        self.request = request
        self.link = link
        like_a_socket: Any = link
        self.response = HTTPResponse(like_a_socket)
        self.response.begin()

    def read(self, has_first_frame: bool) -> bytes:
        """Returns the next bytes, or empty bytes if the stream has ended, failed or timed out."""
        if has_first_frame:
            self.link.deadline = time.monotonic() + HEARTBEAT_TIMEOUT
        try:
            return self.response.read1(PIECE_BYTES)
        except (OSError, HTTPException, ValueError):
            return b""


def _encode_request(request: Request) -> bytes:
    headers = {"Host": request.endpoint.partition("://")[2], "Accept-Encoding": "identity", **request.headers}
    if request.body is not None:
        headers["Content-Length"] = str(len(request.body))
    lines = [f"{request.method} {request.path} HTTP/1.1", *map(": ".join, headers.items()), "\r\n"]
    return "\r\n".join(lines).encode() + (request.body or b"")


class Connections:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._lookups = Lookups()
        # The idle connections of each endpoint, with their expiry times.
        self._idle: dict[str, list[tuple[Link, float]]] = {}
        self._busy: set[Link] = set()
        self._process = os.getpid()
        self._closed = False

    def __del__(self) -> None:
        self._drop_idle()

    def send(self, request: Request) -> Response:
        stream = self._open(request)
        return Response(failure=stream) if isinstance(stream, Problem) else self._finish(stream)

    def watch(self, request: Request) -> Stream | Problem:
        stream = self._open(request)
        if isinstance(stream, Problem) or stream.response.status == 200:
            return stream
        return self._finish(stream).problem() or CLOSED

    def release(self, stream: Stream, is_reusable: bool = False) -> None:
        idle = self._idle.setdefault(stream.request.endpoint, [])
        stream.response.close()
        if not is_reusable or len(idle) >= MAX_IDLE:
            self._disconnect(stream.link)
            return
        self._busy.discard(stream.link)
        idle.append((stream.link, time.monotonic() + IDLE_TIMEOUT))
        if self._closed:
            self._drop_idle()

    def close(self) -> None:
        self._closed = True
        self._drop_idle()
        for link in self._busy.copy() if self.is_own() else ():
            link.interrupt()

    def is_own(self) -> bool:
        """Returns False in a forked process, where gevent's greenlets continue to run."""
        return self._process == os.getpid()

    def _open(self, request: Request) -> Stream | Problem:
        if self._closed or not self.is_own():
            return CLOSED
        reused = self._take_idle(request.endpoint)
        try:
            link = reused or Link(request.endpoint, self._tls, self._lookups, request.deadline)
        except (OSError, ValueError) as error:
            return Problem.unreachable(f"{request.endpoint} cannot be reached: {error}")
        link.deadline = request.deadline
        self._busy.add(link)
        if self._closed:
            self._disconnect(link)
            return CLOSED
        try:
            # A node that rejects a large body may close the connection early, but still sends an error response.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                link.send(_encode_request(request))
            return Stream(request, link)
        except BaseException as error:
            self._disconnect(link)
            if not isinstance(error, (OSError, HTTPException)):
                raise
            if reused and not request.disconnects_early:
                # The peer or firewall that dropped this connection has probably dropped the other idle connections too.
                self._drop_idle()
            return Problem.lost(f"{request.endpoint} did not respond: {error}")

    def _finish(self, stream: Stream) -> Response:
        """Reads the rest of the body, and releases the connection."""
        head, pieces, is_whole, remaining = stream.response, [], False, stream.request.max_bytes
        response = Response(head.status, {name.lower(): value for name, value in head.getheaders()})
        try:
            while piece := head.read1(PIECE_BYTES):
                pieces.append(piece)
                if (remaining := remaining - len(piece)) < 0:
                    raise HTTPException("the response exceeds the size limit")
            if head.length:
                raise IncompleteRead(b"", head.length)
            # A response without a length looks complete when the client closes the connection.
            if self._closed and head.will_close:
                raise HTTPException(CLOSED.detail)
            is_whole = True
        except (OSError, HTTPException, ValueError) as error:
            response.failure = Problem.lost(f"the response from {stream.request.endpoint} was truncated: {error}")
        finally:
            self.release(stream, is_whole and not head.will_close)
        response.body = b"".join(pieces)
        return response

    def _disconnect(self, link: Link) -> None:
        self._busy.discard(link)
        if self.is_own():
            link.interrupt()
        link.close()

    def _take_idle(self, endpoint: str) -> Link | None:
        idle = self._idle.get(endpoint, [])
        with contextlib.suppress(IndexError):
            while True:
                link, until = idle.pop()
                # A command sent on a connection that the node has closed would needlessly have an unknown outcome.
                if time.monotonic() < until and link.is_quiet():
                    return link
                link.close()
        return None

    def _drop_idle(self) -> None:
        for idle in list(self._idle.values()):
            with contextlib.suppress(IndexError):
                while True:
                    idle.pop()[0].close()
