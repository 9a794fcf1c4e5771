"""Passes a value along each path of the matrix. See ../README.md."""

from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from typing import cast, get_args, get_origin
from uuid import UUID

from coracle import (
    Answer,
    Table,
    after,
    cancel,
    command,
    emit,
    machine,
    send,
    table,
    timer,
)


class Colour(Enum):
    RED = "red"
    GREEN = "green"


@dataclass
class Line:
    sku: str
    count: int


@dataclass
class Sample:
    text: str | None = None
    flag: bool | None = None
    integer: int | None = None
    big: int | None = None
    real: float | None = None
    blob: bytes | None = None
    time: datetime | None = None
    instant: datetime | None = None
    duration: timedelta | None = None
    day: date | None = None
    amount: Decimal | None = None
    uuid: UUID | None = None
    colour: Colour | None = None
    reals: list[float] | None = None
    tags: set[str] | None = None
    pair: tuple[int, int] | None = None
    counts: dict[str, int] | None = None
    names: dict[int, str] | None = None
    line: Line | None = None
    buffer: bytes | None = None
    waits: dict[timedelta, int] | None = None


class Rank(IntEnum):
    HIGH = 2


@dataclass
class Collections:
    """Types that only generated clients share with this machine. See ../test_clients.py."""

    by_integer: dict[int, set[int]]
    by_float: dict[float, float]
    by_flag: dict[bool, bytes]
    by_rank: dict[Rank, frozenset[date]]
    by_duration: dict[timedelta, float | str]
    by_pair: dict[tuple[int, date], tuple[int, float]]
    by_bytes: dict[bytes, set[frozenset[str]]]


LARGE = 1.2345678901234567e18
COLLECTIONS = Collections(
    by_integer={-2: {7}, 2**53 + 1: {10**18}},
    by_float={0.5: 2.0, LARGE: LARGE},
    by_flag={True: b"\xff"},
    by_rank={Rank.HIGH: frozenset([date(2028, 2, 29)])},
    by_duration={timedelta(seconds=90): LARGE},
    # The integer has the digits that Go and JavaScript print for the float.
    by_pair={(1, date(2028, 2, 29)): (1234567890123456800, LARGE)},
    by_bytes={b"\xff": {frozenset("a")}},
)


def checked(value: Sample) -> Sample:
    """Asserts that each field has its declared type, which the JSON of a result would not show."""
    for name, item in vars(value).items():
        declared = get_args(Sample.__annotations__[name])[0]
        assert item is None or type(item) is (get_origin(declared) or declared), repr(item)
    assert all(type(item) is float for item in value.reals or [])
    assert all(type(key) is int for key in value.names or {})
    return value


def present(value: Sample) -> dict[str, object]:
    """Omits the empty fields, some of which other languages do not declare."""
    return {name: item for name, item in vars(value).items() if item is not None}


@machine(events={"value/": Sample, "refused": str})
class Values:
    rows: Table[int, Sample] = table()

    @command
    def echo(self, value: Sample) -> Sample:
        emit("value/echo", checked(value))
        return value

    @command
    def collections(self, value: Collections) -> Collections:
        assert value == COLLECTIONS, value
        return COLLECTIONS

    @command
    def store(self, value: Sample) -> None:
        self.rows[1] = value

    @command
    def load(self) -> Sample:
        return checked(self.rows[1])

    @command
    def schedule(self, value: Sample, seconds: float) -> None:
        after(seconds, self.ring, value)

    @command
    def unschedule(self, value: Sample) -> None:
        cancel(self.ring, value)

    @command
    def schedule_present(self, value: Sample, seconds: float) -> None:
        """Omits the empty fields, as the machines in the other languages do."""
        after(seconds, self.ring, cast(Sample, present(value)))

    @command
    def unschedule_present(self, value: Sample) -> None:
        cancel(self.ring, cast(Sample, present(value)))

    @timer
    def ring(self, value: Sample) -> None:
        emit("value/timer", checked(value))

    @command
    def forward(self, value: Sample, link: str) -> None:
        send(link, "echo", {"value": present(value)}, then=(self.answered, value))

    @timer
    def answered(self, value: Sample, answer: Answer) -> None:
        emit("value/callback", checked(value))
        if answer.ok:
            emit("value/answer", checked(answer.result_as(Sample)))
        else:
            emit("refused", answer.reason)
