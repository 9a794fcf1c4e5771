//! A counter that sums integers. The total is never negative.
coracle_guest::machine! {
    pub struct Counter { total: u64 }

    impl Counter {
        fn apply(&mut self, add: i64) -> Result<u64, String> {
            self.total = self.total.checked_add_signed(add).ok_or("the total cannot be negative")?;
            Ok(self.total)
        }

        fn query(&self, _: String) -> Result<u64, String> {
            Ok(self.total)
        }
    }
}
