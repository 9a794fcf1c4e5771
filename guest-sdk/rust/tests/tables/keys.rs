//! Tests that keys encode to the bytes in `guest-sdk/keys.txt` and decode again.

use coracle_guest::testing::{Harness, Value, json};
use coracle_guest::{Table, methods, store};
use data_encoding::HEXLOWER;

macro_rules! machine {
    ($($table:ident: $Key:ty),+) => {
        methods! {
            struct Keys { $(#[index(absent)] $table: Table<$Key, Value>),+ }

            impl Keys {$(
                #[command]
                fn $table(&mut self, key: $Key) -> Vec<$Key> {
                    self.$table.insert(key.to_owned(), json!({}));
                    self.$table.iter().prefix(key).map(|entry| entry.0).collect()
                }
            )+}
        }
    };
}

machine!(t: bool, i: i128, b: Vec<u8>, s: String, is: (u8, String), si: (String, i8), ss: (String, String));

#[test]
fn keys_have_the_bytes_of_all_sdks() {
    let lines = include_str!("../../../keys.txt")
        .lines()
        .filter(|line| !line.starts_with('#'));
    let mut lines = lines.map(|line| line.split_once(' ').unwrap());
    let (null, _) = lines.next().unwrap();
    for (hex, parts) in lines {
        let bytes = |hex: &str| HEXLOWER.decode(hex.as_bytes()).unwrap();
        let parts =
            parts
                .split(' ')
                .map(|part| match part.split_once(':').unwrap_or(("t", part)) {
                    ("b", hex) => ("b", json!(bytes(hex))),
                    ("s", hex) => ("s", json!(String::from_utf8(bytes(hex)).unwrap())),
                    (kind, json) => (kind, json.parse().unwrap()),
                });
        let (table, parts): (String, Vec<_>) = parts.unzip();
        let key = if parts.len() == 1 {
            json!(parts[0])
        } else {
            json!(parts)
        };
        assert_eq!(
            Harness::<Keys>::new().call(&table, [&key]),
            Ok(json!([key]))
        );
        assert!(store::get(&table, &bytes(hex)).is_some(), "{hex}");
        assert!(
            store::get(&format!("{table}.absent"), &bytes(&[null, hex].concat())).is_some(),
            "{hex}"
        );
    }
}
