//! The plain rows of a snapshot, and the keys of tables, which users bring.

use coracle_contract::catalog::key;
use coracle_contract::rows::{MAX_VALUE_BYTES, Row, Rows};
use coracle_doubles::store::MemoryStore;
use coracle_fuzz::{Tape, input, within};

/// Room for the rows of the seed, and one or two more.
const LIMIT: u64 = 220;

fn written(rows: &Rows) -> Vec<u8> {
    let chunks = rows
        .plain()
        .map(|chunk| chunk.expect("they add up to their sums"));
    chunks.flatten().collect()
}

pub(crate) fn some() -> Rows {
    let mut rows = Rows::default();
    for (version, (table, key)) in (0..).zip([("a", ""), ("a", "k"), ("a", "l"), ("b", "k")]) {
        let put = rows.put(table, key.as_bytes(), Row::new(version, b"{}"), LIMIT);
        put.expect("the seed is sound");
    }
    rows
}

#[test]
fn keys() {
    let seeds = [
        b"\x07a\0\xff\0\x01\x04\xff\0\0\0\0\0\0\x07\x06\0\x01\x01".to_vec(),
        br#"["ann", -7, {"hex":"00ff"}, null]"#.to_vec(),
    ];
    fuzz!(10_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        let typed = key::parse(&String::from_utf8_lossy(&bytes)).unwrap_or_default();
        for stored in [key::encode(&typed), bytes] {
            let parts = key::parse(&key::display(&stored)).expect("a shown key can be typed");
            assert_eq!(key::encode(&parts), stored);
        }
    });
}

#[test]
fn plain() {
    let seeds = [written(&some())];
    fuzz!(10_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        // A value gets its buffer before it is known to be cut off.
        let read = within(MAX_VALUE_BYTES + (64 << 10), || {
            Rows::read_plain(Some(MemoryStore::new(1)), &mut &bytes[..], LIMIT)
        });
        if let Ok(rows) = read {
            assert!(rows.bytes() <= LIMIT);
            let plain = written(&rows);
            let again = Rows::read_plain(None, &mut &plain[..], LIMIT).expect("they come back");
            assert_eq!((written(&again), again.summary()), (plain, rows.summary()));
        }
    });
}
