"""Makes the calls that python.rs asks for: a line of JSON comes in, and one goes out."""

import json
import queue
import sys
import threading
from typing import Any

from coracle_client import (
    Client,
    CoracleError,
    Event,
    Gap,
    NotApplied,
    NotYet,
    Refused,
    Watch,
)

Json = dict[str, Any]

# The maximum number of buffered events.
MAX_EVENTS = 256


def done(index: int, value: object) -> Json:
    return {"done": {"index": index, "value": value}}


def failed(error: CoracleError) -> Json:
    if isinstance(error, NotYet):
        return {"not_yet": {"index": error.index}}
    if isinstance(error, Refused):
        return {"refused": {"index": error.index}}
    outcome = "not_applied" if isinstance(error, NotApplied | Gap) else "unknown"
    return {outcome: {"code": error.code}}


class Calls:
    def __init__(self, settings: Json) -> None:
        client = Client(settings["endpoints"], token=settings["token"], timeout=settings["timeout"])
        self.bank = client.fsm(settings["fsm"])
        self.topic: str = settings["topic"]
        self.listen: float = settings["listen"]
        self.events: queue.Queue[Event | CoracleError] = queue.Queue(MAX_EVENTS)

    def answer(self, request: Json) -> Json:
        match request:
            case {"call": "command", "method": method, "arguments": arguments, "wait_seconds": wait}:
                result = self.bank.command_at(method, arguments, wait=wait)
            case {"call": "query", "method": method, "arguments": arguments, "freshness": {"stale": index}}:
                result = self.bank.query_at(method, arguments, consistency="stale", min_index=index)
            case {"call": "query", "method": method, "arguments": arguments, "freshness": consistency}:
                result = self.bank.query_at(method, arguments, consistency=consistency)
            case {"call": "watch", "index": index}:
                watch = self.bank.watch(self.topic, index=index)
                threading.Thread(target=self.follow, args=(watch,), daemon=True).start()
                return done(index, None)
            case _:
                return self.next_event()
        return done(result.index, result.value)

    def follow(self, watch: Watch) -> None:
        """Reads a watch on a thread, because a watch cannot be read with a timeout."""
        try:
            for event in watch:
                self.events.put(event)
        except CoracleError as error:
            self.events.put(error)

    def next_event(self) -> Json:
        try:
            event = self.events.get(timeout=self.listen)
        except queue.Empty:
            return {"not_yet": {"index": None}}
        if isinstance(event, CoracleError):
            raise event
        return done(event.index, event.data)


def main() -> None:
    calls = Calls(json.loads(sys.argv[1]))
    for line in sys.stdin:
        try:
            answer = calls.answer(json.loads(line))
        except CoracleError as error:
            answer = failed(error)
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
