//! Transfers snapshots between nodes.
//!
//! The sender first makes an *offer*, which the receiver's Raft core accepts or declines. A *checkpoint* is a log entry
//! at which every replica writes a snapshot. A log's *floor* is its last compacted entry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::Happening;
use coracle_contract::Digest;
use coracle_driver::fsm::{HeaderError, SnapshotHeader, WorkerState};
use coracle_driver::payload::Body;
use coracle_driver::{Event, SendSnapshot};
use coracle_driver::{
    SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotRef, SnapshotStore as _,
};
use coracle_log::SnapshotFiles;
use coracle_proto::{GroupId, Index, LogId, NodeId, ReplicaId};
use coracle_transport::{BulkError, BulkReader, BulkSource};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, JoinSet};
use tracing::{info, warn};

use crate::metrics::{Direction, Metrics};
use crate::server::artifacts::disk_space::{NoSpace, SMALL_SNAPSHOT_BYTES, SpaceChecker};
use crate::server::artifacts::inbound::{InboundTransfer, InboundTransfers};
use crate::server::cluster::ClusterView;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::rpc::bulk::{Bulk, FetchedSnapshot, LinkedLengths, SnapshotOffer};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library::transfers";

/// The timeout for consensus to accept or decline an offered snapshot.
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two checkpoints that are taken for a halted peer, which keeps asking while one is written.
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a snapshot was found damaged. Until another one is written, each attempt to send it asks for a
/// checkpoint.
const DAMAGE_PAUSE: Duration = Duration::from_secs(1);

/// Why a snapshot was not sent or received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("received a snapshot of {replica} from the wrong node, {node}")]
    WrongSender { replica: ReplicaId, node: NodeId },
    #[error("the snapshot at {0} is not needed")]
    NotWanted(LogId),
    #[error("there is no snapshot of {0} here")]
    NoSnapshot(GroupId),
    #[error("the newest snapshot is at {last}, one at {at_least} or later is wanted")]
    TooOld { last: LogId, at_least: Index },
    #[error("the snapshot does not fit: {0}, or place the fsm on other nodes")]
    NoSpace(NoSpace),
    #[error("the description of the snapshot cannot be read: {0}")]
    Description(String),
    #[error(transparent)]
    File(#[from] SnapshotError),
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error(transparent)]
    Bulk(#[from] BulkError),
    #[error(transparent)]
    Thread(#[from] JoinError),
}

/// A request from consensus concerning snapshot files.
#[derive(Debug)]
pub(crate) enum Transfer {
    /// Send a snapshot to a follower.
    Send(Box<SendSnapshot>),
    /// Tell a sender whether its snapshot is wanted.
    Offer { offer: u64, wanted: bool },
    /// Delete the files that the group's floor no longer refers to.
    Retain {
        group: GroupId,
        keep: Vec<SnapshotRef>,
    },
}

/// Sends, receives and deletes snapshot files.
#[derive(Debug)]
pub(crate) struct Transfers {
    pub(crate) files: SnapshotFiles,
    pub(crate) room: SpaceChecker,
    pub(crate) peers: Arc<Peers>,
    pub(crate) inbox: Inbox,
    pub(crate) cluster: Arc<ClusterView>,
    pub(crate) metrics: Arc<Metrics>,
    /// The number of snapshots kept per fsm in addition to the newest.
    pub(crate) older: usize,
    /// The offers from peers that are waiting for a decision from consensus.
    pub(crate) offers: Mutex<BTreeMap<u64, oneshot::Sender<bool>>>,
    /// When a checkpoint was proposed for a halted peer, within the last [`REPAIR_INTERVAL`].
    pub(crate) repairs: Mutex<BTreeMap<GroupId, Instant>>,
    pub(crate) inbound: InboundTransfers,
}

impl Transfers {
    /// Processes requests from consensus until the node stops.
    ///
    /// Deletions finish before the next offer is answered, so that they cannot remove the incoming file.
    pub(crate) async fn run(self: Arc<Self>, mut requests: mpsc::Receiver<Transfer>) {
        let mut sending = JoinSet::new();
        while let Some(transfer) = requests.recv().await {
            while sending.try_join_next().is_some() {}
            match transfer {
                Transfer::Send(what) => {
                    let transfers = Arc::clone(&self);
                    sending.spawn(async move { transfers.send(*what).await });
                }
                Transfer::Offer { offer, wanted } => {
                    if let Some(waiting) = self.offers().remove(&offer) {
                        // The sender may have gone.
                        let _ = waiting.send(wanted);
                    }
                }
                Transfer::Retain { group, keep } => self.retain(group, keep).await,
            }
        }
    }

    async fn retain(&self, group: GroupId, keep: Vec<SnapshotRef>) {
        let files = self.files.clone();
        if keep.is_empty() {
            self.inbound.cancel(group);
        }
        // An empty list means that the group is being removed, so keep no files.
        let older = if keep.is_empty() { 0 } else { self.older };
        let retained = on_disk(move || files.retain(group, &keep, older)).await;
        if let Err(error) = retained {
            warn!(target: LOG_TARGET, %group, %error, "cannot remove old snapshot files");
        }
    }

    async fn send(&self, what: SendSnapshot) {
        let (group, to, last) = (what.group, what.to, what.snapshot.last);
        let began = Instant::now();
        let raft = &self.metrics.raft;
        raft.snapshot_begins(Direction::Sent);
        let (request_check, mut check_requested) = oneshot::channel();
        let result = self.try_send(&what, request_check).await;
        raft.snapshot_ends(Direction::Sent, began, result.as_ref().ok().copied());
        match &result {
            Ok(bytes) => {
                info!(target: LOG_TARGET, %group, %to, %last, bytes, "snapshot sent");
                let (to, index, bytes) = (to.node.0, last.index, *bytes);
                let what = Happening::SnapshotSent { to, index, bytes };
                self.cluster.events.publish(group, what);
            }
            Err(reason) => {
                warn!(target: LOG_TARGET, %group, %to, %reason, "snapshot not sent; will retry");
                let file = (last, what.snapshot.digest);
                if check_requested.try_recv().is_ok() && self.detect_damage(group, file).await {
                    tokio::time::sleep(DAMAGE_PAUSE).await;
                }
            }
        }
        self.inbox.push(Event::SnapshotSent {
            group,
            to,
            delivered: result.is_ok(),
        });
    }

    /// Verifies a whole snapshot, and returns true if it is corrupt or missing. The next snapshot then does not build
    /// on it.
    pub(crate) async fn detect_damage(
        &self,
        group: GroupId,
        (last, digest): (LogId, Digest),
    ) -> bool {
        let files = self.files.clone();
        let verified = tokio::task::spawn_blocking(move || files.verify(group, last, &digest));
        let is_damaged = matches!(
            verified.await,
            Ok(Err(
                SnapshotError::Damaged { .. } | SnapshotError::Missing { .. }
            ))
        );
        if is_damaged {
            warn!(
                target: LOG_TARGET, %group, %last,
                "the snapshot is damaged on this disk; a new snapshot will be taken"
            );
            self.cluster.damaged_snapshots.record(group);
            self.inbox.push(Event::SnapshotDamaged { group, last });
        }
        is_damaged
    }

    async fn try_send(
        &self,
        what: &SendSnapshot,
        request_check: oneshot::Sender<()>,
    ) -> Result<u64, TransferError> {
        let (files, group) = (self.files.clone(), what.group);
        let file = (what.snapshot.last, what.snapshot.digest);
        let source =
            on_disk(move || SnapshotSource::open(&files, group, file, request_check)).await?;
        let len = source.length();
        let header = Bulk::Snapshot(SnapshotOffer::new(what)).encode();
        let header = LinkedLengths::of(source.reader.files()).append_to(header);
        let transport = &self.peers.transport;
        let sent = transport.send_bulk(what.to.node, header, Box::new(source), Box::new(|_| {}));
        sent.await?;
        Ok(len)
    }

    /// Receives an offered snapshot if consensus wants it, and passes the stored file to consensus.
    pub(crate) async fn receive(
        &self,
        from: NodeId,
        (offer, linked): (SnapshotOffer, LinkedLengths),
        reader: BulkReader,
    ) -> Result<Bytes, TransferError> {
        if offer.from().node != from {
            let (replica, node) = (offer.from(), from);
            return Err(TransferError::WrongSender { replica, node });
        }
        if !self.is_wanted(&offer).await {
            return Err(TransferError::NotWanted(offer.last()));
        }
        let group = offer.group();
        self.cluster.lag.expect_snapshot(group, offer.last().index);
        let what = (offer.last(), offer.digest, linked);
        let snapshot = self
            .receive_file(from, group, what, reader)
            .await?
            .reference(offer.digest);
        let what = Happening::SnapshotReceived {
            from: from.0,
            index: snapshot.last.index,
        };
        self.cluster.events.publish(group, what);
        self.inbox.push(Event::SnapshotArrived {
            group,
            from: offer.from(),
            to: offer.to(),
            term: offer.term,
            snapshot,
        });
        Ok(Bytes::new())
    }

    async fn is_wanted(&self, offer: &SnapshotOffer) -> bool {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        self.offers().insert(number, sender);
        let event = Event::SnapshotOffered {
            offer: number,
            group: offer.group(),
            to: offer.to(),
            term: offer.term,
            last: offer.last(),
        };
        let asked = self.inbox.offer(event);
        let wanted = asked
            && matches!(
                tokio::time::timeout(OFFER_TIMEOUT, answer).await,
                Ok(Ok(true))
            );
        self.offers().remove(&number);
        wanted
    }

    /// Receives a snapshot file and records the transfer metrics.
    async fn receive_file(
        &self,
        from: NodeId,
        group: GroupId,
        what: (LogId, Digest, LinkedLengths),
        reader: BulkReader,
    ) -> Result<SnapshotHeader, TransferError> {
        let raft = &self.metrics.raft;
        let (began, length) = (Instant::now(), reader.length());
        raft.snapshot_begins(Direction::Received);
        let taken = self
            .write_and_check(self.files.clone(), from, group, what, reader)
            .await;
        let bytes = taken.as_ref().ok().map(|(had, _)| length - had);
        raft.snapshot_ends(Direction::Received, began, bytes);
        taken.map(|(_, header)| header)
    }

    /// Writes and verifies an incoming file, resuming any earlier attempt. Also returns the offset at which it resumed.
    async fn write_and_check(
        &self,
        files: SnapshotFiles,
        from: NodeId,
        group: GroupId,
        (last, digest, mut linked): (LogId, Digest, LinkedLengths),
        mut reader: BulkReader,
    ) -> Result<(u64, SnapshotHeader), TransferError> {
        let transfer_state = self.inbound.of(group);
        let total = reader.length();
        if total <= SMALL_SNAPSHOT_BYTES {
            // `SpaceChecker` does not check a small snapshot, and announced files would bypass the disk's reserve for
            // the log.
            linked.0.clear();
        }
        let resume = move || match files.resume_linked(group, last, &digest, &linked.0)? {
            // The partial file is too long to be a prefix of this snapshot, so start again.
            (_, had) if had > total => Ok((files.receive(group)?, 0)),
            resumed => Ok::<_, SnapshotError>(resumed),
        };
        let (receiver, had) = on_disk(resume).await?;
        let incoming = Incoming {
            receiver,
            offered: (last, digest),
            total,
            received: had,
            room: self.room.clone(),
            transfer_state,
        };
        let mut incoming = on_disk(move || incoming.check_capacity()).await?;
        if had > 0 {
            info!(target: LOG_TARGET, %group, %from, %last, had, total, "resuming an interrupted snapshot transfer");
        }
        reader.resume_at(had).await?;
        loop {
            incoming = match reader.read().await {
                Ok(Some(chunk)) => on_disk(move || incoming.write(&chunk)).await?,
                Ok(None) => break,
                Err(error) => {
                    on_disk(move || incoming.check_wanted().map(drop)).await?;
                    return Err(error.into());
                }
            };
        }
        drop(reader);
        let offered = Some((last, digest));
        let (_, header) = on_disk(move || incoming.receiver.finish(offered)).await?;
        let header = SnapshotHeader::decode(&header)?;
        info!(target: LOG_TARGET, %group, %from, %last, total, "snapshot received");
        Ok((had, header))
    }

    /// Serves a group's newest local snapshot to a peer. This node need not be the leader.
    pub(crate) async fn serve_newest(
        self: &Arc<Self>,
        group: GroupId,
        at_least: Index,
    ) -> Result<Box<dyn BulkSource>, TransferError> {
        let files = self.files.clone();
        let reached = self
            .cluster
            .workers
            .get(group)
            .map_or(0, |status| status.repairs_replicas_through());
        if reached < at_least {
            self.checkpoint_for_peer(group, at_least);
        }
        let newest = on_disk(move || files.newest(group, reached)).await?;
        let file @ (last, _) = newest.ok_or(TransferError::NoSnapshot(group))?;
        if last.index < at_least {
            return Err(TransferError::TooOld { last, at_least });
        }
        let (files, transfers) = (self.files.clone(), Arc::clone(self));
        let (request_check, check_requested) = oneshot::channel();
        // Verify the file here, because the peer does not report corruption.
        tokio::spawn(async move {
            if check_requested.await.is_ok() {
                transfers.detect_damage(group, file).await;
            }
        });
        let source =
            on_disk(move || SnapshotSource::open(&files, group, file, request_check)).await?;
        Ok(Box::new(source))
    }

    /// Proposes a checkpoint for a peer with corrupt rows. The peer needs a snapshot after its last entry, which an
    /// idle fsm would never take.
    fn checkpoint_for_peer(&self, group: GroupId, at_least: Index) {
        let can_help = self.cluster.workers.get(group).is_some_and(|status| {
            status.rows.is_some()
                && status.state == WorkerState::Running
                && at_least <= status.applied + 1
        });
        let mut repairs = self.repairs.lock().unwrap_or_else(PoisonError::into_inner);
        repairs.retain(|_, at| at.elapsed() < REPAIR_INTERVAL);
        if can_help && self.cluster.leaders.is_local(group) && !repairs.contains_key(&group) {
            repairs.insert(group, Instant::now());
            self.inbox.push(Event::ProposeHost {
                group,
                entry: Body::Checkpoint,
                waiter: None,
            });
        }
    }

    /// Fetches the newest snapshot file that a peer has of a group, at this index or later. The file
    /// is durable, and checked, when this returns. Also returns the last entry that the snapshot skips.
    pub(crate) async fn fetch(
        &self,
        peer: NodeId,
        group: GroupId,
        at_least: Index,
    ) -> Result<(SnapshotRef, Index), TransferError> {
        let wanted = Bulk::Newest {
            group: group.0,
            at_least,
        };
        let reader = self.peers.fetch(peer, &wanted).await?;
        let snapshot_id =
            FetchedSnapshot::decode(reader.description()).map_err(TransferError::Description)?;
        let last = snapshot_id.last();
        if last.index < at_least {
            return Err(TransferError::TooOld { last, at_least });
        }
        let linked = LinkedLengths::behind::<FetchedSnapshot>(reader.description());
        let what = (last, snapshot_id.digest, linked);
        let header = self.receive_file(peer, group, what, reader).await?;
        Ok((header.reference(snapshot_id.digest), header.last_skipped()))
    }

    /// Fetches into `files` the state that a peer keeps for the rollback of an upgrade.
    pub(crate) async fn fetch_rollback_state(
        &self,
        peer: NodeId,
        group: GroupId,
        upgrade: Index,
        files: &SnapshotFiles,
    ) -> Result<SnapshotRef, TransferError> {
        let wanted = Bulk::RollbackState {
            group: group.0,
            upgrade,
        };
        let reader = self.peers.fetch(peer, &wanted).await?;
        let snapshot_id =
            FetchedSnapshot::decode(reader.description()).map_err(TransferError::Description)?;
        if snapshot_id.last().index != upgrade {
            return Err(TransferError::NotWanted(snapshot_id.last()));
        }
        let what = (
            snapshot_id.last(),
            snapshot_id.digest,
            LinkedLengths::behind::<FetchedSnapshot>(reader.description()),
        );
        let (_, header) = self
            .write_and_check(files.clone(), peer, group, what, reader)
            .await?;
        Ok(header.reference(snapshot_id.digest))
    }

    fn offers(&self) -> MutexGuard<'_, BTreeMap<u64, oneshot::Sender<bool>>> {
        self.offers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A snapshot file as a source of bytes.
#[derive(Debug)]
pub(crate) struct SnapshotSource {
    reader: Box<dyn SnapshotReader>,
    snapshot_id: FetchedSnapshot,
    offset: u64,
    request_check: Option<oneshot::Sender<()>>,
}

impl SnapshotSource {
    /// Returns a source of the whole snapshot.
    pub(crate) fn new(reader: Box<dyn SnapshotReader>, last: LogId, digest: Digest) -> Self {
        Self {
            reader,
            snapshot_id: FetchedSnapshot::new(last, digest),
            offset: 0,
            request_check: None,
        }
    }

    /// Opens a snapshot, and signals `request_check` once a corruption check is worthwhile.
    ///
    /// That is the case if the file cannot be opened or read, or was read to its end. A peer that gives up earlier has
    /// not found corruption, and may retry every second.
    fn open(
        files: &SnapshotFiles,
        group: GroupId,
        (last, digest): (LogId, Digest),
        request_check: oneshot::Sender<()>,
    ) -> Result<Self, SnapshotError> {
        match files.open(group, last, &digest) {
            Ok(reader) => Ok(Self {
                request_check: Some(request_check),
                ..Self::new(reader, last, digest)
            }),
            Err(error) => {
                let _ignored = request_check.send(());
                Err(error)
            }
        }
    }
}

impl BulkSource for SnapshotSource {
    fn length(&self) -> u64 {
        self.reader.file_len()
    }

    fn description(&self) -> Bytes {
        LinkedLengths::of(self.reader.files()).append_to(self.snapshot_id.encode())
    }

    fn seek(&mut self, offset: u64) -> std::io::Result<()> {
        self.offset = offset;
        Ok(())
    }

    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let left = self.reader.file_len().saturating_sub(self.offset);
        let count = buffer
            .len()
            .min(usize::try_from(left).unwrap_or(usize::MAX));
        let read = self.reader.read_raw(self.offset, &mut buffer[..count]);
        if (read.is_err() || count as u64 == left)
            && let Some(request_check) = self.request_check.take()
        {
            let _ignored = request_check.send(());
        }
        read.map_err(std::io::Error::other)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// A snapshot file that is being received.
struct Incoming {
    receiver: Box<dyn SnapshotReceiver>,
    offered: (LogId, Digest),
    total: u64,
    received: u64,
    room: SpaceChecker,
    transfer_state: Arc<InboundTransfer>,
}

impl Incoming {
    /// Discards the file unless the rest of it fits. Called for every chunk, because other transfers also use disk
    /// space.
    fn check_capacity(self) -> Result<Self, TransferError> {
        if let Err(full) = self.room.check_transfer(self.total, self.received) {
            // Finishing deletes the partial file, whereas dropping would keep it for the next attempt.
            let _incomplete = self.receiver.finish(Some(self.offered));
            return Err(TransferError::NoSpace(full));
        }
        Ok(self)
    }

    /// Removes the file if its replica was removed. Removing a replica does not delete files that are still being
    /// written.
    fn check_wanted(self) -> Result<Self, TransferError> {
        // `finish` deletes an incomplete file but installs a complete one, so handle only incomplete files here.
        // Consensus deletes a complete file when it is told of its arrival.
        if self.transfer_state.is_cancelled() && self.received < self.total {
            let _incomplete = self.receiver.finish(Some(self.offered));
            return Err(TransferError::NotWanted(self.offered.0));
        }
        Ok(self)
    }

    fn write(mut self, chunk: &[u8]) -> Result<Self, TransferError> {
        self.receiver.write(chunk)?;
        self.received += chunk.len() as u64;
        self.transfer_state.add(chunk.len());
        self.check_wanted()?.check_capacity()
    }
}

/// Runs work on snapshot files on a thread that may wait for the disk.
pub(crate) async fn on_disk<T: Send + 'static, E: Into<TransferError> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, TransferError> {
    tokio::task::spawn_blocking(work).await?.map_err(Into::into)
}

/// Runs `work` on a blocking thread, and converts any error to text.
pub(crate) async fn blocking<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use coracle_doubles::disk::MemoryDisk;

    use super::*;

    const GROUP: GroupId = GroupId(7);

    fn one_snapshot() -> (SnapshotFiles, (LogId, Digest)) {
        let files = SnapshotFiles::open(Arc::new(MemoryDisk::new()), "snapshots".as_ref()).unwrap();
        let last = LogId { term: 1, index: 9 };
        let digest = files.create(GROUP, last, b"").unwrap().finish().unwrap();
        (files, (last, digest))
    }

    #[test]
    fn a_snapshot_that_cannot_be_opened_is_suspect() {
        let (files, file) = one_snapshot();
        files.retain(GROUP, &[], 0).unwrap();
        let (request_check, mut check_requested) = oneshot::channel();
        let opened = SnapshotSource::open(&files, GROUP, file, request_check);
        assert!(matches!(opened, Err(SnapshotError::Missing { .. })));
        assert_eq!(check_requested.try_recv(), Ok(()));
    }

    #[test]
    fn a_snapshot_that_a_peer_has_not_read_to_its_end_is_not_suspect() {
        let (files, file) = one_snapshot();
        for (unread, is_suspect) in [(1, false), (0, true)] {
            let (request_check, mut check_requested) = oneshot::channel();
            let mut source = SnapshotSource::open(&files, GROUP, file, request_check).unwrap();
            let mut buffer = vec![0; usize::try_from(source.length()).unwrap() - unread];
            assert_eq!(source.read(&mut buffer).unwrap(), buffer.len());
            drop(source);
            assert_eq!(check_requested.try_recv().is_ok(), is_suspect);
        }
    }
}
