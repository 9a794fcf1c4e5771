//! Stores plugins and images, the large files that log entries refer to by digest. A file is durable on a majority
//! before an entry refers to it, and other nodes fetch it on demand.
//!
//! Here, an *image* is a snapshot file that a user has uploaded for a restore.

mod compile_queue;
pub(super) mod converter;
pub(super) mod disk_space;
mod images;
pub(super) mod inbound;
pub(super) mod machines;
pub(super) mod plugins;
mod quorum;
pub(super) mod removed;
pub(super) mod rollback_store;
pub(super) mod segments;
pub(super) mod skip_holds;
pub(super) mod transfers;
mod upload_owners;
pub(super) mod uses;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::Digest;
use coracle_driver::Disk;
use coracle_driver::payload::Attachment;
use coracle_log::{Reader, SnapshotFiles};
use coracle_proto::{GroupId, NodeId};
use coracle_runtime::{Plugin, StageError};
use coracle_transport::BulkError;
use tokio::time::Instant;
use tracing::{info, warn};

use self::converter::Converter;
use self::disk_space::SpaceChecker;
use self::machines::Sandboxes;
use self::plugins::{PluginError, Plugins};
use self::removed::RemovedFsms;
use self::rollback_store::RollbackStore;
use self::skip_holds::SkipHolds;
use self::transfers::blocking;
use self::upload_owners::UploadOwners;
use self::uses::ArtifactTracker;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::server::cluster::ClusterView;
use crate::server::peers::{Peers, is_answer};
use crate::server::rpc::bulk::Bulk;
use crate::server::rpc::{Failure, FailureKind, request};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library";

#[derive(Debug)]
pub(super) struct ArtifactStore {
    pub(super) plugins: Arc<Plugins>,
    /// The store of snapshots and uploaded images.
    pub(super) files: SnapshotFiles,
    /// Tracks the stored plugins and images, and their last use.
    pub(super) uses: Arc<ArtifactTracker>,
    /// The log, whose entries refer to plugins and images.
    pub(super) log: Reader,
    pub(super) room: SpaceChecker,
    pub(super) converter: Arc<Converter>,
    pub(super) kept: Arc<RollbackStore>,
    pub(super) removed_fsms: Arc<RemovedFsms>,
    pub(super) skip_holds: Arc<SkipHolds>,
    upload_owners: UploadOwners,
    peers: Arc<Peers>,
    cluster: Arc<ClusterView>,
    /// The maximum state size of a new fsm.
    max_snapshot_bytes: u64,
    /// The maximum size of a new fsm's rows.
    max_store_bytes: u64,
}

/// The storage components from which the artifact store is opened.
#[derive(Debug)]
pub(super) struct ArtifactStorage {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) plugins: Arc<Plugins>,
    pub(super) files: SnapshotFiles,
    pub(super) log: Reader,
}

/// The reason that a fetch from one node failed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum FetchError {
    /// The node responded, but has no usable copy.
    Refused(String),
    /// The node was unreachable, or the data was truncated or corrupt. A retry may help.
    Failed(String),
}

impl ArtifactStore {
    pub(super) fn open(
        config: &Config,
        shelf: ArtifactStorage,
        peers: Arc<Peers>,
        cluster: Arc<ClusterView>,
        metrics: &Arc<Metrics>,
    ) -> anyhow::Result<Self> {
        let ArtifactStorage {
            disk,
            plugins,
            files,
            log,
        } = shelf;
        let stored = plugins::stored(&*disk)?.into_iter().map(Attachment::Plugin);
        let images = files.images()?.into_iter().map(Attachment::Image);
        let uses = ArtifactTracker::of(stored.chain(images));
        let low_water_bytes = config.storage.low_water_bytes;
        let kept = RollbackStore::open(&config.data_dir, &disk, files.clone(), log.clone())?;
        let skip_holds = Arc::new(SkipHolds::open(Arc::clone(&disk))?);
        let removed_fsms = Arc::new(RemovedFsms::open(Arc::clone(&disk)));
        let upload_owners =
            UploadOwners::open(Arc::clone(&disk), files.clone(), Arc::clone(&uses))?;
        let room = SpaceChecker {
            node: NodeId(config.node),
            disk,
            low_water_bytes,
        };
        let sandboxes = Sandboxes::new(Arc::clone(&plugins), Arc::clone(metrics));
        let converter = Converter::new(sandboxes, files.clone(), Arc::clone(&uses), room.clone());
        Ok(Self {
            plugins,
            files,
            uses,
            log,
            room,
            converter: Arc::new(converter),
            kept: Arc::new(kept),
            removed_fsms,
            upload_owners,
            skip_holds,
            peers,
            cluster,
            max_snapshot_bytes: config.max_snapshot_bytes(),
            max_store_bytes: config.most_limits().store_bytes,
        })
    }

    /// Validates, compiles and durably stores a plugin. `tenant` is the uploader, if the directory does not know it
    /// yet.
    pub(super) async fn add_plugin(
        &self,
        digest: Digest,
        bytes: Bytes,
        tenant: Option<&str>,
    ) -> Result<Arc<Plugin>, Failure> {
        let turn = self.plugins.turn(digest, tenant).await;
        let (uses, tenant) = (Arc::clone(&self.uses), tenant.map(str::to_owned));
        let added = run_blocking(&self.plugins, move |plugins| {
            let added = plugins.add(digest, &bytes, tenant.as_deref(), &turn);
            // Track the plugin even after a failure, which may have left files behind.
            uses.record_use(Attachment::Plugin(digest));
            added
        });
        added.await
    }

    /// Refuses a new plugin if disk space is low.
    pub(super) fn check_capacity(&self, digest: &Digest, bytes: u64) -> Result<(), Failure> {
        match self.plugins.is_stored(digest) {
            true => Ok(()),
            false => Ok(self.room.check(bytes, 0)?),
        }
    }

    /// Removes a plugin or an image that was not used after `since`.
    pub(super) async fn discard(&self, what: Attachment, since: coracle_proto::Instant) {
        let (uses, plugins) = (Arc::clone(&self.uses), Arc::clone(&self.plugins));
        let (files, owners) = (self.files.clone(), self.upload_owners.clone());
        let removed = blocking(move || {
            let removed = uses.end(what, since, || match what {
                Attachment::Plugin(digest) => {
                    plugins.remove(digest).map_err(|error| error.to_string())
                }
                Attachment::Image(digest) => {
                    owners.forget(digest).map_err(|error| error.to_string())?;
                    files
                        .remove_image(&digest)
                        .map_err(|error| error.to_string())
                }
            });
            removed.transpose()
        });
        match removed.await {
            // The file may have been requested but never received.
            Ok(None | Some(0)) => {}
            Ok(Some(bytes)) => {
                info!(target: LOG_TARGET, %what, bytes, "removed an unreferenced file")
            }
            Err(reason) => {
                warn!(
                    target: LOG_TARGET, %what, reason,
                    "cannot remove an unreferenced file; will retry at the next start"
                )
            }
        }
    }

    /// Ensures that a plugin is durable and compiled on this node, fetching it from `sources` if necessary.
    pub(super) async fn stage_here(
        &self,
        digest: Digest,
        sources: &[NodeId],
    ) -> Result<Arc<Plugin>, Failure> {
        let uses = Arc::clone(&self.uses);
        let found = run_blocking(&self.plugins, move |plugins| {
            uses.record_use(Attachment::Plugin(digest));
            plugins.get(digest)
        });
        match found.await? {
            Some(plugin) => Ok(plugin),
            None => Ok(self.fetch_and_add(digest, sources).await?.1),
        }
    }

    async fn fetch_and_add(
        &self,
        digest: Digest,
        sources: &[NodeId],
    ) -> Result<(Bytes, Arc<Plugin>), Failure> {
        let mut tried = Vec::new();
        for source in self.others(sources) {
            match self.fetch_plugin(source, digest).await {
                Ok(bytes) => {
                    info!(target: LOG_TARGET, %digest, from = %source, "a plugin was fetched");
                    return Ok((bytes.clone(), self.add_plugin(digest, bytes, None).await?));
                }
                Err(reason) => tried.push((source, reason)),
            }
        }
        Err(fetch_failed_everywhere(format!("plugin {digest}"), &tried))
    }

    /// Returns a plugin's bytes, verified against its digest. A corrupt or missing file is fetched from a peer.
    pub(super) async fn plugin_file(&self, digest: Digest) -> Result<Bytes, Failure> {
        match run_blocking(&self.plugins, move |plugins| plugins.stored(digest)).await? {
            Some(bytes) => Ok(bytes),
            None => Ok(self
                .fetch_and_add(digest, &self.cluster.nodes.fsm_hosts())
                .await?
                .0),
        }
    }

    /// Stages a plugin on this node and all reachable peers. Requires a majority of the nodes, or a quorum of `group`,
    /// whose log will refer to the plugin.
    pub(super) async fn stage_everywhere(
        &self,
        digest: Digest,
        group: Option<GroupId>,
        deadline: Instant,
    ) -> Result<Arc<Plugin>, Failure> {
        let all = self.cluster.nodes.fsm_hosts();
        let plugin = self.stage_here(digest, &all).await?;
        let stage = request::Stage {
            plugin: digest,
            from: self.cluster.node,
        };
        let asked = self.peers.broadcast(&all, stage, deadline, is_answer).await;
        // Fail if a reachable node cannot run the plugin, because it would get stuck at the entry.
        let asked = asked.map_err(|(peer, failure)| {
            let (node, why) = (peer.0, Box::new(failure.why));
            Failure::from(FailureKind::CannotStage { node, why })
        })?;
        for reason in self.check_copies(asked, group, &format!("plugin {digest}"))? {
            warn!(
                target: LOG_TARGET, %digest, reason,
                "a node has not stored and compiled the plugin yet, and will fetch it after reconnecting"
            );
        }
        Ok(plugin)
    }

    async fn fetch_plugin(&self, source: NodeId, digest: Digest) -> Result<Bytes, FetchError> {
        let reader = self.peers.fetch(source, &Bulk::Plugin { digest }).await?;
        let bytes = reader.read_all(plugins::MAX_PLUGIN_BYTES as usize).await?;
        // Nodes of release 0.2.0 send their file without verifying it.
        let is_sound = move || {
            (plugins::digest_of(&bytes) == digest)
                .then_some(bytes)
                .ok_or("its file is damaged")
        };
        blocking(is_sound).await.map_err(FetchError::Refused)
    }

    fn others<'a>(&'a self, nodes: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
        nodes
            .iter()
            .copied()
            .filter(|node| *node != self.cluster.node)
    }
}

impl From<BulkError> for FetchError {
    fn from(error: BulkError) -> Self {
        match error {
            BulkError::Refused { .. } => Self::Refused(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl fmt::Display for FetchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(reason) | Self::Failed(reason)) = self;
        f.write_str(reason)
    }
}

/// Returns the error for a file that no node provided. The file counts as lost only if every node responded.
fn fetch_failed_everywhere(what: String, tried: &[(NodeId, FetchError)]) -> Failure {
    let mut whys = tried.iter().map(|(_, why)| why);
    let nowhere = whys.all(|why| matches!(why, FetchError::Refused(_)));
    let tried = tried.iter().map(|(node, why)| format!("{node}: {why}"));
    let tried = tried.collect();
    FailureKind::NotFetched {
        what,
        tried,
        nowhere,
    }
    .into()
}

/// Runs `work` on a blocking thread, where it may wait for the compiler.
async fn run_blocking<T: Send + 'static>(
    plugins: &Arc<Plugins>,
    work: impl FnOnce(&Plugins) -> Result<T, PluginError> + Send + 'static,
) -> Result<T, Failure> {
    let plugins = Arc::clone(plugins);
    let worked = tokio::task::spawn_blocking(move || work(&plugins)).await;
    worked.map_or_else(
        |error| Err(Failure::not_applied(Code::Internal, error.to_string())),
        |result| result.map_err(plugin_failed),
    )
}

fn plugin_failed(error: PluginError) -> Failure {
    let code = match error {
        PluginError::Invalid(StageError::Imports(imports)) => {
            return FailureKind::Imports { imports }.into();
        }
        PluginError::WrongDigest { .. } => Code::DigestMismatch,
        PluginError::Invalid(
            StageError::Engine(_) | StageError::Cache { .. } | StageError::Compiler(_),
        )
        | PluginError::Io { .. } => Code::Internal,
        PluginError::Invalid(StageError::Lacks(_) | StageError::NoMemory(_)) => Code::Unavailable,
        PluginError::Invalid(_) => Code::InvalidPlugin,
    };
    Failure::not_applied(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_could_not_be_asked_for_may_still_be_somewhere() {
        let refused = FetchError::from(BulkError::Refused {
            reason: "no such plugin".to_owned(),
        });
        let away = FetchError::from(BulkError::NotConnected {
            reason: "no answer within 1s".to_owned(),
        });
        let of = |tried: &[FetchError]| {
            let tried: Vec<_> = tried.iter().map(|why| (NodeId(2), why.clone())).collect();
            fetch_failed_everywhere("plugin 00".into(), &tried).code()
        };
        assert_eq!(of(&[]), Code::NotFound);
        assert_eq!(of(std::slice::from_ref(&refused)), Code::NotFound);
        assert_eq!(of(&[refused, away]), Code::Unavailable);
    }
}
