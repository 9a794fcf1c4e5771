//! The SDK beside other crates, and with features of serde that the workspace does not have.
#![cfg(test)]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex};

use coracle_guest::{Error, state};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

fn marked<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    state::load(&mut format!("{{\"~#state\":1}}\n{json}").as_bytes())
}

/// Reads a text with its tag and without, and then what it saves of that.
fn read<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(tag: &str, text: &str) -> T {
    let value = marked(&format!("{{\"~#{tag}\":\"{text}\"}}")).unwrap();
    assert_eq!(marked::<T>(&format!("\"{text}\"")).unwrap(), value);
    assert_eq!(state::load::<T>(&mut saved(&value).unwrap().as_bytes()).unwrap(), value);
    value
}

fn saved(state: &impl Serialize) -> Result<String, String> {
    let mut bytes = Vec::new();
    state::save(state, &mut bytes).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(bytes).unwrap())
}

#[test]
fn times_of_other_languages_are_read() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Stamp(#[serde(with = "time::serde::rfc3339")] time::OffsetDateTime);

    let (text, nanos) = ("1970-01-02T01:00:00.000000005+01:00", 86_400_000_000_005);
    let utc: chrono::DateTime<chrono::Utc> = read("time", text);
    assert_eq!(utc.timestamp_nanos_opt(), Some(nanos));
    assert_eq!(read::<Stamp>("time", text).0.unix_timestamp_nanos(), nanos.into());
    let local: chrono::NaiveDateTime = read("time", "2026-12-27T10:00:00");
    assert_eq!(local.to_string(), "2026-12-27 10:00:00");
    assert_eq!(read::<chrono::NaiveDate>("date", "2026-12-27").to_string(), "2026-12-27");
    assert_eq!(read::<time::Date>("date", "2026-12-27").to_string(), "2026-12-27");
    assert_eq!(read::<chrono::TimeDelta>("duration", "-1.5").num_milliseconds(), -1500);
    assert_eq!(read::<time::Duration>("duration", "-1.5").whole_milliseconds(), -1500);
    let zoned = r#"{"~#time":"2026-12-27T10:00:00+01:00[Europe/Oslo]"}"#;
    assert!(marked::<chrono::DateTime<chrono::FixedOffset>>(zoned).is_err());
}

#[test]
fn numbers_and_ids_of_other_languages_are_read() {
    let id = "67e55044-10b1-426f-9247-bb680e5fe0c8";
    assert_eq!(read::<uuid::Uuid>("uuid", id).to_string(), id);
    assert_eq!(read::<rust_decimal::Decimal>("decimal", "1.50").to_string(), "1.50");
    let fine = marked::<rust_decimal::Decimal>(r#"{"~#decimal":"0.12345678901234567890123456789012"}"#);
    assert!(fine.unwrap_err().to_string().contains("exactly"));
    for digits in ["0", "-7", "123456789012345678901234567890123456789012345678901234567890"] {
        for json in [digits.to_owned(), format!("{{\"~#int\":\"{digits}\"}}")] {
            assert_eq!(marked::<num_bigint::BigInt>(&json).unwrap().to_string(), digits);
            let natural = marked::<num_bigint::BigUint>(&json).ok().map(|it| it.to_string());
            assert_eq!(natural.as_deref(), Some(digits).filter(|_| digits != "-7"));
        }
    }
}

#[test]
fn raw_json_and_its_digits_stay_as_they_are() {
    let json = r#"[{"a": [1, 2]},[1.10,-3,123456789012345678901234567890123456789012],0.5]"#;
    type State = (Box<serde_json::value::RawValue>, serde_json::Value, f64);
    let loaded: State = state::load(&mut json.as_bytes()).unwrap();
    assert_eq!(saved(&loaded).unwrap(), json);
}

#[test]
fn an_object_that_can_change_is_not_saved_as_two() {
    #[derive(Serialize)]
    struct Jobs<T> {
        by_id: BTreeMap<u8, T>,
        waiting: Vec<Option<T>>,
    }
    fn twice<T: Clone + Serialize>(job: T) -> Result<String, String> {
        saved(&Jobs { by_id: [(1, job.clone())].into(), waiting: vec![None, Some(job)] })
    }
    let refusals = [
        twice(Rc::new(RefCell::new(1))),
        twice(Arc::new(Mutex::new(1))),
        twice(Rc::new(("job", Cell::new(1)))),
    ];
    for refusal in refusals.map(Result::unwrap_err) {
        assert!(refusal.starts_with("`waiting[1]`: this object is reached in two ways"), "{refusal}");
    }
    assert_eq!(twice(Rc::new(7)).unwrap(), r#"{"by_id":{"1":7},"waiting":[null,7]}"#);
    assert!(twice(Rc::<str>::from("a")).is_ok());
    assert!(saved(&[Rc::new(Cell::new(1)), Rc::new(Cell::new(1))]).is_ok());
}

#[test]
fn a_cycle_is_refused_by_its_field() {
    #[derive(Serialize)]
    struct Node {
        parent: Weak<Node>,
    }
    let node = Rc::new_cyclic(|parent| Node { parent: parent.clone() });
    assert!(saved(&node).unwrap_err().starts_with("`parent`: this object is reached"));
}
