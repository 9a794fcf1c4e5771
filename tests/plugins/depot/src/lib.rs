//! Stores parcels in a table, for tests of schema changes. The state is that of `depot-1.wasm` of release 0.3.0.

use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Parcel {
    town: String,
    kilograms: u64,
}

methods! {
    /// Parcels by their ids.
    pub struct Depot {
        parcels: Table<u64, Parcel>,
        received: Vec<u64>,
        confirmed: Vec<u64>,
    }

    impl Depot {
        /// Adds parcels with consecutive ids. The weight of each parcel is its id.
        #[command]
        fn add(&mut self, count: u64) {
            let first = self.parcels.len();
            for id in first..first + count {
                self.weigh(id, id);
            }
        }

        #[command]
        fn weigh(&mut self, id: u64, kilograms: u64) {
            self.parcels.insert(id, Parcel { town: format!("town-{}", id % 400), kilograms });
        }

        #[query]
        fn total_grams(&self) -> u64 {
            self.parcels.iter().map(|(_, parcel)| parcel.kilograms * 1000).sum()
        }
    }
}
