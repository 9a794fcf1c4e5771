"""Queues the unanswered messages of a machine."""

import re
from collections import deque
from itertools import accumulate
from typing import Any, NamedTuple

from ..answers import ANSWER_MARK, Answer
from ..messages import to_json
from ..methods import Wait
from ..sends import ALWAYS, NEVER, SEND

MAX_ANSWER_BYTES = 64 << 10
MAX_RESULT_DEPTH = 125
NOT_BRACKETS = re.compile(rb'"(?:[^"\\]++|\\.)*+"|[^][{}"]++')


class Message(NamedTuple):
    link: str
    method: str
    # The arguments as plain JSON values.
    arguments: dict[str, Any]


class Queued(NamedTuple):
    number: int
    link: str
    command: bytes
    when: int
    callback: bytes

    def timer(self, answer: Answer, result: bytes) -> bytes | None:
        """Returns the timer command that delivers an answer, or None if no callback applies to the outcome."""
        if self.when == NEVER or answer.ok and self.when != ALWAYS:
            return None
        members: dict[str, Any] = {"link": self.link, "id": f"msg_{self.number:032x}"}
        members |= {name: getattr(answer, name) for name in ("outcome", "reason", "status", "body", "truncated")}
        if len(result) > MAX_ANSWER_BYTES or depth_of(result) > MAX_RESULT_DEPTH:
            result, members["truncated"] = b"null", True
        for name in "reason", "body":
            if len(text := members[name].encode(errors="replace")) > MAX_ANSWER_BYTES:
                members.update({name: text[:MAX_ANSWER_BYTES].decode(errors="replace")}, truncated=True)
        method, _, others = self.callback.partition(b" {")
        json = b'%b,"result":%b}' % (to_json(members)[:-1], result)
        return b"%b %b%b%b%b" % (method, ANSWER_MARK, json, b"" if others == b"}" else b",", others)


class QueueFull(Wait):
    """A call has sent a message on a link whose queue is full."""

    def __init__(self, link: str) -> None:
        super().__init__(f"coracle/links/{link}")
        self.link = link


class Outbox:
    def __init__(self) -> None:
        self.queues: dict[str, deque[Queued]] = {}
        self.count = 0
        self.full_links: set[str] = set()

    def check_space(self, effects: list[bytes]) -> None:
        for effect in effects:
            if effect[0] == SEND and (link := split(effect[1:])[0].decode()) in self.full_links:
                raise QueueFull(link)

    def add(self, effect: bytes) -> None:
        """Queues a send effect in the format of docs/reference/contract-messages.md."""
        link, rest = split(effect[1:])
        command, rest = split(rest)
        self.count += 1
        message = Queued(self.count, link.decode(), command, rest[0], rest[5:])
        self.queues.setdefault(message.link, deque()).append(message)

    def pop(self, link: str) -> Queued:
        if not self.queues.get(link):
            raise LookupError(f"no message is pending on the link {link!r}: use `sent` to list pending messages")
        return self.queues[link].popleft()

    def listed(self) -> list[Queued]:
        return sorted(message for queue in self.queues.values() for message in queue)


def depth_of(json: bytes) -> int:
    return max(accumulate(1 if bracket in b"[{" else -1 for bracket in NOT_BRACKETS.sub(b"", json)), default=0)


def split(data: bytes) -> tuple[bytes, bytes]:
    end = 4 + int.from_bytes(data[:4], "little")
    return data[4:end], data[end:]


def is_answer(timer: bytes) -> bool:
    return timer.partition(b" ")[2].startswith(ANSWER_MARK)
