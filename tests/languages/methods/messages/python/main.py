"""A bank that transfers money to another one."""

from dataclasses import field

from coracle import Answer, Refused, command, emit, machine, query, send, timer


@machine
class Bank:
    accounts: dict[str, int] = field(default_factory=dict)

    @command
    def open(self, id: str) -> None:
        self.accounts.setdefault(id, 0)

    @command
    def deposit(self, id: str, amount: int) -> int:
        self.accounts[id] = self.balance(id) + amount
        return self.accounts[id]

    @command
    def transfer(self, source: str, target: str, amount: int) -> None:
        if not 0 < amount <= self.balance(source):
            raise Refused("not enough money")
        self.accounts[source] -= amount
        send("savings", "deposit", {"id": target, "amount": amount}, bounced=(self.refund, source, amount))

    @timer
    def refund(self, source: str, amount: int, answer: Answer) -> None:
        if answer.not_applied:
            self.accounts[source] += amount
        else:
            emit("unsettled", {"source": source, "amount": amount})

    @query
    def balance(self, id: str) -> int:
        if id not in self.accounts:
            raise Refused("no such account")
        return self.accounts[id]

    @query
    def total(self) -> int:
        return sum(self.accounts.values())
