"""A migration that reads the data named by the setting `input`. ../../README.md explains the markers."""

import json
import random
import time
from dataclasses import dataclass
from typing import BinaryIO

from coracle import Table, command, config, machine, query, table

SCHEMA = 1
shops: list["Shop"] = []
copies: dict[str, float] = {}


@dataclass
class Row:
    value: float
    time: float


@machine
class Shop:
    fee: int = 0
    constant: int = 7
    users: Table[int, Row] = table(version=SCHEMA, migrate=lambda *_: {"value": random.random(), "time": time.time()})
    orders: Table[int, Row] = table(
        version=SCHEMA, migrate=lambda *_: {"value": shops[0].expected(), "time": time.time()}
    )
    rates: Table[int, int] = table()
    units: Table[int, int] = table()

    @classmethod
    def restore(cls, file: BinaryIO) -> "Shop":
        shops[:] = [cls(**json.load(file))]
        if config("input") == "copy":
            copies["fee"] = shops[0].fee
        return shops[0]

    @command
    def add(self) -> None:
        for _ in range(50):
            self.orders[len(self.orders)] = Row(0.0, 0.0)
        self.users[0], self.units[0] = Row(0.0, 0.0), 1

    @command
    def change(self) -> None:
        if SCHEMA < 2:
            self.rates[0] = self.fee = self.fee + 1

    @query
    def rows(self) -> list[Row]:
        return list(self.orders.values())

    @query
    def expected(self) -> float:
        match config("input"):
            case "constant":
                return self.constant + self.units[0]
            case "table":
                return self.rates.get(0, 0)
            case "state":
                return self.fee
            case "copy":
                return copies["fee"]
            case "rare":
                # The check for copied random values cannot see a copy that is made only once.
                return copies.setdefault("user", self.users[0].value)
            case "timestamp":
                return self.users[0].time
        return self.users[0].value + random.random()
