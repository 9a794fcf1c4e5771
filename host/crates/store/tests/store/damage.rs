//! Damaged files give the right answer or an error.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsError, StoreError};

use crate::fixture::*;

const KEYS: u32 = 24;

/// The list of a file's parts and its trailer are within so many bytes of its end.
const END_BYTES: usize = 200;

/// The newer of its two files hides rows of the older one, which a swallowed error would bring back.
fn sample(mut rows: Rows) -> Rows {
    put(&mut rows, "t", 0..KEYS, &[1; 250]);
    rows.flush().unwrap();
    put(&mut rows, "t", 4..KEYS, &[2; 250]);
    remove(&mut rows, "t", 1..3);
    rows.flush().unwrap();
    rows
}

/// Has all files merged, without a read of them before.
fn cause_merge(rows: &mut Rows) -> Result<(), StoreError> {
    put(rows, "waste", [0], &[0; 40_000]);
    rows.flush()?;
    rows.clear("waste");
    rows.flush()
}

/// Answers whether any read has found damage.
fn read_all(rows: &mut Rows, sound: &mut Rows) -> bool {
    let mut errors = Vec::new();
    for key in (0..KEYS).map(key) {
        let wanted = sound.get("t", &key).unwrap();
        errors.extend(rows.get("t", &key).map(|row| assert_eq!(row, wanted)).err());
    }
    for range in [false, true].map(all) {
        let mut wanted = scan(sound, "t", range, usize::MAX).unwrap().into_iter();
        let scanned = rows.scan("t", range, &mut |key, row| {
            assert_eq!(Some((key.to_vec(), row.clone())), wanted.next());
            true
        });
        errors.extend(scanned.map(|()| assert_eq!(wanted.next(), None)).err());
    }
    assert!(
        errors
            .iter()
            .all(|error| matches!(error, StoreError::Damaged(_))),
        "{errors:?}"
    );
    !errors.is_empty()
}

/// Each part of a file is longer than the stride.
fn spoiled(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let end = bytes.len().saturating_sub(END_BYTES);
    let flipped = (0..end).step_by(23).chain(end..bytes.len()).map(|at| {
        let mut bytes = bytes.to_vec();
        bytes[at] ^= 0x80;
        bytes
    });
    flipped.chain(
        (0..bytes.len())
            .step_by(61)
            .map(|len| bytes[..len].to_vec()),
    )
}

#[test]
fn damage_before_a_tree_is_opened_is_found_wherever_it_is() {
    let fixture = Fixture::new(8 << 10);
    let (saved, mut sound) = (Saved::of(&sample(fixture.rows())), sample(Rows::default()));
    assert_eq!(saved.files.len(), 2);
    for file in &saved.files {
        let bytes = fs::read(&file.path).unwrap();
        for (case, spoiled) in spoiled(&bytes).enumerate() {
            fs::write(&file.path, spoiled).unwrap();
            match fixture.open(&saved) {
                Ok(rows) => {
                    assert!(read_all(&mut rows.clone(), &mut sound), "{case}");
                    rows.check().unwrap_err();
                    assert!(rows.linked().is_err());
                }
                Err(error) => assert!(
                    matches!(error, RowsError::Store(StoreError::Damaged(_))),
                    "{case}: {error}"
                ),
            }
            assert!(fixture.is_empty());
        }
        fs::write(&file.path, bytes).unwrap();
    }
}

#[test]
fn a_merge_makes_no_sound_file_of_damaged_rows() {
    let fixture = Fixture::new(8 << 10);
    let (saved, mut sound) = (Saved::of(&sample(fixture.rows())), sample(Rows::default()));
    for file in &saved.files {
        let (bytes, mut outcomes) = (fs::read(&file.path).unwrap(), [0; 2]);
        for spoiled in spoiled(&bytes) {
            let mut rows = fixture.open(&saved).unwrap();
            fs::write(&file.path, spoiled).unwrap();
            let has_failed = cause_merge(&mut rows).is_err();
            assert_eq!(rows.check().is_err(), has_failed);
            assert_eq!(read_all(&mut rows, &mut sound), has_failed);
            outcomes[usize::from(has_failed)] += 1;
            fs::write(&file.path, &bytes).unwrap();
        }
        // A merge reads no index and no filter, so it heals those.
        assert!(!outcomes.contains(&0), "{outcomes:?}");
    }
}

/// The library miscounts a checksum after a short write. Here the bytes change instead, while the file is being
/// written.
fn before_a_spoiled_flush(merges_in_background: bool) -> (Fixture, Rows) {
    let fixture = Fixture::with(8 << 20, |options| {
        options.merges_in_background = merges_in_background;
        let root = options.folder.clone();
        options.room = Arc::new(move |_| {
            for folder in fs::read_dir(&root)? {
                for file in fs::read_dir(folder?.path().join("tables"))? {
                    let file = fs::File::options().write(true).open(file?.path())?;
                    if file.metadata()?.len() > 100_000 {
                        file.write_all_at(&[2], 50_000)?;
                    }
                }
            }
            Ok(())
        });
    });
    let mut rows = fixture.rows();
    put(&mut rows, "t", [0], b"small");
    rows.flush().unwrap();
    put(&mut rows, "t", 1..5, &vec![1; 600_000]);
    (fixture, rows)
}

#[test]
fn a_flush_does_not_wait_for_a_file_to_be_read_back_but_a_snapshot_does() {
    let (_fixture, mut rows) = before_a_spoiled_flush(true);
    rows.flush().unwrap();
    let error = rows.linked().err();
    assert!(matches!(error, Some(StoreError::Damaged(_))), "{error:?}");
    rows.check().unwrap_err();
}

#[test]
fn a_new_file_that_differs_from_its_checksum_is_given_to_no_snapshot() {
    let (_fixture, mut rows) = before_a_spoiled_flush(false);
    let error = rows.flush().unwrap_err();
    assert!(
        matches!(&error, StoreError::Damaged(it) if it.contains("checksum")),
        "{error}"
    );
    rows.check().unwrap_err();
    assert!(rows.linked().is_err());
}

#[test]
fn a_damaged_manifest_or_a_lost_file_is_an_error() {
    let fixture = Fixture::new(8 << 10);
    let tree = sample(fixture.rows()).linked().unwrap().1.unwrap();
    let open = |manifest: &[u8], files| fixture.store.open(manifest, files);
    open(&tree.manifest, &tree.files).unwrap();
    for manifest in spoiled(&tree.manifest) {
        open(&manifest, &tree.files).unwrap_err();
    }
    open(&tree.manifest, &tree.files[1..]).unwrap_err();
    fs::remove_file(&tree.files[0].path).unwrap();
    open(&tree.manifest, &tree.files).unwrap_err();
}
