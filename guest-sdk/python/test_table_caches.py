"""A row does not store the result of a `cached_property`, which no later change would invalidate."""

import unittest
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from coracle.storage import keys
from coracle.testing import Harness, upgraded
from test_state_enums import build as holding
from test_table_upgrades import build
from test_tables import put, run


@dataclass
class Basket:
    prices: list[int] = field(default_factory=list)

    @cached_property
    def total(self) -> int:
        return sum(self.prices)


class Caches(unittest.TestCase):
    def test_each_call_computes_the_property_again(self) -> None:
        basket = Basket()
        for row, kind in ([Basket()], list[Basket]), ([basket, basket], list[Basket]), ([Basket()], Any):
            shop = put(Harness(build(kind)), {7: row})
            for expected in 0, 5:
                self.assertEqual(run(shop, lambda state: state.users[7][0].total), expected)
                run(shop, lambda state: state.users[7][0].prices.append(5))

    def test_a_stored_result_is_discarded_and_other_attributes_are_kept(self) -> None:
        shop = Harness(build(Basket))
        row = b'{"prices":[5],"total":{"~#as":["attribute",0]},"note":{"~#as":["attribute","a"]}}'
        shop._store.put(b"users", keys.encode([7]), 1, row)
        self.assertEqual(run(shop, lambda state: [state.users[7].total, state.users[7].note]), [5, "a"])

    def test_a_state_in_memory_keeps_the_result(self) -> None:
        basket = Basket([5])
        basket.prices.append(basket.total)
        machine = holding(Basket, basket)
        self.assertEqual(upgraded(Harness(machine), machine).state.value.total, 5)
