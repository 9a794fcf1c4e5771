//! The latest status of each local worker, and change notifications for periodic tasks.
//!
//! A periodic task examines only changed groups and those that it has not finished, so sleeping fsms cost nothing.
//! Notifications wake no task: each task polls at its own pace.
//!
//! A *worker* applies one group's committed log entries to its state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_proto::GroupId;
use tokio::sync::watch;

/// A consumer of change notifications. Each variant must have only one user, because reading clears its set.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subscriber {
    OwnLag,
    TenantLag,
    Health,
    Divergence,
    Load,
    Backfill,
    Storage,
    Sleep,
}

const SUBSCRIBERS: usize = Subscriber::Sleep as usize + 1;

#[derive(Debug, Default)]
pub(super) struct Workers {
    all: BTreeMap<GroupId, Worker>,
    /// The distinct changed groups not yet copied to `pending`. Capacity is reserved for all groups, so that the status
    /// update after a command does not allocate.
    dirty: Vec<GroupId>,
    /// The pending notifications of each subscriber.
    pending: [BTreeSet<GroupId>; SUBSCRIBERS],
    stuck: BTreeSet<GroupId>,
    /// An upper bound on the log time of all workers.
    max_log_time: u64,
}

#[derive(Debug)]
struct Worker {
    status: watch::Sender<Arc<WorkerStatus>>,
    is_dirty: bool,
}

/// Returns true if a replica is stuck for a reason that may be specific to its node.
pub(crate) fn is_stuck_replica(status: &WorkerStatus) -> bool {
    matches!(
        status.state,
        WorkerState::Halted { .. }
            | WorkerState::Quarantined(_)
            | WorkerState::WaitingForPlugin { .. }
            | WorkerState::WaitingForSnapshot { .. }
            | WorkerState::WaitingForRoom { .. }
            | WorkerState::WaitingForUpgrade { .. }
    )
}

impl Workers {
    pub(super) fn get(&self, group: GroupId) -> Option<&watch::Sender<Arc<WorkerStatus>>> {
        self.all.get(&group).map(|worker| &worker.status)
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = (GroupId, Arc<WorkerStatus>)> {
        let all = self.all.iter();
        all.map(|(group, worker)| (*group, worker.status.borrow().clone()))
    }

    pub(super) fn add(&mut self, group: GroupId, status: WorkerStatus) {
        let status = Arc::new(status);
        let worker = Worker {
            status: watch::Sender::new(Arc::clone(&status)),
            is_dirty: false,
        };
        self.all.insert(group, worker);
        self.dirty.reserve(self.all.len());
        self.update_summaries(group, &status);
    }

    /// Replaces a worker's status. Returns the previous status, or `None` if the group is not hosted here.
    pub(super) fn set(
        &mut self,
        group: GroupId,
        status: &Arc<WorkerStatus>,
    ) -> Option<Arc<WorkerStatus>> {
        let before = self.get(group)?.send_replace(Arc::clone(status));
        self.update_summaries(group, status);
        Some(before)
    }

    fn update_summaries(&mut self, group: GroupId, status: &WorkerStatus) {
        self.max_log_time = self.max_log_time.max(status.totals.time);
        if is_stuck_replica(status) {
            self.stuck.insert(group);
        } else {
            self.stuck.remove(&group);
        }
        self.mark_changed(group);
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        self.all.remove(&group);
        self.stuck.remove(&group);
        self.mark_changed(group);
    }

    pub(super) fn mark_changed(&mut self, group: GroupId) {
        match self.all.get_mut(&group) {
            Some(worker) if worker.is_dirty => {}
            Some(worker) => {
                worker.is_dirty = true;
                self.dirty.push(group);
            }
            None => self.notify_subscribers(group),
        }
    }

    pub(super) fn take_changed(&mut self, subscriber: Subscriber) -> BTreeSet<GroupId> {
        while let Some(group) = self.dirty.pop() {
            if let Some(worker) = self.all.get_mut(&group) {
                worker.is_dirty = false;
            }
            self.notify_subscribers(group);
        }
        std::mem::take(&mut self.pending[subscriber as usize])
    }

    fn notify_subscribers(&mut self, group: GroupId) {
        for pending in &mut self.pending {
            pending.insert(group);
        }
    }

    pub(super) fn stuck(&self) -> Vec<Arc<WorkerStatus>> {
        let workers = self.stuck.iter().filter_map(|group| self.get(*group));
        workers.map(|status| status.borrow().clone()).collect()
    }

    /// Returns the groups whose log time is after `time`, with their log times.
    pub(super) fn later_than(&mut self, time: u64) -> Vec<(GroupId, u64)> {
        if self.max_log_time <= time {
            return Vec::new();
        }
        let times = self
            .statuses()
            .map(|(group, status)| (group, status.totals.time));
        let later: Vec<_> = times.filter(|(_, logged)| *logged > time).collect();
        self.max_log_time = later.iter().map(|entry| entry.1).max().unwrap_or(time);
        later
    }
}

#[cfg(test)]
pub(super) mod tests {
    use coracle_contract::Digest;
    use coracle_driver::fsm::{Mode, Totals};
    use coracle_proto::Configuration;

    use super::*;

    const GROUP: GroupId = GroupId(3);
    const SLEEPER: GroupId = GroupId(4);

    pub(crate) fn status(group: GroupId, state: WorkerState, time: u64) -> WorkerStatus {
        WorkerStatus {
            group,
            state,
            applied: 1,
            stuck: None,
            spec: None,
            chain: Digest([0; 32]),
            chains: Vec::new(),
            snapshot_index: 0,
            snapshot_has_skipped_entry: false,
            configuration: Configuration::default(),
            sessions: 0,
            failures: 0,
            totals: Totals {
                time,
                ..Totals::default()
            },
            memory_bytes: 0,
            asks_caller: None,
            mode: Mode::Imaged,
            schema: None,
            tables: None,
            rows: None,
            catalog: None,
            migration: None,
            operation: None,
            pause: Default::default(),
        }
    }

    fn two_workers() -> Workers {
        let mut workers = Workers::default();
        for group in [GROUP, SLEEPER] {
            workers.add(group, status(group, WorkerState::Running, 10));
        }
        workers
    }

    fn set(workers: &mut Workers, state: WorkerState, time: u64) {
        workers.set(GROUP, &Arc::new(status(GROUP, state, time)));
    }

    #[test]
    fn each_subscriber_hears_once_of_what_has_come_worked_or_gone() {
        let mut workers = two_workers();
        let take = |workers: &mut Workers| Vec::from_iter(workers.take_changed(Subscriber::Health));
        assert_eq!(take(&mut workers), [GROUP, SLEEPER]);
        assert!(take(&mut workers).is_empty());
        for time in 11..20 {
            set(&mut workers, WorkerState::Running, time);
        }
        assert_eq!(workers.dirty, [GROUP]);
        assert_eq!(take(&mut workers), [GROUP]);
        workers.remove(GROUP);
        assert_eq!(take(&mut workers), [GROUP]);
        assert_eq!(workers.take_changed(Subscriber::Sleep).len(), 2);
    }

    #[test]
    fn a_worker_stands_still_until_it_runs_or_is_gone() {
        let mut workers = two_workers();
        let halted = || WorkerState::Halted {
            reason: "no memory".into(),
        };
        for (state, count) in [(halted(), 1), (WorkerState::Running, 0), (halted(), 1)] {
            set(&mut workers, state, 10);
            assert_eq!(workers.stuck().len(), count);
        }
        workers.remove(GROUP);
        set(&mut workers, halted(), 10);
        assert!(workers.stuck.is_empty());
    }

    #[test]
    fn a_log_that_is_ahead_is_found_also_if_only_the_clock_has_moved() {
        let mut workers = two_workers();
        set(&mut workers, WorkerState::Running, 99);
        assert_eq!(workers.later_than(20), [(GROUP, 99)]);
        assert_eq!(workers.later_than(21), [(GROUP, 99)]);
        set(&mut workers, WorkerState::Running, 15);
        assert!(workers.later_than(22).is_empty());
        assert_eq!(workers.later_than(9), [(GROUP, 15), (SLEEPER, 10)]);
    }
}
