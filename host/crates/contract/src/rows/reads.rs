//! Records which tables a guest reads while it converts a row for a schema change.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Rows;

/// The name that stands for all tables together with the machine's state.
pub const ALL_DATA: &str = ".all";

/// Further names are recorded as [`ALL_DATA`]. The limit must be the same on all nodes and in all releases.
pub(crate) const MAX_READ_NAMES: usize = 1024;

/// The names of the tables that have been read. Clones share the names.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReadLog(Arc<Mutex<BTreeSet<String>>>);

impl ReadLog {
    pub(crate) fn take(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.names())
    }

    /// Replaces the names, which forgets the reads since the last [`take`](Self::take).
    pub(crate) fn set(&self, names: BTreeSet<String>) {
        *self.names() = names;
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rows {
    /// Reports that the guest reads a table. This has an effect only in an instance that converts rows.
    pub fn note_read(&self, table: &str) {
        if let Some(mut names) = self.read_log.as_ref().map(ReadLog::names)
            && !names.contains(table)
        {
            let has_room = names.len() < MAX_READ_NAMES;
            names.insert(if has_room { table } else { ALL_DATA }.to_owned());
        }
    }

    /// Starts to record the reads of these rows and of their later copies.
    pub(crate) fn log_reads(&mut self) -> ReadLog {
        self.read_log.insert(ReadLog::default()).clone()
    }

    pub(crate) fn table_sum(&self, name: &str) -> u64 {
        self.table(name).map_or(0, |table| table.sum)
    }
}
