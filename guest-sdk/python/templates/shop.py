from dataclasses import dataclass

from coracle import (
    Refused,
    Table,
    after,
    cancel,
    command,
    emit,
    machine,
    query,
    table,
    timer,
)

MAX_PAGE = 100


@dataclass
class Stock:
    count: int


@dataclass
class Order:
    id: int
    customer: str
    item: str
    count: int
    paid: bool


@dataclass
class Stats:
    items: int
    orders: int


@machine(events={"paid": int, "expired": int})
class Shop:
    stock: Table[str, Stock] = table()
    orders: Table[int, Order] = table(indexes=["customer"])
    last: int = 0

    @command(checks_first=True)
    def restock(self, item: str, count: int) -> int:
        if count <= 0:
            raise Refused("count must be positive")
        stock = self.stock.setdefault(item, Stock(0))
        stock.count += count
        return stock.count

    @command(checks_first=True)
    def reserve(self, customer: str, item: str, count: int, seconds: float = 900) -> int:
        """Gives the id of a new order, which ends unless it is paid in time."""
        if count <= 0:
            raise Refused("count must be positive")
        if self.available(item) < count:
            raise Refused("not enough in stock")
        self.stock[item].count -= count
        self.last += 1
        self.orders[self.last] = Order(self.last, customer, item, count, paid=False)
        after(seconds, self.expire, self.last)
        return self.last

    @command(checks_first=True)
    def pay(self, id: int) -> None:
        order = self.orders.get(id)
        if order is None:
            raise Refused("no such order")
        if order.paid:
            raise Refused("already paid")
        order.paid = True
        cancel(self.expire, id)
        emit("paid", id)

    @timer
    def expire(self, id: int) -> None:
        order = self.orders.pop(id)
        self.stock[order.item].count += order.count
        emit("expired", id)

    @query
    def available(self, item: str) -> int:
        return self.stock.get(item, Stock(0)).count

    @query
    def orders_of(self, customer: str, after: int = 0, limit: int = 20) -> list[Order]:
        """A page ends with the id after which the next one begins."""
        page = self.orders.by("customer", customer).scan(after=after, limit=min(limit, MAX_PAGE))
        return [order for _, order in page]

    @query
    def latest(self, limit: int = 20) -> list[Order]:
        return [order for _, order in self.orders.scan(reverse=True, limit=min(limit, MAX_PAGE))]

    @query
    def stats(self) -> Stats:
        return Stats(len(self.stock), len(self.orders))
