//! Equal decimals name the same row, and the rows that earlier SDKs stored for each spelling stay reachable.

use coracle_guest::testing::{Harness, json};
use coracle_guest::{Table, methods};

use crate::mocks::rust_decimal::Decimal;

methods! {
    struct Prices { rows: Table<Decimal, u8> }

    impl Prices {
        #[command]
        fn raise(&mut self, key: Decimal) {
            *self.rows.get_mut(&key).unwrap() += 10;
        }

        #[command]
        fn remove(&mut self, key: Decimal) -> Option<u8> {
            self.rows.remove(&key)
        }
    }
}

fn decimal(text: &str) -> Decimal {
    serde_json::from_value(json!(text)).unwrap()
}

#[test]
fn equal_decimals_are_one_key() {
    let values: [&[&str]; 11] = [
        &["1.5", "1.50", "1.500"],
        &["1.501"],
        &["-1.5", "-1.50"],
        &["1", "1.0", "1.00"],
        &["1.01"],
        &["10", "10.0"],
        &["0", "0.00", "-0", "-0.0"],
        &["1E-7", "1.00E-7", "0.0000001"],
        &["-1.5E-7", "-1.50E-7"],
        &["1.50E-8"],
        &[
            "1e+18",
            "100e+16",
            "1000000000000000000",
            "1000000000000000000.0",
        ],
    ];
    for first in 0..4 {
        let rows = values
            .iter()
            .zip(0_u8..)
            .map(|(texts, id)| (texts[first % texts.len()], id));
        let mut harness = table!(<Decimal, u8>, Vec::from_iter(rows));
        for (texts, id) in values.iter().zip(0_u8..) {
            for text in *texts {
                assert_eq!(
                    harness.state().rows.get(&decimal(text)).as_deref(),
                    Some(&id),
                    "{text}"
                );
                harness.call("add", [[(text, id)]]).unwrap();
            }
        }
        assert_eq!(harness.state().rows.len(), 11);
        assert!(!harness.state().rows.contains_key(&decimal("1.51")));
    }
}

#[test]
fn a_bound_matches_any_spelling_of_a_decimal() {
    let rows = [
        (("1.50", 2), 2),
        (("1.5", 1), 1),
        (("1.500", 3), 3),
        (("1.6", 0), 4),
    ];
    let harness = table!(<(Decimal, u8), u8>, rows);
    let scan = || harness.state().rows.iter();
    assert_eq!(scan().prefix("1.5").to_vec(), [1, 2, 3]);
    assert_eq!(scan().after(Some(("1.500", 1))).to_vec(), [2, 3, 4]);
    assert_eq!(scan().start("1.5000").end("1.60").to_vec(), [1, 2, 3]);

    let harness = table!(<Decimal, u8>, [("1", 0), ("1.05", 1)]);
    assert_eq!(harness.state().rows.iter().prefix("1.0").to_vec(), [1]);
}

#[test]
fn the_rows_of_several_stored_spellings_stay_reachable() {
    let texts = table!(<String, u8>, [("1.5", 1), ("1.50", 2), ("2.0", 3)]);
    let mut prices = texts.upgrade::<Prices>().unwrap();
    for key in ["1.50", "2"] {
        prices.call("raise", [key]).unwrap();
    }
    assert_eq!(prices.state().rows.iter().to_vec(), [1, 12, 13]);
    assert_eq!(prices.call("remove", ["1.5"]), Ok(json!(1)));
    assert_eq!(prices.call("remove", ["1.5"]), Ok(json!(12)));

    methods! { struct Book { rows: Table<(Decimal, u8), u8> } impl Book {} }
    let texts = table!(<(String, u8), u8>, [(("1.5", 1), 1), (("1.50", 2), 2)]);
    let book = texts.upgrade::<Book>().unwrap();
    assert_eq!(
        book.state().rows.get(&(decimal("1.5"), 2)).as_deref(),
        Some(&2)
    );
}
