//! Runs the schedule of backups while its node leads the directory, so that it runs once in the cluster.
//!
//! A run takes a backup, verifies one if that is due, prunes, and records how it went. If the repository is full, it
//! prunes first and takes the backup again.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use coracle_proto::{Index, NodeId};

use super::catalog::{Catalog, Identity, VerificationStatus};
use super::pruning::Series;
use crate::directory::{
    BackupOutcome, BackupSchedule, BackupStep, Backups, DirectoryState, Verification, Verified,
};
use crate::features::Feature;

/// The retry delay after a failure, while the recorded runs are dated in the future.
const RETRY_SECONDS: u64 = 300;

/// An action for the node, which must answer with a [`Report`] before polling again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Apply all that the directory has committed: a new leader may not have seen the end of the last run.
    CatchUp,
    /// Propose this step as the leader, and wait until it is applied.
    Begin(BackupStep),
    /// Take a backup into the repository of this schedule.
    Take(BackupSchedule),
    /// Read the catalog.
    Survey,
    /// Restore this backup in isolation, and record the result in the repository.
    Verify(String),
    /// Under the repository's lock, remove what [`Scheduler::to_prune`] names.
    Prune,
    /// Submit this step to the directory.
    Record(BackupStep),
}

/// The result of a [`Step`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    Done,
    /// The entry at this index has begun the run.
    Begun(Index),
    /// The backup is written. The outcome has an error if it lacks an fsm.
    Taken(BackupOutcome),
    /// The catalog, and the identity that this cluster has in it.
    Surveyed(Catalog, Identity),
    /// The ids of the pruned backups, and the bytes freed.
    Pruned(Vec<String>, u64),
    /// The credentials lack permission to delete. This does not fail the backup.
    MayNotDelete,
    /// The repository is full.
    Full(String),
    Failed(String),
}

/// The current step of a scheduled run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Idle,
    CaughtUp,
    Take,
    Survey,
    Verify,
    Prune,
    RecordVerified,
    End,
}

/// The run that this node has begun.
#[derive(Debug, Default)]
struct Run {
    began: Index,
    outcome: BackupOutcome,
    /// The error from the full repository, while the run is freeing space.
    full: Option<String>,
    has_freed_space: bool,
    has_verified: bool,
    surveyed: Option<(Catalog, Identity)>,
    removed: Vec<String>,
    may_not_delete: bool,
}

/// Decides the next step of the schedule on one node. Polled.
#[derive(Debug)]
pub struct Scheduler {
    node: NodeId,
    phase: Phase,
    run: Run,
    /// The value of `now` when the scheduler last tried to begin a run.
    requested_at: Option<u64>,
}

impl Scheduler {
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            phase: Phase::Idle,
            run: Run::default(),
            requested_at: None,
        }
    }

    /// Returns the next step, if any. `now` is in seconds since the Unix epoch.
    pub fn poll(&mut self, now: u64, leads: bool, directory: &DirectoryState) -> Option<Step> {
        if self.is_replaced(directory) {
            self.phase = Phase::Idle;
        }
        let Some(backups) = &directory.backups else {
            self.phase = Phase::Idle;
            return None;
        };
        let is_due = leads && backups.due(now) <= now && !self.must_wait(backups, now);
        if is_due && self.phase == Phase::CaughtUp {
            self.requested_at = Some(now);
        }
        let step = match self.phase {
            Phase::Idle => is_due.then_some(Step::CatchUp),
            Phase::CaughtUp => is_due.then_some(Step::Begin(BackupStep::Begin(self.node))),
            Phase::Take => Some(Step::Take(backups.schedule.clone())),
            Phase::Survey => Some(Step::Survey),
            Phase::Verify => self.to_verify(directory).map(Step::Verify),
            Phase::Prune => Some(Step::Prune),
            Phase::RecordVerified => self.verified(directory).map(Step::Record),
            Phase::End => {
                let end = BackupStep::End(self.run.began, self.run.outcome.clone());
                Some(Step::Record(end))
            }
        };
        if step.is_some() {
            return step;
        }
        self.phase = match self.phase {
            Phase::Verify => Phase::Prune,
            Phase::RecordVerified => Phase::End,
            _ => Phase::Idle,
        };
        match self.phase {
            Phase::Idle => None,
            _ => self.poll(now, leads, directory),
        }
    }

    /// Returns true if this node started a run too recently to start another.
    ///
    /// This matters only if a clock was ahead. The recorded runs then have future timestamps and cannot determine the
    /// schedule.
    fn must_wait(&self, backups: &Backups, now: u64) -> bool {
        let is_ahead = backups.runs.front().is_some_and(|run| run.ended > now);
        let pause = match backups.failures {
            0 => backups.schedule.every_seconds,
            _ => backups.schedule.every_seconds.min(RETRY_SECONDS),
        };
        let has_just_run = self
            .requested_at
            .is_some_and(|at| (at..at.saturating_add(pause)).contains(&now));
        is_ahead && has_just_run && !backups.is_wanted && backups.running.is_none()
    }

    /// Returns true if another run has replaced this one, whose current step must then be cancelled.
    pub fn is_replaced(&self, directory: &DirectoryState) -> bool {
        let running = directory
            .backups
            .as_ref()
            .and_then(|backups| backups.running);
        !matches!(self.phase, Phase::Idle | Phase::CaughtUp)
            && running.is_none_or(|run| run.index != self.run.began)
    }

    /// Returns true if this node has no run, and is not about to begin one.
    pub fn is_idle(&self) -> bool {
        self.phase == Phase::Idle
    }

    /// Whether the repository was too full for the backup of this run.
    pub fn makes_room(&self) -> bool {
        self.run.full.is_some()
    }

    pub fn report(&mut self, report: Report) {
        let run = &mut self.run;
        self.phase = match (self.phase, report) {
            (Phase::Idle, Report::Done) => Phase::CaughtUp,
            (Phase::CaughtUp, Report::Begun(began)) => {
                *run = Run {
                    began,
                    ..Run::default()
                };
                Phase::Take
            }
            (Phase::Take, Report::Taken(outcome)) => {
                (run.outcome, run.has_verified) = (outcome, false);
                Phase::Survey
            }
            (Phase::Take, Report::Full(reason)) if !run.has_freed_space => {
                (run.full, run.has_freed_space) = (Some(reason), true);
                Phase::Survey
            }
            (Phase::Survey, Report::Surveyed(catalog, own)) => {
                run.surveyed = Some((catalog, own));
                Phase::Verify
            }
            (Phase::Verify, report) => {
                if let Report::Failed(reason) | Report::Full(reason) = report {
                    run.fail(reason);
                }
                run.has_verified = true;
                Phase::Survey
            }
            (Phase::Prune, Report::Pruned(removed, freed)) => {
                run.removed.extend(removed);
                match run.full.take_if(|_| freed > 0) {
                    Some(_) => Phase::Take,
                    None => run.end(None),
                }
            }
            (Phase::Prune, Report::MayNotDelete) => {
                run.may_not_delete = true;
                run.end(None)
            }
            (
                Phase::Take | Phase::Survey | Phase::Prune,
                Report::Failed(reason) | Report::Full(reason),
            ) => run.end(Some(reason)),
            (Phase::RecordVerified, _) => Phase::End,
            // The run still seems to be under way if its end was not recorded, so the leader repeats it.
            _ => Phase::Idle,
        };
    }

    /// Returns the backups that this run may remove. `catalog` must have been read under the repository's lock.
    pub fn to_prune(&self, catalog: &Catalog, directory: &DirectoryState) -> Vec<String> {
        let (Some((_, own)), Some(backups)) = (&self.run.surveyed, &directory.backups) else {
            return Vec::new();
        };
        if directory.needs_backup_review() {
            return Vec::new();
        }
        // A replaced run prunes nothing, because its successor may keep more backups.
        let is_current_run = |_: &Series<'_>| !self.is_replaced(directory);
        let series = scheduled_series(catalog, own).filter(is_current_run);
        series
            .flat_map(|series| series.to_prune(backups.schedule.keep))
            .collect()
    }

    fn to_verify(&self, directory: &DirectoryState) -> Option<String> {
        let (catalog, own) = self.run.surveyed.as_ref()?;
        let schedule = &directory.backups.as_ref()?.schedule;
        let every = Verification::of(directory).every_seconds;
        let newest = scheduled_series(catalog, own).next()?;
        let due = newest.to_verify(schedule, every, self.makes_room());
        due.filter(|_| !self.run.has_verified)
            .map(|listing| listing.id.clone())
    }

    fn verified(&self, directory: &DirectoryState) -> Option<BackupStep> {
        let (catalog, own) = self.run.surveyed.as_ref()?;
        let all = Vec::from_iter(scheduled_series(catalog, own));
        let complete = all
            .iter()
            .find(|series| series.newest().listing.is_complete);
        let newest = complete.and_then(|series| series.newest_with(VerificationStatus::Verified));
        let hurt = all.iter().flat_map(Series::damaged);
        let hurt = hurt
            .filter(|listing| !self.run.removed.contains(&listing.id))
            .count();
        let verified = Verified {
            time: newest.map(|listing| listing.time / 1_000_000),
            hurt: catalog.unreadable.saturating_add(hurt as u32),
            may_not_delete: self.run.may_not_delete,
        };
        let step = BackupStep::Verified(self.run.began, verified);
        directory.uses(Feature::VerifiedBackups).then_some(step)
    }
}

impl Run {
    /// Records an error. Only the first is kept, since it is the most informative.
    fn fail(&mut self, reason: String) {
        self.outcome.error.get_or_insert(reason);
    }

    fn end(&mut self, error: Option<String>) -> Phase {
        if let Some(reason) = self.full.take() {
            self.outcome.error = Some(reason);
        }
        error.into_iter().for_each(|reason| self.fail(reason));
        Phase::RecordVerified
    }
}

/// Returns the series of this cluster's scheduled backups, most recent first.
fn scheduled_series<'a>(
    catalog: &'a Catalog,
    own: &'a Identity,
) -> impl Iterator<Item = Series<'a>> {
    let all = catalog.series().into_iter();
    all.filter(move |series| series.newest().owner == *own && series.newest().listing.is_scheduled)
}
