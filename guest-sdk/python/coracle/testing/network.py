"""Answers the messages of a harness, either manually or by delivering them to another harness.

These functions are not methods of `Harness`, where they would hide a machine's methods of the same name.
"""

import logging
from typing import Any, get_args

from ..answers import Answer, Outcome
from ..messages import to_json
from ..methods import Wait
from ..plugin import Refused
from ..signatures import COMMAND
from ..text import FLOATS, parse
from .harness import BadCall, Harness, Trap
from .outbox import Message, QueueFull, is_answer
from .timers import Pending

# Machines that are still sending after this many messages are assumed to be in an infinite loop.
MAX_DELIVERIES = 10_000
# The 4xx statuses that do not count as refusals.
UNDECIDED = 401, 403, 408, 409, 425, 429, 499


def sent(harness: Harness[Any]) -> list[Message]:
    """Returns the unanswered messages, oldest first."""
    calls = [(each.link, each.command.decode().partition(" ")) for each in harness._outbox.listed()]
    return [Message(link, method, parse(json, FLOATS)) for link, (method, _, json) in calls]


def set_queue_full(harness: Harness[Any], link: str, full: bool = True) -> None:
    """Simulates a full queue. A call that sends on the link is undone and raises `Wait`. A timer becomes dormant."""
    if full:
        harness._outbox.full_links.add(link)
    else:
        harness._outbox.full_links.discard(link)
        harness._timers.unblock(link)


def answer(harness: Harness[Any], link: str, outcome: Outcome = "ok", *, result: Any = None, reason: str = "") -> None:
    """Answers the oldest message on a link.

    An exception from the callback is propagated, and the answer then remains as a dormant timer.
    """
    if outcome not in get_args(Outcome):
        raise ValueError(f"{outcome!r} is not a valid outcome: expected one of {', '.join(get_args(Outcome))}")
    settle(harness, link, Answer(outcome, reason=reason), to_json(result))


def respond(harness: Harness[Any], link: str, status: int, body: str = "") -> None:
    """Answers the oldest message on a link with a webhook's final response. Propagates exceptions as `answer` does."""
    outcome: Outcome = (
        "ok" if 200 <= status < 300 else "refused" if 400 <= status < 500 and status not in UNDECIDED else "unknown"
    )
    reason = "" if outcome == "ok" else f"the server has answered {status}"
    settle(harness, link, Answer(outcome, reason=reason, status=status, body=body))


class Network:
    """Connects harnesses, which are identified by fsm name. Each harness keeps its own clock and queues."""

    def __init__(self, /, **machines: Harness[Any]) -> None:
        self._machines = machines
        self._links: dict[tuple[str, str], str] = {}

    def link(self, sender: str, link: str, receiver: str) -> None:
        """Connects the sender's link of this name to the receiver."""
        for name in sender, receiver:
            if name not in self._machines:
                raise LookupError(f"the network has no machine {name!r}; it has {', '.join(self._machines)}")
            if not self._machines[name]._methods:
                raise TypeError(f"{name!r} cannot be linked: both ends of a link need methods")
        self._links[sender, link] = receiver

    def deliver(self, limit: int = MAX_DELIVERIES) -> int:
        """Delivers messages and answers until none remain, and returns the number of messages.

        A message that waits for a full queue stays queued. Propagates exceptions from callbacks as `answer` does.
        """
        count, before = 0, -1
        while count > before:
            before = count
            for (name, link), receiver in self._links.items():
                sender = self._machines[name]
                if queue := sender._outbox.queues.get(link):
                    if count >= limit:
                        raise RuntimeError(
                            f"{name} still sends on {link} after {limit} messages: "
                            "break the message loop, or raise `limit`"
                        )
                    try:
                        received = receive(self._machines[receiver], queue[0].command, f"fsm:{name}")
                    except Wait as wait:
                        if isinstance(wait, QueueFull) and not self._is_on_cycle(receiver, wait.link):
                            continue
                        received = Answer("refused", reason=f"not yet: {wait.topic}"), b"null"
                    count += 1
                    settle(sender, link, *received)
        return count

    def _is_on_cycle(self, sender: str, link: str) -> bool:
        """True if a link leads back to its sender, so that waiting for its queue could deadlock."""
        reached = {self._links.get((sender, link))}
        for _ in self._machines:
            reached |= {receiver for (name, _), receiver in self._links.items() if name in reached}
        return sender in reached


def receive(harness: Harness[Any], command: bytes, caller: str) -> tuple[Answer, bytes]:
    """Returns the answer and the JSON of its result, which a node passes on without parsing its numbers."""
    name, _, arguments = command.partition(b" ")
    try:
        return Answer("ok"), harness._apply(harness._find(name.decode(), COMMAND, COMMAND), arguments, None, caller)
    except Refused as refusal:
        failure = Answer("refused", reason=str(refusal))
    except BadCall as error:
        failure = Answer("refused", reason=f"bad call: {error}")
    except Trap:
        # A node logs the details of a bug, and does not tell the sender.
        logging.getLogger(__name__).exception("a message from %s has failed", caller)
        failure = Answer("failed", reason="the receiver's method has failed: trap")
    return failure, b"null"


def settle(harness: Harness[Any], link: str, given: Answer, result: bytes = b"null") -> None:
    if command := harness._outbox.pop(link).timer(given, result):
        # First deliver older answers whose callbacks failed and were rescheduled by an upgrade.
        harness._fire_through(is_answer)
        harness._run_timer(Pending.at_once(harness._time)._replace(command=command))
