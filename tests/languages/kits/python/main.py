from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone
from enum import Enum
from typing import Any
from uuid import UUID

from coracle import (
    Answer,
    Refused,
    Table,
    Wait,
    after,
    at,
    caller,
    cancel,
    command,
    config,
    due,
    emit,
    machine,
    query,
    send,
    table,
    timer,
)


def finish(end, text):
    if end == "refuse":
        raise Refused(f"no {text}")
    if end == "wait":
        raise Wait("later")
    if end == "trap":
        raise KeyError(text)


@dataclass
class Item:
    owner: str
    rank: int
    code: str | None
    text: str


@dataclass
class Change:
    op: str
    key: str = ""
    owner: str = ""
    rank: int = 0
    code: str | None = None
    size: int = 0


class Level(Enum):
    LOW = "low"
    HIGH = "high"


@dataclass
class Visit:
    name: str
    level: Level
    day: date
    at: datetime
    id: UUID

    def key(self):
        return self.level, self.day, self.at, self.id


@dataclass
class Price:
    # if version 1
    euros: int
    # else
    # cents: int
    # end


def to_cents(row, version):
    if row["euros"] < 0:
        raise KeyError("negative price")
    return {"cents": 100 * row["euros"]}


# if version 1
@machine
# else
# @machine(dropped_tables=["dropped"])
# end
class Bell:
    noted: list[str] = field(default_factory=list)
    planned: float = 0
    members: int = 0
    mode: str = ""
    visits: Table[tuple[Level, date, datetime, UUID], Visit] = table(indexes=["level", "day", "at", "id"])
    seats: Table[tuple[str, int], int] = table()
    # if version 1
    items: Table[str, Item] = table(indexes=[("owner", "rank")], unique=["code"])
    prices: Table[int, Price] = table()
    rekeyed: Table[int, int] = table()
    retyped: Table[int, int] = table()
    moved: dict[int, int] = field(default_factory=dict)
    dropped: Table[int, int] = table()
    forgotten: Table[int, int] = table()
    # else
    # items: Table[str, Item] = table(indexes=[("owner", "rank"), "rank"], unique=["code"])
    # prices: Table[int, Price] = table(version=2, migrate=to_cents)
    # rekeyed: Table[str, int] = table()
    # retyped: Table[int, str] = table()
    # moved: Table[int, int] = table()
    # end

    def on_members(self, voters):
        self.members = len(voters)
        emit("members", self.members)

    @command
    def note(self, text: str, end: str = "") -> int:
        self.noted.append(text)
        emit(f"note/{text}", caller())
        after(3600, self.ring, text)
        finish(end, text)
        return len(self.noted)

    @command
    def plan(self, names: list[str], millis: list[int]) -> None:
        self.planned = datetime.now(UTC).timestamp()
        for name, delay in zip(names, millis):
            if delay < 0:
                cancel(self.ring, name)
            else:
                after(delay / 1000, self.ring, name)

    @timer
    def ring(self, name: str) -> None:
        self.noted.append(name + (caller() or ""))
        emit(f"rung/{name}", round((due() - self.planned) * 1000))
        if name == "again":
            at(due() + 0.05, self.ring, "echo")
        if self.mode != "repaired":
            finish(name, name)

    @query
    def notes(self) -> list[str]:
        return self.noted

    @query
    def voters(self) -> int:
        return self.members

    @query
    def about(self, key: str) -> list[str]:
        if key == "emit":
            emit("asked")
        finish(key, "key")
        return [config(key) or "", caller()]

    @command
    def write(self, changes: list[Change], end: str = "") -> int:
        self.noted.append("write")
        for change in changes:
            item = Item(change.owner, change.rank, change.code, "x" * change.size)
            match change.op:
                case "put":
                    self.items[change.key] = item
                case "fill":
                    for rank in range(change.rank):
                        self.items[f"{rank:03}"] = Item(item.owner, rank, None, item.text)
                case "edit":
                    row = self.items[change.key]
                    row.rank, row.code = change.rank, change.code
                case "promote":
                    for _, row in self.items.by(("owner", "rank"), change.owner):
                        row.rank += change.rank
                case "delete":
                    self.items.pop(change.key, None)
                case "clear":
                    self.items.clear()
        finish(end, "write")
        return len(self.items)

    @query
    def rank(self, key: str) -> int | None:
        return self.items[key].rank if key in self.items else None

    @query
    def keys(
        self,
        prefix: str | None = None,
        start: str | None = None,
        end: str | None = None,
        after: str | None = None,
        limit: int = 1000,
        reverse: bool = False,
    ) -> list[str]:
        bounds = {"start": start, "end": end, "after": after} | ({} if prefix is None else {"prefix": prefix})
        return [key for key, _ in self.items.scan(**bounds, limit=limit, reverse=reverse)]

    @query
    def owned(self, owner: str, start: int = -1000, end: int = 1000) -> list[str]:
        return [key for key, _ in self.items.by(("owner", "rank"), owner).scan(start=start, end=end)]

    @query
    def coded(self, code: str) -> list[str]:
        return [key for key, _ in self.items.by("code", code)]

    @command
    def book(self, hall: str, numbers: list[int]) -> list[int]:
        for number in numbers:
            self.seats[hall, number] = number
        return [key[1] for key, _ in self.seats.scan(prefix=hall)]

    @command
    def visit(self, name: str, level: Level, day: date, millis: int, zone: int, id: UUID) -> int:
        visit = Visit(name, level, day, datetime.fromtimestamp(millis / 1000, timezone(timedelta(hours=zone))), id)
        self.visits[visit.key()] = visit
        return len(self.visits)

    @query
    def visited(self, index: str) -> list[str]:
        rows = self.visits.by(index) if index else self.visits
        return [visit.name for key, visit in rows.scan() if key == visit.key()]

    @query
    def visited_since(self, millis: int) -> list[str]:
        return [visit.name for _, visit in self.visits.by("at").scan(start=datetime.fromtimestamp(millis / 1000, UTC))]

    @command
    def post(
        self, link: str, method: str, args: dict[str, Any], tag: str, callback: str = "then", end: str = ""
    ) -> None:
        callbacks = {} if callback == "none" else {callback: (self.answered, tag)}
        send(link, method, args, **callbacks)
        finish(end, tag)

    @timer
    def answered(self, tag: str, answer: Answer) -> None:
        self.noted.append(tag + (caller() or ""))
        result = None if tag == "deep" else answer.result
        outcome = [answer.link, answer.outcome, result, answer.reason]
        emit(f"answer/{tag}", [*outcome, answer.status, answer.body, answer.truncated])
        if tag == "again":
            self.post("peer", "echo", {"text": "second"}, "echo")
        if self.mode != "repaired":
            finish(tag, tag)

    @command
    def echo(self, text: str, end: str = "") -> str:
        finish(end, text)
        return text

    @command
    def nest(self, depth: int) -> Any:
        value = 0
        for _ in range(depth):
            value = [value]
        return value

    @command
    def set_mode(self, mode: str) -> None:
        self.mode = mode

    @command
    def set_price(self, key: int, amount: int) -> None:
        self.prices[key] = Price(amount)

    @query
    def all_prices(self) -> list[Price]:
        return list(self.prices.values())

    # if version 1
    def on_start(self):
        emit("began", config("colour") or "")
        if self.mode == "repair":
            self.mode = "repaired"
        if self.mode == "repeat":
            after(3600, self.on_start)
        finish(self.mode, "start")

    @command
    def prepare(self, what: str) -> int:
        if what == "timer":
            after(0, self.retired)
        elif what == "callback":
            send("hook", "charge", then=(self.abandoned, "refuse"))
        else:
            rows = getattr(self, what)
            rows[len(rows)] = 7
            return len(rows)
        return 0

    @timer
    def retired(self) -> None:
        finish("" if self.mode == "repaired" else "trap", "retired")
        emit("retired")

    @timer
    def abandoned(self, tag: str, answer: Answer) -> None:
        self.answered(tag, answer)

    # else
    # @query
    # def ranked(self, rank: int) -> list[str]:
    #     return [key for key, _ in self.items.by("rank", rank)]
    #
    # @query
    # def moved_rows(self) -> list[int]:
    #     return list(self.moved.values())
    # end
