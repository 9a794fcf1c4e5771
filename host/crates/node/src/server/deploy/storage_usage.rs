//! Reports to the directory the storage that an fsm uses in excess of its configured queue sizes and table limit, so
//! that the excess counts toward its tenant's quotas.
//!
//! A *route* is a link's record in the cluster directory (the replicated metadata). A restored state can contain
//! message queues that have no route.

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, OwnershipStep, QueueUsage, StorageUsage,
};
use coracle_driver::features::Feature;
use coracle_driver::links::LinkView;
use coracle_proto::GroupId;
use tokio::time::{Duration, Instant, sleep};
use tracing::debug;

use crate::server::cluster::ClusterView;
use crate::server::cluster::workers::Subscriber;
use crate::server::components::Components;
use crate::server::deploy::revisions::HISTORY_TIMEOUT;
use crate::server::fsms::Fsms;
use crate::server::router::Router;
use crate::server::rpc::Failure;

const INTERVAL: Duration = Duration::from_secs(1);

/// Measures the fsms that this node leads.
#[derive(Debug)]
pub(crate) struct StorageReporter {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    router: Arc<Router>,
}

impl StorageReporter {
    pub(crate) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            router: Arc::clone(&parts.router),
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        let mut watched = BTreeSet::new();
        loop {
            sleep(INTERVAL).await;
            watched.extend(self.cluster.workers.take_changed(Subscriber::Storage));
            watched.retain(|group| self.may_exceed_reservations(*group));
            let directory = self.cluster.directory();
            if !directory.uses(Feature::Operations) {
                continue;
            }
            watched.extend(directory.measured_groups());
            for &group in &watched {
                if let Err(failure) = self.report(group).await {
                    debug!(%group, %failure, "cannot report the fsm's storage usage");
                    break;
                }
            }
        }
    }

    fn may_exceed_reservations(&self, group: GroupId) -> bool {
        let has_held_queue = |view: &LinkView| {
            view.links
                .all_outgoing()
                .any(|(_, queue)| queue.generation == 0)
        };
        self.cluster.workers.migration(group).is_some()
            || self
                .fsms
                .links(group)
                .is_some_and(|view| !view.answers.is_empty() || has_held_queue(&view))
    }

    async fn report(&self, group: GroupId) -> Result<(), Failure> {
        // The directory is read before the replica, so the replica includes every restore that has ended by `seen`.
        let (seen, directory) = self.cluster.latest_directory();
        if !self.cluster.leaders.is_local(group) || directory.lock_of(group).is_some() {
            return Ok(());
        }
        let measured = self.measure(&directory, group);
        let Some(usage) =
            measured.filter(|usage| usage.differs_from(directory.storage_usage(group)))
        else {
            return Ok(());
        };
        let command = DirectoryCommand::Ownership(OwnershipStep::Measure { group, usage, seen });
        self.router
            .prepare(command, Instant::now() + HISTORY_TIMEOUT)
            .await
    }

    fn measure(&self, directory: &DirectoryState, group: GroupId) -> Option<StorageUsage> {
        let (status, (_, fsm)) = (self.cluster.workers.get(group)?, directory.fsm_of(group)?);
        // A replica that has not run since the node started does not know its state, so keep the recorded usage.
        // `asks_caller` is set once the plugin has run.
        let is_known = status.asks_caller.is_some() || self.cluster.awaits_restore(&status);
        let mut usage = if is_known {
            StorageUsage::default()
        } else {
            directory.storage_usage(group).clone()
        };
        if let Some(view) = self.fsms.links(group) {
            usage.queues = directory.uncovered_queues(group, &view);
        }
        if let Some(migration) = &status.migration
            && migration.stored_bytes > directory.limits_of(fsm).store_bytes
        {
            usage.table_bytes = migration.stored_bytes;
        }
        Some(usage)
    }
}

/// Reserves quota for the queues of a saved state. Returns the links for which the tenant has no quota left.
///
/// A restore must hold the lock on the group. The next measurement after the restore replaces the reservation.
pub(crate) async fn reserve_queues(
    cluster: &ClusterView,
    router: &Router,
    group: GroupId,
    saved: &LinkView,
    deadline: Instant,
) -> Result<BTreeSet<String>, Failure> {
    let mut queues = QueueUsage::of_saved(saved);
    if !queues.is_empty() {
        let step = OwnershipStep::ReserveQueues {
            group,
            queues: queues.clone(),
        };
        router
            .prepare(DirectoryCommand::Ownership(step), deadline)
            .await?;
    }
    let directory = cluster.directory();
    queues.retain(|link, queue| !directory.is_queue_reserved(group, link, queue.size));
    Ok(queues.into_keys().collect())
}
