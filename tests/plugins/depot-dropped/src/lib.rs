//! An upgrade of `depot` that drops its table.

use coracle_guest::methods;
use coracle_guest::table::DroppedTable;

methods! {
    /// A depot without parcels.
    pub struct Depot {
        parcels: DroppedTable,
        received: Vec<u64>,
        confirmed: Vec<u64>,
    }

    impl Depot {
        #[query]
        fn count_received(&self) -> usize {
            self.received.len()
        }
    }
}
