//! An upgrade must not read saved text as the base64 of bytes.

use std::collections::BTreeMap;

use coracle_guest::testing::{Failure, Harness};
use coracle_guest::{TestHost, machine, state};
use serde::Serializer;

/// Declares a machine whose command replaces its only field.
macro_rules! holder {
    ($Name:ident, $(#[$attribute:meta])* $Type:ty) => {
        machine! {
            struct $Name { $(#[$attribute])* value: $Type }

            impl $Name {
                fn apply(&mut self, value: $Type) -> Result<(), String> {
                    self.value = value;
                    Ok(())
                }

                fn query(&self, (): ()) -> Result<(), String> {
                    Ok(())
                }
            }
        }
    };
}

fn as_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&data_encoding::BASE64.encode(bytes))
}

holder!(Text, String);
holder!(Bytes, Vec<u8>);
holder!(TextKeys, BTreeMap<(u8, String), u8>);
holder!(BytesKeys, BTreeMap<(u8, Vec<u8>), u8>);
holder!(Encoded, #[serde(serialize_with = "as_base64")] Vec<u8>);

const MARKER: &str = "\t\t\t \t\t   \t \t \t\t\t   \t  \t\t\t\t\t\t   \t\r";

#[test]
fn text_is_not_decoded_as_base64() -> Result<(), Failure> {
    let mut text = Harness::<Text>::new();
    assert!(text.upgrade::<Bytes>().is_ok(), "empty text is no bytes");
    text.apply("00ff")?;
    let refusal = text.upgrade::<Bytes>().err().unwrap().to_string();
    assert!(refusal.contains("`value`: was saved as text"), "{refusal}");
    assert_eq!(text.upgrade::<Text>().unwrap().state().value, "00ff");

    let mut keys = Harness::<TextKeys>::new();
    keys.apply(r#"[[[1,"paid"],2]]"#)?;
    let refusal = keys.upgrade::<BytesKeys>().err().unwrap().to_string();
    assert!(refusal.contains("was saved as text"), "{refusal}");
    Ok(())
}

#[test]
fn a_type_that_saves_its_own_bytes_as_base64_reads_them() -> Result<(), Failure> {
    let mut encoded = Harness::<Encoded>::new();
    encoded.apply("[1,2,3]")?;
    assert_eq!(encoded.upgrade::<Bytes>().unwrap().state().value, [1, 2, 3]);
    Ok(())
}

#[test]
fn only_a_state_with_ambiguous_text_gets_the_marker() {
    let exported = |value: &str| {
        let (state, mut sink) = (
            Text {
                value: value.into(),
            },
            Vec::new(),
        );
        state::check::save(&state, |_| None, &mut sink).unwrap();
        String::from_utf8(sink).unwrap()
    };
    assert_eq!(exported("paid"), r#"{"value":"paid"}"#.to_owned() + MARKER);
    assert_eq!(exported("no base6"), r#"{"value":"no base6"}"#);

    let mut host = TestHost::<Text>::new().unwrap();
    host.apply("paid").unwrap();
    assert_eq!(host.snapshot().unwrap(), br#"{"value":"paid"}"#);
}

#[test]
fn the_base64_of_another_sdk_is_decoded() {
    let other = MARKER.replace('\t', " ");
    for record in [String::new(), MARKER.to_owned() + &other, other + MARKER] {
        let saved = r#"{"value":"AQID"}"#.to_owned() + &record;
        let host = TestHost::<Bytes>::restore(saved.as_bytes()).unwrap();
        assert_eq!(host.machine().value, [1, 2, 3]);
    }
}
