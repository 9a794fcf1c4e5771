//! Draws from the global generators of popular crates.

coracle_guest::methods! {
    struct Dealer { balance: u64 }

    impl Dealer {
        #[command]
        fn draw(&mut self) -> [u64; 4] {
            self.peek()
        }

        #[query]
        fn peek(&self) -> [u64; 4] {
            [fastrand::u64(..), old::random(), rand::random(), new::random()]
        }

        #[command]
        fn withdraw(&mut self, amount: u64) -> u64 {
            self.balance -= amount;
            self.balance
        }
    }
}
