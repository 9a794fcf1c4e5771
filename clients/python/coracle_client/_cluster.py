"""Which node to ask, and how often.

What takes several requests is a generator, a `Flow`: it yields requests and pauses, and is sent the responses. So the
plain client and the one for asyncio share every decision.
"""

import ipaddress
import json
import time
from collections.abc import Generator, Mapping
from dataclasses import dataclass, field
from typing import TypeVar
from urllib.parse import quote, urlsplit

from ._context import Settings, is_endpoint
from ._errors import CLOSED, CoracleError, Problem

# Times are in seconds.
FIRST_PAUSE = 0.02
LONGEST_PAUSE = 0.5
CONNECT_TIMEOUT = 2.0
# An attempt gets a share of the time, so that a node that hangs does not use it all up.
ATTEMPT_SHARE = 3
MIN_ATTEMPT = 1.0
LONGEST_ATTEMPT = 300.0
# The node gives up so much before the client does, so that its answer arrives.
GRACE = 0.5
# A stream that says nothing for so long is gone. A node sends a heartbeat every five seconds.
SILENCE = 12.0
MEMBERS_PATIENCE = 1.0
MEMBERS_KEPT = 30.0
# For so long a node that gave no answer is not preferred for being the leader.
SHUNNED = 10.0
MAX_ENDPOINTS = 256
# More than any reply has, also in base64.
MAX_REPLY_BYTES = 32 << 20


@dataclass
class Request:
    endpoint: str
    path: str
    # The token is among them.
    headers: dict[str, str] = field(repr=False)
    # None makes it a GET.
    body: bytes | None
    timeout: float
    most_bytes: int = MAX_REPLY_BYTES


@dataclass
class Response:
    """With a `failure`, it has what came before that."""

    status: int = 0
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    failure: Problem | None = None

    def problem(self) -> Problem | None:
        return self.failure or (None if self.status == 200 else Problem.read(self.body, self.status))

    def is_relayed(self) -> bool:
        """Whether a proxy has put its name to it, as no node does."""
        return "server" in self.headers or "via" in self.headers


T = TypeVar("T")
Flow = Generator[Request | float, Response, T]


def fsm_path(name: str) -> str:
    return "/v1/fsms/" + quote(name, safe="")


def duration(seconds: float) -> str:
    return f"{max(1, round(seconds * 1000))}ms"


class Cluster:
    """Threads share it without a lock: each change is one assignment, and a lost one costs one more attempt."""

    def __init__(self, settings: Settings, timeout: float) -> None:
        if not timeout > 0:
            raise CoracleError(f"the timeout is {timeout}; want a number of seconds above 0", "settings")
        self.settings = settings
        self.timeout = timeout
        self.current = settings.endpoints[0]
        self.closed = False
        self._endpoints = settings.endpoints
        self._nodes: dict[int, str] = {}
        self._failed: dict[str, float] = {}
        self._members_due = 0.0

    def request(
        self,
        path: str,
        body: bytes | None,
        deadline: float,
        headers: Mapping[str, str] | None = None,
        held: float = 0.0,
    ) -> Request:
        """One attempt. `held`: for so long the node may hold it on purpose."""
        share = min(max(self.timeout / ATTEMPT_SHARE, MIN_ATTEMPT), LONGEST_ATTEMPT)
        limit = max(0.0, min(share, deadline - time.monotonic()))
        sent = {"Coracle-Timeout": duration(limit), **(headers or {})}
        if self.settings.token:
            sent["Authorization"] = "Bearer " + self.settings.token
        return Request(self.current, path, sent, body, held + limit + GRACE)

    def move_on(self, failed: str) -> None:
        self._failed[failed] = time.monotonic()
        if self.current == failed:
            endpoints = self._endpoints
            after = endpoints.index(failed) + 1 if failed in endpoints else 0
            self.current = endpoints[after % len(endpoints)]

    def leader(self, node: int) -> str | None:
        """The endpoint of this node, unless it has failed lately."""
        endpoint = self._nodes.get(node)
        if endpoint and time.monotonic() - self._failed.get(endpoint, -SHUNNED) >= SHUNNED:
            return endpoint
        return None

    def read(
        self, path: str, body: bytes | None, deadline: float, headers: Mapping[str, str] | None = None
    ) -> Flow[Response | Problem]:
        """Repeats a request that may be repeated, until it succeeds or the time is up."""
        pause = FIRST_PAUSE
        while not self.closed:
            yield from self.discover(deadline)
            request = self.request(path, body, deadline, headers)
            response = yield request
            problem = response.problem()
            if problem is None:
                return response
            if not problem.retryable:
                return problem
            self.move_on(request.endpoint)
            if time.monotonic() + pause >= deadline:
                return problem
            yield pause
            pause = min(2 * pause, LONGEST_PAUSE)
        return CLOSED

    def discover(self, deadline: float) -> Flow[None]:
        """Asks for the members if that is due. Nothing fails without them."""
        now = time.monotonic()
        if now < self._members_due:
            return
        # This stays if the call is cancelled.
        self._members_due = now + MEMBERS_PATIENCE
        request = self.request("/v1/members", None, min(deadline, now + MEMBERS_PATIENCE))
        response = yield request
        self._members_due = now + MEMBERS_KEPT
        if problem := response.problem():
            if problem.retryable:
                self._members_due = now
                self.move_on(request.endpoint)
            return
        try:
            nodes = usable(response.body, request.endpoint, self.settings.tls is not None)
        except (ValueError, KeyError, TypeError, AttributeError, StopIteration):
            # A node that has just started or joined may know nobody yet.
            self._members_due = now + MEMBERS_PATIENCE
            return
        self._nodes = nodes
        self._endpoints = list(dict.fromkeys([*self.settings.endpoints, *nodes.values()]))


def usable(body: bytes, asked: str, has_authority: bool) -> dict[int, str]:
    """The members that can be asked from here, given that `asked` has made this list."""
    listed = json.loads(body)
    own = next(it for it in listed["members"] if it["node"] == listed["view"])
    # Otherwise loopback may be another machine's, and the token would go to whoever has the port on this one.
    is_here = _is_loopback(asked) and urlsplit(asked).port == urlsplit(own["http"]).port
    nodes = {}
    for member in listed["members"][:MAX_ENDPOINTS]:
        url = member["http"]
        is_local = is_here and _is_loopback(url) and _is_loopback("//" + member["quic"])
        if is_endpoint(url) and (has_authority if url.startswith("https:") else is_local):
            # The port serves both, and who has asked for TLS keeps it.
            nodes[member["node"]] = url.replace("http://", "https://") if asked.startswith("https:") else url
    return nodes


def _is_loopback(url: str) -> bool:
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
