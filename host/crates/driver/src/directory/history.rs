//! The upgrades, restores and rollbacks of each fsm, and what the nodes keep to undo the last upgrade.
//!
//! Such a change is an entry of another group. So it is noted before it is proposed and again afterwards, and whoever leads
//! that group next settles one that was left pending.

use std::fmt;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::pages::Pages;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};
use super::tenant::{Quota, tenant_of};
use crate::features::Feature;

/// Revisions that are remembered of one fsm.
pub const MAX_REVISIONS: usize = 32;

/// One upgrade, restore or rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// Its entry in the fsm's log. While it is pending: the lowest that this can be.
    pub index: Index,
    /// Nanoseconds since the Unix epoch.
    pub time: u64,
    pub by: Author,
    pub kind: RevisionKind,
    /// The plugins before and after it.
    pub from: Digest,
    pub to: Digest,
    pub probation: Option<Probation>,
    pub dropped: Vec<Dropped>,
}

/// Who has asked for a revision.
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
    /// The old code with the present state.
    RollbackCode,
    /// The old code with what it has made of the old state and the commands since.
    RollbackReplay,
}

/// What a rollback has given up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dropped {
    /// By its path.
    Field(String),
    /// By their method.
    Timers(String),
}

/// An upgrade is undone if more than `percent` of at least `min_calls` calls fail within `duration_ms`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probation {
    pub percent: u8,
    pub min_calls: u64,
    pub duration_ms: u64,
    /// None while it runs.
    pub end: Option<ProbationEnd>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbationEnd {
    Passed,
    RolledBack,
    /// Too many calls failed, and so did the way back: mostly in the words of a guest.
    Failed(String),
    /// Somebody has changed the plugin before.
    Superseded,
}

/// What is kept from before an upgrade: the plugin, and on each replica the state and the log since.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The index of the upgrade.
    pub upgrade: Index,
    /// Of state and log, as last measured.
    pub bytes: u64,
    /// Why only the plugin is left.
    pub released: Option<Release>,
}

/// Why state and log are given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Release {
    TooLarge,
    OverQuota,
    /// The commands since the upgrade no longer lead to the state.
    Restored,
}

/// That of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The oldest first.
    pub revisions: Vec<Revision>,
    pub pending: Option<Revision>,
    pub kept: Option<Kept>,
}

/// A change of a history. Each may be repeated. An index is that of the pending revision, or of the upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryStep {
    /// It is about to be proposed.
    Begin(Revision),
    /// It has happened.
    End(Revision),
    /// It has not, and will not.
    Abandon(Index),
    /// So many bytes are kept.
    Measure(Index, u64),
    Release(Index, Release),
    /// Nothing is kept any more.
    Expire(Index),
    EndProbation(Index, ProbationEnd),
}

impl Probation {
    /// Whether so many failures among so many calls are too many.
    pub fn is_broken_by(&self, failed: u64, calls: u64) -> bool {
        calls >= self.min_calls
            && u128::from(failed) * 100 > u128::from(calls) * u128::from(self.percent)
    }
}

impl History {
    /// The upgrade that can be undone.
    pub fn upgrade(&self) -> Option<&Revision> {
        let index = self.kept?.upgrade;
        self.revisions.iter().rfind(|it| it.index == index)
    }

    /// Its probation, while that runs.
    pub fn probation(&self) -> Option<&Probation> {
        self.upgrade()?
            .probation
            .as_ref()
            .filter(|it| it.end.is_none())
    }

    /// Whether replicas are to keep the snapshot of the entry at this index, and the log from there on.
    pub fn wants(&self, index: Index) -> bool {
        self.pending.as_ref().is_some_and(|it| it.index <= index)
            || self
                .kept
                .is_some_and(|it| it.upgrade == index && it.released.is_none())
    }

    /// Whether replicas keep a state for a way back, or are about to.
    pub fn keeps_a_state(&self) -> bool {
        self.pending.is_some() || self.kept.is_some_and(|it| it.released.is_none())
    }

    /// The plugins that a way back needs.
    pub(super) fn plugins(&self) -> impl Iterator<Item = Digest> {
        let revisions = self.pending.iter().chain(self.upgrade());
        revisions.flat_map(|it| [it.from, it.to])
    }

    fn take(&mut self, step: HistoryStep) {
        use HistoryStep as S;
        let last = self.revisions.last().map_or(0, |it| it.index);
        match (step, &mut self.kept) {
            (S::Begin(revision), _) if revision.index > last => self.pending = Some(revision),
            (S::End(revision), _) if revision.index > last => self.add(revision),
            (S::Abandon(index), _) => drop(self.pending.take_if(|it| it.index == index)),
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
            // It is late, or a repetition.
            _ => {}
        }
    }

    fn add(&mut self, revision: Revision) {
        self.pending.take_if(|it| it.index <= revision.index);
        let is_other = revision.from != revision.to;
        if is_other {
            self.end_probation(match revision.by {
                Author::Probation => ProbationEnd::RolledBack,
                _ => ProbationEnd::Superseded,
            });
        }
        match revision.kind {
            RevisionKind::Upgrade if is_other => {
                self.kept = Some(Kept {
                    upgrade: revision.index,
                    bytes: 0,
                    released: None,
                });
            }
            // The state may still have to be mended by a replay.
            RevisionKind::Upgrade | RevisionKind::RollbackCode => {}
            RevisionKind::Restore => self.release(Release::Restored),
            RevisionKind::RollbackReplay => self.kept = None,
        }
        self.revisions.push(revision);
        if self.revisions.len() > MAX_REVISIONS {
            let is_needed = self
                .kept
                .is_some_and(|it| it.upgrade == self.revisions[0].index);
            self.revisions.remove(usize::from(is_needed));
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
            .find_map(|it| it.probation.as_mut())
        {
            last.end.get_or_insert(end);
        }
    }
}

/// Those of all fsms that have one, encoded as a list. A copy shares with the original whatever has not changed.
#[derive(Clone, Default)]
pub struct Histories(Pages<GroupId, History>);

impl Histories {
    pub fn get(&self, group: GroupId) -> Option<&History> {
        self.0.get(&group).map(|(_, history)| history)
    }

    /// Ascending by group.
    pub fn iter(&self) -> impl Iterator<Item = &(GroupId, History)> {
        self.0.iter()
    }

    /// The groups that have a revision which is dated after `time`.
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

    /// Dates all later revisions at `time`. Their true times are unknown, and this one ends no probation early.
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

    pub(super) fn take(&mut self, group: GroupId, step: HistoryStep) {
        let mut history = self.get(group).cloned().unwrap_or_default();
        history.take(step);
        self.remove(group);
        self.0.insert(group, history);
    }
}

impl DirectoryState {
    pub(super) fn revise(&mut self, group: GroupId, step: HistoryStep) -> CommandResult {
        let (name, _) = self
            .fsm_of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        let tenant = tenant_of(name).to_owned();
        // A restore may have given the name of a retiring fsm to another group, which would not have the change.
        if matches!(step, HistoryStep::Begin(_)) && self.uses(Feature::Operations) {
            self.linkable(group)?;
        }
        // No other step takes room, so none may release a state for limits that are only reserved.
        let may_release =
            matches!(step, HistoryStep::Measure(..)) || !self.uses(Feature::Operations);
        self.histories.take(group, step);
        if may_release {
            self.fit_kept(&tenant);
        }
        self.forget_plugins();
        Ok(Vec::new())
    }

    /// The bytes that each replica keeps for a rollback, for the fsms of a tenant that keep any.
    pub(super) fn kept_sizes(&self, tenant: &str) -> Vec<(u64, GroupId)> {
        let sizes = self.histories.iter().filter_map(|(group, history)| {
            let kept = history.kept.filter(|it| it.bytes > 0)?;
            let (name, _) = self.fsm_of(*group)?;
            (tenant_of(name) == tenant).then_some((kept.bytes, *group))
        });
        sizes.collect()
    }

    /// Gives up kept states, the largest first, until the tenant is within its quota. So none is in the way of an fsm.
    pub(super) fn fit_kept(&mut self, tenant: &str) {
        let quota = Quota::SnapshotBytes;
        let Some(most) = self.tenants.get(tenant).and_then(|it| it.get(&quota)) else {
            return;
        };
        let mut excess = self
            .usage(tenant)
            .get(&quota)
            .map_or(0, |used| used.saturating_sub(*most));
        let mut sizes = self.kept_sizes(tenant);
        sizes.sort_unstable();
        while excess > 0
            && let Some((bytes, group)) = sizes.pop()
            && let Some(history) = self.histories.0.get_mut(&group)
        {
            history.release(Release::OverQuota);
            excess = excess.saturating_sub(bytes);
        }
    }
}

impl PartialEq for Histories {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Histories {}

impl fmt::Debug for Histories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for Histories {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.iter()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Histories {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut all = Self::default();
        for (group, history) in std::collections::BTreeMap::deserialize(deserializer)? {
            all.0.insert(group, history);
        }
        Ok(all)
    }
}
