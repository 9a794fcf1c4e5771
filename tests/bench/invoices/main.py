"""The methods of the `shop` template, on rows with nested records, decimals, dates and enums."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum

from coracle import Refused, Table, after, command, emit, machine, query, table, timer

MAX_PAGE = 100
SECONDS_TO_PAY = 900
TIME_UNTIL_DUE = timedelta(days=30)


class Status(Enum):
    OPEN = "open"
    PAID = "paid"


@dataclass
class Stock:
    count: int
    price: Decimal


@dataclass
class Address:
    street: str
    city: str
    country: str


@dataclass
class Line:
    item: str
    count: int
    price: Decimal


@dataclass
class Invoice:
    id: int
    customer: str
    status: Status
    issued: datetime
    due: date
    address: Address
    lines: list[Line]
    total: Decimal


@machine(events={"expired": int})
class Invoices:
    stock: Table[str, Stock] = table()
    invoices: Table[int, Invoice] = table(indexes=["customer"])
    last: int = 0

    @command
    def restock(self, item: str, count: int) -> int:
        if count <= 0:
            raise Refused("count must be positive")
        stock = self.stock.setdefault(item, Stock(0, Decimal("19.99")))
        stock.count += count
        return stock.count

    @command
    def reserve(self, customer: str, item: str, count: int, seconds: float = SECONDS_TO_PAY) -> int:
        if count <= 0:
            raise Refused("count must be positive")
        stock = self.stock.get(item)
        if stock is None or stock.count < count:
            raise Refused("not enough in stock")
        stock.count -= count
        self.last += 1
        issued = datetime.now(UTC)
        lines = [Line(item, count, stock.price), Line("shipping", 1, Decimal("4.50"))]
        self.invoices[self.last] = Invoice(
            id=self.last,
            customer=customer,
            status=Status.OPEN,
            issued=issued,
            due=issued.date() + TIME_UNTIL_DUE,
            address=Address("1 Harbour Road", "Cardigan", "GB"),
            lines=lines,
            total=sum((line.count * line.price for line in lines), Decimal(0)),
        )
        after(seconds, self.expire, self.last)
        return self.last

    @timer
    def expire(self, id: int) -> None:
        line = self.invoices.pop(id).lines[0]
        self.restock(line.item, line.count)
        emit("expired", id)

    @query
    def available(self, item: str) -> int:
        stock = self.stock.get(item)
        return stock.count if stock else 0

    @query
    def orders_of(self, customer: str, after: int = 0, limit: int = 20) -> list[Invoice]:
        page = self.invoices.by("customer", customer).scan(after=after, limit=min(limit, MAX_PAGE))
        return [invoice for _, invoice in page]
