"""A machine written against the Python SDK of 0.3.0. This file never changes.

It stores values of several types in rows, indexes, timer arguments and messages.
"""

from dataclasses import dataclass, field
from datetime import date, datetime
from enum import Enum
from uuid import UUID

from coracle import (
    Answer,
    Table,
    after,
    cancel,
    command,
    machine,
    query,
    send,
    table,
    timer,
)

LIFETIME_SECONDS = 3_000_000_000


class Fare(Enum):
    FULL = "full"
    CHILD = "child"


@dataclass
class Booking:
    code: UUID
    fare: Fare
    at: datetime
    day: date
    price: float


@machine
class Bookings:
    bookings: Table[tuple[str, int], Booking] = table(indexes=["fare", "day"], unique=["code"])
    confirmed: list[int] = field(default_factory=list)

    @command
    def book(self, hall: str, seat: int, code: UUID, fare: Fare, at: datetime, price: float) -> None:
        booking = Booking(code, fare, at, at.date(), price)
        self.bookings[hall, seat] = booking
        after(LIFETIME_SECONDS, self.expire, hall, seat, booking)
        arguments = {"hall": hall, "seat": seat, "booking": booking}
        send("audit", "matches", arguments, then=(self.audited, hall, seat, booking))

    @command
    def release(self, hall: str, seat: int) -> None:
        cancel(self.expire, hall, seat, self.bookings.pop((hall, seat)))

    @command
    def matches(self, hall: str, seat: int, booking: Booking) -> bool:
        return self.bookings[hall, seat] == booking

    @timer
    def audited(self, hall: str, seat: int, booking: Booking, answer: Answer) -> None:
        if answer.result and self.matches(hall, seat, booking):
            self.confirmed.append(seat)

    @timer
    def expire(self, hall: str, seat: int, booking: Booking) -> None:
        if self.matches(hall, seat, booking):
            del self.bookings[hall, seat]

    @query
    def in_hall(self, hall: str) -> list[int]:
        return [seat for (_, seat), _ in self.bookings.scan(prefix=hall)]

    @query
    def with_code(self, code: UUID) -> list[int]:
        return [seat for (_, seat), _ in self.bookings.by("code", code)]

    @query
    def with_fare(self, fare: Fare) -> list[int]:
        return [seat for (_, seat), _ in self.bookings.by("fare", fare)]

    @query
    def since(self, at: datetime) -> list[int]:
        return [seat for (_, seat), _ in self.bookings.by("day").scan(start=at.date())]

    @query
    def confirmed_seats(self) -> list[int]:
        return sorted(self.confirmed)
