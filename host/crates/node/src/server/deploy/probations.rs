//! Executes the driver's decisions about probations (automatic-rollback windows).
//!
//! A *probation* is a period after an upgrade in which too many failed calls trigger an automatic rollback.

use std::sync::Arc;

use coracle_client::{Code, Rollback, Way};
use coracle_driver::directory::{Author, HistoryStep, ProbationEnd};
use coracle_driver::rollback::probations::{
    self, ProbationTask, ProbationTaskError, ProbationTaskKind,
};
use coracle_driver::rollback::{Now, Replica};
use coracle_proto::GroupId;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};
use tracing::{error, warn};

use crate::api::ApiError;
use crate::server::artifacts::rollback_store::RollbackStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::differences::preview;
use crate::server::deploy::revisions::{HISTORY_TIMEOUT, Revisions};
use crate::server::deploy::rollbacks::Rollbacks;
use crate::server::replicas::Replicas;
use crate::server::rpc::{Failure, FailureKind};

const INTERVAL: Duration = Duration::from_millis(500);

/// The timeout of one rollback attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(600);

/// Watches the fsms on probation that this node leads.
#[derive(Debug)]
pub(crate) struct Probations {
    cluster: Arc<ClusterView>,
    kept: Arc<RollbackStore>,
    replicas: Arc<Replicas>,
    revisions: Arc<Revisions>,
    rollbacks: Arc<Rollbacks>,
}

impl Probations {
    pub(crate) fn new(
        parts: &Components,
        revisions: &Arc<Revisions>,
        rollbacks: &Arc<Rollbacks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            kept: Arc::clone(&parts.artifacts.kept),
            replicas: Arc::clone(&parts.replicas),
            revisions: Arc::clone(revisions),
            rollbacks: Arc::clone(rollbacks),
        })
    }

    /// Polls the probations for as long as the node runs.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut policy, started) = (probations::Probations::default(), Instant::now());
        let mut tasks = JoinSet::new();
        // The last directory version without probations, which need not be scanned again.
        let mut idle_directory = None;
        loop {
            sleep(INTERVAL).await;
            let (time, uptime) = (self.cluster.time.now(), started.elapsed());
            let now = Now { time, uptime };
            while let Some(Ok((task, result))) = tasks.try_join_next() {
                policy.done(now, &task, result);
            }
            let directory = self.cluster.directory();
            if idle_directory
                .as_ref()
                .is_some_and(|previous| Arc::ptr_eq(previous, &directory))
            {
                continue;
            }
            let histories = &directory.histories;
            let is_idle = histories
                .iter()
                .all(|(_, history)| history.probation().is_none());
            idle_directory = is_idle.then(|| Arc::clone(&directory));
            for task in policy.poll(now, &directory, |group| self.replica(group)) {
                let this = Arc::clone(&self);
                tasks.spawn(async move {
                    let result = this
                        .execute(&task)
                        .await
                        .map_err(|error| ProbationTaskError {
                            is_final: error.problem().code == Code::Conflict,
                            reason: preview(&error.problem().detail),
                        });
                    (task, result)
                });
            }
        }
    }

    fn replica(&self, group: GroupId) -> Option<Replica> {
        let mut replica = self.cluster.replica(group)?;
        if replica.dormant_due > 0 {
            let kept = self.cluster.directory().histories.get(group)?.kept;
            replica.upgraded = kept.and_then(|kept| self.kept.time_of(group, kept.upgrade));
        }
        Some(replica)
    }

    async fn execute(&self, task: &ProbationTask) -> Result<(), ApiError> {
        let (group, upgrade) = (task.group, task.upgrade);
        match &task.duty {
            ProbationTaskKind::Confirm => {
                let deadline = Instant::now() + HISTORY_TIMEOUT;
                self.replicas.confirm_lead(group, deadline).await?;
            }
            ProbationTaskKind::RollBack(breach) => {
                warn!(%group, upgrade, ?breach, "an upgrade has failed its probation");
                let directory = self.cluster.directory();
                let (name, _) = directory
                    .fsm_of(group)
                    .ok_or_else(|| Failure::from(FailureKind::NotHosted))?;
                let mut order = Rollback::new(Way::Code, true);
                order.upgrade = Some(upgrade);
                let deadline = Instant::now() + ATTEMPT_TIMEOUT;
                let back = self
                    .rollbacks
                    .roll_back(Author::Probation, name, &order, deadline);
                back.await?;
            }
            // Do not mark the probation as passed while a rollback is running. A restarted leader would try to, because
            // it has forgotten the failed calls that triggered the rollback.
            ProbationTaskKind::End(ProbationEnd::Passed)
                if self.cluster.workers.is_rolling_back(group) =>
            {
                return Err(Failure::from(FailureKind::Busy).into());
            }
            ProbationTaskKind::End(end) => {
                let step = HistoryStep::EndProbation(upgrade, end.clone());
                self.revisions.record(group, step).await?;
                if matches!(end, ProbationEnd::Failed(_)) {
                    error!(%group, upgrade, "the automatic rollback failed: `coracle fsm history` shows the reason");
                }
            }
        }
        Ok(())
    }
}
