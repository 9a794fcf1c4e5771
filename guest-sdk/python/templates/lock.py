import time
from dataclasses import dataclass

from coracle import Refused, Wait, after, cancel, command, emit, index, machine, query, timer


@dataclass
class Holder:
    owner: str
    token: int


def next_token(last: int) -> int:
    """A restore brings an old count back, but the log's index and the microseconds go on."""
    return max(last + 1, index() + time.time_ns() // 1000)


@machine(events={"free/": int})
class Lock:
    held: dict[str, Holder] = {}
    tokens: int = 0

    @command
    def acquire(self, lock: str, owner: str, seconds: float = 30) -> int:
        """Gives a token, larger than any before, to show to whatever the lock protects."""
        # The name becomes part of a topic.
        if len(lock.encode()) > 200 or any(c < " " or c == "\x7f" for c in lock):
            raise Refused("a name has at most 200 bytes, and no control characters")
        if lock in self.held:
            raise Wait(f"free/{lock}")
        self.tokens = next_token(self.tokens)
        self.held[lock] = Holder(owner, self.tokens)
        after(seconds, self.expire, lock)
        return self.tokens

    @command
    def renew(self, lock: str, token: int, seconds: float = 30) -> None:
        self.check(lock, token)
        cancel(self.expire, lock)
        after(seconds, self.expire, lock)

    @command
    def release(self, lock: str, token: int) -> None:
        self.check(lock, token)
        cancel(self.expire, lock)
        self.expire(lock)

    @timer
    def expire(self, lock: str) -> None:
        emit(f"free/{lock}", self.held.pop(lock).token)

    @query
    def holder(self, lock: str) -> Holder | None:
        return self.held.get(lock)

    def check(self, lock: str, token: int) -> None:
        if lock not in self.held or self.held[lock].token != token:
            raise Refused("the lease has ended")
