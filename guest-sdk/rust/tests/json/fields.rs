//! Tests for removed fields, duplicate field names, and fields that would be restored with different values.
#![allow(dead_code, reason = "only what is refused counts")]

use std::collections::{BTreeMap, HashSet};

use coracle_guest::{TestHost, state};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::{loaded, refused, saved};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Job {
    id: u8,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Event {
    Begun { job: Job, note: Option<u8> },
    Ended { job: Job },
}

#[test]
fn all_fields_that_are_gone_are_named_at_once() {
    #[derive(Deserialize)]
    struct Jobs {
        jobs: BTreeMap<String, Vec<Job>>,
    }
    let state =
        r#"{"jobs":{"a b":[{"id":1},{"id":2,"owner":"ann"},{"owner":"bo","id":3}]}, "sum": [1]}"#;
    refused(
        loaded::<Jobs>(state),
        "this build has no field `jobs[\"a b\"][1].owner`, `sum`. Take",
    );
}

#[test]
fn a_field_that_is_gone_is_found_behind_the_buffers_of_serde() {
    #[derive(Deserialize)]
    struct Flat {
        own: u8,
        #[serde(flatten)]
        job: Job,
    }
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        Both { id: u8, more: u8 },
        One(Job),
    }
    assert!(loaded::<Flat>(r#"{"own":1,"id":2}"#).is_ok());
    refused(
        loaded::<Flat>(r#"{"own":1,"id":2,"old":3}"#),
        "this build has no field `old`.",
    );
    assert!(loaded::<Vec<Either>>(r#"[{"id":1,"more":2},{"id":1}]"#).is_ok());
    refused(
        loaded::<Either>(r#"{"id":1,"old":2}"#),
        "this build has no field `old`.",
    );
    let deep = r#"{"kind":"Ended","job":{"id":1,"old":{"a":1}}}"#;
    refused(loaded::<Event>(deep), "this build has no field `job.old`.");
}

#[test]
fn one_field_that_is_gone_is_found_among_many_values() {
    #[derive(Deserialize)]
    struct Flat {
        #[serde(flatten)]
        rest: BTreeMap<String, Vec<Event>>,
    }
    let many = r#"{"kind":"Begun","job":{"id":1},"note":1},"#.repeat(5000);
    let other_variant = format!(r#"[{many}{{"kind":"Ended","job":{{"id":1}},"note":1}}]"#);
    refused(
        loaded::<Vec<Event>>(&other_variant),
        "this build has no field `[5000].note`.",
    );
    let flat = format!(r#"{{"all":[{many}{{"kind":"Ended","job":{{"id":1,"old":1}}}}]}}"#);
    refused(
        loaded::<Flat>(&flat),
        "this build has no field `all[5000].job.old`.",
    );
}

#[test]
fn a_build_can_take_a_field_or_drop_it() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct New {
        #[serde(alias = "id")]
        number: u8,
        #[serde(default, skip_serializing)]
        old: IgnoredAny,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Buffered {
        New(New),
    }
    let (old, new) = (
        r#"{"type":"New","id":1,"old":{"a":[{"b":1}]}}"#,
        r#"{"type":"New","number":1}"#,
    );
    assert_eq!(saved(&loaded::<New>(old).unwrap()), new);
    assert_eq!(saved(&loaded::<Buffered>(old).unwrap()), new);
}

fn checked<T>(state: T) -> Result<(), String>
where
    T: Serialize + serde::de::DeserializeOwned + std::fmt::Debug,
{
    state::save_checked(&state, &mut Vec::new()).map_err(|error| error.to_string())
}

#[test]
fn fields_of_one_name_are_not_saved() {
    #[derive(Debug, Default, Serialize, Deserialize)]
    struct Flat {
        id: u8,
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }
    #[derive(Default, Serialize)]
    struct Renamed {
        id: u8,
        #[serde(rename = "id")]
        other: u8,
    }
    let with = |key: &str| Flat {
        id: 1,
        rest: [(key.into(), 2)].into(),
    };
    assert_eq!(checked([with("a"), with("a")]), Ok(()));
    refused(
        checked(BTreeMap::from([(7, with("id"))])),
        "`7.id`: two fields have this name",
    );
    let renamed = state::save(&[Renamed::default()], &mut Vec::new());
    refused(
        renamed.map_err(|error| error.to_string()),
        "`[0].id`: two fields",
    );
}

#[test]
fn a_field_that_is_left_out_must_come_back_the_same() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Item {
        #[serde(default = "ten", skip_serializing_if = "Option::is_none")]
        stock: Option<u8>,
        #[serde(default, skip_serializing_if = "HashSet::is_empty")]
        tags: HashSet<u8>,
    }
    fn ten() -> Option<u8> {
        Some(10)
    }
    let item = |stock, tags| Item {
        stock,
        tags: (0..tags).collect(),
    };
    assert_eq!(checked([item(Some(7), 0), item(Some(7), 50)]), Ok(()));
    refused(
        checked([item(Some(7), 50), item(None, 0)]),
        "`[1].stock` would come back as another value",
    );
    refused(
        checked(("x".repeat(1 << 20), item(None, 0))),
        "`[1].stock` would come back",
    );
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Heat {
    Celsius(f64),
    Fahrenheit(f64),
    Words(String),
}

coracle_guest::machine! {
    struct Station {
        heats: Vec<Heat>,
        #[serde(skip)]
        cache: Vec<Heat>,
    }

    impl Station {
        fn apply(&mut self, degrees: f64) -> Result<(), String> {
            self.heats.push(if degrees > 50.0 { Heat::Fahrenheit(degrees) } else { Heat::Celsius(degrees) });
            self.heats.push(Heat::Words("a \" { Quote".into()));
            self.cache.push(Heat::Fahrenheit(degrees));
            Ok(())
        }

        fn query(&self, (): ()) -> Result<(), String> {
            Ok(())
        }
    }
}

#[test]
fn a_variant_that_would_come_back_as_another_is_not_saved() {
    let mut host = TestHost::<Station>::new().unwrap();
    host.apply("20").unwrap();
    host.snapshot().unwrap();
    host.apply("70").unwrap();
    let refusal = "`heats`: the variant `Fahrenheit` would come back as `Celsius`";
    refused(host.snapshot().map_err(|error| error.to_string()), refusal);
}
