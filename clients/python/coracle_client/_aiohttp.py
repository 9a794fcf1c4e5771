"""The HTTP transport of the asyncio client, based on `aiohttp`."""

import asyncio
import socket
import ssl
import time
from collections.abc import AsyncGenerator
from types import SimpleNamespace

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from yarl import URL

from ._background import Lookups
from ._cluster import (
    CONNECT_TIMEOUT,
    HEARTBEAT_TIMEOUT,
    IDLE_TIMEOUT,
    Request,
    Response,
)
from ._errors import CLOSED, Problem

_BROKEN = (aiohttp.ClientError, OSError)
# Connecting times out this many seconds before the request does, so that the error proves that nothing was sent.
CONNECT_MARGIN = 0.05
# aiohttp retries these methods automatically after a broken connection, and reports only the second attempt.
AUTO_RETRIED_METHODS = ("PUT", "DELETE")


class Stream:
    """A response whose headers have been received."""

    def __init__(self, request: Request, response: aiohttp.ClientResponse) -> None:
        self.request = request
        self.response = response
        # The deadline is kept when a read is cancelled. Otherwise, a caller that polls with short timeouts would
        # restart it each time, and never detect missing heartbeats.
        self._read_deadline: float | None = None

    async def read(self, has_first_frame: bool) -> bytes:
        """Returns the next bytes, or empty bytes if the stream has ended, failed or timed out."""
        now = time.monotonic()
        deadline = now + HEARTBEAT_TIMEOUT if has_first_frame else self.request.deadline
        self._read_deadline = self._read_deadline or deadline
        try:
            async with asyncio.timeout(self._read_deadline - now):
                piece = await self._piece()
        except _BROKEN:
            return b""
        self._read_deadline = None
        return piece

    async def finish(self) -> Response:
        """Reads the rest of the body, and releases the connection."""
        request, http_response, pieces, remaining = self.request, self.response, [], self.request.max_bytes
        response = Response(http_response.status, http_response.headers)
        try:
            async with asyncio.timeout(request.deadline - time.monotonic()):
                while piece := await self._piece():
                    pieces.append(piece)
                    if (remaining := remaining - len(piece)) < 0:
                        raise aiohttp.ClientPayloadError("the response exceeds the size limit")
        except _BROKEN as error:
            response.failure = Problem.lost(f"the response from {request.endpoint} was truncated: {error!r}")
        finally:
            http_response.release()
        response.body = b"".join(pieces)
        return response

    async def _piece(self) -> bytes:
        content = self.response.content
        # aiohttp reports a broken connection before it returns the buffered data, which has no public accessor.
        if content.exception() and (buffered := getattr(content, "_buffer", None)):
            return bytes(buffered.popleft())
        return await content.readany()

    def close(self) -> None:
        self.response.close()


class Resolver(AbstractResolver):
    """A DNS resolver that avoids the loop's executor, which delays `asyncio.run` and is unavailable at exit."""

    def __init__(self) -> None:
        self._lookups = Lookups()

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_INET) -> list[ResolveResult]:
        addresses = await asyncio.wrap_future(self._lookups.of(host, port))
        flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
        return [
            ResolveResult(hostname=host, host=address[0], port=port, family=address_family, proto=0, flags=flags)
            for address_family, address in addresses
        ]

    async def close(self) -> None:
        pass


async def _session_finalizer(sessions: dict[bool, aiohttp.ClientSession]) -> AsyncGenerator[None, None]:
    """Closes the sessions when this generator is dropped or its loop ends, so closing a client is optional."""
    try:
        yield
    finally:
        while sessions:
            await sessions.popitem()[1].close()


async def _connect_once(_session: object, request: SimpleNamespace, _details: object) -> None:
    """Keeps aiohttp from repeating a request, in a session where each attempt needs a new connection."""
    if getattr(request, "has_connected", False):
        raise aiohttp.ServerDisconnectedError
    request.has_connected = True


class Connections:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._resolver = Resolver()
        # The key is True for the session that keeps its connections alive.
        self._sessions: dict[bool, aiohttp.ClientSession] = {}
        self._finalizer: AsyncGenerator[None, None] | None = None
        # aiohttp cannot be told to drop its unused connections, so they are avoided until they have expired.
        self._suspect_until = 0.0
        self._closed = False

    async def send(self, request: Request) -> Response:
        stream = await self._open(request)
        return Response(failure=stream) if isinstance(stream, Problem) else await stream.finish()

    async def watch(self, request: Request) -> Stream | Problem:
        stream = await self._open(request)
        if isinstance(stream, Problem) or stream.response.status == 200:
            return stream
        return (await stream.finish()).problem() or CLOSED

    async def close(self) -> None:
        self._closed = True
        if self._finalizer:
            finalizer, self._finalizer = self._finalizer, None
            await finalizer.aclose()

    async def _open(self, request: Request) -> Stream | Problem:
        if self._closed:
            return CLOSED
        now = time.monotonic()
        keep_alive, left = (
            now >= self._suspect_until and request.method not in AUTO_RETRIED_METHODS,
            request.deadline - now,
        )
        session = self._sessions.get(keep_alive) or await self._new_session(keep_alive)
        url = URL(request.endpoint + request.path, encoded=True)
        connect_timeout = max(left - CONNECT_MARGIN, CONNECT_MARGIN)
        timeout = aiohttp.ClientTimeout(connect=connect_timeout, sock_connect=CONNECT_TIMEOUT)
        try:
            async with asyncio.timeout(left):
                sent = session.request(
                    request.method,
                    url,
                    data=request.body,
                    headers=request.headers,
                    allow_redirects=False,
                    timeout=timeout,
                )
                return Stream(request, await sent)
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            return Problem.unreachable(f"{request.endpoint} cannot be reached: {error}")
        except _BROKEN as error:
            if keep_alive and not request.disconnects_early:
                # The peer or firewall that dropped this connection has probably dropped the other idle connections too.
                self._suspect_until = time.monotonic() + IDLE_TIMEOUT
            return Problem.lost(f"{request.endpoint} did not respond: {type(error).__name__} {error}")

    async def _new_session(self, keep_alive: bool) -> aiohttp.ClientSession:
        if not self._sessions:
            self._finalizer = _session_finalizer(self._sessions)
            await anext(self._finalizer)
        # Allow unlimited connections. Otherwise, waiting calls could block the command that wakes them.
        connector = aiohttp.TCPConnector(
            limit=0,
            ssl=self._tls or True,
            resolver=self._resolver,
            force_close=not keep_alive,
            keepalive_timeout=IDLE_TIMEOUT if keep_alive else None,
        )
        once = aiohttp.TraceConfig()
        once.on_connection_create_start.append(_connect_once)
        self._sessions[keep_alive] = aiohttp.ClientSession(
            connector=connector, cookie_jar=aiohttp.DummyCookieJar(), trace_configs=None if keep_alive else [once]
        )
        return self._sessions[keep_alive]
