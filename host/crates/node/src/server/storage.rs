//! Opens a node's storage, and refuses to start with an empty state after data loss.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use coracle_driver::{Disk, Floor, LogError, Recovered, SnapshotError, SnapshotStore as _};
use coracle_log::{Level, Options, Reader, RealDisk, SnapshotFiles, Store};
use coracle_proto::{GroupId, NodeId};
use tracing::{info, warn};

use super::consensus::log_writer;
use super::consensus::metered_disk::MeteredDisk;
use super::first_start::FirstStart;
use super::reserve::ReservingDisk;
use crate::config::Config;
use crate::files::{create_private_folder, make_private, write_private};
use crate::metrics::Metrics;
use crate::migration::{self, MigrationError};

/// File in a data directory that holds the cluster's name.
pub const CLUSTER: &str = "cluster";

/// The directory of the snapshot files.
pub const SNAPSHOTS: &str = "snapshots";

/// A node's open log and snapshot storage.
#[derive(Debug)]
pub(super) struct Storage {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) store: Store,
    pub(super) reader: Reader,
    pub(super) recovered: Recovered,
    pub(super) files: SnapshotFiles,
}

impl log_writer::Store for Store {
    fn room(&self) -> Level {
        Self::room(self)
    }

    fn tend(&mut self) -> Result<(), LogError> {
        Self::tend(self)
    }
}

/// Opens the data directory. Blocks; takes a moment after a crash, when the log is checked in full.
pub(super) fn open(config: &Config, metrics: Arc<Metrics>) -> anyhow::Result<Storage> {
    #[cfg(feature = "failpoints")]
    super::failpoints::announce()?;
    let folder = &config.data_dir;
    create_private_folder(folder)
        .with_context(|| format!("cannot create the data directory {}", folder.display()))?;
    let disk = RealDisk::open(folder)
        .with_context(|| format!("cannot use the data directory {}", folder.display()))?;
    let disk = MeteredDisk::new(disk, metrics);
    #[cfg(feature = "failpoints")]
    let disk = super::failpoints::FailingDisk(disk);
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let options = options(config)?;
    migration::open(&disk, folder, &options).map_err(|error| match error {
        MigrationError::Log(error) => with_advice(error, config.node),
        error => anyhow::anyhow!("{}: {error}", folder.display()),
    })?;
    let first_start = FirstStart::find(config);
    let fresh = !Store::has_state(disk.as_ref()).context("cannot check whether the log exists")?;
    if fresh && !first_start.is_present() {
        bail!(
            "the data directory {} is empty, but this node has run before: its data is lost. Put the original \
             directory back; if it is gone, this node must not rejoin with the id {1}, because it no longer knows \
             which votes it cast and which entries it acknowledged. {2}",
            folder.display(),
            config.node,
            replacement_advice(config.node),
        );
    }
    if config.rewrite_log && !fresh {
        Store::open(Arc::clone(&disk), options.clone())
            .and_then(|(store, ..)| store.rewrite(&*disk))
            .map_err(|error| with_advice(error, config.node))?;
        info!("the log file was rewritten");
    }
    info!(folder = %folder.display(), "opening the log; after a crash, this reads the entire log");
    let (mut store, reader, recovered) =
        Store::open(Arc::clone(&disk), options).map_err(|error| with_advice(error, config.node))?;
    first_start.consume(!recovered.groups.is_empty())?;
    store
        .shrink()
        .map_err(|error| with_advice(error, config.node))?;
    restrict_permissions(folder);
    write_cluster_name(folder, &config.cluster)?;
    info!(groups = recovered.groups.len(), fresh, "the log is open");
    let outside = ReservingDisk::wrap(Arc::clone(&disk), reader.low_water_mark());
    let files = SnapshotFiles::open(outside, Path::new(SNAPSHOTS))?;
    files.retain_groups(|group| recovered.groups.contains_key(&group))?;
    Ok(Storage {
        files,
        disk,
        store,
        reader,
        recovered,
    })
}

/// Returns the floor for a group's worker. Omits a snapshot with corrupt rows if the log is complete.
///
/// The worker would otherwise find the corruption only on a later read, and a sole replica cannot be repaired by a
/// peer.
pub(super) fn sound_floor(files: &SnapshotFiles, group: GroupId, floor: &Floor) -> Floor {
    let mut sound = floor.clone();
    if let Some(snapshot) = floor.snapshot.as_ref().filter(|_| floor.base().is_some())
        && files
            .open(group, snapshot.last, &snapshot.digest)
            .is_ok_and(|file| !file.files().is_empty())
        && let Err(error @ (SnapshotError::Damaged { .. } | SnapshotError::Missing { .. })) =
            files.verify(group, snapshot.last, &snapshot.digest)
    {
        warn!(%group, %error, "cannot use the snapshot; rebuilding the tables from the log");
        sound.snapshot = None;
    }
    sound
}

/// Restricts the data directory to its owner. An earlier release or an operator may have made it world-readable.
fn restrict_permissions(folder: &Path) {
    const STICKY: u32 = 0o1000;
    let closed =
        fs::File::open(folder).and_then(|opened| match opened.metadata()?.mode() & STICKY {
            0 => make_private(&opened),
            _ => Err(std::io::Error::other(
                "the directory is shared by all users, like /tmp",
            )),
        });
    let folder = folder.display();
    match closed {
        Ok(false) => {}
        Ok(true) => info!(%folder, "restricted access to the data directory to its owner"),
        Err(error) => {
            warn!(%folder, %error, "other users can access the data directory: use a directory with mode 700")
        }
    }
}

/// Returns instructions for replacing a node that must not rejoin.
fn replacement_advice(node: u64) -> String {
    format!(
        "To replace the node, run `coracle ticket create --role learner` on another node, `coracle start \
         NEW_FOLDER --join TICKET`, then `coracle members replace n{node} NEW`"
    )
}

/// Adds recovery instructions to a log error.
fn with_advice(error: LogError, node: u64) -> anyhow::Error {
    let remedy = match &error {
        LogError::Lost { .. } | LogError::Damaged { .. } => format!(
            ". This node must not rejoin with the same id, but can be replaced while a majority of the cluster is \
             running. {}. Keep this directory until `coracle health` shows that every fsm is available without \
             it. If no majority can be started, see `coracle recover`",
            replacement_advice(node)
        ),
        LogError::Io { source, .. } if source.kind() == std::io::ErrorKind::StorageFull => {
            ". Nothing is lost: free a megabyte on that disk, and start the node again".to_owned()
        }
        _ => String::new(),
    };
    anyhow::anyhow!("{error}{remedy}")
}

/// Records the cluster's name in the data directory, for tools that read it without the configuration.
fn write_cluster_name(folder: &Path, cluster: &str) -> anyhow::Result<()> {
    let path = folder.join(CLUSTER);
    if path.exists() {
        return Ok(());
    }
    let temporary = path.with_extension("tmp");
    let written = write_private(&temporary, cluster)
        .and_then(|()| fs::File::open(&temporary)?.sync_all())
        .and_then(|()| fs::rename(&temporary, &path));
    written.with_context(|| format!("cannot write {}", path.display()))
}

fn options(config: &Config) -> anyhow::Result<Options> {
    let storage = &config.storage;
    let mut name = [0; 16];
    fill_random(&mut name)?;
    Ok(Options {
        node: NodeId(config.node),
        store: name,
        cache_bytes: usize::try_from(storage.cache_bytes).unwrap_or(usize::MAX),
        two_phase: storage.two_phase,
        ballast_bytes: storage.ballast_bytes,
        low_water_bytes: storage.low_water_bytes,
        ..Options::default()
    })
}

/// Fills a buffer from the operating system's generator.
pub(crate) fn fill_random(buffer: &mut [u8]) -> anyhow::Result<()> {
    use std::io::Read as _;
    fs::File::open("/dev/urandom")
        .and_then(|mut random| random.read_exact(buffer))
        .context("cannot read /dev/urandom")
}
