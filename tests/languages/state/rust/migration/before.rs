//! A shop, as it began.
coracle_guest::machine! {
    pub struct Shop { items: Vec<String>, visits: u64, price: u32 }

    impl Shop {
        fn apply(&mut self, item: String) -> Result<(), String> {
            self.items.push(item);
            (self.visits, self.price) = (self.visits + 1, 250);
            Ok(())
        }

        fn query(&self, _: String) -> Result<(Vec<String>, u32), String> {
            Ok((self.items.clone(), self.price))
        }
    }
}
