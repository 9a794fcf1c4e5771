//! The golden bytes of rows, and plain rows that are malformed.

use std::cell::RefCell;
use std::fs;

use coracle_contract::rows::{
    MAX_KEY_BYTES, MAX_TABLES, MAX_VERSIONS, Row, Rows, RowsError, TreeFile,
};
use xxhash_rust::xxh3::xxh3_128;

use crate::fixture::*;

/// With a store it has a merged file, a flushed one with a deletion, a cleared table, and recent writes.
fn sample(mut rows: Rows) -> Rows {
    put(&mut rows, "cleared", [1], b"gone");
    for round in 0..5 {
        put(&mut rows, "orders", 0..5, &[round]);
        rows.flush().unwrap();
    }
    rows.clear("cleared");
    remove(&mut rows, "orders", [1]);
    put(&mut rows, "orders", [2], b"flushed");
    rows.flush().unwrap();
    remove(&mut rows, "orders", [3]);
    rows.put("orders", b"long", Row::new(300, &[7; 300]), u64::MAX)
        .unwrap();
    rows.put("b\u{fc}cher", b"", Row::new(0, b""), u64::MAX)
        .unwrap();
    rows
}

fn read(mut bytes: &[u8]) -> Result<Rows, RowsError> {
    Rows::read_plain(None, &mut bytes, 20_000)
}

#[test]
fn plain_rows_and_their_sums_have_their_golden_bytes() {
    let rows = sample(Rows::default());
    coracle_golden::check(
        "golden/sums.v1.hex",
        &[("sample", (rows.sum(), rows.summary().unwrap()))],
        |sums| postcard::to_stdvec(sums).unwrap(),
        |bytes| postcard::from_bytes(bytes).unwrap(),
    );
    coracle_golden::check(
        "golden/plain-rows.v1.hex",
        &[("sample", rows)],
        plain,
        |bytes| read(bytes).unwrap(),
    );
}

/// The files of a tree have the time in them, so these are written once and then only read.
fn golden_tree(fixture: &Fixture) -> Saved {
    const FILE: &str = "golden/linked-rows.v1.hex";
    const PARTS: [&str; 3] = ["rows", "flushed", "merged"];
    if coracle_golden::replaces() && !fs::exists(FILE).unwrap() {
        let saved = Saved::of(&sample(fixture.rows()));
        let files = saved.files.iter().map(|file| fs::read(&file.path).unwrap());
        let parts = Vec::from_iter(
            PARTS
                .into_iter()
                .zip([saved.bytes].into_iter().chain(files)),
        );
        coracle_golden::check(FILE, &parts, Vec::clone, <[u8]>::to_vec);
    }
    let (parts, folder) = (RefCell::new(Vec::new()), folder());
    coracle_golden::read(FILE, &PARTS.map(|name| (name, ())), |bytes| {
        parts.borrow_mut().push(bytes.to_vec())
    });
    let parts = parts.into_inner();
    let files = PARTS.iter().zip(&parts).skip(1).map(|(name, bytes)| {
        let path = folder.path().join(name);
        fs::write(&path, bytes).unwrap();
        TreeFile {
            path,
            bytes: bytes.len() as u64,
            checksum: xxh3_128(bytes),
        }
    });
    Saved {
        bytes: parts[0].clone(),
        files: files.collect(),
        _folder: folder,
    }
}

#[test]
fn the_golden_tree_is_opened_and_merged_with_newer_rows() {
    let fixture = Fixture::new(1 << 20);
    let saved = golden_tree(&fixture);
    let mut both = [fixture.open(&saved).unwrap(), sample(Rows::default())];
    assert_eq!(Saved::of(&both[0]).bytes, saved.bytes);
    for round in 0..6 {
        assert_eq!(plain(&both[0]), plain(&both[1]));
        for rows in &mut both {
            put(rows, "orders", 0..3, &[round; 2]);
            rows.flush().unwrap();
        }
    }
}

fn table(name: &[u8]) -> Vec<u8> {
    [&[1][..], &(name.len() as u32).to_le_bytes(), name].concat()
}

/// Without the bytes of its value.
fn row(key: &[u8], version: u32, len: u32) -> Vec<u8> {
    [
        &[2][..],
        &table(key)[1..],
        &version.to_le_bytes(),
        &len.to_le_bytes(),
    ]
    .concat()
}

#[test]
fn malformed_plain_rows_are_refused_with_the_reason() {
    let (t, a) = (|| table(b"t"), || row(b"a", 1, 0));
    let tables =
        (0..=MAX_TABLES).flat_map(|number| [table(format!("{number:03}").as_bytes()), a()]);
    let versions = (0..=MAX_VERSIONS as u32).flat_map(|version| row(&key(version), version, 0));
    let fixture = Fixture::new(1 << 20);
    for (parts, reason) in [
        (vec![a()], "the name of a table"),
        (vec![table(b"\xff"), a()], "the name of a table"),
        (vec![table(b"\n"), a()], "the name of a table"),
        (vec![t(), a(), t(), a()], "tables are out of order"),
        (vec![t(), a(), table(b"s"), a()], "tables are out of order"),
        (vec![t(), a(), a()], "keys are out of order"),
        (vec![t(), a(), row(b"", 1, 0)], "keys are out of order"),
        (vec![t(), row(&[0; MAX_KEY_BYTES + 1], 1, 0)], "too long"),
        (vec![t(), row(b"a", 1, u32::MAX)], "too long"),
        (vec![t(), row(b"a", 1, 1)], "cut off"),
        (
            vec![t(), row(b"a", 1, 20_000), vec![0; 20_000]],
            "store_bytes",
        ),
        (tables.collect(), "256 tables"),
        (vec![t(), versions.collect()], "64 versions"),
        (
            vec![Saved::of(&sample(fixture.rows())).bytes],
            "not plain rows",
        ),
        (vec![t()], "has no rows"),
        (vec![table(b"\n"), t(), a()], "has no rows"),
    ] {
        let error = read(&parts.concat()).expect_err(reason).to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn plain_rows_with_a_flipped_bit_or_cut_short_are_refused_or_have_another_sum() {
    let sound = sample(Rows::default());
    let bytes = plain(&sound);
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        for spoiled in [&flipped[..], &bytes[..bit / 8]] {
            if let Ok(rows) = read(spoiled) {
                assert_ne!(rows.sum(), sound.sum());
                assert_eq!(plain(&rows), spoiled);
            }
        }
    }
}
