//! A plugin written against `coracle-guest` 0.3.0. This file never changes.
//!
//! A depot that stores parcels in tables and sends their ids on links. It migrates the rows of `first_depot.rs`.

use coracle_guest::messages::{Answer, json};
use coracle_guest::table::OldRow;
use coracle_guest::{Error, Table, methods};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Parcel {
    town: String,
    grams: u64,
    fragile: bool,
}

#[derive(Serialize, Deserialize)]
struct OldParcel {
    town: String,
    kilograms: u64,
    #[serde(default)]
    fragile: bool,
}

#[derive(Serialize, Deserialize)]
struct Shelf {
    label: String,
}

fn to_grams(_version: u32, row: OldRow<'_>) -> Result<Parcel, Error> {
    let old = row.read::<OldParcel>()?;
    Ok(Parcel {
        town: old.town,
        grams: old.kilograms * 1000,
        fragile: old.fragile,
    })
}

methods! {
    pub struct Depot {
        #[version(2, to_grams)]
        #[index(town)]
        parcels: Table<u64, Parcel>,
        #[unique(label)]
        shelves: Table<(String, i64), Shelf>,
        received: Vec<u64>,
        confirmed: Vec<u64>,
    }

    impl Depot {
        /// Adds parcels with consecutive ids, and returns the number of parcels in the depot.
        #[command]
        fn add(&mut self, count: u64) -> u64 {
            let first = self.parcels.len();
            for id in first..first + count {
                self.parcels.insert(id, Parcel { town: format!("town-{}", id % 400), grams: id, fragile: false });
            }
            self.parcels.len()
        }

        #[command]
        fn label(&mut self, hall: String, level: i64, label: String) {
            self.shelves.insert((hall, level), Shelf { label });
        }

        #[command]
        fn ship(&mut self, link: String, id: u64, context: &Context) {
            context.send(&link, "receive", json!({"id": id})).then("shipped", [id]);
        }

        #[command]
        fn receive(&mut self, id: u64) {
            self.received.push(id);
        }

        #[timer]
        fn shipped(&mut self, id: u64, answer: Answer) {
            if answer.is_ok() {
                self.confirmed.push(id);
                self.confirmed.sort_unstable();
            }
        }

        #[query]
        fn parcel(&self, id: u64) -> Option<Parcel> {
            Some(self.parcels.get(&id)?.into_owned())
        }

        #[query]
        fn total_grams(&self) -> u64 {
            self.parcels.iter().map(|(_, parcel)| parcel.grams).sum()
        }

        #[query]
        fn bound_for(&self, town: String) -> Vec<u64> {
            self.parcels.by("town", town).map(|(id, _)| id).collect()
        }

        #[query]
        fn shelves_in(&self, hall: String) -> Vec<Shelf> {
            self.shelves.iter().prefix(hall).to_vec()
        }

        /// The ids that have arrived, in order of arrival.
        #[query]
        fn received(&self) -> Vec<u64> {
            self.received.clone()
        }

        /// The ids whose delivery the receiver has confirmed.
        #[query]
        fn confirmed(&self) -> Vec<u64> {
            self.confirmed.clone()
        }
    }
}
