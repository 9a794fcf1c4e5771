//! Holds what is kept for rollbacks within its limits of time and bytes, and removes what the directory no longer wants.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{GroupId, Index};

use super::replica::{Replica, later};
use crate::directory::{DirectoryState, History, HistoryStep, Release};

/// The directory hears of a size when it has grown by one of so many parts.
const REPORTED_PARTS: u64 = 8;

/// The snapshots of revisions that a node keeps, by their entries, and whether it has the log since.
pub type KeptHere = BTreeMap<(GroupId, Index), bool>;

/// Something to do before the next poll, which asks for it again if it has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Chore {
    /// [Settle](super::revising::settle) what is pending, unless a change is under way.
    Settle(GroupId),
    Note(GroupId, HistoryStep),
    /// Tell [`Retention::measured`] the bytes of this.
    Measure(Stretch),
    /// Apply all that the directory has committed by now, and tell [`Retention::caught_up`].
    CatchUp,
    /// Remove the snapshot of this entry, and let the log go.
    Remove(GroupId, Index),
}

/// A part of what is kept for an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stretch {
    pub group: GroupId,
    pub upgrade: Index,
    /// The entries above this one. None: the upgrade's snapshot, and the entries above that.
    pub after: Option<Index>,
    pub through: Index,
}

/// Looks after what one node keeps for rollbacks.
#[derive(Debug, Default)]
pub struct Retention {
    max_ms: u64,
    max_bytes: u64,
    /// The last entry that was measured for each kept state, and the bytes of that state and its log.
    sizes: BTreeMap<(GroupId, Index), (Index, u64)>,
    /// The bytes of the table files that only a kept state still links. They count toward the tenant's quota, but not
    /// toward `max_bytes`, or the first merge of large tables would always prevent a replay.
    unshared: BTreeMap<(GroupId, Index), u64>,
    /// What the last poll has found useless.
    doubted: BTreeSet<(GroupId, Index)>,
    has_caught_up: bool,
}

impl Retention {
    /// With the settings `snapshot.rollback_ms` and `snapshot.rollback_bytes`.
    pub fn new(max_ms: u64, max_bytes: u64) -> Self {
        Self {
            max_ms,
            max_bytes,
            ..Self::default()
        }
    }

    /// `time`: nanoseconds since the Unix epoch.
    pub fn poll(
        &mut self,
        time: u64,
        directory: &DirectoryState,
        replica: impl Fn(GroupId) -> Option<Replica>,
        here: &KeptHere,
    ) -> Vec<Chore> {
        self.sizes.retain(|place, _| here.get(place) == Some(&true));
        self.unshared.retain(|place, _| here.contains_key(place));
        let mut chores = Vec::new();
        for (group, history) in directory.histories.iter() {
            if (history.pending.is_some() || history.kept.is_some())
                && let Some(replica) = replica(*group)
            {
                let due = replica.leads.then(|| self.at_leader(time, *group, history));
                match due.flatten() {
                    Some(chore) => chores.push(chore),
                    // Every replica measures, for the leader may be one that keeps nothing.
                    None => chores.extend(self.weigh((*group, history), replica.applied, here)),
                }
            }
        }
        chores.extend(self.sweep(directory, here));
        chores
    }

    pub fn measured(&mut self, stretch: Stretch, bytes: u64) {
        let size = self.sizes.entry((stretch.group, stretch.upgrade));
        let size = size.or_default();
        *size = (stretch.through, size.1.saturating_add(bytes));
    }

    /// Records the bytes of the table files that the state kept for this upgrade no longer shares with its fsm.
    pub fn measured_tables(&mut self, group: GroupId, upgrade: Index, bytes: u64) {
        self.unshared.insert((group, upgrade), bytes);
    }

    pub fn caught_up(&mut self) {
        self.has_caught_up = true;
    }

    fn at_leader(&self, time: u64, group: GroupId, history: &History) -> Option<Chore> {
        if history.pending.is_some() {
            return Some(Chore::Settle(group));
        }
        let upgrade = history.upgrade()?;
        let is_over = time >= later(upgrade.time, self.max_ms) && history.probation().is_none();
        is_over.then_some(Chore::Note(group, HistoryStep::Expire(upgrade.index)))
    }

    fn weigh(
        &self,
        (group, history): (GroupId, &History),
        applied: Index,
        here: &KeptHere,
    ) -> Vec<Chore> {
        let kept = history.kept.filter(|it| it.released.is_none());
        let Some(kept) = kept.filter(|it| here.get(&(group, it.upgrade)) == Some(&true)) else {
            return Vec::new();
        };
        let (upgrade, through) = (kept.upgrade, applied.max(kept.upgrade));
        let (after, bytes) = self.sizes.get(&(group, upgrade)).copied().unzip();
        let tables = self.unshared.get(&(group, upgrade)).copied().unwrap_or(0);
        let total = bytes.unwrap_or(0).saturating_add(tables);
        let step = match bytes.unwrap_or(0) {
            bytes if bytes > self.max_bytes => {
                Some(HistoryStep::Release(upgrade, Release::TooLarge))
            }
            _ if total > kept.bytes.saturating_add(kept.bytes / REPORTED_PARTS) => {
                Some(HistoryStep::Measure(upgrade, total))
            }
            _ => None,
        };
        let stretch = Stretch {
            group,
            upgrade,
            after,
            through,
        };
        let measure = (after < Some(through)).then_some(Chore::Measure(stretch));
        let note = step.map(|it| Chore::Note(group, it));
        note.into_iter().chain(measure).collect()
    }

    /// A revision is in the directory before its entry is in a log, but this node may not have applied that yet. So a snapshot
    /// goes only if it is useless both before and after the node has caught up.
    fn sweep(&mut self, directory: &DirectoryState, here: &KeptHere) -> Vec<Chore> {
        let is_wanted = |(group, index): (GroupId, Index)| {
            let history = directory.histories.get(group);
            history.is_some_and(|it| it.wants(index))
        };
        let useless = here
            .iter()
            .filter(|(place, has_log)| !(**has_log && is_wanted(**place)));
        let (sure, doubted): (BTreeSet<_>, BTreeSet<_>) = useless
            .map(|(place, _)| *place)
            .partition(|place| self.has_caught_up && self.doubted.contains(place));
        let catch_up = (!doubted.is_empty()).then_some(Chore::CatchUp);
        (self.doubted, self.has_caught_up) = (doubted, false);
        let removals = sure.into_iter().map(|it| Chore::Remove(it.0, it.1));
        removals.chain(catch_up).collect()
    }
}
