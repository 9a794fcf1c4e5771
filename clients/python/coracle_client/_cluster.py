"""Selects nodes and retries requests.

An operation with several requests is a `Flow`: a generator that yields requests and pauses, and receives responses. The
blocking client and the asyncio client run the same flows.
"""

import contextlib
import json
import time
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, TypeVar
from urllib.parse import quote, urlsplit

from ._background import start
from ._context import Settings, is_endpoint, is_loopback
from ._errors import CLOSED, REPEAT, BadCall, CoracleError, Problem
from ._leaders import Leaders

# Times are in seconds.
FIRST_PAUSE = 0.02
MAX_PAUSE = 0.5
CONNECT_TIMEOUT = 2.0
# An attempt gets a fraction of the timeout, so that an unresponsive node leaves time for other nodes.
ATTEMPT_SHARE = 3
MIN_ATTEMPT = 1.0
MAX_ATTEMPT = 300.0
# The node times out this much earlier than the client, so that its error response still arrives.
GRACE = 0.5
# A stream that is silent for this long has failed. A node sends a heartbeat every five seconds.
HEARTBEAT_TIMEOUT = 12.0
MEMBERS_TIMEOUT = 1.0
MEMBERS_RETRY_INTERVAL = 1.0
# The member list must be refreshed before all known nodes have been replaced.
MEMBERS_TTL = 3.0
# A token that may not list the members is unlikely to gain that permission soon.
MEMBERS_DENIED_TTL = 30.0
# Idle connections expire before a firewall is likely to drop them.
IDLE_TIMEOUT = 4.0
# The time for which an unresponsive leader is avoided.
LEADER_BACKOFF = 10.0
# A node counts as failed if a call is cancelled after this long. Otherwise, callers with short timeouts would never
# switch nodes.
SLOW_ATTEMPT = 0.05
MAX_ENDPOINTS = 256
# Larger than any valid reply, even in base64.
MAX_REPLY_BYTES = 32 << 20


@dataclass(eq=False)
class Request:
    method: str
    endpoint: str
    path: str
    # Omitted from `repr`, because the headers contain the token.
    headers: dict[str, str] = field(repr=False)
    body: bytes | None
    # The deadline covers everything from looking up the name to the last byte.
    deadline: float
    # True if the node deliberately delays its response (long polling).
    is_long_poll: bool
    # True if the client will disconnect before the node's wait ends.
    disconnects_early: bool = False
    max_bytes: int = MAX_REPLY_BYTES
    # The fsm whose leader should receive the request.
    fsm: str = ""


@dataclass
class Response:
    """A node's response. If `failure` is set, the other fields contain what was received before the failure."""

    status: int = 0
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    failure: Problem | None = None

    def problem(self) -> Problem | None:
        return self.failure or (None if self.status == 200 else Problem.read(self.body, self.status))

    def number(self, header: str) -> int:
        """Returns a numeric header, or 0 if it is missing. No node ID or log index is 0."""
        text = self.headers.get(header, "")
        return int(text) if text.isdecimal() else 0

    def may_have_applied(self, problem: Problem) -> bool:
        """Returns True if the request may have taken effect despite the problem."""
        # Only a proxy sets these headers. A proxy may have tried several nodes, but reports only the last attempt.
        return problem.unknown or (problem.retryable and ("server" in self.headers or "via" in self.headers))


class Signal(Protocol):
    """An `Event` of `threading` or of `asyncio`."""

    def wait(self) -> Any: ...
    def set(self) -> None: ...


class Pause(NamedTuple):
    """A pause that ends early when the signal is set."""

    signal: Signal
    seconds: float


T = TypeVar("T")
Flow = Generator[Request | Pause | float, Response, T]
# Sends a request on a dedicated connection.
SendAlone = Callable[[Settings, Request], Response]


def escaped(text: str) -> str:
    """Percent-encodes a string for a URL or a header."""
    try:
        return quote(text, safe="")
    except (UnicodeError, TypeError):
        raise BadCall(f"{text!r} is not a string, or contains a lone surrogate", "bad-call") from None


def fsm_path(name: str) -> str:
    return "/v1/fsms/" + escaped(name)


def duration(seconds: float) -> str:
    return f"{max(1, round(seconds * 1000))}ms"


class Cluster:
    """Tracks the endpoints of a cluster, and routes and retries requests.

    Threads need no lock: each update is one assignment, and a lost update costs only one extra attempt.
    """

    def __init__(self, settings: Settings, timeout: float, send_alone: SendAlone) -> None:
        if not timeout > 0:
            raise CoracleError(f"the timeout is {timeout}; expected a positive number of seconds", "settings")
        self.settings = settings
        self.timeout = timeout
        self.current = settings.endpoints[0]
        self.closed = False
        self._endpoints = settings.endpoints
        self._nodes: dict[int, str] = {}
        self._failed: dict[str, float] = {}
        self._members_due = 0.0
        self._leaders = Leaders()
        self._send_alone = send_alone

    def deadline(self, until: float = 0.0) -> float:
        """Returns the deadline of a call that starts now. For a waiting call, the deadline is at least `until`."""
        now = time.monotonic()
        return max(until, min(now, until or now) + self.timeout)

    def request(
        self,
        path: str,
        body: bytes | None,
        deadline: float,
        headers: Mapping[str, str] | None = None,
        *,
        held: float = 0.0,
        method: str | None = None,
        timeout: float | None = None,
        fsm: str = "",
    ) -> Request:
        """Builds one attempt. The node may wait for `held` seconds. `timeout` overrides the client's timeout."""
        share = min(max((timeout or self.timeout) / ATTEMPT_SHARE, MIN_ATTEMPT), MAX_ATTEMPT)
        now = time.monotonic()
        limit = max(0.0, min(share, deadline - now - held))
        sent = {"Coracle-Timeout": duration(limit), **(headers or {})}
        if self.settings.token:
            sent["Authorization"] = "Bearer " + self.settings.token
        method = method or ("GET" if body is None else "POST")
        return Request(method, self.route(fsm), path, sent, body, now + held + limit + GRACE, held > 0, fsm=fsm)

    def mark_failed(self, failed: str) -> None:
        self._failed[failed] = time.monotonic()
        self._leaders.lose(failed)
        if self.current == failed:
            endpoints = self._endpoints
            after = endpoints.index(failed) + 1 if failed in endpoints else 0
            self.current = endpoints[after % len(endpoints)]

    def route(self, fsm: str, allow_unverified: bool = False) -> str:
        """Returns the endpoint of the fsm's leader if it has responded and not failed recently, or else the default.

        With `allow_unverified`, the result may be a member's advertised address that has never responded.
        """
        node = self._leaders.by_fsm.get(fsm, 0)
        endpoint = self._leaders.reached.get(node) or (self._nodes.get(node) if allow_unverified else None)
        if endpoint and time.monotonic() - self._failed.get(endpoint, -LEADER_BACKOFF) >= LEADER_BACKOFF:
            return endpoint
        if node and not endpoint and len(self._endpoints) > 1:
            for unknown in self._leaders.due_for_probe(list(self._nodes.values()) or self._endpoints):
                start(self._identify, unknown)
        return self.current

    def record_leader(self, request: Request, leader: int) -> None:
        """Records the leader that a response named. `leader` is 0 if the response named none."""
        if request.fsm and leader:
            self._leaders.note(request.fsm, leader)
            if self._nodes.get(leader) == request.endpoint:
                self._leaders.reach(leader, request.endpoint)

    def _identify(self, endpoint: str) -> None:
        """Finds the node ID of an endpoint. Runs in the background, so that an unreachable address delays no call."""
        request = self.request("/v1/whoami", None, time.monotonic() + MEMBERS_TIMEOUT)
        request.endpoint = endpoint
        response = self._send_alone(self.settings, request)
        with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError):
            if not response.problem() and (node := json.loads(response.body)["node"]):
                self._leaders.reach(node, endpoint)

    def read(
        self, path: str, body: bytes | None, deadline: float, headers: Mapping[str, str] | None = None, fsm: str = ""
    ) -> Flow[Response]:
        return self.repeat(lambda: self.request(path, body, deadline, headers, fsm=fsm), deadline, False)

    def repeat(self, attempt: Callable[[], Request], deadline: float, writes: bool) -> Flow[Response]:
        """Retries an idempotent request until it succeeds or the deadline passes."""
        pause, in_doubt = FIRST_PAUSE, False
        while not self.closed:
            yield from self.discover(deadline)
            request = attempt()
            response = yield from self.attempt(request)
            problem = response.problem()
            # A proxy may send its own page with status 200. A node's reply to a call always has a log index.
            if problem is None and request.method == "POST" and "coracle-index" not in response.headers:
                problem = Problem.read(response.body)
            if problem is None:
                self.record_leader(request, response.number("coracle-leader"))
                return response
            in_doubt = writes and not problem.is_final() and (in_doubt or response.may_have_applied(problem))
            now = time.monotonic()
            if request.disconnects_early and response.failure and request.deadline - GRACE <= now < deadline:
                continue
            if problem.retryable:
                self.mark_failed(request.endpoint)
            if not problem.retryable or now + pause >= deadline:
                raise problem.error(in_doubt, REPEAT)
            yield pause
            pause = min(2 * pause, MAX_PAUSE)
        raise CLOSED.error(in_doubt, REPEAT)

    def discover(self, deadline: float) -> Flow[None]:
        """Refreshes the member list if it has expired. A failure does not fail the call."""
        now = time.monotonic()
        if now < self._members_due:
            return
        # This retry time remains in effect if the call is cancelled.
        self._members_due = now + MEMBERS_RETRY_INTERVAL
        request = self.request("/v1/members", None, now + MEMBERS_TIMEOUT)
        # Leave at least half of the remaining time for the call itself.
        request.deadline = min(request.deadline, now + (deadline - now) / 2)
        response = yield from self.attempt(request)
        self._members_due = now + MEMBERS_TTL
        if problem := response.problem():
            self._members_due = now if problem.retryable else now + MEMBERS_DENIED_TTL
            if problem.retryable:
                self.mark_failed(request.endpoint)
            return
        try:
            nodes = self._usable(response.body, request.endpoint)
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
            # Retry soon: a node that has just started or joined may not know any members yet.
            self._members_due = now + MEMBERS_RETRY_INTERVAL
            return
        self._nodes = nodes
        self._endpoints = list(dict.fromkeys([*self.settings.endpoints, *nodes.values()]))

    def attempt(self, request: Request) -> Flow[Response]:
        began = time.monotonic()
        try:
            return (yield request)
        except GeneratorExit:
            if not request.is_long_poll and time.monotonic() - began >= SLOW_ATTEMPT:
                self.mark_failed(request.endpoint)
            raise

    def _usable(self, body: bytes, asked: str) -> dict[int, str]:
        """Returns the members that this client can safely use, from the list that the endpoint `asked` returned."""
        listed = json.loads(body)
        members = {member["node"]: member for member in listed["members"][:MAX_ENDPOINTS]}
        if not members:
            raise ValueError("the list is empty")
        # A node that was just removed omits itself from the list, so fall back to its cached address.
        own = members[listed["view"]]["http"] if listed["view"] in members else self._nodes[listed["view"]]
        # Trust loopback addresses only if the node is local. Otherwise, an unrelated local process could receive the
        # token.
        is_here = is_loopback(asked) and urlsplit(asked).port == urlsplit(own).port
        nodes = {}
        for node, member in members.items():
            url = member["http"]
            is_local = is_here and is_loopback(url) and is_loopback("//" + member["quic"])
            if is_endpoint(url) and (self.settings.authority if url.startswith("https:") else is_local):
                # The port serves both HTTP and HTTPS, so a client that uses TLS continues to do so.
                nodes[node] = url.replace("http://", "https://") if asked.startswith("https:") else url
        return nodes


class MemberRefresher:
    """Refreshes the member list during a watch or a wait, when there may be no other calls to do so."""

    def __init__(self, cluster: Cluster) -> None:
        self.is_running = False
        self._cluster = cluster
        self._held: set[Request] = set()

    def add(self, request: Request) -> bool:
        """Registers a long-running request. Returns True if the caller must start `follow`."""
        self._held.add(request)
        was_running, self.is_running = self.is_running, True
        return not was_running

    def discard(self, request: Request) -> None:
        self._held.discard(request)

    def is_needed(self) -> bool:
        return bool(self._held) and not self._cluster.closed

    def follow(self) -> Flow[None]:
        while True:
            yield MEMBERS_RETRY_INTERVAL
            if not self.is_needed():
                self.is_running = False
                # Another thread may have added a request while `is_running` was still True.
                if not self.is_needed():
                    return
                self.is_running = True
            yield from self._cluster.discover(self._cluster.deadline())
