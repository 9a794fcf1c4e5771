"""The messages of a machine that have no answer yet."""

from collections import deque
from typing import Any, NamedTuple

from ..answers import ANSWER_MARK, Answer
from ..messages import to_json
from ..sends import ALWAYS, NEVER

MAX_ANSWER_BYTES = 64 << 10


class Message(NamedTuple):
    link: str
    method: str
    # Plain JSON.
    arguments: dict[str, Any]


class Queued(NamedTuple):
    number: int
    link: str
    command: bytes
    when: int
    callback: bytes

    def timer(self, answer: Answer) -> bytes | None:
        """The command that brings an answer, if the callback takes it."""
        if self.when == NEVER or answer.ok and self.when != ALWAYS:
            return None
        members = {"link": ""} | vars(answer) | {"link": self.link, "id": f"msg_{self.number:032x}"}
        if len(to_json(answer.result)) > MAX_ANSWER_BYTES:
            members.update(result=None, truncated=True)
        for name in "reason", "body":
            if len(text := members[name].encode(errors="replace")) > MAX_ANSWER_BYTES:
                members.update({name: text[:MAX_ANSWER_BYTES].decode(errors="replace")}, truncated=True)
        method, _, others = self.callback.partition(b" {")
        return b"%b %b%b%b%b" % (method, ANSWER_MARK, to_json(members), b"" if others == b"}" else b",", others)


class Outbox:
    def __init__(self) -> None:
        self.queues: dict[str, deque[Queued]] = {}
        self.count = 0

    def add(self, effect: bytes) -> None:
        """Takes in a send as docs/contract-messages.md spells it."""
        link, rest = split(effect[1:])
        command, rest = split(rest)
        self.count += 1
        message = Queued(self.count, link.decode(), command, rest[0], rest[5:])
        self.queues.setdefault(message.link, deque()).append(message)

    def pop(self, link: str) -> Queued:
        if not self.queues.get(link):
            raise LookupError(f"no message waits on the link {link!r}: `sent` lists those that do")
        return self.queues[link].popleft()

    def listed(self) -> list[Queued]:
        return sorted(message for queue in self.queues.values() for message in queue)


def split(data: bytes) -> tuple[bytes, bytes]:
    end = 4 + int.from_bytes(data[:4], "little")
    return data[4:end], data[end:]


def is_answer(timer: bytes) -> bool:
    return timer.partition(b" ")[2].startswith(ANSWER_MARK)
