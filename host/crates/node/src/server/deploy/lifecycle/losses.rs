//! Protects the backups of an fsm that is removed while it is unavailable.
//!
//! After the removal, scheduled backups succeed again but no longer contain the fsm. Pruning would then eventually
//! delete the last backup from which the fsm can be restored.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_driver::directory::DirectoryCommand;
use coracle_driver::features::Feature;
use coracle_driver::recovery::RecoveryStep;
use coracle_proto::{GroupId, NodeId};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::Lifecycle;
use crate::api::ApiError;
use crate::server::replicas::halfway;

/// How long an fsm may take to answer before it counts as unavailable.
const SERVING_TIMEOUT: Duration = Duration::from_secs(3);

impl Lifecycle {
    /// Returns the nodes that are being removed and do not answer.
    pub(super) async fn lost_nodes(&self) -> BTreeSet<NodeId> {
        let mut probes = Vec::new();
        for (&node, member) in &self.cluster.directory().members.nodes {
            if member.leaving {
                probes.push(async move { self.peers.is_down(node).await.then_some(node) });
            }
        }
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Returns true if a schedule prunes backups, and the removal of this fsm is not yet decided.
    pub(super) fn prunes_backups_of(&self, group: GroupId) -> bool {
        let directory = self.cluster.directory();
        directory.backups.is_some() && !directory.needs_backup_review() && !self.is_removed(group)
    }

    pub(super) async fn is_serving(&self, group: GroupId, deadline: Instant) -> bool {
        let deadline = halfway(deadline).min(Instant::now() + SERVING_TIMEOUT);
        if self.features.is_known_to_lack(Feature::Messages) {
            // An earlier release can only confirm that the fsm has a leader.
            return self.router.confirm(group, false, deadline).await.is_ok();
        }
        self.links.is_serving(group, deadline).await
    }

    /// Suspends backup pruning. This must precede the removal in the log, so that a running backup cannot see the
    /// removal and still prune.
    pub(super) async fn suspend_pruning(
        &self,
        lost: &BTreeSet<NodeId>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let enabled = self
            .features
            .use_feature_without(Feature::Operations, lost, deadline);
        enabled.await.map_err(|failure| {
            ApiError::from(failure).with_hint(
                "the schedule could prune the last backup of this unavailable fsm: run `coracle backup schedule \
                 --off` first",
            )
        })?;
        let command = DirectoryCommand::Recovery(RecoveryStep::RequireBackupReview);
        Ok(self.router.prepare(command, deadline).await?)
    }
}
