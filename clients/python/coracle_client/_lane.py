"""Batches the commands for one fsm, numbers them within a session, and retries them until they are answered.

A lane is a command queue with its own session. It has one batch in flight, while new calls form the next batch.
"""

import struct
import time
from collections import deque
from collections.abc import Iterable
from typing import Protocol

from ._cluster import (
    FIRST_PAUSE,
    MAX_PAUSE,
    Cluster,
    Flow,
    Request,
    Response,
    fsm_path,
)
from ._errors import CLOSED, CoracleError, NotApplied, Problem, Refused, Unknown

# The most that a node applies in one step. With a larger batch, it could discard replies before they are received.
MAX_BATCH = 256
MAX_BATCH_BYTES = 250 << 10
MAX_QUEUED = 1 << 20
# The maximum number of sessions per client. A program may have an fsm for each of its users.
MAX_LANES = 1024
# Seconds after which an idle session is abandoned, because the fsm may have expired it.
SESSION_IDLE = 60.0
PACKED = "application/x-coracle-packed"

_LENGTH = struct.Struct("<I")
_FRAME = struct.Struct("<IIB")
_ANSWERS = struct.Struct("<QQQBI")
_ANSWER = struct.Struct("<BQI")
_KIND_ANSWERS, _KIND_PROBLEM = 3, 4
_OK, _REFUSED, _FAILED, _FORGOTTEN, _REPLAYED = range(5)

# A reply with its log index, or an error.
Outcome = tuple[bytes, int] | CoracleError


class Caller(Protocol):
    """The receiver of a command's outcome, such as a future."""

    def done(self) -> bool:
        """Returns True if the caller has received its outcome or has stopped waiting."""

    def set_result(self, outcome: Outcome, /) -> None: ...


# A command, its deadline and its caller. A tuple is faster to create than an instance of a class.
Job = tuple[bytes, float, Caller]


def _fail_jobs(jobs: Iterable[Job], problem: Problem, in_doubt: bool = False) -> None:
    for _, _, caller in jobs:
        if not caller.done():
            caller.set_result(problem.error(in_doubt))


class Lane:
    def __init__(self, cluster: Cluster, fsm: str, waits: bool) -> None:
        self.fsm = fsm
        self.queue: deque[Job] = deque()
        self._cluster = cluster
        self._waits = waits
        self._path = fsm_path(fsm) + "/apply"
        self._session: str | None = None
        self._answered = 0
        self._used = 0.0
        # Whether the commands without an answer may have been applied.
        self._in_doubt = False

    def add(self, command: bytes, deadline: float, caller: Caller) -> None:
        if self._cluster.closed:
            raise CLOSED.error()
        if len(self.queue) >= MAX_QUEUED:
            raise NotApplied(f"{MAX_QUEUED} commands are already queued; make fewer concurrent calls", "busy")
        self.queue.append((command, deadline, caller))

    def fail_queued(self, problem: Problem) -> None:
        """Fails the calls that have not been sent yet."""
        _fail_jobs(self.queue, problem)
        self.queue.clear()

    def next_batch(self) -> Flow[None]:
        """Sends the next batch from the queue, and delivers its outcomes."""
        jobs: list[Job] = []
        queue, size = self.queue, 0
        for _ in range(min(len(queue), MAX_BATCH)):
            size += _LENGTH.size + len(queue[0][0])
            if size > MAX_BATCH_BYTES and jobs:
                break
            jobs.append(queue.popleft())
        if time.monotonic() - self._used > SESSION_IDLE:
            self._session = None
        self._in_doubt = False
        problem = Problem.lost("the client was interrupted")
        try:
            problem = yield from self._send_with_retries(jobs)
        finally:
            self._used = time.monotonic()
            if jobs:
                # Abandon the session, because it is unknown which sequence numbers were used.
                self._session = None
            _fail_jobs(jobs, problem, self._in_doubt)

    def _send_with_retries(self, jobs: list[Job]) -> Flow[Problem]:
        """Sends the jobs, and removes those that are answered. Returns the problem that applies to the rest."""
        cluster, pause, is_renewed = self._cluster, FIRST_PAUSE, False
        problem = Problem("busy", "timed out waiting for earlier commands of this client")
        while not cluster.closed:
            now = time.monotonic()
            _fail_jobs([job for job in jobs if job[1] <= now], problem, self._in_doubt)
            wanted = [job for job in jobs if not job[2].done()]
            if not self._in_doubt:
                # Jobs can be dropped only here: a job that may have been applied must keep its sequence number.
                jobs[:] = wanted
            if not wanted:
                return problem
            deadline = self._expire_queued(wanted, problem) if self._waits else wanted[0][1]
            yield from cluster.discover(deadline)
            before = len(jobs)
            failed = yield from self._attempt(jobs, deadline)
            if failed is None:
                continue
            problem = failed
            if problem.code == "too-large" and not self._in_doubt and jobs:
                # The node stopped before this command, so its sequence number is unused.
                _fail_jobs([jobs.pop(0)], problem)
            elif problem.code == "session-ended" and not self._in_doubt and not is_renewed:
                self._session, is_renewed = None, True
            elif not problem.retryable:
                return problem
            elif len(jobs) == before:
                yield max(0.0, min(pause, deadline - time.monotonic()))
                pause = min(2 * pause, MAX_PAUSE)
        return CLOSED

    def _expire_queued(self, wanted: list[Job], problem: Problem) -> float:
        """Fails the expired calls in the queue, and returns the earliest deadline. Deadlines are not in order."""
        # Draining the queue needs no lock, because other threads only append to it.
        queued, now = [self.queue.popleft() for _ in range(len(self.queue))], time.monotonic()
        _fail_jobs([job for job in queued if job[1] <= now], problem)
        queued = [job for job in queued if not job[2].done()]
        self.queue.extendleft(reversed(queued))
        return min(self._cluster.deadline(), *(job[1] for job in wanted + queued))

    def _attempt(self, jobs: list[Job], deadline: float) -> Flow[Problem | None]:
        cluster, headers = self._cluster, {"Content-Type": PACKED}
        if self._session is None:
            request = cluster.request(self._path, b"", deadline, headers, fsm=self.fsm)
            response = yield request
            problem = response.problem()
            if problem is None:
                self._session, self._answered = response.headers.get("coracle-session"), 0
                problem = None if self._session else Problem.lost(f"{request.endpoint} did not open a session")
        else:
            headers |= {"Coracle-Session": self._session, "Coracle-Omitted": str(self._answered)}
            if not self._in_doubt:
                headers["Coracle-First-Attempt"] = "true"
            parts = [_LENGTH.pack(len(jobs))]
            for command, _, _ in jobs:
                parts += (_LENGTH.pack(len(command)), command)
            request = cluster.request(self._path, b"".join(parts), deadline, headers, fsm=self.fsm)
            request.endpoint = cluster.route(self.fsm, allow_unverified=True)
            request.max_bytes *= len(jobs)
            earlier, self._in_doubt = self._in_doubt, True
            response = yield request
            problem = self._deliver(jobs, request, response) if response.status == 200 else response.problem()
            self._in_doubt = earlier or (problem is not None and response.may_have_applied(problem))
        if problem and problem.retryable:
            cluster.mark_failed(request.endpoint)
        return problem

    def _deliver(self, jobs: list[Job], request: Request, response: Response) -> Problem | None:
        """Delivers the replies that were received, even if the response is truncated."""
        body, at, count = response.body, 0, 0
        problem = response.failure or Problem.lost("the response was truncated")
        try:
            while count < len(jobs):
                length, _, kind = _FRAME.unpack_from(body, at)
                start, at = at + _FRAME.size, at + _FRAME.size - 1 + length
                if at > len(body):
                    break
                if kind == _KIND_PROBLEM:
                    problem = Problem.read(body[start + _LENGTH.size : at])
                    break
                if kind != _KIND_ANSWERS:
                    continue
                leader, _, _, _, answers = _ANSWERS.unpack_from(body, start)
                self._cluster.record_leader(request, leader)
                start += _ANSWERS.size
                for _, _, caller in jobs[count : count + answers]:
                    status, index, size = _ANSWER.unpack_from(body, start)
                    start += _ANSWER.size + size
                    if not caller.done():
                        reply = body[start - size : start]
                        caller.set_result((reply, index) if status == _OK else _outcome(status, index, reply))
                    count += 1
        except struct.error:
            pass
        del jobs[:count]
        self._answered += count
        return problem if jobs else None


class Lanes:
    """The lanes of a client. Waiting calls use separate lanes, because they can block a lane throughout an outage."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._all: dict[tuple[str, bool], Lane] = {}

    def of(self, fsm: str, waits: bool) -> Lane:
        if lane := self._all.get((fsm, waits)):
            return lane
        if len(self._all) >= MAX_LANES:
            # An evicted lane still sends its queued commands.
            del self._all[next(iter(self._all))]
        return self._all.setdefault((fsm, waits), Lane(self._cluster, fsm, waits))


def _outcome(status: int, index: int, reply: bytes) -> Outcome:
    if status == _REPLAYED:
        return reply, index
    if status == _REFUSED:
        return Refused(reply.decode(errors="replace"), index=index)
    if status == _FAILED:
        problem = Problem.read(reply)
        return problem.error(problem.unknown)
    if status == _FORGOTTEN:
        return Unknown("the command was processed, but its reply is no longer stored", "forgotten")
    return Unknown(f"unknown reply status {status}; use the client library of the cluster's release", "no-answer")
