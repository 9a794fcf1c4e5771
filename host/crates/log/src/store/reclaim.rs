//! Returns the disk space of deleted rows to the file system.
//!
//! redb reuses freed pages but keeps them in its file. Compaction moves the last pages into the gaps and truncates the
//! file. It uses ordinary transactions, so it is crash-safe. It blocks all reads and writes, so it runs only at startup
//! or when disk space is low.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. It is stored as *rows* of a redb
//! table. The *ballast* is a file that reserves disk space and is released when the disk is full.

use coracle_driver::{LogError, Write, WriteKind};

use super::Store;
use crate::collector::Plan;
use crate::space::Level;

/// The maximum live bytes rewritten at once, all of which are held in memory.
pub(super) const MAX_REWRITTEN_BYTES: u64 = 64 << 20;

/// The maximum number of rounds at startup. Each round may free the space that the next one needs.
const MAX_ROUNDS: usize = 4;

/// The divisor for the fraction of stored bytes that must be reclaimable to compact at startup.
const STARTUP_RECLAIM_DIVISOR: u64 = 8;

impl Store {
    /// Reclaims disk space if the gain is significant. Call this at startup, before any reads.
    pub fn shrink(&mut self) -> Result<(), LogError> {
        self.guarded(|store| {
            for _ in 0..MAX_ROUNDS {
                if !store.reclaim_space(store.collector.stored_bytes() / STARTUP_RECLAIM_DIVISOR)? {
                    break;
                }
            }
            store.shared.space.reserve_ballast()
        })
    }

    /// Reclaims disk space if it is low, and restores the ballast when possible. Call this about once per second.
    pub fn tend(&mut self) -> Result<(), LogError> {
        self.guarded(|store| {
            match store.shared.space.level() {
                Level::Ample => false,
                // Commands are still being served, so block them only if much is garbage and compaction is quick.
                Level::Tight => store.reclaim_space(store.collector.stored_bytes() / 2)?,
                Level::Low | Level::Exhausted => store.reclaim_space(0)?,
            };
            // Another process may have used the space. The failure is harmless, and the next call retries.
            let _ = store.shared.space.reserve_ballast();
            Ok(())
        })
    }

    /// Reclaims disk space if at least `min_bytes` bytes can be freed, and returns whether that was the case.
    fn reclaim_space(&mut self, min_bytes: u64) -> Result<bool, LogError> {
        let max_rewrite_bytes = (self.shared.space.free() / 2).min(MAX_REWRITTEN_BYTES);
        let Some(rebase) = self.collector.select_groups_to_rewrite(
            &self.shared.index(),
            max_rewrite_bytes,
            min_bytes,
        ) else {
            return Ok(false);
        };
        self.shared.space.drop_ballast()?;
        // Delete first, so that the rewritten records can reuse the freed pages.
        self.delete_dead_rows()?;
        let plan = Plan {
            delete_below: None,
            rebase,
        };
        self.commit_as(&[], &plan)?;
        self.delete_dead_rows()?;
        if self.shared.table.compact()? {
            self.collector.compacted();
        }
        Ok(true)
    }

    pub(super) fn delete_dead_rows(&mut self) -> Result<(), LogError> {
        self.write_anchor()?;
        let index = self.shared.index();
        let oldest_live_commits = index.oldest_commits().map(|(commit, _)| commit);
        let cutoff = oldest_live_commits.fold(self.anchor.synced().commit, u64::min);
        // A new row must record the table's new lowest key. Repeating a hard state has no other effect.
        let repeated = index.replicas.iter().next().map(|(group, replica)| Write {
            group: *group,
            id: None,
            kind: WriteKind::Append {
                hard_state: Some(replica.state.hard_state),
                entries: Vec::new(),
            },
        });
        drop(index);
        let plan = Plan {
            delete_below: self.collector.first().map(|first| first.max(cutoff)),
            rebase: Vec::new(),
        };
        self.commit_as(repeated.as_slice(), &plan)
    }
}
