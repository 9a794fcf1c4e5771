import time
from collections import deque
from dataclasses import dataclass

from coracle import Refused, Wait, after, cancel, command, emit, index, machine, query, timer

MAX_TRIES = 3


@dataclass
class Job:
    job: str
    tries: int


@dataclass
class Taken:
    job: str
    ticket: int
    tries: int


@dataclass
class Stats:
    dead: int
    ready: int
    taken: int


def next_ticket(last: int) -> int:
    """A restore brings an old count back, but the log's index and the microseconds go on."""
    return max(last + 1, index() + time.time_ns() // 1000)


@machine(events={"ready": str, "done": str, "dead": str})
class Queue:
    """A queue of jobs. A job that is not done in time is given out again, three times at most."""

    ready: deque[Job] = deque()
    taken: dict[int, Job] = {}
    dead: list[str] = []
    tickets: int = 0

    @command
    def push(self, job: str) -> int:
        """Adds a job, and tells how many are ready."""
        self.ready.append(Job(job, 0))
        emit("ready", job)
        return len(self.ready)

    @command
    def take(self, seconds: float = 30) -> Taken:
        """Gives out the oldest job for so many seconds."""
        if not self.ready:
            raise Wait("ready")
        self.tickets = next_ticket(self.tickets)
        job = self.taken[self.tickets] = self.ready.popleft()
        job.tries += 1
        after(seconds, self.expire, self.tickets)
        return Taken(job.job, self.tickets, job.tries)

    @command
    def done(self, ticket: int) -> None:
        """Finishes a job."""
        if ticket not in self.taken:
            raise Refused("too late: the ticket has expired")
        cancel(self.expire, ticket)
        emit("done", self.taken.pop(ticket).job)

    @timer
    def expire(self, ticket: int) -> None:
        job = self.taken.pop(ticket)
        if job.tries < MAX_TRIES:
            self.ready.append(job)
            emit("ready", job.job)
        else:
            self.dead.append(job.job)
            emit("dead", job.job)

    @command
    def revive(self) -> int:
        """Makes the dead jobs ready again, and tells how many they were."""
        dead, self.dead = self.dead, []
        for job in dead:
            self.push(job)
        return len(dead)

    @query
    def stats(self) -> Stats:
        return Stats(len(self.dead), len(self.ready), len(self.taken))

    @query
    def dead_letters(self) -> list[str]:
        return self.dead
