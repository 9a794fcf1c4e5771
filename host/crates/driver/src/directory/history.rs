//! The upgrades, restores and rollbacks (*revisions*) of each fsm, and the data retained to undo the last upgrade.
//!
//! A revision takes effect in the fsm's own log, but the history is part of the cluster directory (the replicated
//! metadata), which has a separate log. The two logs cannot commit atomically, so a revision is recorded twice: as
//! pending before it is proposed, and as completed afterwards. If the fsm's leader fails in between, the next leader
//! completes or abandons the pending revision.
//!
//! *Probation* is the period after an upgrade in which failures trigger an automatic rollback.

use std::fmt;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::fsms::Fsms;
use super::pages::Pages;
use super::tenant::tenant_of;

/// The maximum number of revisions in an fsm's history.
pub const MAX_REVISIONS: usize = 32;

/// One upgrade, restore or rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The revision's index in the fsm's log, or a lower bound while it is pending.
    pub index: Index,
    /// Nanoseconds since the Unix epoch.
    pub time: u64,
    pub by: Author,
    pub kind: RevisionKind,
    /// The plugins before and after the revision.
    pub from: Digest,
    pub to: Digest,
    pub probation: Option<Probation>,
    pub dropped: Vec<Dropped>,
}

/// The initiator of a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Author {
    Unknown,
    Principal(String),
    Probation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevisionKind {
    Upgrade,
    Restore,
    /// The old code with the current state.
    RollbackCode,
    /// The old code, with the later commands replayed on the old state.
    RollbackReplay,
}

/// Data that a rollback has discarded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dropped {
    /// A field, identified by its path.
    Field(String),
    /// Timers, identified by their method.
    Timers(String),
}

/// An upgrade is undone if more than `percent` of at least `min_calls` calls fail within `duration_ms`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probation {
    pub percent: u8,
    pub min_calls: u64,
    pub duration_ms: u64,
    /// The result, or `None` while the probation is running.
    pub end: Option<ProbationEnd>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbationEnd {
    Passed,
    RolledBack,
    /// Too many calls failed, and so did the rollback. The message usually comes from the guest.
    Failed(String),
    /// The plugin was changed before the probation ended.
    Superseded,
}

/// The rollback data of an upgrade: the old plugin and, on each replica, the old state and the subsequent log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The index of the upgrade.
    pub upgrade: Index,
    /// The last measured size of the state and the log.
    pub bytes: u64,
    /// Why the old state and the log were freed, leaving only the old plugin. `None` while they are still retained.
    pub released: Option<Release>,
}

/// The reason for freeing the state and log that were retained for a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Release {
    TooLarge,
    OverQuota,
    /// After a restore, the commands since the upgrade no longer produce the current state.
    Restored,
}

/// The revision history of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The completed revisions, oldest first.
    pub revisions: Vec<Revision>,
    pub pending: Option<Revision>,
    pub kept: Option<Kept>,
}

/// An idempotent change to a history. An index identifies the pending revision or the upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryStep {
    /// The revision is about to be proposed.
    Begin(Revision),
    /// The revision has taken effect.
    End(Revision),
    /// The pending revision has not taken effect, and never will.
    Abandon(Index),
    /// Records the size of the rollback data in bytes.
    Measure(Index, u64),
    Release(Index, Release),
    /// Discards all rollback data.
    Expire(Index),
    EndProbation(Index, ProbationEnd),
}

impl Probation {
    /// Returns true if `failed` failures in `calls` calls exceed the threshold.
    pub fn is_broken_by(&self, failed: u64, calls: u64) -> bool {
        calls >= self.min_calls
            && u128::from(failed) * 100 > u128::from(calls) * u128::from(self.percent)
    }
}

impl History {
    /// The upgrade that can be undone.
    pub fn upgrade(&self) -> Option<&Revision> {
        let index = self.kept?.upgrade;
        self.revisions
            .iter()
            .rfind(|revision| revision.index == index)
    }

    /// Returns the last upgrade's probation, while it is running.
    pub fn probation(&self) -> Option<&Probation> {
        self.upgrade()?
            .probation
            .as_ref()
            .filter(|probation| probation.end.is_none())
    }

    /// Returns true if replicas must retain the snapshot at `index`, and the log after it, for a possible rollback.
    pub fn wants(&self, index: Index) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.index <= index)
            || self
                .kept
                .is_some_and(|kept| kept.upgrade == index && kept.released.is_none())
    }

    /// Returns true if replicas retain a state for a rollback, or are about to.
    pub fn keeps_a_state(&self) -> bool {
        self.pending.is_some() || self.kept.is_some_and(|kept| kept.released.is_none())
    }

    /// Returns the plugins that a rollback needs.
    pub(super) fn plugins(&self) -> impl Iterator<Item = Digest> {
        let revisions = self.pending.iter().chain(self.upgrade());
        revisions.flat_map(|revision| [revision.from, revision.to])
    }

    fn apply(&mut self, step: HistoryStep) {
        use HistoryStep as S;
        let last = self.revisions.last().map_or(0, |revision| revision.index);
        match (step, &mut self.kept) {
            (S::Begin(revision), _) if revision.index > last => self.pending = Some(revision),
            (S::End(revision), _) if revision.index > last => self.add(revision),
            (S::Abandon(index), _) => drop(self.pending.take_if(|pending| pending.index == index)),
            (S::Measure(index, bytes), Some(kept))
                if kept.upgrade == index && kept.released.is_none() =>
            {
                kept.bytes = kept.bytes.max(bytes);
            }
            (S::Release(index, why), Some(kept)) if kept.upgrade == index => self.release(why),
            (S::Expire(index), Some(kept)) if kept.upgrade == index => {
                self.end_probation(ProbationEnd::Passed);
                self.kept = None;
            }
            (S::EndProbation(index, end), Some(kept)) if kept.upgrade == index => {
                self.end_probation(end)
            }
            // Ignore stale and repeated steps.
            _ => {}
        }
    }

    fn add(&mut self, revision: Revision) {
        self.pending
            .take_if(|pending| pending.index <= revision.index);
        let changes_plugin = revision.from != revision.to;
        if changes_plugin {
            self.end_probation(match revision.by {
                Author::Probation => ProbationEnd::RolledBack,
                _ => ProbationEnd::Superseded,
            });
        }
        match revision.kind {
            RevisionKind::Upgrade if changes_plugin => {
                self.kept = Some(Kept {
                    upgrade: revision.index,
                    bytes: 0,
                    released: None,
                });
            }
            // Keep the existing rollback data, because a rollback with replay may still be needed to repair the state.
            RevisionKind::Upgrade | RevisionKind::RollbackCode => {}
            RevisionKind::Restore => self.release(Release::Restored),
            RevisionKind::RollbackReplay => self.kept = None,
        }
        self.revisions.push(revision);
        if self.revisions.len() > MAX_REVISIONS {
            // Drop the oldest revision, or the second oldest if the oldest is the upgrade that can be undone.
            let must_keep_oldest = self
                .kept
                .is_some_and(|kept| kept.upgrade == self.revisions[0].index);
            self.revisions.remove(usize::from(must_keep_oldest));
        }
    }

    fn release(&mut self, why: Release) {
        if let Some(kept) = &mut self.kept {
            (kept.bytes, kept.released) = (0, kept.released.or(Some(why)));
        }
    }

    fn end_probation(&mut self, end: ProbationEnd) {
        if let Some(last) = self
            .revisions
            .iter_mut()
            .rev()
            .find_map(|revision| revision.probation.as_mut())
        {
            last.end.get_or_insert(end);
        }
    }
}

/// The histories of all fsms, encoded as a list. Clones share unchanged data.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Histories(Pages<GroupId, History>);

impl Histories {
    pub fn get(&self, group: GroupId) -> Option<&History> {
        self.0.get(&group).map(|(_, history)| history)
    }

    /// Returns the histories, in order of group.
    pub fn iter(&self) -> impl Iterator<Item = &(GroupId, History)> {
        self.0.iter()
    }

    /// Returns the groups that have a revision with a timestamp later than `time`.
    pub fn dated_after(&self, time: u64) -> Vec<GroupId> {
        let later = self.iter().filter(|(_, history)| {
            history
                .revisions
                .iter()
                .chain(&history.pending)
                .any(|revision| revision.time > time)
        });
        later.map(|(group, _)| *group).collect()
    }

    /// Clamps all revision timestamps to at most `time`, after a clock that ran ahead has been corrected.
    ///
    /// The true timestamps are unknown. Using the latest possible value ensures that no probation ends early.
    pub(super) fn rewind(&mut self, time: u64) {
        for group in self.dated_after(time) {
            let history = self
                .0
                .get_mut(&group)
                .expect("invariant: the group was just listed");
            for revision in history.revisions.iter_mut().chain(&mut history.pending) {
                revision.time = revision.time.min(time);
            }
        }
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        self.0.remove(&group);
    }

    pub(super) fn apply(&mut self, group: GroupId, step: HistoryStep) {
        let mut history = self.get(group).cloned().unwrap_or_default();
        history.apply(step);
        self.remove(group);
        self.0.insert(group, history);
    }

    /// The bytes that each replica keeps for a rollback, for the fsms of a tenant that keep any.
    pub(super) fn kept_sizes(&self, fsms: &Fsms, tenant: &str) -> Vec<(u64, GroupId)> {
        let sizes = self.iter().filter_map(|(group, history)| {
            let kept = history.kept.filter(|kept| kept.bytes > 0)?;
            let (name, _) = fsms.of(*group)?;
            (tenant_of(name) == tenant).then_some((kept.bytes, *group))
        });
        sizes.collect()
    }

    /// Releases a tenant's retained states, largest first, until at least `excess` bytes are freed.
    pub(super) fn release_largest(&mut self, fsms: &Fsms, tenant: &str, mut excess: u64) {
        let mut sizes = self.kept_sizes(fsms, tenant);
        sizes.sort_unstable();
        while excess > 0
            && let Some((bytes, group)) = sizes.pop()
            && let Some(history) = self.0.get_mut(&group)
        {
            history.release(Release::OverQuota);
            excess = excess.saturating_sub(bytes);
        }
    }
}

impl fmt::Debug for Histories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
