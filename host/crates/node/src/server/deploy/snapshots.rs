//! Serves this node's snapshots and log to clients.

mod downloads;

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{Code, DigestHex, SnapshotInfo, SnapshotList};
use coracle_contract::Digest;
use coracle_driver::directory::Placement;
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::{LogError, LogReader as _, SnapshotReader, SnapshotStore as _, recording};
use coracle_log::{Reader, SnapshotInfo as FileInfo};
use coracle_proto::{Entry, GroupId, Index, LogId, NodeId};
use tokio::time::Instant;

use self::downloads::Downloads;
use crate::api::{ApiError, OpenSnapshot};
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};

/// The maximum size of a page of log entries. A single entry may exceed it.
const PAGE_BYTES: usize = 1 << 20;

/// A snapshot file that is open.
pub(crate) struct Opened {
    pub(super) info: SnapshotInfo,
    pub(super) reader: Box<dyn SnapshotReader>,
}

impl OpenSnapshot for Opened {
    fn info(&self) -> &SnapshotInfo {
        &self.info
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), String> {
        self.reader
            .read_raw(offset, buffer)
            .map_err(|error| error.to_string())
    }
}

/// Reads the files of this node for clients.
#[derive(Debug)]
pub(crate) struct Snapshots {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    downloads: Arc<Downloads>,
}

impl Snapshots {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            downloads: Downloads::new(parts),
        })
    }

    pub(crate) async fn list(
        &self,
        fsm: String,
        deadline: Instant,
    ) -> Result<SnapshotList, ApiError> {
        Ok(SnapshotList {
            node: self.node.0,
            snapshots: self.listed(&fsm, deadline).await?,
        })
    }

    /// Opens a snapshot as one self-contained file. If the snapshot links table files, its length and digest differ
    /// from the listing.
    pub(crate) async fn open(
        &self,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Result<Box<dyn OpenSnapshot>, ApiError> {
        let (info, reader) = match (self.opened(&fsm, index, deadline).await, index) {
            (Ok(opened), _) if opened.reader.files().is_empty() => (opened.info, opened.reader),
            (Ok(opened), _) => self.downloads.open_or_create(opened.info).await?,
            (Err(gone), Some(index)) if gone.code() == Code::NotFound => {
                let group = self.router.resolve(&fsm, deadline).await?.group;
                self.downloads
                    .kept((group, index), None)
                    .await?
                    .ok_or(gone)?
            }
            (Err(failure), _) => return Err(failure.into()),
        };
        Ok(Box::new(Opened { info, reader }))
    }

    async fn listed(&self, fsm: &str, deadline: Instant) -> Result<Vec<SnapshotInfo>, Failure> {
        let fsm = self.router.resolve(fsm, deadline).await?;
        let group = fsm.group;
        // Fail if the fsm has no replica here. An empty list would keep the client from asking a node that has
        // snapshots.
        if self.cluster.workers.get(group).is_none() && self.replicas.is_elsewhere(group) {
            return Err(self.replicas.not_hosted(group));
        }
        // Refuse only if this replica's state differs from the majority's. If replicas differ but no state has a
        // majority, the operator may want a copy of each state.
        if let Some(explanation) = self
            .cluster
            .workers
            .quarantine(group)
            .filter(|quarantine| quarantine.is_outvoted())
        {
            return Err(FailureKind::Ended {
                cause: explanation.to_string(),
            }
            .into());
        }
        let files = self.artifacts.files.clone();
        let list = blocking(move || files.list(group)).await;
        let list = list.map_err(|reason| Failure::not_applied(Code::Internal, reason))?;
        // A replica that is moving here may not have received a snapshot yet.
        if list.is_empty() && fsm.placement != Placement::All && !self.replicas.is_settled(group) {
            return Err(self.replicas.not_hosted(group));
        }
        Ok(list.iter().filter_map(info).collect())
    }

    pub(crate) async fn opened(
        &self,
        fsm: &str,
        index: Option<u64>,
        deadline: Instant,
    ) -> Result<Opened, Failure> {
        let mut list = self.listed(fsm, deadline).await?;
        if let Some(index) = index {
            list.retain(|snapshot| snapshot.index == index);
        }
        let info = list.pop().ok_or_else(|| {
            let fsm = fsm.to_owned();
            Failure::from(FailureKind::NoSnapshot { fsm, index })
        })?;
        let files = self.artifacts.files.clone();
        let (group, digest) = (GroupId(info.group), Digest(info.digest.0));
        let last = LogId {
            term: info.term,
            index: info.index,
        };
        let reader = blocking(move || files.open(group, last, &digest)).await;
        let reader = reader.map_err(|reason| Failure::not_applied(Code::NotFound, reason))?;
        Ok(Opened { info, reader })
    }

    /// Returns an encoded page of committed log entries, starting at `from`, or at the oldest entry if `from` is 0.
    pub(crate) async fn recorded(
        &self,
        fsm: &str,
        from: Index,
        deadline: Instant,
    ) -> Result<Bytes, Failure> {
        let group = self.router.resolve(fsm, deadline).await?.group;

        let commit = self
            .inbox
            .status(group)
            .await
            .ok_or_else(|| self.replicas.not_hosted(group))?
            .raft
            .commit;
        let log = self.artifacts.log.clone();
        let page = blocking(move || page(&log, group, from, commit)).await;
        let page = page.map_err(|reason| Failure::not_applied(Code::Internal, reason))?;
        page.map(|entries| recording::encode(&entries).into())
            .map_err(|first| {
                let text = format!(
                    "the log of {fsm} begins at entry {first} on this node: earlier entries were compacted into \
                     snapshots"
                );
                Failure::not_applied(Code::NotFound, text)
            })
    }
}

/// Reads a page of the entries `from..=through`. If `from` was compacted, the inner error is the first available index.
fn page(
    log: &Reader,
    group: GroupId,
    from: Index,
    through: Index,
) -> Result<Result<Vec<Entry>, Index>, LogError> {
    let first = || log.floor(group).map_or(0, |floor| floor.last.index + 1);
    let from = if from == 0 { first() } else { from };
    match log.entries(group, from, through, PAGE_BYTES) {
        Err(LogError::Compacted { .. }) => match first() {
            first if from < first => Ok(Err(first)),
            // The entries have not been written yet.
            _ => Ok(Ok(Vec::new())),
        },
        read => read.map(Ok),
    }
}

/// Describes a snapshot file for clients. Returns `None` if this build cannot decode its header.
fn info(file: &FileInfo) -> Option<SnapshotInfo> {
    let header = SnapshotHeader::decode(&file.header).ok()?;
    Some(SnapshotInfo {
        index: file.last.index,
        term: file.last.term,
        time: header.environment.time,
        group: file.group.0,
        plugin: DigestHex(header.spec.plugin.0),
        bytes: file.bytes,
        image_only: !header.has_state(),
        digest: DigestHex(file.digest.0),
    })
}
