#[cfg(test)]
mod tests {
    use coracle_guest::messages::Answer;
    use coracle_guest::testing::{Failure, Harness, json};

    #[test]
    fn an_order_that_is_not_paid_gives_its_stock_back() -> Result<(), Failure> {
        let mut shop = Harness::<super::Shop>::new();
        shop.call("restock", ("tea", 5))?;
        let order = shop.call("reserve", ("ann", "tea", 2))?;
        shop.call("reserve", ("bob", "tea", 3))?;
        shop.call("pay", [order])?;
        assert_eq!(shop.call("available", ["tea"])?, 0);

        shop.advance(900)?;
        assert_eq!(shop.call("available", ["tea"])?, 3);
        assert_eq!(shop.call("orders_of", ["bob"])?, json!([]));
        Ok(())
    }

    /// Simulates the webhook that `coracle fsm link shop billing --url URL --secret-file FILE` creates.
    #[test]
    fn only_a_declined_order_expires() -> Result<(), Failure> {
        let mut shop = Harness::<super::Shop>::new();
        shop.call("restock", ("tea", 3))?;
        for answer in [Answer::response(200, "{}"), Answer::response(402, "declined"), Answer::unknown("no response")] {
            let order = shop.call("reserve", ("ann", "tea", 1))?;
            shop.call("checkout", [&order])?;
            assert_eq!(shop.messages()[0].arguments["order"], order);
            shop.answer("billing", answer)?;
        }

        shop.advance(900)?;
        let events = [("paid", 1), ("declined", 2), ("unsettled", 3), ("expired", 2)];
        assert_eq!(json!(shop.take_events()), json!(events));
        Ok(())
    }
}
