"""Answers the messages of a harness, by hand or by another harness.

None of this is a member of `Harness`, where it would hide a machine's method of the same name.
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
from .outbox import Message, is_answer
from .timers import Pending

# Machines that are not quiet after so many messages are taken to send in a circle.
MAX_DELIVERIES = 10_000
# The statuses from 400 to 499 that are no refusal.
UNDECIDED = 401, 403, 408, 409, 425, 429


def sent(harness: Harness[Any]) -> list[Message]:
    """The messages that have no answer yet, the oldest first."""
    calls = [(each.link, each.command.decode().partition(" ")) for each in harness._outbox.listed()]
    return [Message(link, method, parse(json, FLOATS)) for link, (method, _, json) in calls]


def set_queue_full(harness: Harness[Any], link: str, full: bool = True) -> None:
    """While a queue is full, a call that sends on its link is undone and raises `Wait`, and a timer is dormant."""
    if full:
        harness._outbox.full_links.add(link)
    else:
        harness._outbox.full_links.discard(link)
        harness._timers.unblock(link)


def answer(harness: Harness[Any], link: str, outcome: Outcome = "ok", *, result: Any = None, reason: str = "") -> None:
    """Answers the oldest message on a link. Raises what the callback raises, and the answer then stays as a dormant timer."""
    if outcome not in get_args(Outcome):
        raise ValueError(f"{outcome!r} is no outcome: want one of {', '.join(get_args(Outcome))}")
    settle(harness, link, Answer(outcome, reason=reason), to_json(result))


def respond(harness: Harness[Any], link: str, status: int, body: str = "") -> None:
    """Answers the oldest message on a link with the last response of a hook's server. Raises as `answer` does."""
    outcome: Outcome = "ok" if 200 <= status < 300 else "refused" if 400 <= status < 500 and status not in UNDECIDED else "unknown"
    reason = "" if outcome == "ok" else f"the server has answered {status}"
    settle(harness, link, Answer(outcome, reason=reason, status=status, body=body))


class Network:
    """Harnesses by the names of their fsms. Each keeps its own clock and its own queues."""

    def __init__(self, /, **machines: Harness[Any]) -> None:
        self._machines = machines
        self._links: dict[tuple[str, str], str] = {}

    def link(self, sender: str, link: str, receiver: str) -> None:
        """Leads the sender's link of this name to the receiver."""
        for name in sender, receiver:
            if name not in self._machines:
                raise LookupError(f"the network has no machine {name!r}; it has {', '.join(self._machines)}")
            if not self._machines[name]._methods:
                raise TypeError(f"{name!r} cannot be linked: both ends of a link need methods")
        self._links[sender, link] = receiver

    def deliver(self, limit: int = MAX_DELIVERIES) -> int:
        """Carries messages and answers until its links are quiet, and counts the messages. Raises as `answer` does."""
        count, before = 0, -1
        while count > before:
            before = count
            for (name, link), receiver in self._links.items():
                sender = self._machines[name]
                if queue := sender._outbox.queues.get(link):
                    if count >= limit:
                        raise RuntimeError(f"{name} still sends on {link} after {limit} messages: end the circle, or raise `limit`")
                    count += 1
                    settle(sender, link, *receive(self._machines[receiver], queue[0].command, f"fsm:{name}"))
        return count


def receive(harness: Harness[Any], command: bytes, caller: str) -> tuple[Answer, bytes]:
    """Returns the answer and the JSON of its result, which a node passes on without parsing its numbers."""
    name, _, arguments = command.partition(b" ")
    try:
        return Answer("ok"), harness._apply(harness._find(name.decode(), COMMAND, COMMAND), arguments, None, caller)
    except Refused as refusal:
        failure = Answer("refused", reason=str(refusal))
    except Wait as wait:
        failure = Answer("refused", reason=f"not yet: {wait.topic}")
    except BadCall as wrong:
        failure = Answer("refused", reason=f"bad call: {wrong}")
    except Trap:
        # A node logs the details of a bug, and does not tell the sender.
        logging.getLogger(__name__).exception("a message from %s has failed", caller)
        failure = Answer("failed", reason="the receiver's method has failed: trap")
    return failure, b"null"


def settle(harness: Harness[Any], link: str, given: Answer, result: bytes = b"null") -> None:
    if command := harness._outbox.pop(link).timer(given, result):
        # Older answers that an upgrade has made due again come first.
        harness._fire_through(is_answer)
        harness._ring(Pending.at_once(harness._time)._replace(command=command))
