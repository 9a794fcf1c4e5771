//! Verifies a file that `lsm-tree` has just written.
//!
//! After a short write, the library hashes the rest of the buffer twice, so an intact file gets a wrong checksum.
//! The checksums of the blocks are not affected, and distinguish such a file from a corrupt file.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::sync::Arc;

use coracle_contract::rows::StoreError;
use lsm_tree::table::filter::standard_bloom::Builder;
use lsm_tree::{Cache, Checksum, SeqNo, Table};
use xxhash_rust::xxh3::Xxh3;

use crate::version::{check_trailer, file_of};

/// The size of the private cache through which a suspect file is read.
const CACHE_BYTES: u64 = 4 << 20;

/// Returns the checksum of an intact file.
pub(crate) fn verified_checksum(table: &Table) -> Result<u128, StoreError> {
    let file = file_of(table)?;
    match file.verify() {
        Ok(()) => Ok(file.checksum),
        Err(StoreError::Damaged(_))
            if check_trailer(&file).is_ok() && has_intact_blocks(table).unwrap_or(false) =>
        {
            Ok(checksum_of(&file.path)?)
        }
        Err(error) => Err(error),
    }
}

/// Scans all rows, and looks each row up through the filter and the index.
fn has_intact_blocks(table: &Table) -> lsm_tree::Result<bool> {
    let table = open_uncached(&table.path, table.checksum())?;
    let (mut count, mut previous) = (0, None);
    for row in table.iter() {
        let key = row?.key.user_key;
        if previous.as_ref() >= Some(&key)
            || table
                .get(&key, SeqNo::MAX, Builder::get_hash(&key))?
                .is_none()
        {
            return Ok(false);
        }
        previous = Some(key);
        count += 1;
    }
    Ok(count == table.metadata.item_count)
}

/// Opens a file with a private cache, because the shared cache could hide corruption on disk.
fn open_uncached(path: &Path, checksum: Checksum) -> lsm_tree::Result<Table> {
    let cache = Arc::new(Cache::with_capacity_bytes(CACHE_BYTES));
    Table::recover(path.to_owned(), checksum, 0, 0, cache, None, false, false)
}

fn checksum_of(path: &Path) -> io::Result<u128> {
    let (mut reader, mut hasher) = (BufReader::new(File::open(path)?), Xxh3::new());
    while let length @ 1.. = reader.fill_buf()?.len() {
        hasher.update(reader.buffer());
        reader.consume(length);
    }
    Ok(hasher.digest128())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use coracle_contract::rows::{Row, Rows};

    use super::*;
    use crate::{DiskStore, StoreOptions};

    #[test]
    fn a_miscounted_checksum_is_corrected_only_for_an_intact_file() {
        let mut rows = Rows::new(Some(Arc::new(DiskStore::new(StoreOptions::default()))));
        for key in 0..20 {
            rows.put("t", &[key], Row::new(1, &[key; 500]), u64::MAX)
                .unwrap();
        }
        rows.flush().unwrap();
        let file = rows.files().unwrap().unwrap().files.remove(0);
        let table = open_uncached(&file.path, Checksum::from_raw(!file.checksum)).unwrap();
        assert_eq!(verified_checksum(&table).unwrap(), file.checksum);

        let intact = fs::read(&file.path).unwrap();
        for offset in (0..intact.len()).step_by(23) {
            let mut bytes = intact.clone();
            bytes[offset] ^= 0x80;
            fs::write(&file.path, bytes).unwrap();
            assert!(verified_checksum(&table).is_err(), "{offset}");
        }
    }
}
