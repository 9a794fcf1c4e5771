//! Runs the schedule of backups while this node leads the directory, so that it runs once in the cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_backup::{Hash, Inventory, Manifest};
use coracle_client::BackupOf;
use coracle_contract::{Digest, printable};
use coracle_driver::directory::{
    AccessToken, BackupOutcome, BackupSchedule, BackupStep, Backups, DirectoryCommand,
};
use coracle_driver::payload::Attachment;
use coracle_proto::{GroupId, Index};
use futures_util::stream::BoxStream;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::api::ApiError;
use crate::backup::take::{Source, take};
use crate::server::backups::inventory::Inventories;
use crate::server::backups::schedule::reopen;
use crate::server::backups::states::States;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::parts::Parts;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::Failure;

/// Between two looks at the schedule.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// For an entry of the directory, and for a snapshot.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(30);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(300);

/// Characters of an error that the directory keeps.
const MAX_ERROR_CHARS: usize = 600;

/// Takes the backups that are due.
#[derive(Debug)]
pub(crate) struct Runner {
    known: Arc<Known>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    library: Arc<Library>,
    inventories: Arc<Inventories>,
    states: Arc<States>,
}

impl Runner {
    pub(crate) fn new(parts: &Parts, inventories: &Arc<Inventories>, states: &Arc<States>) -> Self {
        Self {
            known: Arc::clone(&parts.known),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            library: Arc::clone(&parts.library),
            inventories: Arc::clone(inventories),
            states: Arc::clone(states),
        }
    }

    pub(crate) async fn run(self) {
        loop {
            sleep(LOOK_AGAIN).await;
            if self.is_due()
                && let Err(error) = self.run_once().await
            {
                warn!(%error, "a run of the backup schedule was not recorded; the leader repeats it");
            }
        }
    }

    fn is_due(&self) -> bool {
        let (directory, now) = (self.known.directory(), self.known.time.seconds());
        let is_due = directory
            .backups
            .as_ref()
            .is_some_and(|it| it.due(now) <= now);
        is_due && self.replicas.check_leads(GroupId::SYSTEM).is_ok()
    }

    /// The schedule, for as long as the run that began at this index is the one that counts.
    fn schedule_of(&self, began: Index) -> Option<BackupSchedule> {
        let directory = self.known.directory();
        let counts = |it: &&Backups| it.running.is_some_and(|run| run.index == began);
        Some(directory.backups.as_ref().filter(counts)?.schedule.clone())
    }

    async fn run_once(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + ENTRY_TIMEOUT;
        // A new leader may not have applied the end of the last run yet.
        self.router.catch_up(deadline).await?;
        if !self.is_due() {
            return Ok(());
        }
        let begin = DirectoryCommand::Backups(BackupStep::Begin(self.known.node));
        let began = self.replicas.directory_here(&begin, deadline).await?.index;
        self.replicas
            .wait_applied(GroupId::SYSTEM, began, deadline)
            .await?;
        let Some(schedule) = self.schedule_of(began) else {
            return Ok(());
        };
        let replaced = async {
            while self.schedule_of(began).is_some() {
                sleep(LOOK_AGAIN).await;
            }
        };
        let mut outcome = BackupOutcome::default();
        let done = tokio::select! {
            done = self.back_up(&schedule, &mut outcome) => done,
            () = replaced => return Ok(()),
        };
        outcome.error = done
            .err()
            .map(|it| printable(&it).chars().take(MAX_ERROR_CHARS).collect());
        match &outcome.error {
            Some(error) => warn!(error, "a scheduled backup has failed"),
            None => info!(
                backup = outcome.backup,
                written_bytes = outcome.written_bytes,
                "a scheduled backup was taken"
            ),
        }
        let end = DirectoryCommand::Backups(BackupStep::End(began, outcome));
        self.router
            .record(end, Instant::now() + ENTRY_TIMEOUT)
            .await
    }

    async fn back_up(
        &self,
        schedule: &BackupSchedule,
        outcome: &mut BackupOutcome,
    ) -> Result<(), String> {
        let repository = reopen(schedule).await?;
        let taken = take(self, &repository, true)
            .await
            .map_err(|it| it.to_string())?;
        outcome.backup = Some(taken.id.clone());
        outcome.fsms = taken.manifest.states.len() as u64;
        (outcome.bytes, outcome.written_bytes) = (taken.manifest.bytes(), taken.written_bytes);
        // After the time was brought back, the newest backup has not the latest id.
        let is_own = |id: &str, it: &Manifest| {
            it.is_scheduled
                && it.inventory.cluster == taken.manifest.inventory.cluster
                && id != taken.id
        };
        let pruned = repository.prune(schedule.keep, is_own).await;
        pruned.map_err(|it| format!("old backups were not pruned: {it}"))?;
        taken.lacks().map_or(Ok(()), Err)
    }
}

impl Source for Runner {
    type Error = ApiError;

    async fn inventory(&self) -> Result<Inventory, ApiError> {
        let (admin, deadline) = (AccessToken::first(), Instant::now() + ENTRY_TIMEOUT);
        self.inventories
            .of(&admin, BackupOf::default(), deadline)
            .await
    }

    async fn plugin(&self, digest: Hash) -> Result<Bytes, ApiError> {
        let _held = self
            .library
            .uses
            .hold(Attachment::Plugin(Digest(digest.0)))
            .await;
        Ok(self.library.plugin_file(Digest(digest.0)).await?)
    }

    async fn state(&self, fsm: &str) -> Result<BoxStream<'static, Bytes>, ApiError> {
        self.states
            .pieces(fsm, Instant::now() + SNAPSHOT_TIMEOUT)
            .await
    }
}
