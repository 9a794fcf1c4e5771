//! The first version of the depot in `guest.rs`. `make-plugins.sh` adds a field to make the second version.

use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Parcel {
    town: String,
    kilograms: u64,
}

#[derive(Serialize, Deserialize)]
struct Shelf {
    label: String,
}

methods! {
    pub struct Depot {
        parcels: Table<u64, Parcel>,
        #[unique(label)]
        shelves: Table<(String, i64), Shelf>,
        received: Vec<u64>,
        confirmed: Vec<u64>,
    }

    impl Depot {
        #[command]
        fn add(&mut self, count: u64) {
            let first = self.parcels.len();
            for id in first..first + count {
                self.parcels.insert(id, Parcel { town: format!("town-{}", id % 400), kilograms: id });
            }
        }

        #[command]
        fn label(&mut self, hall: String, level: i64, label: String) {
            self.shelves.insert((hall, level), Shelf { label });
        }
    }
}
