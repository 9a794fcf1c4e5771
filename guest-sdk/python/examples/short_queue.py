from coracle import Refused, Wait, after, cancel, command, emit, machine

@machine
class Queue:
    ready: list[str] = []
    taken: dict[int, str] = {}
    tickets: int = 0

    @command
    def push(self, job: str) -> None:
        self.ready.append(job)
        emit("ready", job)

    @command(checks_first=True)
    def take(self) -> tuple[int, str]:
        if not self.ready:
            raise Wait("ready")
        self.tickets += 1
        job = self.taken[self.tickets] = self.ready.pop(0)
        after(30, self.expire, self.tickets)
        return self.tickets, job

    @command(checks_first=True)
    def done(self, ticket: int) -> None:
        if self.taken.pop(ticket, None) is None:
            raise Refused("too late")
        cancel(self.expire, ticket)

    def expire(self, ticket: int) -> None:
        self.push(self.taken.pop(ticket))
