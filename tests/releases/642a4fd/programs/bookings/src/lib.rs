//! A machine written against the Rust SDK of 0.3.0. This file never changes.
//!
//! It stores values of several types in rows, indexes, timer arguments and messages.

use coracle_guest::messages::{Answer, json};
use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

const LIFETIME_SECONDS: f64 = 3e9;

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Fare {
    Full,
    Child,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Booking {
    code: String,
    fare: Fare,
    at: String,
    price: f64,
}

fn seats<Row>(rows: impl Iterator<Item = ((String, i64), Row)>) -> Vec<i64> {
    rows.map(|((_, seat), _)| seat).collect()
}

methods! {
    pub struct Bookings {
        #[index(fare)]
        #[index(at)]
        #[unique(code)]
        bookings: Table<(String, i64), Booking>,
        confirmed: Vec<i64>,
    }

    impl Bookings {
        #[command]
        fn book(
            &mut self, hall: String, seat: i64, code: String, fare: Fare, at: String, price: f64, context: &Context
        ) {
            let booking = Booking { code, fare, at, price };
            context.after(LIFETIME_SECONDS, "expire", (&hall, seat, &booking));
            let arguments = json!({"hall": hall, "seat": seat, "booking": booking});
            context.send("audit", "matches", arguments).then("audited", (&hall, seat, &booking));
            self.bookings.insert((hall, seat), booking);
        }

        #[command]
        fn release(&mut self, hall: String, seat: i64, context: &Context) {
            if let Some(booking) = self.bookings.remove(&(hall.clone(), seat)) {
                context.cancel("expire", (hall, seat, booking));
            }
        }

        #[command]
        fn matches(&mut self, hall: String, seat: i64, booking: Booking) -> bool {
            self.bookings.get(&(hall, seat)).is_some_and(|stored| *stored == booking)
        }

        #[timer]
        fn audited(&mut self, hall: String, seat: i64, booking: Booking, answer: Answer) {
            if answer.parse_result().unwrap_or(false) && self.matches(hall, seat, booking) {
                self.confirmed.push(seat);
                self.confirmed.sort_unstable();
            }
        }

        #[timer]
        fn expire(&mut self, hall: String, seat: i64, booking: Booking) {
            if self.matches(hall.clone(), seat, booking) {
                self.bookings.remove(&(hall, seat));
            }
        }

        #[query]
        fn in_hall(&self, hall: String) -> Vec<i64> {
            seats(self.bookings.iter().prefix(hall))
        }

        #[query]
        fn with_code(&self, code: String) -> Vec<i64> {
            seats(self.bookings.by("code", code))
        }

        #[query]
        fn with_fare(&self, fare: Fare) -> Vec<i64> {
            seats(self.bookings.by("fare", fare))
        }

        #[query]
        fn since(&self, at: String) -> Vec<i64> {
            seats(self.bookings.iter().index("at").start(at))
        }

        #[query]
        fn confirmed_seats(&self) -> Vec<i64> {
            self.confirmed.clone()
        }
    }
}
