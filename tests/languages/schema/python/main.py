"""The machine of the model-based test. ../README.md explains the markers."""

# in 23: import random
from dataclasses import dataclass, field

from coracle import Table, after, command, machine, query, send, table, timer

SCHEMA = 1
INDEX = "mail"  # only 1
# in 23: INDEX = "email"


@dataclass
class User:
    id: int
    mail: str  # only 1
    score: int | None  # only 1
    # in 23: email: str
    # in 23: score: int
    # in 23: token: int = field(default_factory=lambda: random.getrandbits(32))
    # in 2: currency: str = "EUR"
    # in 3: currency: str = "USD"
    # in 3: note: str | None = None


# in 2: def migrate(row, version): row["email"] = row.pop("mail")


@machine
class Club:
    users: Table[int, User] = table(indexes=[INDEX])  # only 1
    # in 2: users: Table[int, User] = table(unique=[INDEX], version=2, migrate=migrate)
    # in 3: users: Table[int, User] = table(unique=[INDEX], version=2)
    rung: list[int] = field(default_factory=list)
    received: list[int] = field(default_factory=list)

    @command
    def write(self, ids: list[int], mails: list[str], score: int) -> int:
        for key, mail in zip(ids, mails, strict=True):
            if not mail:
                self.users.pop(key, None)
                continue
            self.users[key] = User(key, mail, None if score < 0 else score)  # only 1
            # in 23: if key not in self.users: self.users[key] = User(key, mail, score, 0, "")
            # in 23: self.users[key].email, self.users[key].score = mail, score
            # in 3: self.users[key].note = "edited"
        return SCHEMA

    @command
    def ping(self, number: int) -> None:
        after(0.05, self.ring, number)
        send("peer", "echo", {"number": number})

    @command
    def echo(self, number: int) -> None:
        send("peer", "receive", {"number": number})

    @timer
    def ring(self, number: int) -> None:
        self.rung += [number for _ in self.users.by(INDEX, "anchor")]

    @command
    def receive(self, number: int) -> None:
        self.received += [number for _ in self.users.by(INDEX, "anchor")]

    @query
    def rows(self, indexed: bool) -> list[User]:
        return [user for _, user in (self.users.by(INDEX) if indexed else self.users.items())]

    @query
    def arrivals(self) -> list[list[int]]:
        return [self.rung, self.received]
