//! The plain rows of a snapshot, which users bring.

use coracle_contract::rows::{MAX_VALUE_BYTES, Row, Rows};
use coracle_doubles::store::MemoryStore;
use coracle_fuzz::{Tape, input, within};

/// Room for the rows of the seed, and one or two more.
const LIMIT: u64 = 220;

fn written(rows: &Rows) -> Vec<u8> {
    let chunks = rows
        .plain()
        .map(|it| it.expect("they add up to their sums"));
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
