from dataclasses import dataclass, field

from coracle import (
    Answer,
    Refused,
    Table,
    after,
    cancel,
    command,
    emit,
    machine,
    query,
    send,
    table,
    timer,
)

MAX_PAGE = 100
SECONDS_TO_PAY = 900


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


@machine(events={"paid": int, "expired": int, "declined": int, "unsettled": int})
class Shop:
    stock: Table[str, Stock] = table()
    orders: Table[int, Order] = table(indexes=["customer"])
    last: int = 0
    charging: list[int] = field(default_factory=list)

    @command
    def restock(self, item: str, count: int) -> int:
        if count <= 0:
            raise Refused("count must be positive")
        stock = self.stock.setdefault(item, Stock(0))
        stock.count += count
        return stock.count

    @command
    def reserve(self, customer: str, item: str, count: int, seconds: float = SECONDS_TO_PAY) -> int:
        """Creates an order and returns its id. The order expires unless it is paid in time."""
        if count <= 0:
            raise Refused("count must be positive")
        if self.available(item) < count:
            raise Refused("not enough in stock")
        self.stock[item].count -= count
        self.last += 1
        self.orders[self.last] = Order(self.last, customer, item, count, paid=False)
        after(seconds, self.expire, self.last)
        return self.last

    def unpaid(self, id: int) -> Order:
        order = self.orders.get(id)
        if order is None:
            raise Refused("no such order")
        if order.paid:
            raise Refused("already paid")
        return order

    # This needs a hook: `coracle dev --hook billing`, or `coracle fsm link shop billing --url URL --secret-file FILE`.
    @command
    def checkout(self, id: int) -> None:
        """Requests payment for an order. The order does not expire while the answer is pending."""
        order = self.unpaid(id)
        if id in self.charging:
            raise Refused("already being charged")
        cancel(self.expire, id)
        self.charging.append(id)
        charge = {"order": id, "customer": order.customer, "item": order.item, "count": order.count}
        send("billing", "charge", charge, then=(self.charged, id))

    @timer
    def charged(self, id: int, answer: Answer) -> None:
        order = self.orders.get(id)
        if order is None or order.paid:
            return
        if answer.ok:
            self.pay(id)
        elif answer.not_applied:
            self.charging = [each for each in self.charging if each != id]
            after(SECONDS_TO_PAY, self.expire, id)
            emit("declined", id)
        else:
            # The customer may have been charged. An operator must check, and call `pay` if so.
            emit("unsettled", id)

    @command
    def pay(self, id: int) -> None:
        self.unpaid(id).paid = True
        self.charging = [each for each in self.charging if each != id]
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
        """Returns a page of orders. To get the next page, pass the last order's id as `after`."""
        page = self.orders.by("customer", customer).scan(after=after, limit=min(limit, MAX_PAGE))
        return [order for _, order in page]

    @query
    def latest(self, limit: int = 20) -> list[Order]:
        return [order for _, order in self.orders.scan(reverse=True, limit=min(limit, MAX_PAGE))]

    @query
    def stats(self) -> Stats:
        return Stats(len(self.stock), len(self.orders))
