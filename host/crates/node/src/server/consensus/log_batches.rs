//! Chooses the writes of each log transaction, so that a group's small write is not delayed by other groups' large
//! writes.
//!
//! A group's writes keep their order. Raft groups are independent, so the order between their appends does not matter.
//! Nothing is reordered while a replica is being created, replaced or removed.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::shares::LARGE_WRITE_BYTES;
use coracle_driver::{Write, WriteKind};
use coracle_proto::GroupId;

/// While small and large writers compete, a transaction takes no more large writes once it has this many bytes.
const CONTENDED_BATCH_BYTES: usize = 512 << 10;

/// The number of transactions for which the log counts as contended after a small writer was seen.
const CONTENTION_MEMORY: u8 = 8;

/// The writes that wait for a transaction.
#[derive(Debug, Default)]
pub(super) struct Batches {
    pub(super) pending: Vec<Write>,
    /// The last transaction left out all large writers, so the next transaction must serve them.
    skipped_large: bool,
    contended_for: u8,
}

impl Batches {
    /// Moves the next transaction's writes into `batch`. At least one write is moved if any is pending.
    pub(super) fn take(&mut self, batch: &mut Vec<Write>) {
        let is_reorderable = |write: &Write| {
            matches!(
                write.kind,
                WriteKind::Append { .. } | WriteKind::Applied { .. } | WriteKind::Compact { .. }
            )
        };
        let total: usize = self.pending.iter().map(Write::bytes).sum();
        if total <= CONTENDED_BATCH_BYTES || !self.pending.iter().all(is_reorderable) {
            return batch.append(&mut self.pending);
        }
        let mut sizes = BTreeMap::<GroupId, usize>::new();
        for write in &self.pending {
            *sizes.entry(write.group).or_default() += write.bytes();
        }
        let has_small = sizes
            .values()
            .any(|bytes| (1..LARGE_WRITE_BYTES).contains(bytes));
        self.contended_for = match has_small {
            true => CONTENTION_MEMORY,
            false => self.contended_for.saturating_sub(1),
        };
        self.skipped_large = has_small && !self.skipped_large;
        let mut budget = match (self.skipped_large, self.contended_for) {
            (true, _) => 0,
            (false, 0) => usize::MAX,
            // A deep backlog gets larger transactions, or slow syncs would limit the throughput.
            (false, _) => CONTENDED_BATCH_BYTES.max(total / 4),
        };
        let is_large = |(group, bytes)| {
            (bytes >= LARGE_WRITE_BYTES && group != GroupId::SYSTEM).then_some(group)
        };
        let large: BTreeSet<_> = sizes.into_iter().filter_map(is_large).collect();
        batch.extend(self.pending.extract_if(.., |write| {
            if !large.contains(&write.group) {
                return true;
            }
            // An exhausted budget stays exhausted, which keeps each group's writes in order.
            let fits = budget > 0;
            budget = budget.saturating_sub(write.bytes());
            fits
        }));
    }
}

#[cfg(test)]
mod tests {
    use coracle_proto::{Entry, EntryKind};

    use super::*;

    fn append(group: u64, bytes: usize) -> Write {
        let entries = vec![Entry {
            term: 1,
            index: 1,
            kind: EntryKind::Normal,
            payload: vec![0; bytes].into(),
        }];
        Write {
            group: GroupId(group),
            id: None,
            kind: WriteKind::Append {
                hard_state: None,
                entries,
            },
        }
    }

    /// Adds writes, and returns the next transaction. Each write is given as its group and its size.
    fn next(batches: &mut Batches, inbound: &[(u64, usize)]) -> Vec<(u64, usize)> {
        let mut batch = Vec::new();
        batches
            .pending
            .extend(inbound.iter().map(|&(group, bytes)| append(group, bytes)));
        batches.take(&mut batch);
        batch
            .iter()
            .map(|write| (write.group.0, write.bytes()))
            .collect()
    }

    const MB: usize = 1_000_000;

    #[test]
    fn small_writers_overtake_other_groups_without_starving_them() {
        let batches = &mut Batches::default();
        assert_eq!(next(batches, &[(1, MB), (2, MB), (1, 5), (3, 5)]), [(3, 5)]);
        assert_eq!(next(batches, &[(3, 6)]), [(1, MB), (3, 6)]);
        assert_eq!(next(batches, &[]), [(1, 5)]);
        assert_eq!(next(batches, &[]), [(2, MB)]);
        assert_eq!(next(batches, &[]), []);
    }

    #[test]
    fn large_writers_share_one_transaction_if_nobody_else_waits() {
        let writes = [(1, MB), (2, MB), (1, MB)];
        assert_eq!(next(&mut Batches::default(), &writes), writes);
    }
}
