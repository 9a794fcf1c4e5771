//! The cluster's backup schedule and recent runs. Requires the feature `backups`.
//!
//! Times are seconds since the Unix epoch.

use std::collections::VecDeque;
use std::num::NonZeroU32;

use coracle_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

use super::recoveries::Recoveries;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};
use super::verification::{DEFAULT_VERIFY_SECONDS, Verification, Verified};
use crate::features::Feature;

/// The maximum number of runs in the history.
pub const MAX_BACKUP_RUNS: usize = 20;

/// The delay before retrying a failed run. It doubles with each failure, up to the schedule's interval.
const FIRST_RETRY_SECONDS: u64 = 30;

/// The settings of scheduled backups. Contains no secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    pub to: String,
    pub every_seconds: u64,
    pub keep: NonZeroU32,
    /// The path of the key file on every node.
    pub key_file: Option<String>,
}

/// Everything that setting or removing the schedule replaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSetting {
    pub schedule: Option<BackupSchedule>,
    pub verify_every_seconds: u64,
    pub is_pruning_suspended: bool,
}

impl ScheduleSetting {
    /// Returns the directory's current setting.
    pub fn of(state: &DirectoryState) -> Self {
        Self::from_parts(
            state.backups.as_ref(),
            state.verification,
            &state.recoveries,
        )
    }

    fn from_parts(
        backups: Option<&Backups>,
        verification: Option<Verification>,
        recoveries: &Recoveries,
    ) -> Self {
        Self {
            schedule: backups.map(|backups| backups.schedule.clone()),
            verify_every_seconds: Verification::or_default(verification).every_seconds,
            is_pruning_suspended: recoveries.needs_backup_review,
        }
    }
}

/// The result of a run, which may include both a backup and an error.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupOutcome {
    pub backup: Option<String>,
    pub fsms: u64,
    pub bytes: u64,
    pub written_bytes: u64,
    pub error: Option<String>,
}

/// The beginning of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStart {
    /// The index of the entry that started the run.
    pub index: Index,
    pub node: NodeId,
    pub time: u64,
}

/// A run that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRun {
    pub start: BackupStart,
    pub ended: u64,
    pub outcome: BackupOutcome,
}

/// A backup schedule and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    pub schedule: BackupSchedule,
    /// The time at which the schedule was set.
    pub since: u64,
    /// Whether a run is requested now, regardless of the interval.
    pub is_wanted: bool,
    pub running: Option<BackupStart>,
    /// When the last run without an error began.
    pub last_good: Option<u64>,
    /// The number of consecutive failed runs.
    pub failures: u32,
    /// The recent runs, newest first.
    pub runs: VecDeque<BackupRun>,
}

/// A change of [`Backups`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStep {
    /// Sets the schedule and requests an immediate run, or removes the schedule.
    Set(Option<BackupSchedule>),
    /// Asks for a run now.
    Want,
    /// Starts a run on this node, replacing any run in progress.
    Begin(NodeId),
    /// The run that began at this index has ended. Without effect if it was replaced.
    End(Index, BackupOutcome),
    /// Like `Set`, with the seconds between two verifications. Requires the feature `verified-backups`.
    SetVerified(BackupSchedule, u64),
    /// Records the verification result of the run that began at this index. Requires the feature `verified-backups`.
    Verified(Index, Verified),
    /// Like `Set` or `SetVerified`, unless the setting has changed since it was read. Requires the feature
    /// `contention`.
    SetIf {
        expected: Box<ScheduleSetting>,
        schedule: Option<BackupSchedule>,
        verify_every_seconds: Option<u64>,
    },
}

impl Backups {
    /// Returns the time at which a leader with no backup in progress should start one.
    pub fn due(&self, now: u64) -> u64 {
        let every = self.schedule.every_seconds;
        // A run that appears to be in progress has lost its node. A run dated in the future predates a time rewind.
        let waits = |last: &&BackupRun| {
            !self.is_wanted && self.running.is_none() && last.ended <= now.saturating_add(every)
        };
        match (
            self.runs.front().filter(waits),
            self.failures.checked_sub(1),
        ) {
            (None, _) => now,
            (Some(last), None) => last.start.time.saturating_add(every),
            (Some(last), Some(before)) => {
                let pause = FIRST_RETRY_SECONDS.saturating_mul(2_u64.saturating_pow(before));
                last.ended.saturating_add(pause.min(every))
            }
        }
    }

    /// Returns the seconds since the last successful backup, or since the schedule was set.
    pub fn age(&self, now: u64) -> u64 {
        now.saturating_sub(self.last_good.unwrap_or(self.since))
    }

    fn end(&mut self, index: Index, ended: u64, outcome: BackupOutcome) {
        let Some(start) = self.running.take_if(|run| run.index == index) else {
            return;
        };
        match outcome.error {
            Some(_) => self.failures = self.failures.saturating_add(1),
            None => (self.failures, self.last_good) = (0, Some(start.time)),
        }
        self.runs.push_front(BackupRun {
            start,
            ended,
            outcome,
        });
        self.runs.truncate(MAX_BACKUP_RUNS);
    }
}

/// Records the backup schedule and the results of its runs.
pub(super) struct BackupRecorder<'a> {
    backups: &'a mut Option<Backups>,
    verification: &'a mut Option<Verification>,
    recoveries: &'a mut Recoveries,
    /// `None` before the cluster version 0.5.
    ended_schedule: Option<&'a mut Option<BackupSchedule>>,
}

impl<'a> BackupRecorder<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        let is_adopted = state.uses(Feature::Version5);
        Self {
            ended_schedule: is_adopted.then_some(&mut state.ended_schedule),
            backups: &mut state.backups,
            verification: &mut state.verification,
            recoveries: &mut state.recoveries,
        }
    }

    pub(super) fn apply(&mut self, index: Index, nanos: u64, step: BackupStep) -> CommandResult {
        let time = nanos / 1_000_000_000;
        match (step, &mut *self.backups) {
            (BackupStep::Set(schedule), _) => self.set_schedule(time, schedule, None),
            (BackupStep::SetVerified(schedule, every), _) => {
                self.set_schedule(time, Some(schedule), Some(every));
            }
            (
                BackupStep::SetIf {
                    expected,
                    schedule,
                    verify_every_seconds,
                },
                _,
            ) => {
                let current = ScheduleSetting::from_parts(
                    self.backups.as_ref(),
                    *self.verification,
                    self.recoveries,
                );
                let wanted = ScheduleSetting {
                    schedule,
                    verify_every_seconds: verify_every_seconds.unwrap_or(DEFAULT_VERIFY_SECONDS),
                    is_pruning_suspended: false,
                };
                // A node resends a command whose reply is lost, and then finds the wanted setting.
                if current != *expected && current != wanted {
                    return Err(Refusal::SettingChanged);
                }
                self.set_schedule(time, wanted.schedule, verify_every_seconds);
            }
            (BackupStep::Want, Some(backups)) => backups.is_wanted = true,
            (BackupStep::Begin(node), Some(backups)) => {
                (backups.running, backups.is_wanted) =
                    (Some(BackupStart { index, node, time }), false);
            }
            (BackupStep::End(began, outcome), Some(backups)) => backups.end(began, time, outcome),
            (BackupStep::Verified(began, found), Some(backups)) => {
                if backups.running.is_some_and(|run| run.index == began) {
                    let before = Verification::or_default(*self.verification);
                    *self.verification = Some(Verification { found, ..before });
                }
            }
            (_, None) => {}
        }
        Ok(Vec::new())
    }

    fn set_schedule(&mut self, time: u64, schedule: Option<BackupSchedule>, every: Option<u64>) {
        self.recoveries.needs_backup_review = false;
        if let Some(ended) = self.ended_schedule.as_deref_mut() {
            let present = self
                .backups
                .as_ref()
                .map(|backups| backups.schedule.clone());
            *ended = present.or(ended.take()).filter(|_| schedule.is_none());
        }
        match (schedule, &mut *self.backups) {
            (Some(schedule), Some(backups)) if backups.schedule.to == schedule.to => {
                (backups.schedule, backups.is_wanted, backups.running) = (schedule, true, None);
            }
            (schedule, backups) => {
                *self.verification = None;
                *backups = schedule.map(|schedule| Backups {
                    schedule,
                    since: time,
                    is_wanted: true,
                    running: None,
                    last_good: None,
                    failures: 0,
                    runs: VecDeque::new(),
                });
            }
        }
        // Without `verified-backups`, both are `None`, and the state keeps its earlier format version.
        if every.is_some() || self.verification.is_some() {
            *self.verification = Some(Verification {
                every_seconds: every.unwrap_or(DEFAULT_VERIFY_SECONDS),
                ..Verification::or_default(*self.verification)
            });
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::DirectoryCommand;
    use super::*;

    pub(in super::super) fn hourly() -> BackupStep {
        BackupStep::Set(Some(BackupSchedule {
            to: "s3://bucket".into(),
            every_seconds: 3600,
            keep: NonZeroU32::MIN,
            key_file: Some("/key".into()),
        }))
    }

    /// Runs a backup that takes ten seconds.
    pub(in super::super) fn run(
        state: &mut DirectoryState,
        at: u64,
        error: Option<&str>,
    ) -> Backups {
        let outcome = BackupOutcome {
            backup: Some("id".into()),
            fsms: 1,
            bytes: 2,
            written_bytes: 3,
            error: error.map(String::from),
        };
        step(state, at, BackupStep::Begin(NodeId(2)));
        step(state, at + 10, BackupStep::End(at, outcome))
    }

    pub(in super::super) fn step(state: &mut DirectoryState, at: u64, step: BackupStep) -> Backups {
        BackupRecorder::new(state)
            .apply(at, at * 1_000_000_000, step)
            .unwrap();
        state.backups.clone().unwrap()
    }

    #[test]
    fn a_run_is_due_after_the_interval_and_sooner_after_a_failure() {
        let state = &mut DirectoryState::default();
        assert_eq!(step(state, 50, hourly()).due(60), 60);
        assert_eq!(run(state, 100, None).due(200), 3700);
        let pauses = (1..10)
            .map(|n| n * 10_000)
            .map(|at| run(state, at, Some("away")).due(at) - at - 10);
        assert_eq!(
            Vec::from_iter(pauses),
            [30, 60, 120, 240, 480, 960, 1920, 3600, 3600]
        );
        let failing = step(state, 100_000, BackupStep::Want);
        assert_eq!((failing.failures, failing.age(100_000)), (9, 99_900));
        let good = run(state, 200_000, None);
        assert_eq!((good.failures, good.age(200_010)), (0, 10));
        assert_eq!(good.due(7), 7, "the time was brought back");
    }

    fn set_if(expected: &ScheduleSetting, keep: u32) -> DirectoryCommand {
        let schedule = NonZeroU32::new(keep).map(|keep| BackupSchedule {
            to: "/saved".into(),
            every_seconds: 60,
            keep,
            key_file: None,
        });
        DirectoryCommand::Backups(BackupStep::SetIf {
            expected: Box::new(expected.clone()),
            schedule,
            verify_every_seconds: None,
        })
    }

    #[test]
    fn a_conditional_change_undoes_neither_another_change_nor_a_suspension() {
        let mut state = DirectoryState::default();
        let (none, changed) = (ScheduleSetting::of(&state), Some(Refusal::SettingChanged));
        for (keep, refusal) in [
            (30, None),
            (30, None),
            (3, changed.clone()),
            (0, changed.clone()),
        ] {
            assert_eq!(state.apply(1, 0, set_if(&none, keep)).err(), refusal);
        }
        let before = ScheduleSetting::of(&state);
        state.recoveries.needs_backup_review = true;
        assert_eq!(state.apply(2, 0, set_if(&before, 30)).err(), changed);
        let suspended = ScheduleSetting::of(&state);
        assert!(suspended.is_pruning_suspended);
        state.apply(3, 0, set_if(&suspended, 0)).unwrap();
        assert_eq!(ScheduleSetting::of(&state), none);
    }

    #[test]
    fn a_conditional_change_has_its_golden_bytes() {
        let none = ScheduleSetting::of(&DirectoryState::default());
        coracle_golden::check(
            "golden/directory-conditional-schedule.v1.hex",
            &[("set", set_if(&none, 3))],
            DirectoryCommand::encode,
            |bytes| DirectoryCommand::decode(bytes).expect("a command"),
        );
    }

    #[test]
    fn a_new_leader_takes_a_run_over_and_the_old_one_cannot_end_it() {
        let state = &mut DirectoryState::default();
        step(state, 1, hourly());
        run(state, 2, None);
        assert_eq!(step(state, 20, BackupStep::Begin(NodeId(1))).due(21), 21);
        step(state, 30, BackupStep::Begin(NodeId(3)));
        let late = step(state, 40, BackupStep::End(20, BackupOutcome::default()));
        assert_eq!(
            (late.running.unwrap().node, late.runs.len()),
            (NodeId(3), 1)
        );
    }
}
