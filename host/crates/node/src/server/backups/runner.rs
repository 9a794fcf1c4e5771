//! Performs the steps that the driver's [`Scheduler`] requests.

use std::sync::Arc;
use std::time::Duration;

use coracle_backup::{Error, Pruning, Repository, Survey};
use coracle_contract::printable;
use coracle_driver::backups::{Catalog, Report, Scheduler, Step};
use coracle_driver::directory::{BackupOutcome, BackupSchedule, BackupStep, DirectoryCommand};
use coracle_proto::GroupId;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::backup::catalog::{Contents, catalog_of};
use crate::backup::take::{TakeError, take};
use crate::server::backups::inventory::InventoryBuilder;
use crate::server::backups::schedule::reopen;
use crate::server::backups::scratch;
use crate::server::backups::source::NodeSource;
use crate::server::backups::states::States;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::Failure;

/// The interval at which the scheduler is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for applying a directory entry.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum length of an error message stored in the directory.
const MAX_ERROR_CHARS: usize = 600;

/// Takes the backups that are due.
#[derive(Debug)]
pub(crate) struct Runner {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
    source: NodeSource,
    cluster_name: String,
    verifying: Arc<AsyncMutex<()>>,
}

/// The state shared by the steps of one backup run.
#[derive(Debug, Default)]
struct RunState {
    repository: Option<Repository>,
    contents: Option<Arc<Contents>>,
}

impl Runner {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        inventories: &Arc<InventoryBuilder>,
        states: &Arc<States>,
    ) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            source: NodeSource {
                artifacts: Arc::clone(&parts.artifacts),
                inventories: Arc::clone(inventories),
                states: Arc::clone(states),
            },
            cluster_name: parts.settings.file.cluster.clone(),
            verifying: Arc::default(),
        }
    }

    pub(crate) async fn run(self) {
        let mut scheduler = Scheduler::new(self.cluster.node);
        loop {
            sleep(POLL_INTERVAL).await;
            let mut run_state = RunState::default();
            while let Some(step) = self.poll(&mut scheduler) {
                let replaced = async {
                    while !scheduler.is_replaced(&self.cluster.directory()) {
                        sleep(POLL_INTERVAL).await;
                    }
                };
                let report = tokio::select! {
                    report = self.execute(step, &scheduler, &mut run_state) => report,
                    () = replaced => break,
                };
                scheduler.report(report);
                // Wait for the next poll before retrying a failed directory operation.
                if scheduler.is_idle() {
                    break;
                }
            }
        }
    }

    fn poll(&self, scheduler: &mut Scheduler) -> Option<Step> {
        let leads = self.replicas.check_leads(GroupId::SYSTEM).is_ok();
        scheduler.poll(
            self.cluster.time.seconds(),
            leads,
            &self.cluster.directory(),
        )
    }

    async fn execute(&self, step: Step, scheduler: &Scheduler, run_state: &mut RunState) -> Report {
        let deadline = Instant::now() + ENTRY_TIMEOUT;
        let directory_result = match (step, &run_state.repository, &run_state.contents) {
            (Step::CatchUp, ..) => {
                *run_state = RunState::default();
                self.router.catch_up(deadline).await.map(|_| Report::Done)
            }
            (Step::Begin(step), ..) => self.begin(step, deadline).await,
            (Step::Record(step), ..) => self.record(step, deadline).await,
            (Step::Take(schedule), ..) => {
                self.features.prepare_scheduled_backup(deadline).await;
                return self.take_backup(&schedule, run_state).await;
            }
            (Step::Survey, Some(repository), _) => {
                let contents = Contents::of(repository).await.map(Arc::new);
                run_state.contents = contents.as_ref().ok().cloned();
                return contents.map_or_else(
                    |error| failure_report("", &error),
                    |contents| self.report_contents(&contents),
                );
            }
            (Step::Verify(id), _, Some(contents)) => {
                return self.verify(Arc::clone(contents), id).await;
            }
            (Step::Prune, Some(repository), _) => return self.prune(repository, scheduler).await,
            (step, ..) => {
                unreachable!("invariant: {step:?} follows a step that has opened the repository")
            }
        };
        directory_result.unwrap_or_else(|error| {
            warn!(%error, "cannot record a scheduled backup run; the leader will repeat the run");
            Report::Failed(error.to_string())
        })
    }

    async fn begin(&self, step: BackupStep, deadline: Instant) -> Result<Report, Failure> {
        let command = DirectoryCommand::Backups(step);
        let began = self
            .replicas
            .directory_here(&command, deadline)
            .await?
            .index;
        self.replicas
            .wait_applied(GroupId::SYSTEM, began, deadline)
            .await?;
        Ok(Report::Begun(began))
    }

    async fn record(&self, step: BackupStep, deadline: Instant) -> Result<Report, Failure> {
        if let BackupStep::End(_, outcome) = &step {
            let (backup, written_bytes) = (&outcome.backup, outcome.written_bytes);
            match &outcome.error {
                Some(error) => warn!(error, "a scheduled backup has failed"),
                None => info!(backup, written_bytes, "a scheduled backup was taken"),
            }
        }
        self.router
            .record(DirectoryCommand::Backups(step), deadline)
            .await?;
        Ok(Report::Done)
    }

    async fn take_backup(&self, schedule: &BackupSchedule, run_state: &mut RunState) -> Report {
        // Reuse the open repository, which remembers the writes that failed on a full disk.
        let repository = match run_state.repository.clone() {
            Some(repository) => repository,
            None => match reopen(schedule).await {
                Ok(repository) => run_state.repository.insert(repository).clone(),
                Err(error) => return Report::Failed(truncate_error(&error.to_string())),
            },
        };
        let taken = match take(&self.source, &repository, true).await {
            Ok(taken) => taken,
            Err(TakeError::Repository(error)) => return failure_report("", &error),
            Err(error) => return Report::Failed(truncate_error(&error.to_string())),
        };
        for digest in &taken.lost_plugins {
            warn!(%digest, "no node has an intact copy of a plugin, so backups omit it: upload the plugin again");
        }
        Report::Taken(BackupOutcome {
            fsms: taken.manifest.states.len() as u64,
            bytes: taken.manifest.bytes(),
            written_bytes: taken.written_bytes,
            error: taken.lacks().map(|missing| truncate_error(&missing)),
            backup: Some(taken.id),
        })
    }

    fn report_contents(&self, contents: &Contents) -> Report {
        for id in contents.survey.missing() {
            warn!(backup = %printable(id), "the manifest of a backup is missing: see `coracle backup list`");
        }
        let (index, directory) = self.cluster.latest_directory();
        let cluster_identity =
            Catalog::identity_of(&self.cluster_name, directory.lineage.as_ref(), index);
        Report::Surveyed(contents.catalog.clone(), cluster_identity)
    }

    async fn verify(&self, contents: Arc<Contents>, id: String) -> Report {
        let verify_guard = Arc::clone(&self.verifying).lock_owned().await;
        let verdict =
            scratch::verify(&self.source.artifacts, (contents, id.clone()), verify_guard).await;
        let fsms = match verdict {
            Ok(verdict) => verdict.fsms.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match fsms {
            Ok(fsms) => {
                let not_compared = fsms.values().filter(|fsm| fsm.unverified.is_some()).count();
                info!(backup = id, not_compared, "a scheduled backup was verified");
                Report::Done
            }
            Err(reason) => Report::Failed(truncate_error(&format!(
                "the trial restore of {id} has failed: {reason}"
            ))),
        }
    }

    async fn prune(&self, repository: &Repository, scheduler: &Scheduler) -> Report {
        let choose = |survey: &Survey| {
            let mut expired = scheduler.to_prune(&catalog_of(survey), &self.cluster.directory());
            expired.retain(|id| !survey.link_targets.contains(id));
            expired
        };
        let pruning = if scheduler.makes_room() {
            Pruning::Real
        } else {
            Pruning::Routine
        };
        match repository.remove(pruning, &choose).await {
            Ok(pruned) => Report::Pruned(pruned.removed, pruned.freed_bytes),
            Err(Error::MayNotDelete(_)) => Report::MayNotDelete,
            Err(error) => failure_report("old backups were not pruned: ", &error),
        }
    }
}

fn failure_report(context: &str, error: &Error) -> Report {
    let reason = truncate_error(&format!("{context}{error}"));
    match error {
        Error::Full(_) => Report::Full(reason),
        _ => Report::Failed(reason),
    }
}

fn truncate_error(reason: &str) -> String {
    printable(reason).chars().take(MAX_ERROR_CHARS).collect()
}
