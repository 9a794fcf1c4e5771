import pytest
from coracle import Refused
from coracle.testing import Harness
from main import Shop


def test_an_unpaid_order_gives_its_stock_back() -> None:
    shop = Harness(Shop)
    shop.restock("tea", 3)
    paid = shop.reserve("ann", "tea", 1)
    unpaid = shop.reserve("ann", "tea", 2)
    shop.pay(paid)
    with pytest.raises(Refused, match="not enough in stock"):
        shop.reserve("bob", "tea", 1)

    shop.advance(900)
    assert shop.take_events() == [("paid", paid), ("expired", unpaid)]
    assert shop.available("tea") == 2
    assert [order.id for order in shop.orders_of("ann")] == [paid]
