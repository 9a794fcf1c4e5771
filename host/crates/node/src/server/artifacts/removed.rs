//! Remembers the last index of each removed fsm, by name. Fsms whose plugins accept only raw commands are not recorded.
//!
//! The next fsm of that name starts its log above this index. An index from the old fsm is therefore invalid in the new
//! one, and a watch that resumes from it is reset.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_driver::Disk;
use coracle_proto::Index;
use tracing::warn;

use crate::server::state_file;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library::removed";

/// The file in the data directory, with one `NAME INDEX` line per fsm, oldest first.
const FILE: &str = "removed-fsms.txt";

/// The maximum number of remembered names.
const MAX_REMOVED_FSMS: usize = 1024;

#[derive(Debug)]
pub(crate) struct RemovedFsms {
    disk: Arc<dyn Disk>,
    all: Mutex<VecDeque<(String, Index)>>,
    /// Held while the file is written, so that readers do not wait for the disk.
    writing: Mutex<()>,
}

impl RemovedFsms {
    /// Loads the file. An unreadable file does not prevent startup, because the other nodes have their own.
    pub(super) fn open(disk: Arc<dyn Disk>) -> Self {
        let read = state_file::read(&*disk, FILE);
        let bytes = read.inspect_err(|error| {
            warn!(target: LOG_TARGET, %error, "cannot read the last log indexes of removed fsms; \
             continuing without them")
        });
        let bytes = bytes.ok().flatten().unwrap_or_default();
        let all = Mutex::new(parse(&String::from_utf8_lossy(&bytes)));
        let writing = Mutex::default();
        Self { disk, all, writing }
    }

    /// Returns the last index of the removed fsm `name`, or 0 if none is remembered.
    pub(crate) fn last_index(&self, name: &str) -> Index {
        let all = self.all();
        all.iter()
            .rfind(|entry| entry.0 == name)
            .map_or(0, |entry| entry.1)
    }

    pub(crate) fn record(&self, name: &str, index: Index) -> io::Result<()> {
        let _writing = self.writing.lock();
        let index = index.max(self.last_index(name));
        let mut all = self.all();
        all.retain(|entry| entry.0 != name);
        all.push_back((name.to_owned(), index));
        if all.len() > MAX_REMOVED_FSMS {
            all.pop_front();
        }
        let text = text(&all);
        drop(all);
        state_file::replace(&*self.disk, FILE, text.as_bytes())
    }

    fn all(&self) -> MutexGuard<'_, VecDeque<(String, Index)>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn text(all: &VecDeque<(String, Index)>) -> String {
    let lines = all.iter().map(|(name, index)| format!("{name} {index}\n"));
    lines.collect::<Vec<_>>().concat()
}

fn parse(text: &str) -> VecDeque<(String, Index)> {
    let line = |line: &str| {
        let (name, index) = line.split_once(' ')?;
        Some((name.to_owned(), index.trim().parse().ok()?))
    };
    text.lines().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_its_golden_bytes() {
        let all = VecDeque::from([("jobs".to_owned(), 300), ("shop/orders".to_owned(), 7)]);
        coracle_golden::check(
            "../../golden/removed-fsms.v1.hex",
            &[("two", all)],
            |all| text(all).into_bytes(),
            |bytes| parse(&String::from_utf8_lossy(bytes)),
        );
    }
}
