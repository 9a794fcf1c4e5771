//! Statistics of the running plugin, for probations and histories. They never affect an outcome.
//!
//! Snapshots carry the counts in a record that older releases ignore, like the [label](super::label).
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. *Probation* is the
//! period after an upgrade in which failures trigger an automatic rollback.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_contract::Digest;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use super::effects::{Change, fired};
use super::host_state::HostState;
use super::totals::Totals;
use super::verdict::Verdict;
use crate::Hasher;

/// The encoded session record `Ended(0)`, which has no effect, and the tag of the counts.
const PREFIX: [u8; 4] = [0, 0, 0, 1];

/// The maximum number of dormant timers tracked across an upgrade. Beyond it, due times identify new failures.
const MAX_INHERITED_TIMERS: usize = 4096;

/// The counts since the running plugin started. See [`Totals`] for the undocumented fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PluginStats {
    /// Whether the counts began at a change of plugin. Only such counts are saved.
    is_complete: bool,
    plugin_calls: u64,
    plugin_failures: u64,
    made_dormant: u64,
    dormant_due: u64,
    pub(super) replaced: Index,
    /// The digests of the timers that were dormant before the plugin began and have not succeeded since, if known.
    inherited: Option<BTreeSet<Digest>>,
}

impl PluginStats {
    /// Returns fresh statistics for a new plugin. Remembers the timers that are already dormant, so that their failures
    /// are not blamed on it.
    pub(super) fn inheriting(host_state: Option<&HostState>) -> Self {
        let dormant = failed_timers(host_state).take(MAX_INHERITED_TIMERS + 1);
        let digests = BTreeSet::from_iter(dormant.map(|(command, _)| digest(command)));
        Self {
            is_complete: true,
            inherited: (digests.len() <= MAX_INHERITED_TIMERS).then_some(digests),
            ..Self::default()
        }
    }

    /// Fills in conservative values if the snapshot at `index` had no statistics: the state may have been replaced at
    /// `index`, and any dormant timer may have failed under this plugin.
    pub(super) fn resume(&mut self, index: Index, host_state: Option<&HostState>) {
        if !self.is_complete {
            self.replaced = index;
            self.dormant_due = failed_timers(host_state)
                .map(|(_, due)| due)
                .max()
                .unwrap_or(0);
        }
    }

    pub(super) fn count_calls(&mut self, verdicts: &[Verdict]) {
        let mut entry = Totals::default();
        entry.count(verdicts);
        self.plugin_calls = self.plugin_calls.saturating_add(entry.calls());
        self.plugin_failures = self.plugin_failures.saturating_add(entry.failed);
    }

    /// Counts the timers that an entry has made dormant. `after` has recorded the entry's changes.
    pub(super) fn count_timers(&mut self, changes: &[Change], after: &HostState) {
        for (command, due, _) in fired(changes) {
            match (&mut self.inherited, after.timers().is_broken(command)) {
                (Some(old), true) if !old.contains(&digest(command)) => {
                    self.made_dormant = self.made_dormant.saturating_add(1)
                }
                (Some(old), false) if !old.is_empty() => {
                    old.remove(&digest(command));
                }
                (None, true) => self.dormant_due = self.dormant_due.max(due),
                _ => {}
            }
        }
    }

    /// Fills in the part of a worker's status that comes from these counts.
    #[expect(deprecated, reason = "released programs read `before_plugin`")]
    pub(super) fn report(&self, totals: Totals) -> Totals {
        Totals {
            before_plugin: (
                totals.calls().saturating_sub(self.plugin_calls),
                totals.failed.saturating_sub(self.plugin_failures),
            ),
            plugin_calls: self.plugin_calls,
            plugin_failures: self.plugin_failures,
            made_dormant: self.made_dormant,
            dormant_due: self.dormant_due,
            replaced: self.replaced,
            ..totals
        }
    }

    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        self.is_complete.then(|| {
            postcard::to_stdvec(&(PREFIX, self))
                .expect("invariant: serializing to memory cannot fail")
        })
    }

    /// Returns `None` for any other record.
    pub(super) fn decode(record: &[u8]) -> Option<Self> {
        postcard::from_bytes(record.strip_prefix(&PREFIX)?).ok()
    }
}

fn digest(command: &[u8]) -> Digest {
    Hasher::digest(&[command])
}

fn failed_timers(host_state: Option<&HostState>) -> impl Iterator<Item = (&Bytes, u64)> {
    let timers = host_state.into_iter().map(HostState::timers);
    timers.flat_map(|all| {
        all.dormant()
            .filter(move |(command, _)| all.is_broken(command))
    })
}

#[cfg(test)]
mod tests {
    use super::super::label::Label;
    use super::super::sessions::Record;
    use super::*;

    #[test]
    fn counts_have_their_golden_bytes_which_older_releases_ignore() {
        let stats = PluginStats {
            is_complete: true,
            plugin_calls: 300,
            plugin_failures: 2,
            made_dormant: 3,
            dormant_due: 4,
            replaced: 5,
            inherited: Some([Digest([7; 32])].into()),
        };
        let record = stats.encode().unwrap();
        assert_eq!(postcard::from_bytes(&record), Ok(Record::Ended(0)));
        assert_eq!(Label::decode(&record), None);
        coracle_golden::check(
            "golden/plugin-stats.v1.hex",
            &[("counts", stats)],
            |stats| stats.encode().unwrap(),
            |bytes| PluginStats::decode(bytes).unwrap(),
        );
    }
}
