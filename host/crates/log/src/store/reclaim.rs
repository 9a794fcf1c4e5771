//! Gives the room of dead rows back to the file system.
//!
//! redb uses the pages of deleted rows again, but keeps them in its file. Compacting moves the last pages into those
//! gaps and cuts the file, by ordinary transactions, so a crash leaves what it leaves at any commit. Nothing can be
//! read or written meanwhile. So it is done at a start, and else only where room is short.

use coracle_driver::{LogError, Write, WriteKind};

use super::Store;
use crate::collector::Plan;
use crate::space::Level;

/// Live bytes that are written anew at once: they are all in memory.
pub(super) const MAX_REWRITTEN_BYTES: u64 = 64 << 20;

/// Rounds at a start. Each may make the room that the next one needs.
const ROUNDS: usize = 4;

/// A start leaves the file as it is unless it shrinks by this part of what it holds.
const PART_AT_START: u64 = 8;

impl Store {
    /// Gives back what is dead, unless that is little. For a start, while nobody reads.
    pub fn shrink(&mut self) -> Result<(), LogError> {
        self.guarded(|store| {
            for _ in 0..ROUNDS {
                if !store.give_back(store.collector.stored_bytes() / PART_AT_START)? {
                    break;
                }
            }
            store.shared.space.take_ballast()
        })
    }

    /// Gives back what is dead if room is short, and takes the ballast again once there is room. For every second or so.
    pub fn tend(&mut self) -> Result<(), LogError> {
        self.guarded(|store| {
            match store.shared.space.level() {
                Level::Ample => false,
                // Commands are served, and would wait. They do not wait long where most is dead.
                Level::Tight => store.give_back(store.collector.stored_bytes() / 2)?,
                Level::Low | Level::Exhausted => store.give_back(0)?,
            };
            // Somebody else may have taken the room meanwhile. That harms no row, and is tried again.
            let _ = store.shared.space.take_ballast();
            Ok(())
        })
    }

    /// Whether there were so many bytes to give back.
    fn give_back(&mut self, least: u64) -> Result<bool, LogError> {
        let room = (self.shared.space.free() / 2).min(MAX_REWRITTEN_BYTES);
        let Some(rebase) = self.collector.salvage(&self.shared.index(), room, least) else {
            return Ok(false);
        };
        self.shared.space.drop_ballast()?;
        // First, so that what is written anew finds pages.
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
        let pins = index.oldest_commits().map(|(commit, _)| commit);
        let cut = pins.fold(self.anchor.synced().commit, u64::min);
        // A row has to say where the table begins now. One that repeats a vote changes nothing else.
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
            delete_below: self.collector.first().map(|first| first.max(cut)),
            rebase: Vec::new(),
        };
        self.commit_as(repeated.as_slice(), &plan)
    }
}
