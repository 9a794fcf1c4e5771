//! Stores the outcomes of recent commands by idempotency key, so that a retry gets the same answer without running.
//!
//! The newest keys are in a table in memory. From cluster version 0.5, a key that leaves the table moves to the
//! [archive](KeyArchive) on disk until its period has passed.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use coracle_contract::rows::StoreError;
use coracle_contract::{Digest, Limits};
use coracle_proto::{Index, LogId, Term};
use serde::{Deserialize, Serialize};

use super::key_archive::{ArchivedKey, KeyArchive};
use super::options::{SESSION_BYTES, SESSION_COMMANDS, SESSION_OVERHEAD};
use super::verdict::Verdict;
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

/// What happens to the oldest key when the table in memory is full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Overflow {
    /// The rule before cluster version 0.5.
    #[default]
    Forget,
    /// Move it to the archive. The table holds at most `beyond` keys.
    Archive { beyond: usize },
}

/// A FIFO table of the newest idempotency keys, limited in count and bytes, and the archive of older ones.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct IdempotencyKeys {
    /// Each key's sequence number. Lookups are random accesses, so the map is kept small.
    by_key: KeyIndex,
    order: VecDeque<KeyedOutcome>,
    /// The sequence number of the oldest key.
    first: usize,
    bytes: usize,
    pub(super) archive: KeyArchive,
}

impl IdempotencyKeys {
    fn get(&self, key: &Key) -> Option<&KeyedOutcome> {
        let number = self.by_key.get(&u128::from_le_bytes(*key))?;
        self.order.get(number.wrapping_sub(self.first))
    }

    /// Returns the verdict of a command whose key is remembered. `body` is the digest of the command.
    pub(super) fn verdict(&self, key: &Key, body: &Digest) -> Result<Option<Verdict>, StoreError> {
        Ok(match self.get(key) {
            Some(keyed) if keyed.body != *body => Some(Verdict::KeyReused),
            Some(keyed) => Some(Verdict::Replayed {
                position: keyed.position,
                outcome: keyed.outcome.clone(),
            }),
            None => self
                .archive
                .get(key)?
                .map(|archived| archived.verdict(body)),
        })
    }

    /// Returns the index of the entry that consumed a key, if the key is remembered.
    pub(super) fn entry_of(&self, key: &Key) -> Result<Option<Index>, StoreError> {
        Ok(match self.get(key) {
            Some(keyed) => Some(keyed.position.index),
            None => self
                .archive
                .get(key)?
                .map(|archived| archived.position.index),
        })
    }

    /// Returns true if a key is both in memory and in the archive.
    pub(super) fn has_duplicate(&self) -> Result<bool, StoreError> {
        for keyed in &self.order {
            if self.archive.get(&keyed.key)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// See [`KeyArchive::advance`].
    pub(super) fn advance(&mut self, stamp: (Term, u64), limits: &Limits) -> u64 {
        self.archive.advance(stamp, limits, self.order.len() as u64)
    }

    /// Returns the number of keys in memory.
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// Returns the memory used, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.archive.rows().memory_bytes() as usize
    }

    /// Stores a command unless its key is already in memory. Returns the number of keys that were forgotten for it.
    pub(super) fn insert(&mut self, keyed: KeyedOutcome, overflow: Overflow) -> usize {
        let Entry::Vacant(place) = self.by_key.entry(u128::from_le_bytes(keyed.key)) else {
            return 0;
        };
        let before = self.order.len();
        self.bytes += size(&keyed);
        self.order.push_back(keyed);
        place.insert(self.first.wrapping_add(before));
        let mut forgotten = 0;
        while self.order.len() > 1
            && self.is_full(overflow)
            && let Some(oldest) = self.evict()
        {
            let value = ArchivedKey::new(&oldest.body, oldest.position, oldest.outcome);
            let is_archived = overflow != Overflow::Forget && self.archive.take(oldest.key, &value);
            forgotten += usize::from(!is_archived);
        }
        debug_assert_eq!(
            self.by_key.len(),
            self.order.len(),
            "every stored key must be indexed exactly once"
        );
        forgotten
    }

    /// Iterates over the stored commands, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &KeyedOutcome> {
        self.order.iter()
    }

    fn is_full(&self, overflow: Overflow) -> bool {
        let capacity = match overflow {
            Overflow::Forget => SESSION_COMMANDS,
            Overflow::Archive { beyond } => beyond,
        };
        self.order.len() > capacity || self.bytes > SESSION_BYTES
    }

    fn evict(&mut self) -> Option<KeyedOutcome> {
        let keyed = self.order.pop_front()?;
        self.by_key.remove(&u128::from_le_bytes(keyed.key));
        self.first = self.first.wrapping_add(1);
        self.bytes -= size(&keyed);
        debug_assert_eq!(
            self.order.is_empty(),
            self.bytes == 0,
            "the byte count must match the stored outcomes"
        );
        Some(keyed)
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
            keys.insert(keyed(number, 0), Overflow::Forget);
        }
        assert_eq!(keys.len(), SESSION_COMMANDS);
        assert!(keys.get(&keyed(0, 0).key).is_none());
        assert!(keys.get(&keyed(1, 0).key).is_some());
    }

    #[test]
    fn the_oldest_are_forgotten_when_there_are_too_many_bytes_but_never_the_newest() {
        let mut keys = IdempotencyKeys::default();
        keys.insert(keyed(1, 10), Overflow::Forget);
        keys.insert(keyed(2, SESSION_BYTES / 2), Overflow::Forget);
        assert_eq!(
            keys.insert(keyed(4, 2 * SESSION_BYTES), Overflow::Forget),
            2
        );
        assert_eq!(keys.insert(keyed(2, SESSION_BYTES), Overflow::Forget), 1);
        assert_eq!(
            keys.iter().map(|s| s.position.index).collect::<Vec<_>>(),
            [2]
        );
        keys.insert(keyed(3, 10), Overflow::Forget);
        assert_eq!(
            keys.iter().map(|s| s.position.index).collect::<Vec<_>>(),
            [3]
        );
        assert_eq!(keys.bytes, SESSION_OVERHEAD + 10);
    }

    #[test]
    fn the_first_outcome_of_a_key_stays() {
        let mut keys = IdempotencyKeys::default();
        keys.insert(keyed(1, 1), Overflow::Forget);
        keys.insert(
            KeyedOutcome {
                position: position(9),
                ..keyed(1, 2)
            },
            Overflow::Forget,
        );
        let kept = keys.get(&keyed(1, 0).key);
        assert_eq!(kept.map(|s| s.position), Some(position(1)));
        assert_eq!(keys.len(), 1);
    }
}
