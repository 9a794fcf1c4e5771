//! Limits the reconciler's concurrent tasks, and delays their retries.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically. The *reconciler* runs on each node and moves its groups toward the state that the cluster metadata
//! specifies. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::time::Duration;

use coracle_proto::{GroupId, Instant};

use crate::Event;
use crate::directory::DirectoryCommand;
use crate::operations::{MAX_MEMBERS, OperationId, OperationStep};
use crate::recovery::RecoveryStep;

use super::{Fetch, ReconcileAction, ReconcileTask, TaskOutcome};

/// The maximum number of concurrent membership changes. Each new member needs a full state transfer.
const MAX_CHANGES: usize = 4;

/// The default maximum number of concurrent tasks of one kind.
const MAX_TASKS: usize = 16;

/// The delay before retrying a task that was refused or timed out.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The delay after a directory command, which lets this node's copy catch up.
const PROPAGATION_PAUSE: Duration = Duration::from_millis(100);

/// The delay between an operation's steps. Short, since its members are frozen and a repeated step is harmless.
const OPERATION_PAUSE: Duration = Duration::from_millis(20);

/// The delay between attempts to fetch a plugin or announce an address.
const FETCH_PAUSE: Duration = Duration::from_millis(500);

/// The delay between attempts to resume a worker that lacks a snapshot, an image or disk space.
const REPAIR_PAUSE: Duration = Duration::from_secs(1);

/// The delay before retrying an engine epoch change. Each failed attempt costs the fsm a checkpoint.
const EPOCH_PAUSE: Duration = Duration::from_secs(60);

/// The delay between attempts to fetch the certificate authority's key.
const KEY_PAUSE: Duration = Duration::from_secs(2);

/// The delay between membership inquiries of a replica that may be a stray.
const INQUIRY_PAUSE: Duration = Duration::from_secs(2);

/// The target of an action. At most one action per subject is in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TaskKey {
    /// The members of a group.
    Members(GroupId),
    /// The removal of an fsm.
    Retirement(GroupId),
    /// The engine epoch of a group.
    Epoch(GroupId),
    /// A group's reports to the directory.
    Report(GroupId),
    /// The part of a group in an operation.
    Participant(GroupId),
    /// The part of the directory in an operation.
    Coordinator(OperationId),
    /// The nodes of the cluster.
    Nodes,
    Plugin(GroupId),
    Image(GroupId),
    Snapshot(GroupId),
    Room(GroupId),
    Inquiry(GroupId),
    AuthorityKey,
    Address,
}

impl TaskKey {
    fn of(errand: &ReconcileTask) -> Self {
        match errand {
            ReconcileTask::ChangeMembers { group, .. } | ReconcileTask::HandOver { group, .. } => {
                Self::Members(*group)
            }
            ReconcileTask::Epoch { group, .. } => Self::Epoch(*group),
            ReconcileTask::Retire(group)
            | ReconcileTask::Command(DirectoryCommand::DropFsm { group }) => {
                Self::Retirement(*group)
            }
            ReconcileTask::Command(
                DirectoryCommand::ReportMembers { group, .. }
                | DirectoryCommand::Recovery(RecoveryStep::Finish { group, .. })
                | DirectoryCommand::SetFsmPlugin { group, .. },
            ) => Self::Report(*group),
            ReconcileTask::Operation { group, .. }
            | ReconcileTask::Command(DirectoryCommand::Operation(
                OperationStep::Report { group, .. } | OperationStep::Retire { group },
            )) => Self::Participant(*group),
            ReconcileTask::Command(DirectoryCommand::Operation(
                OperationStep::Create { id, .. } | OperationStep::Expire { id, .. },
            )) => Self::Coordinator(*id),
            ReconcileTask::Command(_) => Self::Nodes,
            ReconcileTask::Fetch { what, .. } => match what {
                Fetch::Plugin { group, .. } => Self::Plugin(*group),
                Fetch::Image { group, .. } => Self::Image(*group),
                Fetch::Snapshot { group, .. } => Self::Snapshot(*group),
                Fetch::AuthorityKey => Self::AuthorityKey,
            },
            ReconcileTask::TellAddress { .. } => Self::Address,
        }
    }

    /// Returns the maximum number of concurrent tasks of this kind.
    fn limit(self) -> usize {
        match self {
            Self::Members(_) => MAX_CHANGES,
            // Slow preparations must not keep the frozen members of other operations waiting.
            Self::Participant(_) => MAX_MEMBERS,
            _ => MAX_TASKS,
        }
    }

    /// Returns the delay before the next action on this subject.
    fn pause(self, done: bool) -> Duration {
        match self {
            Self::Members(_) if done => Duration::ZERO,
            Self::Report(_) | Self::Retirement(_) | Self::Epoch(_) | Self::Nodes if done => {
                PROPAGATION_PAUSE
            }
            Self::Members(_) | Self::Report(_) | Self::Retirement(_) | Self::Nodes => RETRY_PAUSE,
            Self::Participant(_) | Self::Coordinator(_) if done => OPERATION_PAUSE,
            Self::Participant(_) | Self::Coordinator(_) => RETRY_PAUSE,
            Self::Plugin(_) | Self::Address => FETCH_PAUSE,
            Self::Image(_) | Self::Snapshot(_) | Self::Room(_) => REPAIR_PAUSE,
            Self::AuthorityKey => KEY_PAUSE,
            Self::Inquiry(_) => INQUIRY_PAUSE,
            Self::Epoch(_) => EPOCH_PAUSE,
        }
    }
}

/// Returns the group that a task concerns, if any.
pub(super) fn group_of(errand: &ReconcileTask) -> Option<GroupId> {
    match TaskKey::of(errand) {
        TaskKey::Members(group)
        | TaskKey::Retirement(group)
        | TaskKey::Participant(group)
        | TaskKey::Epoch(group)
        | TaskKey::Report(group)
        | TaskKey::Plugin(group)
        | TaskKey::Image(group)
        | TaskKey::Snapshot(group)
        | TaskKey::Inquiry(group)
        | TaskKey::Room(group) => Some(group),
        TaskKey::Coordinator(_) | TaskKey::Nodes | TaskKey::AuthorityKey | TaskKey::Address => None,
    }
}

/// The subjects with a task in progress, and those waiting for a retry.
#[derive(Debug, Default)]
pub(super) struct TaskLimiter {
    in_progress: BTreeSet<TaskKey>,
    delayed_until: BTreeMap<TaskKey, Instant>,
}

impl TaskLimiter {
    /// Records finished tasks, and clears expired delays.
    pub(super) fn record_outcomes(&mut self, now: Instant, ended: &[TaskOutcome]) {
        for TaskOutcome { errand, done } in ended {
            let key = TaskKey::of(errand);
            if self.in_progress.remove(&key) {
                debug_assert!(
                    !self.delayed_until.contains_key(&key),
                    "a task must not run during its retry delay"
                );
                self.delayed_until.insert(key, now + key.pause(*done));
            }
        }
        self.delayed_until.retain(|_, until| *until > now);
    }

    /// Returns true if the action may start now, and if so records it as started.
    pub(super) fn admit(&mut self, now: Instant, action: &ReconcileAction) -> bool {
        match action {
            ReconcileAction::Begin(errand) => {
                let key = TaskKey::of(errand);
                !self.delayed_until.contains_key(&key)
                    && self.has_capacity(key)
                    && self.in_progress.insert(key)
            }
            ReconcileAction::Retry(group) => self.admit_after_pause(now, TaskKey::Room(*group)),
            ReconcileAction::Tell(Event::InquireMembership { group, .. }) => {
                self.admit_after_pause(now, TaskKey::Inquiry(*group))
            }
            ReconcileAction::Tell(_)
            | ReconcileAction::Disconnect(_)
            | ReconcileAction::Stop(_)
            | ReconcileAction::Discard { .. } => true,
        }
    }

    fn admit_after_pause(&mut self, now: Instant, key: TaskKey) -> bool {
        let is_delayed = self.delayed_until.contains_key(&key);
        let until = now + key.pause(true);
        self.delayed_until.entry(key).or_insert(until);
        !is_delayed
    }

    fn has_capacity(&self, key: TaskKey) -> bool {
        let same = |other: &&TaskKey| discriminant(*other) == discriminant(&key);
        self.in_progress.iter().filter(same).count() < key.limit()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_progress.is_empty() && self.delayed_until.is_empty()
    }

    /// Returns the time at which the first retry delay expires.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.delayed_until.values().min().copied()
    }
}
