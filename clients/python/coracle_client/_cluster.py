"""Which node to ask, and how often.

What takes several requests is a generator, a `Flow`: it yields requests and pauses, and is sent the responses. So the
plain client and the one for asyncio share every decision.
"""

import contextlib
import ipaddress
import json
import time
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, TypeVar
from urllib.parse import quote, urlsplit

from ._background import start
from ._context import Settings, is_endpoint
from ._errors import CLOSED, REPEAT, BadCall, CoracleError, Problem
from ._leaders import Leaders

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
HEARTBEAT_TIMEOUT = 12.0
MEMBERS_TIMEOUT = 1.0
MEMBERS_RETRY_INTERVAL = 1.0
# A node that joins has to be known before the last of the others is gone.
MEMBERS_TTL = 3.0
# A token that may not list them does not get that right.
MEMBERS_DENIED_TTL = 30.0
# An unused connection is kept so briefly that no firewall has a reason to forget it.
IDLE_TIMEOUT = 4.0
# The time for which a leader that gave no answer is not preferred.
LEADER_BACKOFF = 10.0
# A node has failed if its caller gives up after so long. Callers with less time than an attempt would never leave it.
SLOW_ATTEMPT = 0.05
MAX_ENDPOINTS = 256
# More than any reply has, also in base64.
MAX_REPLY_BYTES = 32 << 20


@dataclass(eq=False)
class Request:
    method: str
    endpoint: str
    path: str
    # The token is among them.
    headers: dict[str, str] = field(repr=False)
    body: bytes | None
    # The deadline covers everything from looking up the name to the last byte.
    deadline: float
    # The node holds it on purpose.
    is_held: bool
    # The client will hang up before the node answers.
    is_cut: bool = False
    most_bytes: int = MAX_REPLY_BYTES
    # The fsm whose leader is to be asked.
    fsm: str = ""


@dataclass
class Response:
    """A node's response. With a `failure`, the other fields have what came before that."""

    status: int = 0
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    failure: Problem | None = None

    def problem(self) -> Problem | None:
        return self.failure or (None if self.status == 200 else Problem.read(self.body, self.status))

    def number(self, header: str) -> int:
        """0 without the header, which no node and no entry has."""
        text = self.headers.get(header, "")
        return int(text) if text.isdecimal() else 0

    def leaves_open(self, problem: Problem) -> bool:
        """Whether the request may have had its effect in spite of this problem."""
        # A proxy puts its name to it, as no node does. It tells only of the last node that it has asked.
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
# Sends a request by a connection of its own.
SendAlone = Callable[[Settings, Request], Response]


def escaped(text: str) -> str:
    """Escapes a text for a URL or a header."""
    try:
        return quote(text, safe="")
    except (UnicodeError, TypeError):
        raise BadCall(f"{text!r} is no text, or has half a surrogate pair", "bad-call") from None


def fsm_path(name: str) -> str:
    return "/v1/fsms/" + escaped(name)


def duration(seconds: float) -> str:
    return f"{max(1, round(seconds * 1000))}ms"


class Cluster:
    """Threads share it without a lock: each change is one assignment, and a lost one costs one more attempt."""

    def __init__(self, settings: Settings, timeout: float, send_alone: SendAlone) -> None:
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
        self._leaders = Leaders()
        self._send_alone = send_alone

    def deadline(self, until: float = 0.0) -> float:
        """The end of a call that begins now. A try of one that waits goes on `until` the wait is over."""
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
        """One attempt. `held`: for so long the node may hold it on purpose. `timeout`: not the client's, but this."""
        share = min(max((timeout or self.timeout) / ATTEMPT_SHARE, MIN_ATTEMPT), LONGEST_ATTEMPT)
        now = time.monotonic()
        limit = max(0.0, min(share, deadline - now - held))
        sent = {"Coracle-Timeout": duration(limit), **(headers or {})}
        if self.settings.token:
            sent["Authorization"] = "Bearer " + self.settings.token
        method = method or ("GET" if body is None else "POST")
        return Request(method, self.route(fsm), path, sent, body, now + held + limit + GRACE, held > 0, fsm=fsm)

    def move_on(self, failed: str) -> None:
        self._failed[failed] = time.monotonic()
        self._leaders.lose(failed)
        if self.current == failed:
            endpoints = self._endpoints
            after = endpoints.index(failed) + 1 if failed in endpoints else 0
            self.current = endpoints[after % len(endpoints)]

    def route(self, fsm: str, dares: bool = False) -> str:
        """The endpoint of an fsm's leader if it has answered and not failed lately, or else the usual one.

        A batch `dares` to be the first at a member's address.
        """
        node = self._leaders.by_fsm.get(fsm, 0)
        endpoint = self._leaders.reached.get(node) or (self._nodes.get(node) if dares else None)
        if endpoint and time.monotonic() - self._failed.get(endpoint, -LEADER_BACKOFF) >= LEADER_BACKOFF:
            return endpoint
        if node and not endpoint and len(self._endpoints) > 1:
            for unknown in self._leaders.due_for_probe(list(self._nodes.values()) or self._endpoints):
                start(self._identify, unknown)
        return self.current

    def learn(self, request: Request, leader: int) -> None:
        """The answer to a request has named this leader, or 0."""
        if request.fsm and leader:
            self._leaders.note(request.fsm, leader)
            if self._nodes.get(leader) == request.endpoint:
                self._leaders.reach(leader, request.endpoint)

    def _identify(self, endpoint: str) -> None:
        """Runs beside the calls, so that none waits for an address that leads nowhere."""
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
        """Repeats a request that may be repeated, until it succeeds or the time is up."""
        pause, in_doubt = FIRST_PAUSE, False
        while not self.closed:
            yield from self.discover(deadline)
            request = attempt()
            response = yield from self.attempt(request)
            problem = response.problem()
            if problem is None:
                self.learn(request, response.number("coracle-leader"))
                return response
            in_doubt = writes and not problem.is_verdict() and (in_doubt or response.leaves_open(problem))
            now = time.monotonic()
            if request.is_cut and response.failure and request.deadline - GRACE <= now < deadline:
                continue
            if problem.retryable:
                self.move_on(request.endpoint)
            if not problem.retryable or now + pause >= deadline:
                raise problem.error(in_doubt, REPEAT)
            yield pause
            pause = min(2 * pause, LONGEST_PAUSE)
        raise CLOSED.error(in_doubt, REPEAT)

    def discover(self, deadline: float) -> Flow[None]:
        """Asks for the members if that is due. Nothing fails without them."""
        now = time.monotonic()
        if now < self._members_due:
            return
        # This stays if the call is cancelled.
        self._members_due = now + MEMBERS_RETRY_INTERVAL
        request = self.request("/v1/members", None, now + MEMBERS_TIMEOUT)
        # The call needs time for itself.
        request.deadline = min(request.deadline, now + (deadline - now) / 2)
        response = yield from self.attempt(request)
        self._members_due = now + MEMBERS_TTL
        if problem := response.problem():
            self._members_due = now if problem.retryable else now + MEMBERS_DENIED_TTL
            if problem.retryable:
                self.move_on(request.endpoint)
            return
        try:
            nodes = self._usable(response.body, request.endpoint)
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
            # A node that has just started or joined may know nobody yet.
            self._members_due = now + MEMBERS_RETRY_INTERVAL
            return
        self._nodes = nodes
        self._endpoints = list(dict.fromkeys([*self.settings.endpoints, *nodes.values()]))

    def attempt(self, request: Request) -> Flow[Response]:
        began = time.monotonic()
        try:
            return (yield request)
        except GeneratorExit:
            if not request.is_held and time.monotonic() - began >= SLOW_ATTEMPT:
                self.move_on(request.endpoint)
            raise

    def _usable(self, body: bytes, asked: str) -> dict[int, str]:
        """The members that can be asked from here, given that `asked` has made this list."""
        listed = json.loads(body)
        members = {it["node"]: it for it in listed["members"][:MAX_ENDPOINTS]}
        if not members:
            raise ValueError("the list is empty")
        # A node that was just removed lists only the others.
        own = members[listed["view"]]["http"] if listed["view"] in members else self._nodes[listed["view"]]
        # Otherwise loopback may be another machine's, and the token would go to whoever has the port on this one.
        is_here = _is_loopback(asked) and urlsplit(asked).port == urlsplit(own).port
        nodes = {}
        for node, member in members.items():
            url = member["http"]
            is_local = is_here and _is_loopback(url) and _is_loopback("//" + member["quic"])
            if is_endpoint(url) and (self.settings.authority if url.startswith("https:") else is_local):
                # The port serves both, and who has asked for TLS keeps it.
                nodes[node] = url.replace("http://", "https://") if asked.startswith("https:") else url
        return nodes


class Following:
    """Keeps the members known while a node holds a watch or a wait, since no call may come that would ask for them."""

    def __init__(self, cluster: Cluster) -> None:
        self.is_running = False
        self._cluster = cluster
        self._held: set[Request] = set()

    def add(self, request: Request) -> bool:
        """Whether `follow` has to be started."""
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
                # Another thread may have added one, and seen that this still runs.
                if not self.is_needed():
                    return
                self.is_running = True
            yield from self._cluster.discover(self._cluster.deadline())


def _is_loopback(url: str) -> bool:
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
