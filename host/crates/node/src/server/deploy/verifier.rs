//! Verifies a state before an export or upgrade. The check runs on the node that received the request, so it does not
//! depend on the leader's release.
//!
//! A check performs a *round trip*: the plugin serializes the state, a new instance restores it, and the results are
//! compared. Exports and upgrades depend on the same steps.

use std::sync::Arc;

use coracle_client::{Code, Verification};
use coracle_contract::Digest;
use coracle_driver::directory::tenant_of;
use coracle_driver::fsm::{Finding, Mode, RoundTripError, Unverified, WorkerState};
use coracle_driver::payload::Attachment;
use coracle_driver::task::Step;
use coracle_proto::{GroupId, Index, NodeId};
use tokio::time::Instant;

use crate::api::ApiError;
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::snapshots::Snapshots;
use crate::server::fsms::checks::{Checks, Subject};
use crate::server::replicas::{Replicas, describe, halfway, is_stuck_replica};
use crate::server::router::Router;
use crate::server::rpc::hints::near;
use crate::server::rpc::{Failure, FailureKind, Hints};

const FORCE_SAVE: &str = "`coracle snapshot save --force` saves the state anyway, for use with a plugin build \
                          that can read it";
const FORCE_UPGRADE: &str =
    "`coracle upgrade --force` upgrades anyway, and keeps the state as the new plugin restores it";

const REHEARSE_ELSEWHERE: &str = "send the request to the fsm's leader or another node that runs the fsm; \
                                  `coracle upgrade --force` skips the dry run";

/// The result of the check before an export.
#[derive(Debug)]
pub(crate) struct ExportPrecheck {
    verification: Verification,
    /// A lower bound on the index of the checked state, or `None` if no check ran.
    after: Option<Index>,
}

/// Verifies that states survive a round trip through a snapshot.
#[derive(Debug)]
pub(crate) struct Verifier {
    node: NodeId,
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    checks: Arc<Checks>,
    artifacts: Arc<ArtifactStore>,
    snapshots: Arc<Snapshots>,
}

impl Verifier {
    pub(crate) fn new(parts: &Components, snapshots: &Arc<Snapshots>) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            checks: Arc::clone(&parts.checks),
            artifacts: Arc::clone(&parts.artifacts),
            snapshots: Arc::clone(snapshots),
        })
    }

    /// Performs a dry run of an upgrade on a copy of the running instance. An error refuses the upgrade.
    pub(crate) async fn rehearse(
        &self,
        (name, group): (&str, GroupId),
        plugin: Digest,
        deadline: Instant,
    ) -> Result<Verification, ApiError> {
        self.router.catch_up(deadline).await?;
        let allowed = self.cluster.directory().check_upgrade(name, plugin);
        allowed.map_err(|refusal| Failure::from(FailureKind::Directory(refusal)))?;
        self.check_hosted(name, group)?;
        let _held = self.artifacts.uses.hold(Attachment::Plugin(plugin)).await;
        let nodes = self.cluster.nodes.fsm_hosts();
        self.artifacts.stage_here(plugin, &nodes).await?;
        let (finding, _) = self.check_running(group, Some(plugin), deadline).await?;
        // A replica that has moved away meanwhile would let the upgrade pass unverified.
        self.check_hosted(name, group)?;
        // Suggest `--force` only if the state differs. A call that fails here would also fail in the log.
        let differs = matches!(finding, Err(RoundTripError::Differs { .. }));
        let failure = match finding_to_result(finding) {
            Ok(verification) => return Ok(verification),
            Err(failure) => failure,
        };
        let hint = match differs {
            true => Some(FORCE_UPGRADE.to_owned()),
            false => {
                self.measured_hint((name, group), Some(plugin), &failure, deadline)
                    .await
            }
        };
        let error = failure.of(name, &self.cluster.hints);
        Err(hint.into_iter().fold(error, ApiError::with_hint))
    }

    /// Fails if the fsm has no local replica for a dry run, so that the client tries another node.
    fn check_hosted(&self, name: &str, group: GroupId) -> Result<(), ApiError> {
        if self.cluster.workers.get(group).is_some() {
            return Ok(());
        }
        let why = self.replicas.not_hosted(group);
        let text = format!("cannot perform a dry run of the upgrade of {name} on this node: {why}");
        Err(ApiError::new(Code::Unavailable, text).with_hint(REHEARSE_ELSEWHERE))
    }

    /// Returns a hint with sufficient limits for a round trip that exceeded a limit, if the required values can be
    /// measured.
    async fn measured_hint(
        &self,
        (name, group): (&str, GroupId),
        successor: Option<Digest>,
        failure: &Failure,
        deadline: Instant,
    ) -> Option<String> {
        let exceeded_limit = failure.limit()?;
        let limits = self.cluster.workers.get(group)?.spec.as_ref()?.limits;
        let needs = self.checks.needs(
            group,
            (successor, exceeded_limit.clone()),
            halfway(deadline),
        );
        let preview: Vec<_> = near(needs.await?, &limits).collect();
        let includes_exceeded_limit = preview
            .iter()
            .any(|(name, ..)| *name == exceeded_limit.name);
        includes_exceeded_limit.then(|| self.cluster.hints.for_needs(name, preview))
    }

    /// Checks the state before an export is proposed. An error refuses the export.
    pub(crate) async fn before_export(
        &self,
        (name, group): (&str, GroupId),
        deadline: Instant,
    ) -> Result<ExportPrecheck, ApiError> {
        let (finding, after) = self.check_running(group, None, deadline).await?;
        let failure = match finding_to_result(finding) {
            Ok(verification) => {
                return Ok(ExportPrecheck {
                    verification,
                    after,
                });
            }
            Err(failure) => failure,
        };
        let hint = self
            .measured_hint((name, group), None, &failure, deadline)
            .await;
        let error = refused_export(name, failure, &self.cluster.hints);
        Err(hint.into_iter().fold(error, ApiError::with_hint))
    }

    /// Checks the exported file too, if other entries were applied after the first check.
    pub(crate) async fn after_export(
        &self,
        name: &str,
        (precheck, index): (ExportPrecheck, Index),
        deadline: Instant,
    ) -> Result<Verification, ApiError> {
        if precheck.after.is_none_or(|after| after + 1 == index) {
            return Ok(precheck.verification);
        }
        let finding = self.check_file(name, Some(index), deadline).await;
        let finding = finding.unwrap_or_else(|gone| Err(unchecked(&gone)));
        finding_to_result(finding)
            .map_err(|failure| refused_export(name, failure, &self.cluster.hints))
    }

    /// Verifies a local snapshot for a caller who may have only read access.
    pub(crate) async fn verify_file(
        &self,
        name: &str,
        index: Option<Index>,
        deadline: Instant,
    ) -> Result<Verification, ApiError> {
        self.router.group_of(name, deadline).await?;
        if let Err(throttled) = self.cluster.usage.check(tenant_of(name)) {
            return Ok(Verification::not_verified(
                Failure::from(throttled).to_string(),
            ));
        }
        finding_to_result(self.check_file(name, index, deadline).await?).map_err(|failure| {
            // Omit the guest's log output, which this caller may not read.
            let detail = None;
            refused_export(name, Failure { detail, ..failure }, &self.cluster.hints)
        })
    }

    /// Checks a state that includes every acknowledged write. If a check ran, also returns the applied index before it.
    async fn check_running(
        &self,
        group: GroupId,
        successor: Option<Digest>,
        deadline: Instant,
    ) -> Result<(Finding, Option<Index>), Failure> {
        let running_status = || {
            let status = self.cluster.workers.get(group);
            status.filter(|status| {
                matches!(status.state, WorkerState::Starting | WorkerState::Running)
            })
        };
        // An upgrade goes unverified only if the leader could not perform the dry run either.
        let may_skip_check =
            || successor.is_none() || self.cluster.leaders.get(group) == Some(self.node);
        let try_elsewhere_error = |why: String| {
            let words = format!(
                "cannot perform a dry run of the upgrade on {}: {why}; {REHEARSE_ELSEWHERE}",
                self.node
            );
            Failure::not_applied(Code::Unavailable, words)
        };
        if running_status().is_some() {
            let acknowledged = self.router.confirm(group, false, deadline).await?;
            if let Err(behind) = self
                .replicas
                .wait_while_active(group, acknowledged, halfway(deadline))
                .await
            {
                return match may_skip_check() {
                    true => Ok((Err(unchecked(&behind)), None)),
                    false => Err(try_elsewhere_error(behind.to_string())),
                };
            }
        }
        let stuck = self
            .cluster
            .workers
            .get(group)
            .filter(|status| is_stuck_replica(status));
        if let Some(status) = stuck.filter(|_| !may_skip_check()) {
            return Err(try_elsewhere_error(describe(&status.state)));
        }
        Ok(match running_status() {
            None => (Err(Unverified::NotRunning.into()), None),
            Some(status) if status.mode == Mode::Logical => {
                (Err(Unverified::NoImages.into()), None)
            }
            Some(status) => {
                let subject = Subject::Running(successor);
                let finding = self.checks.check(group, subject, halfway(deadline)).await;
                (finding, Some(status.applied))
            }
        })
    }

    async fn check_file(
        &self,
        name: &str,
        index: Option<Index>,
        deadline: Instant,
    ) -> Result<Finding, Failure> {
        let file = self.snapshots.opened(name, index, deadline).await?;
        let (group, subject) = (GroupId(file.info.group), Subject::File(file.reader));
        let status = self.cluster.workers.get(group);
        if status.is_some_and(|status| {
            status.state == WorkerState::Running && status.mode == Mode::Logical
        }) {
            return Ok(Err(Unverified::NoImages.into()));
        }
        Ok(self.checks.check(group, subject, halfway(deadline)).await)
    }
}

/// Returns the verification result for a check that the client chose to skip.
pub(super) fn forced() -> Verification {
    Verification::not_verified("it was forced")
}

fn unchecked(failure: &Failure) -> RoundTripError {
    Unverified::Host(failure.to_string()).into()
}

/// Converts a finding to a result. A failed call is reported as if it had failed in a log entry.
fn finding_to_result(finding: Finding) -> Result<Verification, Failure> {
    match finding {
        Ok(()) => Ok(Verification::verified()),
        Err(RoundTripError::Unverified(why)) => Ok(Verification::not_verified(why.to_string())),
        Err(RoundTripError::Failed(call)) => Err(Failure {
            detail: call.class.map(|_| Box::new(call.detail)),
            ..Failure::from(FailureKind::HostEntry {
                step: call.step,
                class: call.class,
                message: call.message,
            })
        }),
        Err(differs @ RoundTripError::Differs { .. }) => Err(Failure::not_applied(
            Code::RestoreFailed,
            format!("{differs}; nothing was changed"),
        )),
    }
}

fn refused_export(name: &str, failure: Failure, hints: &Hints) -> ApiError {
    let is_written = !matches!(
        failure.why,
        FailureKind::HostEntry {
            step: Step::Snapshot,
            ..
        }
    );
    let error = failure.of(name, hints);
    match is_written && error.problem().hint.is_none() {
        true => error.with_hint(FORCE_SAVE),
        false => error,
    }
}
