"""HTTP for the asyncio client, by `aiohttp`."""

import asyncio
import ssl

import aiohttp
from yarl import URL

from ._cluster import CONNECT_TIMEOUT, SILENCE, Request, Response
from ._errors import CLOSED, Problem

_BROKEN = (aiohttp.ClientError, OSError)


class Stream:
    """A response whose head has come."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self.response = response
        # It outlasts a read that is cancelled, or a caller that polls would never notice the silence.
        self._gone_at: float | None = None

    async def read(self) -> bytes:
        """What has come; nothing if the stream has ended, broken or fallen silent."""
        self._gone_at = self._gone_at or asyncio.get_running_loop().time() + SILENCE
        try:
            async with asyncio.timeout_at(self._gone_at):
                piece = await self._piece()
        except _BROKEN:
            return b""
        self._gone_at = None
        return piece

    async def finish(self, request: Request) -> Response:
        """Reads the rest."""
        head, pieces, room = self.response, [], request.most_bytes
        response = Response(head.status, head.headers)
        try:
            async with asyncio.timeout(request.timeout):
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


class Connections:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._session: aiohttp.ClientSession | None = None
        self._closed = False

    async def send(self, request: Request) -> Response:
        stream = await self._open(request)
        return Response(failure=stream) if isinstance(stream, Problem) else await stream.finish(request)

    async def watch(self, request: Request) -> Stream | Problem:
        stream = await self._open(request)
        if isinstance(stream, Problem) or stream.response.status == 200:
            return stream
        return (await stream.finish(request)).problem() or CLOSED

    async def _open(self, request: Request) -> Stream | Problem:
        if self._closed:
            return CLOSED
        if self._session is None:
            # With a limit on connections, calls that wait would keep out the command that wakes them.
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(limit=0, ssl=self._tls or True),
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT),
                cookie_jar=aiohttp.DummyCookieJar(),
            )
        method = "GET" if request.body is None else "POST"
        url = URL(request.endpoint + request.path, encoded=True)
        try:
            async with asyncio.timeout(request.timeout):
                sent = self._session.request(
                    method, url, data=request.body, headers=request.headers, allow_redirects=False
                )
                return Stream(await sent)
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            return Problem.unreachable(f"{request.endpoint} cannot be reached: {error}")
        except _BROKEN as error:
            return Problem.lost(f"{request.endpoint} gave no answer: {type(error).__name__} {error}")

    async def close(self) -> None:
        self._closed = True
        if self._session:
            await self._session.close()
