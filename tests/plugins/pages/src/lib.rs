//! Calls the functions of the interface `rows` with any arguments, for tests of the host.

#![cfg(target_family = "wasm")]

use coracle_guest::guest::bindings::coracle::fsm::rows::{self, Index, Selection};
use coracle_guest::{methods, store};

/// The row version for reads and writes.
const VERSION: u32 = 1;

/// The fields of the WIT record `page`, in declaration order.
type Page = (String, String, String, String, bool, Option<String>);

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|character| character as u8).collect()
}

methods! {
    pub struct Pages {}

    impl Pages {
        #[command]
        fn set(&mut self, table: String, key: String, value: Option<String>) {
            rows::set_text(&table, &key, VERSION, value.as_deref());
        }

        /// Writes one row into `t`, and many entries for that row into `t.i`.
        #[command]
        fn fan_in(&mut self, entries: u64, bytes: usize) {
            rows::set_text("t", "\x03", VERSION, Some(&"1".repeat(bytes)));
            for number in 0..entries {
                store::put("t.i", &[&[5][..], &number.to_be_bytes(), &[3]].concat(), 0, &[]);
            }
        }

        /// Calls a function until the fuel runs out.
        #[command]
        fn repeat(&mut self, function: String, key_bytes: usize) {
            let (key, index) = ("\0".repeat(key_bytes), Index { table: "t.i".into(), fields: 1 });
            let selection = Selection { table: "t".into(), version: VERSION, index: Some(index.clone()) };
            loop {
                match function.as_str() {
                    "get-text" => drop(rows::get_text("t", &key, VERSION)),
                    "encode-text" => drop(rows::encode_text(&key)),
                    "set-text" => rows::set_text("t", &key, VERSION, None),
                    "scan-json" => drop(rows::scan_json(&selection, &key, "", false, u32::MAX)),
                    _ => drop(rows::scan_index("t", &index, key.as_bytes(), &[], false, u32::MAX)),
                }
            }
        }

        #[query]
        fn set_in_query(&self, value: Option<String>) {
            rows::set_text("t", "k", VERSION, value.as_deref());
        }

        #[query]
        fn encode(&self, text: String) -> Vec<u8> {
            rows::encode_text(&text)
        }

        #[query]
        fn get(&self, table: String, key: String) -> Option<String> {
            rows::get_text(&table, &key, VERSION)
        }

        /// Scans the table `t`. If `fields` is given, scans through the index `t.i`.
        #[query]
        fn page(&self, fields: Option<u32>, start: String, end: String, reverse: bool, limit: u32) -> Page {
            let index = fields.map(|fields| Index { table: "t.i".into(), fields });
            let selection = Selection { table: "t".into(), version: VERSION, index };
            let page = rows::scan_json(&selection, &start, &end, reverse, limit);
            (page.values, page.keys, page.stored_keys, page.entries, page.tagged, page.last)
        }

        #[query]
        fn entries(&self, fields: u32, start: String, end: String, reverse: bool, limit: u32) -> String {
            let index = Index { table: "t.i".into(), fields };
            let bytes = rows::scan_index("t", &index, &latin1(&start), &latin1(&end), reverse, limit);
            bytes.into_iter().map(char::from).collect()
        }
    }
}
