//! An upgrade of `depot` that adds a field, a unique index and a callback.

use std::hint::black_box;

use coracle_guest::messages::Answer;
use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

/// The number of busy-loop iterations per converted row. A slow conversion lets tests interrupt the upgrade of a small
/// table.
const DEFAULT_ROUNDS: u64 = 1_000_000;

#[derive(Serialize, Deserialize)]
struct Parcel {
    town: String,
    kilograms: u64,
    #[serde(default = "slow_default")]
    fragile: bool,
}

fn slow_default() -> bool {
    (1..DEFAULT_ROUNDS).any(|round| black_box(round) == 0)
}

methods! {
    /// Parcels by their ids.
    pub struct Depot {
        #[unique(kilograms)]
        parcels: Table<u64, Parcel>,
        received: Vec<u64>,
        confirmed: Vec<u64>,
    }

    impl Depot {
        /// Traps for a weight of 0, which lets tests fail a probation.
        #[command]
        fn weigh(&mut self, id: u64, kilograms: u64) {
            assert!(kilograms > 0, "a parcel has no weight");
            self.parcels.insert(id, Parcel { town: format!("town-{}", id % 400), kilograms, fragile: true });
        }

        #[timer]
        fn shipped(&mut self, id: u64, answer: Answer) {
            self.confirmed.extend(answer.is_ok().then_some(id));
        }

        #[query]
        fn total_grams(&self) -> u64 {
            self.parcels.iter().map(|(_, parcel)| parcel.kilograms * 1000).sum()
        }

        #[query]
        fn weighing(&self, kilograms: u64) -> Vec<u64> {
            self.parcels.by("kilograms", kilograms).map(|(id, _)| id).collect()
        }
    }
}
