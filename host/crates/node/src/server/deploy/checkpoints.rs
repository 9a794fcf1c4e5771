//! Takes snapshots and exports on demand.
//!
//! A *checkpoint* is a log entry at which every replica writes a snapshot. An *export* also includes the state as
//! serialized by the plugin (a *portable* snapshot), rather than only an *image* of its memory.

use std::sync::Arc;

use coracle_client::{Checked, Code, Snapshotted, TakeSnapshot};
use coracle_contract::Gate;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::payload::Body;
use coracle_proto::{GroupId, Index};
use tokio::time::{Duration, Instant, sleep, timeout_at};

use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::verifier::{Verifier, forced};
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Failure, request};

/// The time reserved before a request's deadline for sending the response.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);

/// How long a worker may wait for disk space for a snapshot. It retries once a second.
const DISK_SPACE_TIMEOUT: Duration = Duration::from_secs(2);

/// Proposes checkpoints at an fsm's leader.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    verifier: Arc<Verifier>,
}

impl Checkpoints {
    pub(crate) fn new(parts: &Components, verifier: &Arc<Verifier>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            verifier: Arc::clone(verifier),
        })
    }

    pub(crate) async fn take(
        &self,
        name: String,
        wanted: TakeSnapshot,
        force: bool,
        deadline: Instant,
    ) -> Result<Checked<Snapshotted>, ApiError> {
        let group = self.router.group_of(&name, deadline).await?;
        let export_precheck = match wanted.export && !force {
            true => Some(
                self.verifier
                    .before_export((&name, group), deadline)
                    .await?,
            ),
            false => None,
        };
        // The leader of an fsm without images may run an older release, which does not know the export request. A plain
        // checkpoint suffices, because all of that fsm's snapshots are portable.
        let lacks_images = self.cluster.workers.has_gate(group, Gate::Images) == Some(false);
        let router = &self.router;
        let taken = if wanted.export && !lacks_images {
            let here = |_| self.export_here(group, deadline);
            router
                .change(request::Export { group }, deadline, here)
                .await
        } else {
            let here = |_| self.checkpoint_here(group, deadline);
            router
                .change(request::Checkpoint { group }, deadline, here)
                .await
        };
        let index = taken
            .map_err(|failure| failure.of(&name, &self.cluster.hints))?
            .reply()
            .index;
        self.wait_saved(group, index, deadline).await;
        let verification = match export_precheck {
            Some(precheck) => Some(
                self.verifier
                    .after_export(&name, (precheck, index), deadline)
                    .await?,
            ),
            None => wanted.export.then(forced),
        };
        Ok(Checked::new(Snapshotted { index }, verification))
    }

    pub(crate) async fn checkpoint_here(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.snapshot_here(group, Body::Checkpoint, deadline).await
    }

    pub(crate) async fn export_here(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        // Only nodes that support images can decode an `Export` entry.
        let entry = match self.cluster.workers.has_gate(group, Gate::Images) {
            Some(true) => Body::Export,
            _ => Body::Checkpoint,
        };
        self.snapshot_here(group, entry, deadline).await
    }

    /// Takes a snapshot by proposing `entry`. Fails early if the worker is waiting for disk space.
    async fn snapshot_here(
        &self,
        group: GroupId,
        entry: Body,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let is_waiting_for_space =
            |status: Arc<WorkerStatus>| matches!(status.state, WorkerState::WaitingForRoom { .. });
        let detect_full_disk = async {
            sleep(DISK_SPACE_TIMEOUT).await;
            while !self
                .cluster
                .workers
                .get(group)
                .is_some_and(is_waiting_for_space)
            {
                sleep(DISK_SPACE_TIMEOUT).await;
            }
        };
        tokio::select! {
            taken = self.replicas.host_entry(group, entry, deadline) => taken,
            () = detect_full_disk => {
                let message = format!(
                    "the disk of {} has no room for the snapshot, which is taken once it has: free some space \
                     there, or remove an fsm",
                    self.cluster.node
                );
                Err(Failure::not_applied(Code::DiskFull, message).in_doubt())
            }
        }
    }

    /// Waits until this node has saved the snapshot too, so that the client can download it here. Returns early if the
    /// replica is lagging or not running.
    async fn wait_saved(&self, group: GroupId, index: Index, deadline: Instant) {
        let status = self.cluster.workers.watch(group);
        if let Some(mut status) = status {
            let saved = status.wait_for(|status| {
                status.snapshot_index >= index || status.state != WorkerState::Running
            });
            tokio::select! {
                _ = timeout_at(deadline - RESPONSE_MARGIN, saved) => {}
                () = self.replicas.falls_behind(group) => {}
            }
        }
    }
}
