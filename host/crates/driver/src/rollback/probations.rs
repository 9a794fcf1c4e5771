//! Decides whether an upgrade passes its probation or is rolled back automatically.
//!
//! Every replica counts the calls and dormant timers, so a new leader can continue a probation.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. *Probation* is the
//! period after an upgrade in which failures trigger an automatic rollback. A *revision* is an upgrade, restore or
//! rollback in an fsm's history.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Index};

use super::replica::{Now, Replica, add_millis};
use crate::directory::{Author, DirectoryState, History, Probation, ProbationEnd, Revision};

/// The maximum number of concurrent tasks.
pub(super) const MAX_TASKS: usize = 16;

/// The maximum number of attempts at a rollback that fails with transient errors.
pub(super) const MAX_ATTEMPTS: u32 = 10;

/// The initial retry delay of a rollback. It doubles, because a lack of memory or disk space may last many minutes.
const INITIAL_BACKOFF: Duration = Duration::from_secs(3);

/// A task for an upgrade's probation. The node reports the result to [`Probations::done`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbationTask {
    pub group: GroupId,
    pub upgrade: Index,
    pub duty: ProbationTaskKind,
}

/// The work that a probation task performs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbationTaskKind {
    /// Wait until the replica has applied all that is committed by now.
    Confirm,
    /// Roll back to the old code, which also ends the probation.
    RollBack(ProbationFailure),
    /// Record the probation's result in the history.
    End(ProbationEnd),
}

/// Why an upgrade has failed its probation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbationFailure {
    Calls { failed: u64, calls: u64 },
    DormantTimer,
}

/// The error of a failed probation task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbationTaskError {
    /// Whether a retry would fail in the same way.
    pub is_final: bool,
    /// The message to record in the history.
    pub reason: String,
}

/// The result of the rollback after a failed probation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AutomaticRollback {
    Done,
    /// The new plugin still runs.
    Failed,
}

impl AutomaticRollback {
    /// Returns an fsm's result, until the fsm is changed again or its rollback options expire.
    pub fn of(history: &History) -> Option<Self> {
        let last = history.kept.and(history.revisions.last())?;
        let end = last
            .probation
            .as_ref()
            .and_then(|probation| probation.end.as_ref());
        match (&last.by, end) {
            (Author::Probation, _) => Some(Self::Done),
            (_, Some(ProbationEnd::Failed(_))) => Some(Self::Failed),
            _ => None,
        }
    }
}

/// The probations that this node monitors.
#[derive(Debug, Default)]
pub struct Probations {
    monitors: BTreeMap<GroupId, ProbationMonitor>,
}

/// The state of one monitored probation.
#[derive(Debug)]
struct ProbationMonitor {
    upgrade: Index,
    /// The uptime at which this node began to monitor the probation.
    since: Duration,
    stage: Stage,
    has_task: bool,
}

/// The progress of a probation.
#[derive(Debug)]
enum Stage {
    Watching,
    /// The period has ended, and the replica has applied all entries committed during it.
    Confirmed,
    /// The probation has failed, regardless of later successful calls.
    Broken {
        failure: ProbationFailure,
        tries: u32,
        next_try: Duration,
    },
    /// The rollback has failed permanently, for this reason.
    Stuck(String),
    RolledBack,
}

impl Probations {
    /// Returns the tasks to start now.
    pub fn poll(
        &mut self,
        now: Now,
        directory: &DirectoryState,
        replica: impl Fn(GroupId) -> Option<Replica>,
    ) -> Vec<ProbationTask> {
        self.monitors.retain(|group, monitor| {
            let running = directory.histories.get(*group).and_then(running);
            monitor.has_task || running.is_some_and(|(upgrade, _)| upgrade.index == monitor.upgrade)
        });
        let in_progress = self
            .monitors
            .values()
            .filter(|monitor| monitor.has_task)
            .count();
        let tasks = directory.histories.iter().filter_map(|(group, history)| {
            let (upgrade, terms) = running(history).filter(|_| history.pending.is_none())?;
            let replica = replica(*group).filter(|replica| {
                replica.leads && replica.applied >= upgrade.index && replica.plugin == upgrade.to
            })?;
            let monitor = self.monitors.entry(*group).or_insert(ProbationMonitor {
                upgrade: upgrade.index,
                since: now.uptime,
                stage: Stage::Watching,
                has_task: false,
            });
            // Wait while the fsm is locked. It would refuse the rollback, which would use up the attempts.
            if monitor.has_task || directory.lock_of(*group).is_some() {
                return None;
            }
            // A paused fsm does not exercise its plugin, so the period starts again when the fsm resumes.
            let start = monitor
                .start_time(now, upgrade)
                .max(replica.pause.resumed_at());
            let end = add_millis(start, terms.duration_ms);
            let duty = monitor.stage.poll(now, end, (upgrade, terms), &replica)?;
            monitor.has_task = true;
            Some(ProbationTask {
                group: *group,
                upgrade: upgrade.index,
                duty,
            })
        });
        debug_assert!(
            in_progress <= MAX_TASKS,
            "the running probation tasks must stay within their limit"
        );
        tasks.take(MAX_TASKS - in_progress).collect()
    }

    /// Records the result of a task.
    pub fn done(&mut self, now: Now, task: &ProbationTask, result: Result<(), ProbationTaskError>) {
        let Some(monitor) = self.monitors.get_mut(&task.group) else {
            return;
        };
        monitor.has_task = false;
        match (&task.duty, result, &mut monitor.stage) {
            (ProbationTaskKind::Confirm, Ok(()), _) => monitor.stage = Stage::Confirmed,
            (ProbationTaskKind::RollBack(_), Ok(()), _) => monitor.stage = Stage::RolledBack,
            (
                ProbationTaskKind::RollBack(_),
                Err(error),
                Stage::Broken {
                    tries, next_try, ..
                },
            ) => {
                *next_try = now.uptime + INITIAL_BACKOFF * (1 << *tries);
                *tries += 1;
                if error.is_final || *tries >= MAX_ATTEMPTS {
                    monitor.stage = Stage::Stuck(error.reason);
                }
            }
            // The next poll retries the task, unless the history has the result by then.
            _ => {}
        }
    }
}

impl ProbationMonitor {
    /// Returns the time of the upgrade, capped at the time when this node began to monitor it. Without the feature
    /// `operations`, a rewind leaves a revision dated in the future.
    fn start_time(&self, now: Now, upgrade: &Revision) -> u64 {
        let monitored = now.uptime.saturating_sub(self.since).as_nanos();
        let monitored = u64::try_from(monitored).unwrap_or(u64::MAX);
        upgrade.time.min(now.time.saturating_sub(monitored))
    }
}

impl Stage {
    /// Advances the stage, and returns the next task. `end` is the time at which the probation ends.
    fn poll(
        &mut self,
        now: Now,
        end: u64,
        (upgrade, terms): (&Revision, &Probation),
        replica: &Replica,
    ) -> Option<ProbationTaskKind> {
        if matches!(self, Self::Watching | Self::Confirmed)
            && let Some(failure) = find_failure(upgrade, terms, replica)
        {
            *self = Self::Broken {
                failure,
                tries: 0,
                next_try: now.uptime,
            };
        }
        // After an outage, timers that were due during the probation must fire before it can pass.
        let has_due_timer = replica.next_timer.is_some_and(|due| due <= end);
        match self {
            Self::Watching | Self::Confirmed if now.time < end || replica.pause.is_paused() => {
                *self = Self::Watching;
                None
            }
            Self::Watching | Self::Confirmed if has_due_timer => None,
            Self::Watching => Some(ProbationTaskKind::Confirm),
            Self::Confirmed => Some(ProbationTaskKind::End(ProbationEnd::Passed)),
            Self::Broken {
                failure, next_try, ..
            } => (now.uptime >= *next_try).then_some(ProbationTaskKind::RollBack(*failure)),
            Self::Stuck(reason) => {
                Some(ProbationTaskKind::End(ProbationEnd::Failed(reason.clone())))
            }
            Self::RolledBack => None,
        }
    }
}

fn running(history: &History) -> Option<(&Revision, &Probation)> {
    history.upgrade().zip(history.probation())
}

fn find_failure(
    upgrade: &Revision,
    terms: &Probation,
    replica: &Replica,
) -> Option<ProbationFailure> {
    // A timer due at or after the upgrade's entry, such as `on_start`, cannot have been dormant before it. The history
    // records only the time at which the upgrade finished.
    let upgraded = replica.upgraded.unwrap_or(upgrade.time).max(1);
    if replica.made_dormant > 0 || replica.dormant_due >= upgraded {
        return Some(ProbationFailure::DormantTimer);
    }
    let (failed, calls) = (replica.failed, replica.calls);
    (terms.is_broken_by(failed, calls)).then_some(ProbationFailure::Calls { failed, calls })
}

/// The former name of `ProbationFailure`.
#[deprecated(note = "renamed to `ProbationFailure`")]
pub use ProbationFailure as Breach;
/// The former name of `ProbationTask`.
#[deprecated(note = "renamed to `ProbationTask`")]
pub use ProbationTask as Errand;
/// The former name of `ProbationTaskError`.
#[deprecated(note = "renamed to `ProbationTaskError`")]
pub use ProbationTaskError as Setback;
/// The former name of `ProbationTaskKind`.
#[deprecated(note = "renamed to `ProbationTaskKind`")]
pub use ProbationTaskKind as Duty;
