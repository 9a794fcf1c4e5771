//! Tests that JSON states, commands and results either round-trip or fail with an error that names the field.

mod commands;
mod fields;
mod foreign;
mod form;
#[path = "../../../../tests/languages/state/rust/rich/lib.rs"]
#[rustfmt::skip]
mod rich;

use coracle_guest::state;
use serde::{Serialize, de::DeserializeOwned};

const MARK: &str = r#"{"~#state":1}"#;

fn saved(state: &impl Serialize) -> String {
    let mut bytes = Vec::new();
    state::save(state, &mut bytes).unwrap();
    String::from_utf8(bytes).unwrap()
}

fn loaded<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    state::load(&mut json.as_bytes()).map_err(|error| {
        let error = error.to_string();
        error.replacen("the snapshot is incompatible: ", "", 1)
    })
}

fn marked<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    loaded(&format!("{MARK}\n{json}\n"))
}

#[track_caller]
fn refused<T>(result: Result<T, String>, beginning: &str) {
    let error = result.err().expect("it is refused");
    assert!(error.starts_with(beginning), "{error}");
}

#[test]
fn random_states_come_back_equal() {
    for seed in 0..500 {
        let data = rich::Data::of(seed);
        let json = saved(&data);
        assert_eq!(loaded(&json).as_ref(), Ok(&data), "seed {seed}: {json}");
        let untyped: coracle_guest::Value = loaded(&json).unwrap();
        assert_eq!(loaded(&saved(&untyped)), Ok(data), "seed {seed}, untyped");
    }
}

#[test]
fn random_states_go_through_a_machine() {
    for seed in 0..100 {
        let mut host = coracle_guest::TestHost::<rich::Rich>::new().unwrap();
        host.apply(seed.to_string()).unwrap();
        let snapshot = host.snapshot().unwrap();
        let restored = coracle_guest::TestHost::<rich::Rich>::restore(&snapshot).unwrap();
        assert_eq!(restored.query(""), Ok(b"true".to_vec()), "seed {seed}");
    }
}

#[test]
fn a_damaged_state_never_panics() {
    for seed in 0..4 {
        let json = saved(&rich::Data::of(seed)).into_bytes();
        for at in (0..json.len()).step_by(3) {
            let mut damaged = json.clone();
            damaged[at] = b"\"\\{}[],:?-0e~"[at % 13];
            drop(state::load::<rich::Data>(&mut &damaged[..]));
            assert!(state::load::<rich::Data>(&mut &json[..at.min(json.len() - 20)]).is_err());
        }
    }
}
