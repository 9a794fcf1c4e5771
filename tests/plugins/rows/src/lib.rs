//! Calls the plain functions of tables, for tests of the host.

use coracle_guest::{methods, store};

/// That of every row.
const VERSION: u32 = 1;

fn key_of(number: u64) -> Vec<u8> {
    format!("{number:010}").into_bytes()
}

/// Characters from `0` to `o` without a pattern, from SplitMix64.
fn value_of(number: u64, bytes: usize) -> Vec<u8> {
    let (mut value, mut state) = (Vec::with_capacity(bytes + 8), number);
    while value.len() < bytes {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let letters = ((z ^ (z >> 31)) & 0x3f3f_3f3f_3f3f_3f3f) + 0x3030_3030_3030_3030;
        value.extend_from_slice(&letters.to_le_bytes());
    }
    value.truncate(bytes);
    value
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

methods! {
    pub struct Rows {}

    impl Rows {
        #[command]
        fn put(&mut self, table: String, key: String, value: String) {
            store::put(&table, key.as_bytes(), VERSION, value.as_bytes());
        }

        #[command]
        fn remove(&mut self, table: String, key: String) -> bool {
            store::remove(&table, key.as_bytes())
        }

        #[command]
        fn clear(&mut self, table: String) {
            store::clear(&table);
        }

        /// Writes a row for each number. Its key is the number in ten digits.
        #[command]
        fn fill(&mut self, table: String, from: u64, count: u64, bytes: usize) {
            for number in from..from + count {
                store::put(&table, &key_of(number), VERSION, &value_of(number, bytes));
            }
        }

        #[command]
        fn remove_range(&mut self, table: String, from: u64, count: u64) {
            for number in from..from + count {
                store::remove(&table, &key_of(number));
            }
        }

        #[command]
        fn put_and_refuse(&mut self, table: String, key: String, value: String) -> Result<(), &str> {
            self.put(table, key, value);
            Err("refused on purpose")
        }

        #[command]
        fn put_and_trap(&mut self, table: String, key: String, value: String) {
            self.put(table, key, value);
            panic!("trapped on purpose");
        }

        #[query]
        fn get(&self, table: String, key: String) -> Option<String> {
            store::get(&table, key.as_bytes()).map(|row| text(&row.value))
        }

        #[query]
        fn count(&self, table: String) -> u64 {
            store::count(&table)
        }

        /// The keys of one scan.
        #[query]
        fn keys(&self, table: String, start: String, end: String, reverse: bool, most: u32) -> Vec<String> {
            let rows = store::scan(&table, start.as_bytes(), end.as_bytes(), reverse, most);
            rows.iter().map(|row| text(&row.key)).collect()
        }

        #[query]
        fn put_in_query(&self, table: String, key: String) {
            store::put(&table, key.as_bytes(), VERSION, b"");
        }

        /// How many of these rows are as `fill` wrote them.
        #[query]
        fn check(&self, table: String, from: u64, count: u64, bytes: usize) -> usize {
            let is_intact = |number: &u64| {
                let row = store::get(&table, &key_of(*number));
                row.is_some_and(|row| row.version == VERSION && row.value == value_of(*number, bytes))
            };
            (from..from + count).filter(is_intact).count()
        }
    }
}
