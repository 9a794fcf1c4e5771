"""HTTP for the asyncio client, by `aiohttp`."""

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
# Seconds by which connecting ends before the request does, so that its failure tells that nothing was sent.
CONNECT_MARGIN = 0.05
# aiohttp sends these again by itself if their connection breaks, and tells only of the second attempt.
RESENT_CHANGES = ("PUT", "DELETE")


class Stream:
    """A response whose head has come."""

    def __init__(self, request: Request, response: aiohttp.ClientResponse) -> None:
        self.request = request
        self.response = response
        # The deadline outlasts a cancelled read, or a caller that polls would never notice the silence.
        self._gone_at: float | None = None

    async def read(self, has_begun: bool) -> bytes:
        """What has come; nothing if the stream has ended, broken, fallen silent or not begun in time."""
        now = time.monotonic()
        self._gone_at = self._gone_at or (now + HEARTBEAT_TIMEOUT if has_begun else self.request.deadline)
        try:
            async with asyncio.timeout(self._gone_at - now):
                piece = await self._piece()
        except _BROKEN:
            return b""
        self._gone_at = None
        return piece

    async def finish(self) -> Response:
        """Reads the rest."""
        request, head, pieces, room = self.request, self.response, [], self.request.most_bytes
        response = Response(head.status, head.headers)
        try:
            async with asyncio.timeout(request.deadline - time.monotonic()):
                while piece := await self._piece():
                    pieces.append(piece)
                    if (room := room - len(piece)) < 0:
                        raise aiohttp.ClientPayloadError("it does not end")
        except _BROKEN as error:
            response.failure = Problem.lost(f"the answer of {request.endpoint} broke off: {error!r}")
        finally:
            head.release()
        response.body = b"".join(pieces)
        return response

    async def _piece(self) -> bytes:
        content = self.response.content
        # aiohttp raises a break before it hands out what came ahead of it, and has no public way to that.
        if content.exception() and (came := getattr(content, "_buffer", None)):
            return bytes(came.popleft())
        return await content.readany()

    def close(self) -> None:
        self.response.close()


class Resolver(AbstractResolver):
    """aiohttp's own uses the loop's executor, for which `asyncio.run` waits, and which is gone at exit."""

    def __init__(self) -> None:
        self._lookups = Lookups()

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_INET) -> list[ResolveResult]:
        addresses = await asyncio.wrap_future(self._lookups.of(host, port))
        flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
        return [
            ResolveResult(hostname=host, host=it[0], port=port, family=its_family, proto=0, flags=flags)
            for its_family, it in addresses
        ]

    async def close(self) -> None:
        pass


async def _closing(sessions: dict[bool, aiohttp.ClientSession]) -> AsyncGenerator[None, None]:
    """A loop ends a generator when that is dropped, and when the loop ends. So no client has to be closed."""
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
        # By whether they keep their connections.
        self._sessions: dict[bool, aiohttp.ClientSession] = {}
        self._closing: AsyncGenerator[None, None] | None = None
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
        if self._closing:
            closing, self._closing = self._closing, None
            await closing.aclose()

    async def _open(self, request: Request) -> Stream | Problem:
        if self._closed:
            return CLOSED
        now = time.monotonic()
        keeps, left = now >= self._suspect_until and request.method not in RESENT_CHANGES, request.deadline - now
        session = self._sessions.get(keeps) or await self._new_session(keeps)
        url = URL(request.endpoint + request.path, encoded=True)
        to_connect = max(left - CONNECT_MARGIN, CONNECT_MARGIN)
        timeout = aiohttp.ClientTimeout(connect=to_connect, sock_connect=CONNECT_TIMEOUT)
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
            if keeps and not request.is_cut:
                # What has forgotten this connection has forgotten the others too.
                self._suspect_until = time.monotonic() + IDLE_TIMEOUT
            return Problem.lost(f"{request.endpoint} gave no answer: {type(error).__name__} {error}")

    async def _new_session(self, keeps: bool) -> aiohttp.ClientSession:
        if not self._sessions:
            self._closing = _closing(self._sessions)
            await anext(self._closing)
        # With a limit on connections, calls that wait would keep out the command that wakes them.
        connector = aiohttp.TCPConnector(
            limit=0,
            ssl=self._tls or True,
            resolver=self._resolver,
            force_close=not keeps,
            keepalive_timeout=IDLE_TIMEOUT if keeps else None,
        )
        once = aiohttp.TraceConfig()
        once.on_connection_create_start.append(_connect_once)
        self._sessions[keeps] = aiohttp.ClientSession(
            connector=connector, cookie_jar=aiohttp.DummyCookieJar(), trace_configs=None if keeps else [once]
        )
        return self._sessions[keeps]
