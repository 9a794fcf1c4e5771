//! Provides an fsm's state for a backup, from this node or another.
//!
//! The state is streamed in chunks called *pieces*. A *cut* is a set of states of fsms that exchange messages. It is
//! *consistent* if restoring the states together neither loses nor duplicates a message.

mod budget;
mod cuts;
mod restores;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use coracle_client::{Code, TakeSnapshot, time_for_bytes};
use coracle_contract::Digest;
use coracle_driver::fsm::{Mode, SnapshotHeader};
use coracle_driver::{SnapshotReader, SnapshotStore as _};
use coracle_proto::{GroupId, Index, LogId, NodeId};
use coracle_runtime::Urgency;
use coracle_transport::BulkError;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Duration, Instant, sleep};
use tracing::warn;

use self::budget::Budget;
use crate::api::ApiError;
use crate::backup::pieces::{self, Kind};
use crate::backup::whole::{FlatSnapshot, Layers};
use crate::metrics::Metrics;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::disk_space::NoSpace;
use crate::server::artifacts::transfers::{TransferError, Transfers, on_disk};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::checkpoints::Checkpoints;
use crate::server::fsms::pace::SnapshotThrottle;
use crate::server::health::Monitor;
use crate::server::links::reader::LinkReader;
use crate::server::peers::Peers;
use crate::server::relays::RelayManager;
use crate::server::repair::divergence::Divergence;
use crate::server::router::Router;
use crate::server::rpc::bulk::Bulk;

/// The maximum number of pieces buffered for the reader.
const MAX_WAITING_PIECES: usize = 2;

/// The interval between checks for a file that all replicas have lost.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// How long the other replicas may take to reach a small snapshot's state.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(30);

/// A snapshot file on this node.
type LocalSnapshot = (LogId, Digest);

/// An open snapshot, either local or copied from another node.
struct Opened {
    layers: Layers,
    /// A second reader, used to inspect the snapshot's links.
    file: Box<dyn SnapshotReader>,
    /// The file's identity if it is this node's own snapshot, or `None` for a copy from another node.
    own: Option<LocalSnapshot>,
    /// The temporary directory that holds a copy from another node.
    scratch: Option<TempDir>,
}

/// A snapshot that is available on this node or another.
enum SnapshotLocation {
    Opened(Opened),
    /// Another node has a snapshot at this index or later. The error explains why this node does not.
    Elsewhere(Index, OpenSnapshotError),
}

/// The reason that a node could not provide a snapshot.
#[derive(Debug, thiserror::Error)]
enum OpenSnapshotError {
    #[error("the fsm does not run here")]
    NotHosted,
    #[error("its snapshot here is older")]
    TooOld,
    #[error("its snapshot here is damaged")]
    Damaged,
    #[error("its snapshot differs from the state of other replicas")]
    Diverged,
    #[error("it does not answer")]
    Unreachable,
    #[error(transparent)]
    NoSpace(NoSpace),
    #[error("for the copies of all linked fsms, {0}")]
    NoRoomForCut(NoSpace),
    #[error("{0:#}")]
    Scratch(anyhow::Error),
    #[error(transparent)]
    Bulk(#[from] BulkError),
    #[error(transparent)]
    Transfer(#[from] TransferError),
    #[error("{}", .0.join("; "))]
    Nowhere(Vec<String>),
}

/// Opens snapshots for backups, taking new ones when necessary.
#[derive(Debug)]
pub(crate) struct States {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    metrics: Arc<Metrics>,
    checkpoints: Arc<Checkpoints>,
    monitor: Arc<Monitor>,
    transfers: Arc<Transfers>,
    relays: Arc<RelayManager>,
    link_reader: Arc<LinkReader>,
    divergence: Arc<Divergence>,
    /// The groups whose newest local snapshot is corrupt. The next backup attempt clears the entry.
    damaged: Mutex<BTreeSet<GroupId>>,
}

impl States {
    pub(crate) fn new(
        parts: &Components,
        checkpoints: &Arc<Checkpoints>,
        monitor: &Arc<Monitor>,
        relays: &Arc<RelayManager>,
        link_reader: &Arc<LinkReader>,
        divergence: &Arc<Divergence>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            metrics: Arc::clone(&parts.metrics),
            checkpoints: Arc::clone(checkpoints),
            monitor: Arc::clone(monitor),
            transfers: Arc::clone(&parts.transfers),
            relays: Arc::clone(relays),
            link_reader: Arc::clone(link_reader),
            divergence: Arc::clone(divergence),
            damaged: Mutex::default(),
        })
    }

    /// Streams the [`pieces`] of a snapshot that includes every acknowledged write. Later snapshots do not affect the
    /// stream.
    ///
    /// If the stream fails on corruption, the next call takes a new snapshot or falls back to another node's.
    pub(crate) async fn pieces(
        self: &Arc<Self>,
        fsm: &str,
        deadline: Instant,
    ) -> Result<BoxStream<'static, Bytes>, ApiError> {
        let (this, fsm) = (Arc::clone(self), fsm.to_owned());
        Budget::answer(deadline, move |budget| async move {
            let group = this.router.group_of(&fsm, deadline).await?;
            this.wait_for_restores(&[group], deadline).await?;
            let taken = this.current((&fsm, group), true, &budget).await?;
            this.stream(
                group,
                this.open_or_fetch((&fsm, group), taken, &budget).await?,
            )
        })
        .await
    }

    /// Finds or takes a snapshot that includes every acknowledged write.
    ///
    /// Set `may_fetch` if there is time to copy a snapshot from another node, which may avoid taking a new one.
    async fn current(
        &self,
        (fsm, group): (&str, GroupId),
        may_fetch: bool,
        budget: &Budget,
    ) -> Result<SnapshotLocation, ApiError> {
        // The error makes the backup incomplete, so that pruning does not count it and delete the older backup from
        // which the fsm is being restored.
        if self.router.awaits_restore(group, budget.deadline()).await {
            let message = format!(
                "{fsm} waits for a restore to give it its state: repeat that, or remove the fsm"
            );
            return Err(ApiError::new(Code::Conflict, message));
        }
        tokio::select! {
            taken = self.open_or_take((fsm, group), may_fetch, budget) => taken,
            file = self.lost_everywhere(group) => {
                let message = format!("{file} is lost on every replica of {fsm}: see `coracle health`");
                Err(ApiError::new(Code::Conflict, message))
            }
        }
    }

    /// Completes if every replica has lost a file that the fsm needs. Waiting for that fsm would stall the backup for
    /// minutes.
    async fn lost_everywhere(&self, group: GroupId) -> &'static str {
        loop {
            sleep(STALL_CHECK_INTERVAL).await;
            let survey = self
                .monitor
                .survey(Instant::now() + STALL_CHECK_INTERVAL)
                .await;
            let directory = self.cluster.directory();
            let Some((_, fsm)) = directory.fsm_of(group) else {
                continue;
            };
            let wanted = directory.wanted(fsm);
            let nodes = wanted.voters.iter().chain(&wanted.learners);
            let lost: Option<Vec<_>> = nodes
                .map(|node| survey.get(node)?.lost_file(group))
                .collect();
            if let Some(file) = lost.and_then(|mut all| all.pop()) {
                return file;
            }
        }
    }

    async fn open_or_take(
        &self,
        (fsm, group): (&str, GroupId),
        may_fetch: bool,
        budget: &Budget,
    ) -> Result<SnapshotLocation, ApiError> {
        let deadline = budget.deadline();
        let confirmed = self.router.confirm(group, false, deadline).await;
        let acknowledged = confirmed.map_err(|failure| failure.of(fsm, &self.cluster.hints))?;
        // Try an existing snapshot first, to avoid waking a sleeping fsm that has not changed.
        if !self.damaged().contains(&group)
            && let Ok(opened) = self.open(group, acknowledged, may_fetch, budget).await
            && !self.lacks_image(group, &opened.layers)
            && !self.damaged().contains(&group)
        {
            return Ok(SnapshotLocation::Opened(opened));
        }
        let is_damaged = self.damaged().remove(&group);
        let taken = self.checkpoints.take(
            fsm.to_owned(),
            TakeSnapshot::default(),
            false,
            budget.deadline(),
        );
        match taken.await.map(|checkpoint| checkpoint.done.index) {
            Ok(index) => Ok(match self.open_local(group, index).await {
                Ok(opened) => SnapshotLocation::Opened(opened),
                Err(cause) => SnapshotLocation::Elsewhere(index, cause),
            }),
            Err(_) if is_damaged => Ok(SnapshotLocation::Elsewhere(
                acknowledged,
                OpenSnapshotError::Damaged,
            )),
            Err(error) => Err(error),
        }
    }

    /// Opens the snapshot `taken`, copying it to this node if necessary.
    async fn open_or_fetch(
        &self,
        (fsm, group): (&str, GroupId),
        taken: SnapshotLocation,
        budget: &Budget,
    ) -> Result<Opened, ApiError> {
        let (at_least, local_error) = match taken {
            // A copy from another node was compared when it arrived.
            SnapshotLocation::Opened(opened) => match opened.own {
                None => return Ok(opened),
                Some((last, _)) => match self
                    .reject_if_diverged(self.cluster.node, opened, budget)
                    .await
                {
                    Ok(opened) => return Ok(opened),
                    Err(cause) => (last.index, cause),
                },
            },
            SnapshotLocation::Elsewhere(at_least, local_error) => (at_least, local_error),
        };
        self.fetch_any(group, at_least, budget)
            .await
            .map_err(|remote_error| {
                let node = self.cluster.node;
                let message = format!(
                    "no node gives the snapshot of {fsm}: {node}: {local_error}; {remote_error}"
                );
                ApiError::new(Code::Unavailable, message)
            })
    }

    /// Returns a snapshot from `source`, unless that replica has diverged.
    async fn reject_if_diverged(
        &self,
        source: NodeId,
        opened: Opened,
        budget: &Budget,
    ) -> Result<Opened, OpenSnapshotError> {
        let header = SnapshotHeader::decode(opened.file.header()).map_err(TransferError::from)?;
        let (now, timeout) = (
            Instant::now(),
            COMPARISON_TIMEOUT + time_for_bytes(opened.file.file_len()),
        );
        // Half of the remaining time is left for fetching another replica's snapshot.
        let deadline = now + timeout.min(budget.deadline().saturating_duration_since(now) / 2);
        match self.divergence.approves(source, &header, deadline).await {
            true => Ok(opened),
            false => Err(OpenSnapshotError::Diverged),
        }
    }

    fn damaged(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.damaged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn report_damage(&self, group: GroupId, file: LocalSnapshot) {
        if self.transfers.detect_damage(group, file).await {
            self.damaged().insert(group);
        }
    }

    /// Returns true if the fsm supports memory images but this snapshot has none, as happens right after an upgrade.
    fn lacks_image(&self, group: GroupId, layers: &Layers) -> bool {
        let header = layers
            .last()
            .and_then(|layer| SnapshotHeader::decode(layer.header()).ok());
        let is_logical = self
            .cluster
            .workers
            .get(group)
            .is_some_and(|status| status.mode == Mode::Logical);
        !is_logical && header.is_none_or(|header| header.image.is_none())
    }

    /// Opens a snapshot at index `at_least` or later, preferring a local one.
    async fn open(
        &self,
        group: GroupId,
        at_least: Index,
        may_fetch: bool,
        budget: &Budget,
    ) -> Result<Opened, OpenSnapshotError> {
        match self.open_local(group, at_least).await {
            Err(_) if may_fetch => self.fetch_any(group, at_least, budget).await,
            own => own,
        }
    }

    async fn open_local(
        &self,
        group: GroupId,
        at_least: Index,
    ) -> Result<Opened, OpenSnapshotError> {
        let worker = self
            .cluster
            .workers
            .get(group)
            .ok_or(OpenSnapshotError::NotHosted)?;
        let (through, files) = (
            worker.gives_snapshots_through(),
            self.artifacts.files.clone(),
        );
        let newest = on_disk(move || files.newest(group, through)).await?;
        let newest = newest.filter(|snapshot| snapshot.0.index >= at_least);
        let (last, digest) = newest.ok_or(OpenSnapshotError::TooOld)?;
        let (files, own) = (self.artifacts.files.clone(), Some((last, digest)));
        let layers = on_disk(move || {
            Ok::<_, TransferError>((
                files.layers(group, last, &digest)?,
                files.open(group, last, &digest)?,
            ))
        })
        .await;
        if layers.is_err() {
            self.report_damage(group, (last, digest)).await;
        }
        let (layers, file) = layers?;
        Ok(Opened {
            file,
            layers,
            own,
            scratch: None,
        })
    }

    async fn fetch_any(
        &self,
        group: GroupId,
        at_least: Index,
        budget: &Budget,
    ) -> Result<Opened, OpenSnapshotError> {
        let mut reasons = Vec::new();
        let (members, mut nodes) = (
            self.router.members_of(group),
            self.cluster.nodes.fsm_hosts(),
        );
        // A node that is leaving may still have the only replica.
        nodes.extend(&members);
        nodes.sort_by_key(|node| (!members.contains(node), *node));
        nodes.dedup();
        nodes.retain(|node| *node != self.cluster.node);
        for node in nodes {
            let fetched = match self.peers.reaches(node) {
                true => self.fetch(node, group, at_least, budget).await,
                false => Err(OpenSnapshotError::Unreachable),
            };
            match fetched {
                Ok(opened) => return Ok(opened),
                Err(reason) => reasons.push(format!("{node}: {reason}")),
            }
        }
        Err(OpenSnapshotError::Nowhere(reasons))
    }

    /// Copies a snapshot from `node` into a temporary directory, which is deleted with the reader or at the next start.
    async fn fetch(
        &self,
        node: NodeId,
        group: GroupId,
        at_least: Index,
        budget: &Budget,
    ) -> Result<Opened, OpenSnapshotError> {
        let wanted = Bulk::Newest {
            group: group.0,
            at_least,
        };
        let mut download = self.peers.fetch(node, &wanted).await?;
        let room = &self.artifacts.room;
        room.check(download.length(), 0)
            .map_err(OpenSnapshotError::NoSpace)?;
        // All copies of a cut are stored at the same time, and the free disk space does not yet reflect those in
        // flight.
        let all = budget.count_copy(group, download.length());
        room.check_copy(all, 0)
            .map_err(OpenSnapshotError::NoRoomForCut)?;
        budget.add(download.length());
        let kept = Arc::clone(&self.artifacts.kept);
        let scratch = on_disk(move || Ok::<_, TransferError>(kept.scratch())).await?;
        let (files, folder) = scratch.map_err(OpenSnapshotError::Scratch)?;
        let (mut file, files) =
            on_disk(move || files.receive(group).map(|writer| (writer, files))).await?;
        while let Some(bytes) = download.read().await? {
            file = on_disk(move || file.write(&bytes).map(|()| file)).await?;
        }
        // Detect corruption now, while it is still possible to try another node.
        let checked = move || {
            let (digest, header) = file.finish(None)?;
            let last = SnapshotHeader::decode(&header)?.last;
            Ok::<_, TransferError>(Opened {
                layers: files.layers(group, last, &digest)?,
                file: files.open(group, last, &digest)?,
                own: None,
                scratch: Some(folder),
            })
        };
        let opened = on_disk(checked).await?;
        self.reject_if_diverged(node, opened, budget).await
    }

    /// Splits a snapshot into pieces on a background thread that pauses when it competes with commands for a processor.
    /// This also throttles the reader.
    fn stream(
        self: &Arc<Self>,
        group: GroupId,
        opened: Opened,
    ) -> Result<BoxStream<'static, Bytes>, ApiError> {
        let (
            Opened {
                layers,
                own,
                scratch,
                ..
            },
            states,
            runtime,
        ) = (opened, Arc::clone(self), Handle::current());
        let (sender, mut receiver) = mpsc::channel(MAX_WAITING_PIECES);
        let commits = self.metrics.store.commits.clone();
        let spawned = std::thread::Builder::new()
            .name("backup".into())
            .spawn(move || {
                if let Err(error) = Urgency::Background.apply() {
                    warn!(%error, "cannot change the thread priority");
                }
                let mut pace = SnapshotThrottle::begin(commits.get());
                let whole = FlatSnapshot::of(layers, states.artifacts.plugins.engine.store());
                let cut = whole.and_then(|whole| {
                    pieces::cut(whole, &mut |piece| {
                        pace.throttle(|| commits.get());
                        Ok(pace.exclude_wait(|| sender.blocking_send(piece))?)
                    })
                });
                drop(scratch);
                if let Err(error) = cut {
                    if let Some(file) = own.filter(|_| !sender.is_closed()) {
                        runtime.block_on(states.report_damage(group, file));
                    }
                    let _ignored =
                        sender.blocking_send(Kind::Failed.encode(error.to_string().as_bytes()));
                }
            });
        spawned.map_err(|error| {
            ApiError::new(Code::Busy, format!("cannot start a thread: {error}"))
        })?;
        Ok(stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
    }
}
