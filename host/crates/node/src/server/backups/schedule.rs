//! Admin operations on the backup schedule.

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use coracle_backup::{Key, Location, Repository};
use coracle_client::{BackupRun, BackupSchedule, BackupStatus, Code, Expected, exact_code};
use coracle_driver::directory::{
    self, BackupStep, DirectoryCommand, DirectoryState, Refusal, ScheduleSetting, Verification,
};
use coracle_driver::features::Feature;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::Instant;

use crate::api::ApiError;
use crate::backup::{BackupError, read_key};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};

/// The longest interval: a year.
const MAX_EVERY_SECONDS: u64 = 366 * 24 * 60 * 60;

/// Why this node cannot open the repository of a schedule.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    #[error(transparent)]
    Key(#[from] BackupError),
    #[error(transparent)]
    Repository(#[from] coracle_backup::Error),
    #[error("{0} is gone or not mounted here: mount it on every node, or set the schedule again")]
    Gone(Location),
    #[error(
        "{0} is in the node's private temporary directory or in shared memory, which do not outlast the service: \
         choose a directory outside /tmp, /var/tmp and /dev/shm"
    )]
    Temporary(Location),
    #[error(
        "{0} is not encrypted, but the schedule has a key: choose another location, or drop the key with \
         --no-encryption"
    )]
    WouldDropKey(Location),
    #[error("the key or the location was not read: {0}")]
    Task(#[from] JoinError),
}

/// Sets and shows the schedule.
#[derive(Debug)]
pub(crate) struct Schedules {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    features: Arc<Features>,
}

impl Schedules {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
        })
    }

    pub(crate) async fn set(
        &self,
        wanted: BackupSchedule,
        deadline: Instant,
    ) -> Result<BackupStatus, ApiError> {
        if wanted.key_file.is_some() || wanted.no_encryption {
            let verify_every = wanted.verify_every_seconds;
            let schedule = self.prepare(wanted, None, deadline).await?;
            let step = unconditional(Some(schedule), verify_every);
            return self.record(step, deadline).await;
        }
        // The schedule keeps its key, so the change must not overwrite a key that another request sets meanwhile.
        loop {
            self.router.catch_up(deadline).await?;
            let before = self.cluster.directory();
            match self.replace(Some(wanted.clone()), &before, deadline).await {
                Err(error)
                    if error.problem().exact_code() == exact_code::SETTING_CHANGED
                        && Instant::now() < deadline => {}
                replaced => return replaced,
            }
        }
    }

    /// Sets or ends the schedule, unless it differs from `expected`. With the feature `contention`, the directory
    /// repeats the comparison when it applies the change.
    pub(crate) async fn replace_if(
        &self,
        wanted: Option<BackupSchedule>,
        expected: Expected,
        deadline: Instant,
    ) -> Result<BackupStatus, ApiError> {
        self.router.catch_up(deadline).await?;
        let before = self.cluster.directory();
        if Expected::backup_schedule(&self.status_of(&before)) != expected {
            return Err(changed());
        }
        self.replace(wanted, &before, deadline).await
    }

    /// Sets or ends the schedule, unless it has changed since `before`.
    async fn replace(
        &self,
        wanted: Option<BackupSchedule>,
        before: &DirectoryState,
        deadline: Instant,
    ) -> Result<BackupStatus, ApiError> {
        let present = before.backups.as_ref();
        let last = present
            .map(|backups| &backups.schedule)
            .or(before.ended_schedule.as_ref());
        let present_key = last.and_then(|schedule| schedule.key_file.clone());
        let verify_every_seconds = wanted
            .as_ref()
            .and_then(|wanted| wanted.verify_every_seconds);
        let schedule = match wanted {
            Some(wanted) => Some(self.prepare(wanted, present_key, deadline).await?),
            None if before.backups.is_none() => return Ok(self.status_of(before)),
            None => None,
        };
        let expected = Box::new(ScheduleSetting::of(before));
        let step = if self.router.uses(Feature::Contention, deadline).await? {
            BackupStep::SetIf {
                expected,
                schedule,
                verify_every_seconds,
            }
        } else if ScheduleSetting::of(&self.cluster.directory()) == *expected {
            unconditional(schedule, verify_every_seconds)
        } else {
            return Err(changed());
        };
        self.record(step, deadline).await
    }

    /// Checks that this node can use the schedule, and enables the features that it needs. The schedule gets
    /// `present_key` unless it names a key or refuses encryption.
    async fn prepare(
        &self,
        wanted: BackupSchedule,
        present_key: Option<String>,
        deadline: Instant,
    ) -> Result<directory::BackupSchedule, ApiError> {
        let has_verify_interval = wanted.verify_every_seconds.is_some();
        let no_encryption = wanted.no_encryption;
        let mut schedule = validate_schedule(wanted)?;
        let keeps_key = schedule.key_file.is_none() && !no_encryption;
        if keeps_key {
            schedule.key_file = present_key;
        }
        let node = self.cluster.node;
        open(&schedule, no_encryption)
            .await
            .map_err(|reason| match reason {
                OpenError::Repository(coracle_backup::Error::NotEncrypted(location))
                    if keeps_key =>
                {
                    OpenError::WouldDropKey(location)
                }
                reason => reason,
            })
            .map_err(|reason| bad_request(format!("on {node}: {reason}")))?;
        self.features
            .use_feature_soon(Feature::Backups, deadline)
            .await?;
        self.features.prepare_restores(deadline).await;
        if has_verify_interval {
            self.features
                .use_feature_soon(Feature::VerifiedBackups, deadline)
                .await?;
        }
        Ok(schedule)
    }

    pub(crate) async fn end(&self, deadline: Instant) -> Result<BackupStatus, ApiError> {
        match self.router.uses(Feature::Backups, deadline).await? {
            true => self.record(BackupStep::Set(None), deadline).await,
            false => Ok(self.status()),
        }
    }

    pub(crate) async fn request_run(&self, deadline: Instant) -> Result<BackupStatus, ApiError> {
        self.router.catch_up(deadline).await?;
        if self.cluster.directory().backups.is_none() {
            let error = ApiError::new(Code::Conflict, "the cluster has no backup schedule");
            return Err(error.with_hint("set one with `coracle backup schedule`"));
        }
        self.record(BackupStep::Want, deadline).await
    }

    async fn record(&self, step: BackupStep, deadline: Instant) -> Result<BackupStatus, ApiError> {
        self.router
            .record(DirectoryCommand::Backups(step), deadline)
            .await?;
        Ok(self.status())
    }

    /// Returns the status from the local copy of the directory, so it works without a leader.
    pub(crate) fn status(&self) -> BackupStatus {
        self.status_of(&self.cluster.directory())
    }

    fn status_of(&self, directory: &DirectoryState) -> BackupStatus {
        let mut status = BackupStatus::default();
        status.ended_schedule = directory.ended_schedule.as_ref().map(schedule_to_api);
        let Some(backups) = &directory.backups else {
            return status;
        };
        let (mut schedule, now) = (
            schedule_to_api(&backups.schedule),
            self.cluster.time.seconds(),
        );
        if directory.uses(Feature::VerifiedBackups) {
            let Verification {
                every_seconds,
                found,
            } = Verification::of(directory);
            schedule.verify_every_seconds = Some(every_seconds);
            status.verified_age_seconds = found.time.map(|time| now.saturating_sub(time));
            (status.hurt, status.may_not_delete) = (found.hurt, found.may_not_delete);
        }
        status.schedule = Some(schedule);
        status.pruning_suspended = directory.needs_backup_review();
        status.running_on = backups.running.map(|run| run.node.0);
        status.next = Some(backups.due(now));
        status.age_seconds = backups.last_good.map(|_| backups.age(now));
        status.failures = backups.failures;
        status.runs = backups.runs.iter().map(run_to_api).collect();
        status
    }
}

fn changed() -> ApiError {
    Failure::from(FailureKind::Directory(Refusal::SettingChanged)).into()
}

fn unconditional(
    schedule: Option<directory::BackupSchedule>,
    verify_every: Option<u64>,
) -> BackupStep {
    match (schedule, verify_every) {
        (Some(schedule), Some(every)) => BackupStep::SetVerified(schedule, every),
        (schedule, _) => BackupStep::Set(schedule),
    }
}

fn schedule_to_api(stored: &directory::BackupSchedule) -> BackupSchedule {
    let mut schedule = BackupSchedule::new(&stored.to, stored.every_seconds, stored.keep.get());
    schedule.key_file.clone_from(&stored.key_file);
    schedule
}

fn run_to_api(run: &directory::BackupRun) -> BackupRun {
    let (mut shown, outcome) = (BackupRun::default(), run.outcome.clone());
    (shown.began, shown.ended, shown.node) = (run.start.time, run.ended, run.start.node.0);
    (shown.backup, shown.error, shown.fsms) = (outcome.backup, outcome.error, outcome.fsms);
    (shown.bytes, shown.written_bytes) = (outcome.bytes, outcome.written_bytes);
    shown
}

fn bad_request(detail: impl Into<String>) -> ApiError {
    ApiError::new(Code::BadRequest, detail)
}

fn validate_schedule(wanted: BackupSchedule) -> Result<directory::BackupSchedule, ApiError> {
    let location = wanted.to.parse::<Location>();
    let location = location.map_err(|error| bad_request(format!("to: {error}")))?;
    if matches!(&location, Location::Folder(path) if path.is_relative()) {
        let message = format!(
            "{location} is a relative path: specify the absolute path of a directory on the nodes"
        );
        return Err(bad_request(message));
    }
    if wanted.no_encryption && wanted.key_file.is_some() {
        let message = "`key_file` and `no_encryption` contradict each other: specify only one";
        return Err(bad_request(message));
    }
    // The error leaves the value out, since that may be the key itself.
    let key_file = wanted.key_file;
    if key_file
        .as_ref()
        .is_some_and(|path| Path::new(path).is_relative())
    {
        let message =
            "the key file has a relative path: specify the absolute path of a file on the nodes";
        return Err(bad_request(message));
    }
    for (name, seconds) in [
        ("every", Some(wanted.every_seconds)),
        ("verify every", wanted.verify_every_seconds),
    ] {
        if let Some(seconds) = seconds.filter(|seconds| !(1..=MAX_EVERY_SECONDS).contains(seconds))
        {
            let message = format!(
                "invalid interval `{name}` of {seconds} s: expected 1 to {MAX_EVERY_SECONDS}"
            );
            return Err(bad_request(message));
        }
    }
    Ok(directory::BackupSchedule {
        to: location.to_string(),
        every_seconds: wanted.every_seconds,
        keep: NonZeroU32::new(wanted.keep)
            .ok_or_else(|| bad_request("invalid value for `keep`: expected 1 or more"))?,
        key_file,
    })
}

/// Opens the schedule's repository with this node's key and credentials, creating it if necessary.
async fn open(
    schedule: &directory::BackupSchedule,
    no_encryption: bool,
) -> Result<Repository, OpenError> {
    let (location, key) = location_and_key(schedule).await?;
    if let Location::Folder(path) = location.clone()
        && spawn_blocking(move || coracle_os::is_ephemeral(&path)).await?
    {
        return Err(OpenError::Temporary(location));
    }
    Ok(match no_encryption {
        true => Repository::create_unencrypted(&location).await?,
        false => Repository::create(&location, key).await?,
    })
}

/// Opens an existing repository. A directory that is not mounted on this node must not be initialized as a new
/// repository.
pub(super) async fn reopen(schedule: &directory::BackupSchedule) -> Result<Repository, OpenError> {
    let (location, key) = location_and_key(schedule).await?;
    match Repository::open(&location, key).await {
        Err(coracle_backup::Error::NoRepository(_)) => Err(OpenError::Gone(location)),
        opened => Ok(opened?),
    }
}

async fn location_and_key(
    schedule: &directory::BackupSchedule,
) -> Result<(Location, Option<Key>), OpenError> {
    let file = schedule.key_file.clone();
    let key = spawn_blocking(move || read_key(file.as_deref().map(Path::new))).await??;
    Ok((schedule.to.parse()?, key))
}
