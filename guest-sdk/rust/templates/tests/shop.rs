#[cfg(test)]
mod tests {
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
}
