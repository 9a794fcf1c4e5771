//! The writes that are not in the tree yet, in a persistent map.
//!
//! A *tree* is an immutable, ordered map on disk that holds the rows of all of a state machine's tables.

use std::ops::Deref;

use bytes::Bytes;
use rpds::RedBlackTreeMapSync as Map;

use super::table::Row;

/// The memory overhead of a recent write, in addition to its key and value.
const CHANGE_OVERHEAD: u64 = 192;

/// The number of leading words of a storage key that are stored inline: the table's id and 16 bytes of the key.
const PREFIX_WORDS: usize = 3;

#[derive(Clone, Default)]
pub(super) struct RecentWrites {
    changes: Map<TableKey, Change>,
    bytes: u64,
}

/// A write that is not in the tree yet.
#[derive(Debug, Clone)]
pub(super) struct Change {
    /// The new row, or `None` for a deletion.
    pub(super) row: Option<Row>,
    /// Whether the row is absent from the tree, so that deleting it needs no tombstone.
    pub(super) is_new: bool,
}

/// A table id and key, ordered bytewise. Most comparisons end in the inline prefix, which avoids a cache miss.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TableKey {
    /// The leading bytes, big-endian and zero-padded.
    prefix: [u64; PREFIX_WORDS],
    bytes: Bytes,
}

impl RecentWrites {
    /// Returns the memory that the writes take.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn get(&self, storage_key: &TableKey) -> Option<&Change> {
        self.changes.get(storage_key)
    }

    pub(super) fn set(&mut self, storage_key: TableKey, change: Change) {
        let size = |change: &Change| {
            let row = change.row.as_ref().map_or(0, |row| row.as_bytes().len());
            CHANGE_OVERHEAD + (storage_key.len() + row) as u64
        };
        self.bytes -= self.changes.get(&storage_key).map_or(0, size);
        if change.is_new && change.row.is_none() {
            self.changes.remove_mut(&storage_key);
        } else {
            self.bytes += size(&change);
            self.changes.insert_mut(storage_key, change);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Change)> {
        self.changes
            .iter()
            .map(|(storage_key, change)| (&storage_key.bytes, change))
    }

    pub(super) fn range(
        &self,
        start: &Bytes,
        end: &Bytes,
    ) -> impl DoubleEndedIterator<Item = (&Bytes, &Change)> + use<'_> {
        let range = TableKey::from(start.clone())..TableKey::from(end.clone());
        self.changes
            .range(range)
            .map(|(storage_key, change)| (&storage_key.bytes, change))
    }
}

impl From<Bytes> for TableKey {
    fn from(bytes: Bytes) -> Self {
        let mut words = [[0; size_of::<u64>()]; PREFIX_WORDS];
        let prefix = words.as_flattened_mut();
        let length = bytes.len().min(prefix.len());
        prefix[..length].copy_from_slice(&bytes[..length]);
        let prefix = words.map(u64::from_be_bytes);
        Self { prefix, bytes }
    }
}

impl Deref for TableKey {
    type Target = Bytes;

    fn deref(&self) -> &Bytes {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_in_the_order_of_their_bytes() {
        let ends: [&[u8]; 6] = [&[], &[0], &[0, 0], &[0, 1], &[1], &[255, 0]];
        let all =
            [0, 7, 8, 22, 23, 24].map(|start| ends.map(|end| [&vec![1; start], end].concat()));
        for a in all.as_flattened() {
            for b in all.as_flattened() {
                let [first, second] = [a, b].map(|key| TableKey::from(Bytes::from(key.clone())));
                assert_eq!(first.cmp(&second), a.cmp(b), "{a:?} and {b:?}");
            }
        }
    }
}
