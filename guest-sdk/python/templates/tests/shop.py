import pytest
from coracle import Refused
from coracle.testing import Harness, answer, respond, sent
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


# The test mocks the webhook. A cluster needs `coracle fsm link`: see `checkout`.
def test_a_checkout_follows_the_answer_of_billing() -> None:
    shop = Harness(Shop)
    shop.restock("tea", 3)
    for _ in range(3):
        shop.checkout(shop.reserve("ann", "tea", 1))
    assert sent(shop)[0] == ("billing", "charge", {"order": 1, "customer": "ann", "item": "tea", "count": 1})

    respond(shop, "billing", 200)
    respond(shop, "billing", 402, "card declined")
    answer(shop, "billing", "unknown")
    shop.advance(900)
    assert shop.take_events() == [("paid", 1), ("declined", 2), ("unsettled", 3), ("expired", 2)]
    assert shop.state.charging == [3]
