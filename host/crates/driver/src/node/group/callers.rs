//! Decides whether log entries record who sent each command. Callers are omitted only if the plugin is known to ignore
//! them.

use coracle_proto::Index;

#[derive(Debug, Default)]
pub(super) struct CallerLogging {
    /// The last entry that may have changed the plugin.
    changed: Index,
    /// The last entry after which the plugin was known to ignore callers.
    ignored: Option<Index>,
}

impl CallerLogging {
    /// Records that the entry at `index`, or an unknown earlier entry, may change the plugin.
    pub(super) fn may_change_at(&mut self, index: Index) {
        self.changed = self.changed.max(index);
    }

    pub(super) fn forget(&mut self) {
        self.ignored = None;
    }

    pub(super) fn ignored_at(&mut self, index: Index) {
        self.ignored = self.ignored.max(Some(index));
    }

    /// Returns true if the next entry has to name its callers.
    pub(super) fn is_required(&self) -> bool {
        self.ignored.is_none_or(|at| at < self.changed)
    }
}
