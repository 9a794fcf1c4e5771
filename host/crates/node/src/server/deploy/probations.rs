//! Executes the driver's decisions about probations (automatic-rollback windows).

use std::sync::Arc;

use coracle_client::{Code, Rollback, Way};
use coracle_driver::directory::{Author, HistoryStep, ProbationEnd};
use coracle_driver::rollback::probations::{self, ProbationTaskKind, ProbationTask, ProbationTaskError};
use coracle_driver::rollback::{Now, Replica};
use coracle_proto::GroupId;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};
use tracing::{error, warn};

use crate::api::ApiError;
use crate::server::deploy::differences::short;
use crate::server::deploy::revisions::{NOTE_TIMEOUT, Revisions};
use crate::server::deploy::rollbacks::Rollbacks;
use crate::server::known::Known;
use crate::server::library::kept::KeptStates;
use crate::server::parts::Parts;
use crate::server::replicas::Replicas;
use crate::server::rpc::{Failure, Why};

const INTERVAL: Duration = Duration::from_millis(500);

/// The timeout of one rollback attempt.
const TRY_TIMEOUT: Duration = Duration::from_secs(600);

/// Watches the fsms on probation that this node leads.
#[derive(Debug)]
pub(crate) struct Probations {
    known: Arc<Known>,
    kept: Arc<KeptStates>,
    replicas: Arc<Replicas>,
    revisions: Arc<Revisions>,
    rollbacks: Arc<Rollbacks>,
}

impl Probations {
    pub(crate) fn new(
        parts: &Parts,
        revisions: &Arc<Revisions>,
        rollbacks: &Arc<Rollbacks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            kept: Arc::clone(&parts.library.kept),
            replicas: Arc::clone(&parts.replicas),
            revisions: Arc::clone(revisions),
            rollbacks: Arc::clone(rollbacks),
        })
    }

    /// Polls the probations for as long as the node runs.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut judge, started) = (probations::Probations::default(), Instant::now());
        let mut errands = JoinSet::new();
        // The last directory version without probations, which need not be scanned again.
        let mut calm = None;
        loop {
            sleep(INTERVAL).await;
            let (time, uptime) = (self.known.time.now(), started.elapsed());
            let now = Now { time, uptime };
            while let Some(Ok((errand, result))) = errands.try_join_next() {
                judge.done(now, &errand, result);
            }
            let directory = self.known.directory();
            if calm.as_ref().is_some_and(|previous| Arc::ptr_eq(previous, &directory)) {
                continue;
            }
            let histories = &directory.histories;
            let is_calm = histories.iter().all(|(_, history)| history.probation().is_none());
            calm = is_calm.then(|| Arc::clone(&directory));
            for errand in judge.poll(now, &directory, |group| self.replica(group)) {
                let this = Arc::clone(&self);
                errands.spawn(async move {
                    let result = this.carry_out(&errand).await.map_err(|error| ProbationTaskError {
                        is_final: error.problem().code == Code::Conflict,
                        reason: short(&error.problem().detail),
                    });
                    (errand, result)
                });
            }
        }
    }

    fn replica(&self, group: GroupId) -> Option<Replica> {
        let mut replica = self.known.replica(group)?;
        if replica.dormant_due > 0 {
            let kept = self.known.directory().histories.get(group)?.kept;
            replica.upgraded = kept.and_then(|kept| self.kept.time_of(group, kept.upgrade));
        }
        Some(replica)
    }

    async fn carry_out(&self, errand: &ProbationTask) -> Result<(), ApiError> {
        let (group, upgrade) = (errand.group, errand.upgrade);
        match &errand.duty {
            ProbationTaskKind::Confirm => {
                let deadline = Instant::now() + NOTE_TIMEOUT;
                self.replicas.confirm_lead(group, deadline).await?;
            }
            ProbationTaskKind::RollBack(breach) => {
                warn!(%group, upgrade, ?breach, "an upgrade has failed its probation");
                let directory = self.known.directory();
                let (name, _) = directory
                    .fsm_of(group)
                    .ok_or_else(|| Failure::from(Why::NotHosted))?;
                let mut order = Rollback::new(Way::Code, true);
                order.upgrade = Some(upgrade);
                let deadline = Instant::now() + TRY_TIMEOUT;
                let back = self
                    .rollbacks
                    .roll_back(Author::Probation, name, &order, deadline);
                back.await?;
            }
            // A restarted leader has forgotten the failed calls for which the rollback began.
            ProbationTaskKind::End(ProbationEnd::Passed) if self.known.workers.is_rolling_back(group) => {
                return Err(Failure::from(Why::Busy).into());
            }
            ProbationTaskKind::End(end) => {
                let step = HistoryStep::EndProbation(upgrade, end.clone());
                self.revisions.note(group, step).await?;
                if matches!(end, ProbationEnd::Failed(_)) {
                    error!(%group, upgrade, "the automatic rollback failed: `coracle fsm history` shows the reason");
                }
            }
        }
        Ok(())
    }
}
