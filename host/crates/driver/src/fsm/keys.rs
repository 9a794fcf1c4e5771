//! Stores the outcomes of recent commands by idempotency key, so that a retry gets the same answer without running.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use coracle_contract::Digest;
use coracle_proto::LogId;
use serde::{Deserialize, Serialize};

use super::options::{SESSION_BYTES, SESSION_COMMANDS, SESSION_OVERHEAD};
use crate::Hasher;
use crate::task::Outcome;

/// A hashed key.
pub(super) type Key = [u8; 16];

/// Maps each key to its sequence number in the table.
#[expect(clippy::disallowed_types, reason = "the map is never iterated")]
type KeyIndex = std::collections::HashMap<u128, usize>;

/// The stored result of a command with an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyedOutcome {
    pub(super) key: Key,
    pub(super) body: Digest,
    /// The position of the entry that applied the command.
    pub(super) position: LogId,
    pub(super) outcome: Outcome,
}

/// A FIFO table of idempotency keys, limited in count and bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct IdempotencyKeys {
    /// Each key's sequence number. Lookups are random accesses, so the map is kept small.
    by_key: KeyIndex,
    order: VecDeque<KeyedOutcome>,
    /// The sequence number of the oldest key.
    first: usize,
    bytes: usize,
}

impl IdempotencyKeys {
    pub(super) fn get(&self, key: &Key) -> Option<&KeyedOutcome> {
        let number = self.by_key.get(&u128::from_le_bytes(*key))?;
        self.order.get(number.wrapping_sub(self.first))
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// Returns the memory used, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stores a command unless its key is already present. Returns the number of evicted commands.
    pub(super) fn insert(&mut self, keyed: KeyedOutcome) -> usize {
        let Entry::Vacant(place) = self.by_key.entry(u128::from_le_bytes(keyed.key)) else {
            return 0;
        };
        let before = self.order.len();
        self.bytes += size(&keyed);
        self.order.push_back(keyed);
        place.insert(self.first.wrapping_add(before));
        while self.order.len() > 1 && self.is_full() {
            self.evict();
        }
        debug_assert_eq!(
            self.by_key.len(),
            self.order.len(),
            "every stored key must be indexed exactly once"
        );
        before + 1 - self.order.len()
    }

    /// Iterates over the stored commands, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &KeyedOutcome> {
        self.order.iter()
    }

    fn is_full(&self) -> bool {
        self.order.len() > SESSION_COMMANDS || self.bytes > SESSION_BYTES
    }

    fn evict(&mut self) {
        if let Some(keyed) = self.order.pop_front() {
            self.by_key.remove(&u128::from_le_bytes(keyed.key));
            self.first = self.first.wrapping_add(1);
            self.bytes -= size(&keyed);
            debug_assert_eq!(
                self.order.is_empty(),
                self.bytes == 0,
                "the byte count must match the stored outcomes"
            );
        }
    }
}

/// Digest of a command's body.
pub(super) fn body_digest(body: &[u8]) -> Digest {
    Hasher::digest(&[body])
}

fn size(keyed: &KeyedOutcome) -> usize {
    SESSION_OVERHEAD + keyed.outcome.size()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(index: u64) -> LogId {
        LogId { term: 1, index }
    }

    fn keyed(number: u64, outcome: usize) -> KeyedOutcome {
        let mut key = [0; 16];
        key[..8].copy_from_slice(&number.to_le_bytes());
        KeyedOutcome {
            key,
            body: Digest([0; 32]),
            position: position(number),
            outcome: Outcome::Ok(vec![0; outcome]),
        }
    }

    #[test]
    fn the_oldest_is_forgotten_first_when_there_are_too_many() {
        let mut keys = IdempotencyKeys::default();
        for number in 0..=SESSION_COMMANDS as u64 {
            keys.insert(keyed(number, 0));
        }
        assert_eq!(keys.len(), SESSION_COMMANDS);
        assert!(keys.get(&keyed(0, 0).key).is_none());
        assert!(keys.get(&keyed(1, 0).key).is_some());
    }

    #[test]
    fn the_oldest_are_forgotten_when_there_are_too_many_bytes_but_never_the_newest() {
        let mut keys = IdempotencyKeys::default();
        keys.insert(keyed(1, 10));
        keys.insert(keyed(2, SESSION_BYTES / 2));
        assert_eq!(keys.insert(keyed(4, 2 * SESSION_BYTES)), 2);
        assert_eq!(keys.insert(keyed(2, SESSION_BYTES)), 1);
        assert_eq!(
            keys.iter().map(|s| s.position.index).collect::<Vec<_>>(),
            [2]
        );
        keys.insert(keyed(3, 10));
        assert_eq!(
            keys.iter().map(|s| s.position.index).collect::<Vec<_>>(),
            [3]
        );
        assert_eq!(keys.bytes, SESSION_OVERHEAD + 10);
    }

    #[test]
    fn the_first_outcome_of_a_key_stays() {
        let mut keys = IdempotencyKeys::default();
        keys.insert(keyed(1, 1));
        keys.insert(KeyedOutcome {
            position: position(9),
            ..keyed(1, 2)
        });
        let kept = keys.get(&keyed(1, 0).key);
        assert_eq!(kept.map(|s| s.position), Some(position(1)));
        assert_eq!(keys.len(), 1);
    }
}
