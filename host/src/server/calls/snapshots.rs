//! Snapshots as this node's clients see them.

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{
    Code, DigestHex, ImageReceived, Restore, Restored, SnapshotInfo, SnapshotList, Verification,
};
use coracle_contract::Digest;
use coracle_driver::fsm::{SnapshotHeader, WorkerState};
use coracle_driver::{LogError, LogReader as _, SnapshotReader, SnapshotStore as _, recording};
use coracle_log::{Reader, SnapshotInfo as FileInfo};
use coracle_proto::{Entry, GroupId, Index, LogId};
use tokio::time::{Duration, Instant, timeout_at};

use crate::api::{Caller, Future, OpenSnapshot, SnapshotService};
use crate::server::Calls;
use crate::server::calls::call::Call;
use crate::server::calls::failure::{Failure, Why};
use crate::server::calls::service::at;
use crate::server::library::transfers::blocking;

/// What is left of the time of a request for its answer.
const LAST_MOMENT: Duration = Duration::from_millis(100);

/// A snapshot file that is open.
pub(super) struct Opened {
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

impl Calls {
    /// Waits until this node has a snapshot that the leader has: whoever asked for it may want to fetch it here. One that
    /// is behind for another reason is not waited for.
    pub(super) async fn wait_saved(&self, group: GroupId, index: Index, deadline: Instant) {
        if let Some(mut status) = self.known.watch_worker(group) {
            let saved = status
                .wait_for(|it| it.snapshot_index >= index || it.state != WorkerState::Running);
            let _late = timeout_at(deadline - LAST_MOMENT, saved).await;
        }
    }

    async fn listed(
        self: &Arc<Self>,
        fsm: &str,
        deadline: Instant,
    ) -> Result<Vec<SnapshotInfo>, Failure> {
        let group = self.resolve(fsm, deadline).await?.group;
        // While it is undecided, an operator may want a copy of each before he chooses.
        if let Some(why) = self.known.quarantine(group).filter(|it| it.is_outvoted()) {
            return Err(Why::Ended {
                cause: why.to_string(),
            }
            .into());
        }
        let files = self.library.files.clone();
        let list = blocking(move || files.list(group)).await;
        let list = list.map_err(|reason| Failure::not_applied(Code::Internal, reason))?;
        Ok(list.iter().filter_map(info).collect())
    }

    pub(super) async fn opened(
        self: &Arc<Self>,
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
            Failure::from(Why::NoSnapshot { fsm, index })
        })?;
        let files = self.library.files.clone();
        let (group, digest) = (GroupId(info.group), Digest(info.digest.0));
        let last = LogId {
            term: info.term,
            index: info.index,
        };
        let reader = blocking(move || files.open(group, last, &digest)).await;
        let reader = reader.map_err(|reason| Failure::not_applied(Code::NotFound, reason))?;
        Ok(Opened { info, reader })
    }
}

/// Bytes of entries that a client gets at once, unless a single one has more.
const PAGE_BYTES: usize = 1 << 20;

impl Calls {
    async fn recorded(
        self: &Arc<Self>,
        fsm: &str,
        from: Index,
        deadline: Instant,
    ) -> Result<Bytes, Failure> {
        let group = self.resolve(fsm, deadline).await?.group;
        let status = self.inbox.look(move |node| node.status(group)).await;
        let commit = status
            .flatten()
            .ok_or_else(|| self.not_hosted(group))?
            .raft
            .commit;
        let log = self.library.log.clone();
        let page = blocking(move || page(&log, group, from, commit)).await;
        let page = page.map_err(|reason| Failure::not_applied(Code::Internal, reason))?;
        page.map(|entries| recording::encode(&entries).into())
            .map_err(|first| {
                let text = format!(
                    "the log of {fsm} begins at entry {first} on this node: what came before is only in snapshots"
                );
                Failure::not_applied(Code::NotFound, text)
            })
    }
}

/// Entries `from..=through`, as far as they fit; or the index of the first that is still there.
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
            // They are not there yet.
            _ => Ok(Ok(Vec::new())),
        },
        read => read.map(Ok),
    }
}

/// What a client is told of a file; nothing if this build cannot read its header.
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

impl SnapshotService for Calls {
    fn snapshots(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<SnapshotList> {
        Box::pin(async move {
            Ok(SnapshotList {
                node: self.node.0,
                snapshots: self.listed(&fsm, deadline).await?,
            })
        })
    }

    fn open_snapshot(
        self: Arc<Self>,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Future<Box<dyn OpenSnapshot>> {
        Box::pin(async move {
            let opened: Box<dyn OpenSnapshot> = Box::new(self.opened(&fsm, index, deadline).await?);
            Ok(opened)
        })
    }

    fn verify_snapshot(
        self: Arc<Self>,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Future<Verification> {
        Box::pin(async move { self.verify_file(&fsm, index, deadline).await })
    }

    fn entries(self: Arc<Self>, fsm: String, from: u64, deadline: Instant) -> Future<Bytes> {
        Box::pin(async move { Ok(self.recorded(&fsm, from, deadline).await?) })
    }

    fn add_to_image(
        self: Arc<Self>,
        caller: Caller,
        image: DigestHex,
        offset: u64,
        part: Bytes,
    ) -> Future<ImageReceived> {
        Box::pin(async move {
            let tenant = caller.access.scope.tenant();
            let image = Digest(image.0);
            let added = self.library.add_to_image(tenant, image, offset, part);
            let received = added.await?;
            Ok(ImageReceived { received })
        })
    }

    fn finish_image(self: Arc<Self>, image: DigestHex) -> Future<ImageReceived> {
        Box::pin(async move {
            let received = self.library.finish_image(Digest(image.0)).await?.bytes;
            Ok(ImageReceived { received })
        })
    }

    fn restore(
        self: Arc<Self>,
        fsm: String,
        restore: Restore,
        deadline: Instant,
    ) -> Future<Restored> {
        Box::pin(async move {
            let group = self.resolve(&fsm, deadline).await?.group;
            let call = Call::Restore {
                group: group.0,
                image: Digest(restore.image.0),
                fresh: restore.fresh,
            };
            let restored = self.at_leader(call, deadline).await;
            let index = at(restored.map_err(|failure| failure.of(&fsm))?)?;
            self.wait_applied(group, index, deadline).await?;
            Ok(Restored { index })
        })
    }
}
