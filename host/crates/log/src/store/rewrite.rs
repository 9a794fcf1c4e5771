//! Replaces the log file with a copy that contains only live records.
//!
//! Compacted entries otherwise remain readable: in rows that they share with live records, and in redb's free pages.

use std::collections::BTreeSet;
use std::path::Path;

use coracle_driver::{Disk, LogError};
use coracle_proto::GroupId;

use super::reclaim::MAX_REWRITTEN_BYTES;
use super::{FOLDER, LOG, LOG_TEMPORARY, Store};
use crate::collector::Plan;
use crate::errors::{io_error, refused};

/// The free space that a rewrite needs, as a multiple of the live bytes: two copies, in pages that may be half empty.
const SPACE_FACTOR: u64 = 4;
const SPARE_BYTES: u64 = 8 << 20;

impl Store {
    /// Rewrites and closes the log. A crash leaves the old or the new file, which hold the same live records.
    ///
    /// The journal is overwritten when the log is opened again.
    pub fn rewrite(mut self, disk: &dyn Disk) -> Result<(), LogError> {
        let context = "rewriting the log";
        let groups = self.live_bytes_by_group();
        let needed =
            SPACE_FACTOR * groups.iter().map(|(_, bytes)| bytes).sum::<u64>() + SPARE_BYTES;
        let free = self.shared.space.free();
        if free < needed {
            let reason = format!(
                "{needed} bytes are needed, but {free} are free; free some space or omit the rewrite"
            );
            return Err(refused(context, reason));
        }
        let (mut plan, mut planned_bytes) = (Plan::default(), 0);
        for (group, bytes) in groups {
            plan.rebase.push(group);
            planned_bytes += bytes;
            if planned_bytes >= MAX_REWRITTEN_BYTES {
                self.commit_as(&[], &std::mem::take(&mut plan))?;
                planned_bytes = 0;
            }
        }
        self.commit_as(&[], &plan)?;
        self.delete_dead_rows()?;
        self.write_anchor()?;
        self.shared.table.copy_to(disk, Path::new(LOG_TEMPORARY))?;
        self.shared.table.close()?;
        disk.rename(Path::new(LOG_TEMPORARY), Path::new(LOG))
            .and_then(|()| disk.sync_dir(Path::new(FOLDER)))
            .map_err(io_error(context))
    }

    fn live_bytes_by_group(&self) -> Vec<(GroupId, u64)> {
        let index = self.shared.index();
        let groups: BTreeSet<_> = index.oldest_commits().map(|(_, group)| group).collect();
        groups
            .into_iter()
            .map(|group| (group, index.live_bytes(group)))
            .collect()
    }
}
