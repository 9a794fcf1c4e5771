//! The state of any fsm for a backup, wherever it runs.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{Code, TakeSnapshot};
use coracle_driver::fsm::{Mode, SnapshotHeader};
use coracle_driver::{SnapshotError, SnapshotReader, SnapshotStore as _};
use coracle_log::layers_of_file;
use coracle_proto::{GroupId, Index, NodeId};
use coracle_runtime::Urgency;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use crate::api::ApiError;
use crate::backup::pieces::{self, Kind};
use crate::metrics::Metrics;
use crate::server::deploy::checkpoints::Checkpoints;
use crate::server::fsms::pace::Pace;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::transfers::blocking;
use crate::server::parts::Parts;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::bulk::Bulk;

/// Pieces that wait for their reader.
const MAX_WAITING_PIECES: usize = 2;

/// The lowest first.
type Layers = Vec<Box<dyn SnapshotReader>>;

/// Opens snapshots for backups, and has them taken if need be.
#[derive(Debug)]
pub(crate) struct States {
    known: Arc<Known>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    library: Arc<Library>,
    metrics: Arc<Metrics>,
    checkpoints: Arc<Checkpoints>,
    folder: PathBuf,
}

impl States {
    pub(crate) fn new(parts: &Parts, checkpoints: &Arc<Checkpoints>) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            library: Arc::clone(&parts.library),
            metrics: Arc::clone(&parts.metrics),
            checkpoints: Arc::clone(checkpoints),
            folder: parts.settings.file.data_dir.clone(),
        })
    }

    /// The [`pieces`] of a snapshot with all that was acknowledged by now. Later snapshots do not disturb them.
    pub(crate) async fn pieces(
        &self,
        fsm: &str,
        deadline: Instant,
    ) -> Result<BoxStream<'static, Bytes>, ApiError> {
        let group = self.router.group_of(fsm, deadline).await?;
        let confirmed = self.router.confirm(group, false, deadline).await;
        let acknowledged = confirmed.map_err(|it| it.of(fsm))?;
        // So an fsm that sleeps, and has not changed, sleeps on.
        if let Ok(layers) = self.open(group, acknowledged).await
            && !self.lacks_image(group, &layers)
        {
            return self.stream(layers);
        }
        let taken = self
            .checkpoints
            .take(fsm.to_owned(), TakeSnapshot::default(), false, deadline);
        let opened = self.open(group, taken.await?.done.index).await;
        self.stream(opened.map_err(|why| {
            ApiError::new(
                Code::Unavailable,
                format!("no node gives the snapshot of {fsm}: {why}"),
            )
        })?)
    }

    /// That of an upgrade has only the logical form.
    fn lacks_image(&self, group: GroupId, layers: &Layers) -> bool {
        let header = layers
            .last()
            .and_then(|it| SnapshotHeader::decode(it.header()).ok());
        let is_logical = self
            .known
            .worker(group)
            .is_some_and(|it| it.mode == Mode::Logical);
        !is_logical && header.is_none_or(|it| it.image.is_none())
    }

    /// A snapshot at this index or later: this node's, or else another's.
    async fn open(&self, group: GroupId, at_least: Index) -> Result<Layers, String> {
        let mut reasons = Vec::new();
        let own = self
            .known
            .worker(group)
            .map(|it| it.gives_snapshots_through());
        if let Some(through) = own.filter(|it| *it >= at_least) {
            let files = self.library.files.clone();
            let opened = blocking(move || -> Result<_, SnapshotError> {
                let newest = files
                    .newest(group, through)?
                    .filter(|it| it.0.index >= at_least);
                newest
                    .map(|(last, digest)| files.layers(group, last, &digest))
                    .transpose()
            });
            match opened.await {
                Ok(Some(layers)) => return Ok(layers),
                Ok(None) => reasons.push("its file here has just gone".to_owned()),
                Err(reason) => reasons.push(reason),
            }
        }
        for node in self.known.all_nodes() {
            if node != self.known.node && self.peers.reaches(node) {
                match self.fetch(node, group, at_least).await {
                    Ok(layers) => return Ok(layers),
                    Err(reason) => reasons.push(format!("{node}: {reason}")),
                }
            }
        }
        Err(reasons.join("; "))
    }

    /// Into a file without a name, which goes with its reader, also in a crash.
    async fn fetch(&self, node: NodeId, group: GroupId, at_least: Index) -> Result<Layers, String> {
        let wanted = Bulk::Newest {
            group: group.0,
            at_least,
        };
        let mut coming = self
            .peers
            .fetch(node, &wanted)
            .await
            .map_err(|it| it.to_string())?;
        self.library
            .room
            .check(coming.length(), 0)
            .map_err(|it| it.to_string())?;
        let folder = self.folder.clone();
        let mut file = blocking(move || tempfile::tempfile_in(folder)).await?;
        while let Some(bytes) = coming.read().await.map_err(|it| it.to_string())? {
            file = blocking(move || file.write_all(&bytes).map(|()| file)).await?;
        }
        blocking(move || layers_of_file(file, format!("of {group} from {node}"))).await
    }

    /// On a thread that makes way for commands, as a saver does. That slows whoever reads the pieces too.
    fn stream(&self, mut layers: Layers) -> Result<BoxStream<'static, Bytes>, ApiError> {
        let (sender, mut receiver) = mpsc::channel(MAX_WAITING_PIECES);
        let commits = self.metrics.store.commits.clone();
        let spawned = std::thread::Builder::new()
            .name("backup".into())
            .spawn(move || {
                if let Err(error) = Urgency::Background.apply() {
                    warn!(%error, "the urgency of a thread cannot be changed");
                }
                let mut pace = Pace::begin(commits.get());
                let cut = pieces::cut(&mut layers, &mut |piece| {
                    pace.keep(|| commits.get());
                    Ok(pace.aside(|| sender.blocking_send(piece))?)
                });
                if let Err(error) = cut {
                    let _gone =
                        sender.blocking_send(Kind::Failed.encode(error.to_string().as_bytes()));
                }
            });
        spawned.map_err(|it| ApiError::new(Code::Busy, format!("cannot start a thread: {it}")))?;
        Ok(stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
    }
}
