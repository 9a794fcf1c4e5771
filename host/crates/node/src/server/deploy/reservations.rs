//! Releases the plugins and limits that an interrupted change has left reserved in the directory.
//!
//! Before an upgrade or a change of limits, the leader reserves the new plugin or quota in the cluster directory (the
//! replicated metadata). If the leader then crashes, the reservation remains.

use std::sync::{Arc, Weak};

use coracle_driver::directory::{DirectoryState, Fsm};
use coracle_driver::payload::Attachment;
use coracle_proto::GroupId;
use tokio::time::{Duration, Instant, sleep};
use tracing::debug;

use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::revisions::{HISTORY_TIMEOUT, Revisions};
use crate::server::rpc::Failure;

const INTERVAL: Duration = Duration::from_secs(5);

/// Compares the directory with the fsms that this node leads.
#[derive(Debug)]
pub(crate) struct Reservations {
    cluster: Arc<ClusterView>,
    artifacts: Arc<ArtifactStore>,
    revisions: Arc<Revisions>,
}

impl Reservations {
    pub(crate) fn new(parts: &Components, revisions: &Arc<Revisions>) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            artifacts: Arc::clone(&parts.artifacts),
            revisions: Arc::clone(revisions),
        }
    }

    /// Periodically releases stale reservations, until the node stops.
    pub(crate) async fn run(self) {
        let (mut scanned, mut groups) = (Weak::new(), Vec::new());
        loop {
            sleep(INTERVAL).await;
            let directory = self.cluster.directory();
            if !scanned.ptr_eq(&Arc::downgrade(&directory)) {
                let fsms = directory
                    .fsms
                    .values()
                    .filter(|fsm| has_reservation(&directory, fsm));
                groups = fsms.map(|fsm| fsm.group).collect();
                scanned = Arc::downgrade(&directory);
            }
            for &group in &groups {
                if self.cluster.leaders.is_local(group)
                    && let Err(failure) = self.release(group).await
                {
                    debug!(%group, %failure, "cannot release the plugin or quota reserved by an interrupted \
                         change; will retry");
                }
            }
        }
    }

    async fn release(&self, group: GroupId) -> Result<(), Failure> {
        let (directory, deadline) = (self.cluster.directory(), Instant::now() + HISTORY_TIMEOUT);
        let Some(((name, fsm), current_spec)) =
            directory.fsm_of(group).zip(self.revisions.spec_of(group))
        else {
            return Ok(());
        };
        self.revisions.check_unlocked(group)?;
        // Keep the reservation if the plugin's file is in use, because an upgrade request may still be distributing it.
        if let Some(plugin) = fsm.planned.filter(|plugin| *plugin != current_spec.plugin)
            && !self.artifacts.uses.is_held(Attachment::Plugin(plugin))
            && directory.check_upgrade(name, current_spec.plugin).is_ok()
        {
            self.revisions
                .withdraw_plan(group, plugin, deadline)
                .await?;
        }
        let applied = self
            .cluster
            .workers
            .get(group)
            .map_or(0, |status| status.applied);
        if let Some((limits, reserved_at)) = directory.limits.get(&group)
            && *limits != current_spec.limits
            && *reserved_at <= applied
        {
            self.revisions.settle_limits(group, deadline).await?;
        }
        Ok(())
    }
}

fn has_reservation(directory: &DirectoryState, fsm: &Fsm) -> bool {
    fsm.planned.is_some_and(|plugin| plugin != fsm.plugin)
        || directory.limits.contains_key(&fsm.group)
}
