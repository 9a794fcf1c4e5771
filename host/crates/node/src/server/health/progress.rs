//! Detects commands, timers and moves that make no progress on this node, and failed work.
//!
//! Stuck work causes no events, so a task samples the groups that this node leads. Sampling wakes no idle group.
//!
//! A *move* relocates a replica to another node. *Failed* work is a refused timer or a failed message, which waits
//! for an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::directory::{DirectoryState, Fsm};
use coracle_driver::fsm::WorkerStatus;
use coracle_proto::{GroupId, Index};
use tokio::time::{Instant, sleep};

use super::work::{COMMAND_GRACE, DISCARD_REPORT_PERIOD, MOVE_GRACE, TIMER_GRACE, WorkReport};
use super::{Monitor, SuspectFsms};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// The groups that had work waiting in the latest sample.
#[derive(Debug, Default)]
pub(super) struct Samples {
    /// Groups with unapplied commands, and their applied index.
    commands: Unchanged<Index>,
    /// Groups that an operation has frozen.
    frozen: Unchanged<()>,
    /// Groups that are not on the nodes that their placement names.
    misplaced: Unchanged<()>,
    /// Groups with a timer that is due.
    timers: Vec<GroupId>,
}

/// Tracks since when each group has appeared with the same value in every sample.
#[derive(Debug, Default)]
struct Unchanged<T>(BTreeMap<GroupId, (T, Instant)>);

impl<T: Copy + PartialEq> Unchanged<T> {
    fn record(&mut self, sample: impl Iterator<Item = (GroupId, T)>, now: Instant) {
        let previous = std::mem::take(&mut self.0);
        for (group, value) in sample {
            let unchanged = previous.get(&group).filter(|(before, _)| *before == value);
            self.0
                .insert(group, unchanged.copied().unwrap_or((value, now)));
        }
    }

    fn for_at_least(&self, period: Duration, now: Instant) -> BTreeSet<u64> {
        let groups = self
            .0
            .iter()
            .filter(|(_, (_, since))| *since + period <= now);
        groups.map(|(group, _)| group.0).collect()
    }
}

impl Monitor {
    /// Samples the waiting work until the node stops.
    pub(crate) async fn watch_progress(self: Arc<Self>) {
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let time = self.cluster.time.now();
            let sample = self.inbox.inspect(move |node| {
                (
                    node.groups_with_pending_commands(),
                    node.groups_with_due_timers(time),
                )
            });
            let Some((commands, timers)) = sample.await else {
                continue;
            };
            let suspects = self.suspects();
            let (mut frozen, mut misplaced) = (Vec::new(), Vec::new());
            for fsm in suspects.fsms().into_values() {
                let is_frozen = self
                    .cluster
                    .workers
                    .get(fsm.group)
                    .is_some_and(|status| status.is_frozen());
                if is_frozen && self.cluster.leaders.is_local(fsm.group) {
                    frozen.push((fsm.group, ()));
                }
                if self.leads_misplaced(&suspects.directory, fsm) {
                    misplaced.push((fsm.group, ()));
                }
            }
            let (mut samples, now) = (self.samples(), Instant::now());
            samples.commands.record(commands.into_iter(), now);
            samples.frozen.record(frozen.into_iter(), now);
            samples.misplaced.record(misplaced.into_iter(), now);
            samples.timers = timers;
        }
    }

    /// Whether this node leads an fsm that has yet to move to named nodes. The mover tracks all other moves.
    pub(super) fn leads_misplaced(&self, directory: &DirectoryState, fsm: &Fsm) -> bool {
        fsm.replica_set().is_none()
            && !directory.members.nodes.is_empty()
            && self.cluster.leaders.is_local(fsm.group)
            && fsm.present() != directory.wanted(fsm)
    }

    /// Only the leader reports failed work, because a follower may not have applied its retry yet.
    pub(super) fn leads_with_failed_work(&self, status: &WorkerStatus) -> bool {
        let tables = status.tables.as_ref();
        tables.is_some_and(|tables| tables.timers.refused > 0 || tables.failed_messages > 0)
            && self.cluster.leaders.is_local(status.group)
    }

    pub(super) fn has_discarded_work(&self, status: &WorkerStatus) -> bool {
        let age = |time: u64| Duration::from_nanos(self.cluster.time.now().abs_diff(time));
        (status.totals.discarded_at).is_some_and(|time| age(time) < DISCARD_REPORT_PERIOD)
    }

    fn has_overdue_timer(&self, status: &WorkerStatus) -> bool {
        let next = status.tables.as_ref().and_then(|tables| tables.timers.next);
        let now = self.cluster.time.now();
        // Timers that became due during a pause get the full grace period after it.
        let next = next.map(|due| due.max(status.pause.resumed_at()));
        !status.pause.is_paused()
            && next.is_some_and(|due| Duration::from_nanos(now.saturating_sub(due)) >= TIMER_GRACE)
    }

    pub(super) fn work_report(&self, suspects: &SuspectFsms) -> WorkReport {
        let moves = self.mover.stalled_moves(MOVE_GRACE).into_iter();
        let (samples, now) = (self.samples(), Instant::now());
        let due = samples
            .timers
            .iter()
            .filter_map(|group| self.cluster.workers.get(*group));
        let workers = suspects
            .groups
            .iter()
            .filter_map(|group| self.cluster.workers.get(*group));
        let mut commands = samples.commands.for_at_least(COMMAND_GRACE, now);
        commands.extend(samples.frozen.for_at_least(COMMAND_GRACE, now));
        WorkReport {
            commands,
            timers: due
                .filter(|status| self.has_overdue_timer(status))
                .map(|status| status.group.0)
                .collect(),
            moves: moves.map(|(group, reason)| (group.0, reason)).collect(),
            misplaced: samples.misplaced.for_at_least(MOVE_GRACE, now),
            discarded: workers
                .clone()
                .filter(|status| self.has_discarded_work(status))
                .map(|status| status.group.0)
                .collect(),
            failed: workers
                .filter(|status| self.leads_with_failed_work(status))
                .map(|status| status.group.0)
                .collect(),
            messages: BTreeSet::new(),
        }
    }

    fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_stuck_only_if_work_waits_at_the_same_index_throughout() {
        let (mut commands, start) = (Unchanged::<Index>::default(), Instant::now());
        let mut stuck_at = |seconds: u64, sample: &[(u64, Index)]| {
            let now = start + Duration::from_secs(seconds);
            commands.record(
                sample.iter().map(|&(group, index)| (GroupId(group), index)),
                now,
            );
            Vec::from_iter(commands.for_at_least(COMMAND_GRACE, now))
        };
        assert!(stuck_at(0, &[(1, 5), (2, 5), (3, 5)]).is_empty());
        assert!(stuck_at(29, &[(1, 5), (2, 6)]).is_empty());
        assert_eq!(stuck_at(30, &[(1, 5), (2, 6), (3, 5)]), [1]);
        assert!(stuck_at(32, &[(1, 6), (2, 6), (3, 5)]).is_empty());
    }
}
