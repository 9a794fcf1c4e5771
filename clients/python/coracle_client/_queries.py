"""Sends the concurrent queries of one fsm in batches.

The first caller of a batch sends the request, so no thread or task is needed. The request leaves after all of its
queries were called, so each answer is as fresh as that of a single query. A batch gets one attempt.

Threads share these objects without a lock. A query that loses a race is sent in a request of its own.
"""

import base64
import contextlib
import json
import time
from collections.abc import Callable
from dataclasses import dataclass

from ._cluster import GRACE, Cluster, Flow, Pause, Signal, escaped, fsm_path
from ._errors import CoracleError, Problem
from ._lane import MAX_BATCH_BYTES, MAX_LANES, Outcome

# Queries are batched once this many requests are in flight.
MAX_UNBATCHED = 2
# A node answers a batch on one thread, so several small batches are faster than one large batch.
MAX_BATCH_QUERIES = 16
MAX_LINE_BYTES = MAX_BATCH_BYTES // MAX_BATCH_QUERIES
# Seconds for which a batch waits for an earlier request, so that a slow query delays only its own batch.
MAX_DELAY = 0.005
# Fewer answers indicate slow queries, or a node that forwards them. The node serves single queries in parallel.
MIN_ANSWERS = 5
MAX_BATCHES_PER_QUERY = 2
# Seconds without batches after a batch has failed. A node of an earlier release accepts none.
FAILURE_PAUSE = 1.0


@dataclass(eq=False, slots=True)
class Query:
    """One attempt at a query. `call` has the format `METHOD ARGUMENTS`."""

    fsm: str
    call: bytes
    consistency: str
    min_index: int | None
    deadline: float
    outcome: Outcome | None = None

    def headers(self, content_type: str) -> dict[str, str]:
        # The call route also accepts commands. The consistency header makes the node reject them.
        headers = {"Content-Type": content_type, "Coracle-Consistency": escaped(self.consistency)}
        if self.min_index is not None:
            headers["Coracle-Min-Index"] = escaped(str(self.min_index))
        return headers

    def led_fsm(self) -> str:
        """Returns the fsm to route by, or "" for a stale query, which must not depend on a leader."""
        return "" if self.consistency == "stale" else self.fsm

    def send_alone(self, cluster: Cluster) -> Flow[tuple[bytes, int]]:
        method, _, body = self.call.partition(b" ")
        path = f"{fsm_path(self.fsm)}/call/{method.decode()}"
        response = yield from cluster.read(path, body, self.deadline, self.headers("application/json"), self.led_fsm())
        return response.body, response.number("coracle-index")


@dataclass(eq=False)
class Batch:
    queries: list[Query]
    ready: Signal
    done: Signal
    answers: int = 0


class Batcher:
    """Batches the queries that have the same fsm and consistency."""

    def __init__(self, cluster: Cluster, new_signal: Callable[[], Signal]) -> None:
        self._cluster = cluster
        self._new_signal = new_signal
        self._in_flight: set[Query | Batch] = set()
        self._open: Batch | None = None
        self._paused_until = 0.0

    def ask(self, query: Query) -> Flow[tuple[bytes, int]]:
        for _ in range(MAX_BATCHES_PER_QUERY):
            is_busy = self._open or len(self._in_flight) >= MAX_UNBATCHED
            if not is_busy or self._cluster.closed or time.monotonic() < self._paused_until:
                break
            batch = yield from self._join(query)
            if isinstance(query.outcome, CoracleError):
                raise query.outcome
            if query.outcome:
                return query.outcome
            if batch.answers < MIN_ANSWERS:
                break
        try:
            self._in_flight.add(query)
            return (yield from query.send_alone(self._cluster))
        finally:
            self._finish(query)

    def _join(self, query: Query) -> Flow[Batch]:
        if batch := self._open:
            batch.queries.append(query)
            if len(batch.queries) >= MAX_BATCH_QUERIES:
                self._close(batch)
                batch.ready.set()
            yield Pause(batch.done, query.deadline + GRACE - time.monotonic())
            return batch
        batch = Batch([query], self._new_signal(), self._new_signal())
        try:
            self._open = batch
            self._in_flight.add(batch)
            yield Pause(batch.ready, MAX_DELAY)
            self._close(batch)
            batch.answers = yield from self._send(batch.queries[:MAX_BATCH_QUERIES])
            if not batch.answers:
                self._paused_until = time.monotonic() + FAILURE_PAUSE
            return batch
        finally:
            # If this caller was cancelled, the other callers send their own queries.
            self._close(batch)
            batch.done.set()
            self._finish(batch)

    def _close(self, batch: Batch) -> None:
        if self._open is batch:
            self._open = None

    def _finish(self, request: Query | Batch) -> None:
        self._in_flight.discard(request)
        if batch := self._open:
            batch.ready.set()

    def _send(self, queries: list[Query]) -> Flow[int]:
        """Returns the number of queries that were answered."""
        cluster, first, deadline = self._cluster, queries[0], min(query.deadline for query in queries)
        if cluster.closed:
            return 0
        yield from cluster.discover(deadline)
        path, body = fsm_path(first.fsm) + "/queries", b"\n".join(query.call for query in queries)
        request = cluster.request(path, body, deadline, first.headers("application/x-ndjson"), fsm=first.led_fsm())
        request.max_bytes *= len(queries)
        response = yield from cluster.attempt(request)
        if problem := response.problem():
            if problem.retryable:
                cluster.mark_failed(request.endpoint)
            return 0
        cluster.record_leader(request, response.number("coracle-leader"))
        return _deliver(queries, response.body)


class Batchers:
    def __init__(self, cluster: Cluster, new_signal: Callable[[], Signal]) -> None:
        self._cluster = cluster
        self._new_signal = new_signal
        self._all: dict[tuple[str, str], Batcher] = {}

    def ask(self, query: Query) -> Flow[tuple[bytes, int]]:
        # A query that waits for an index is not batched, because it would delay the other queries.
        if query.min_index is not None or len(query.call) >= MAX_LINE_BYTES:
            return query.send_alone(self._cluster)
        key = query.fsm, query.consistency
        if (batcher := self._all.get(key)) is None:
            if len(self._all) >= MAX_LANES:
                # An evicted batcher still serves its callers.
                self._all.clear()
            batcher = self._all.setdefault(key, Batcher(self._cluster, self._new_signal))
        return batcher.ask(query)


def _deliver(queries: list[Query], body: bytes) -> int:
    """Sets the outcomes up to the first line that is not a final answer, and returns their number."""
    count = 0
    with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError, AttributeError):
        for query, text in zip(queries, body.split(b"\n")):
            line = json.loads(text.decode())
            if line["line"] != count + 1:
                break
            if "problem" in line:
                problem = Problem.read(json.dumps({"index": line.get("index")} | line["problem"]).encode())
                if problem.retryable:
                    break
                query.outcome = problem.error()
            else:
                reply = line["reply"].encode() if "reply" in line else base64.b64decode(line["reply_base64"])
                query.outcome = reply, line["index"]
            count += 1
    return count
