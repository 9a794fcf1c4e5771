//! Data folders of stopped nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_driver::{Disk, Recovered, SnapshotRef};
use coracle_log::{Options, Overlay, Reader, RealDisk, SnapshotFiles, Store};
use coracle_proto::{GroupId, NodeId};

use super::error::{RecoverError, io_error, log_error, snapshot_error};
use crate::server::{Quarantines, SNAPSHOTS};

/// A data folder that is locked, so that no node can start with it.
#[derive(Debug)]
pub(super) struct Locked {
    pub(super) path: PathBuf,
    disk: Arc<dyn Disk>,
}

/// The contents of a data folder.
#[derive(Debug)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) node: NodeId,
    pub(super) store: Store,
    pub(super) reader: Reader,
    pub(super) recovered: Recovered,
    pub(super) snapshots: SnapshotFiles,
}

impl Locked {
    pub(super) fn open(path: &Path) -> Result<Self, RecoverError> {
        // The disk would create what is not there.
        if !path.join("log").is_dir() {
            return Err(RecoverError::NoLog { path: path.into() });
        }
        let disk = RealDisk::open(path).map_err(io_error("cannot use", path))?;
        if !Store::has_state(&disk).map_err(io_error("cannot read", path))? {
            return Err(RecoverError::NoLog { path: path.into() });
        }
        Ok(Self {
            path: path.to_owned(),
            disk: Arc::new(disk),
        })
    }

    /// The node that the folder belongs to.
    pub(super) fn node(&self) -> Result<NodeId, RecoverError> {
        let overlay = Overlay::new(Arc::clone(&self.disk));
        Store::owner(&overlay).map_err(log_error(&self.path))
    }

    /// Opens the contents to read. Repairs that the log needs stay in memory.
    pub(super) fn look(&self) -> Result<Folder, RecoverError> {
        self.folder(Arc::new(Overlay::new(Arc::clone(&self.disk))))
    }

    /// Opens the contents to write.
    pub(super) fn write(&self) -> Result<Folder, RecoverError> {
        self.folder(Arc::clone(&self.disk))
    }

    fn folder(&self, disk: Arc<dyn Disk>) -> Result<Folder, RecoverError> {
        let node = Store::owner(&*disk).map_err(log_error(&self.path))?;
        let options = Options {
            node,
            accept_loss: true,
            ballast_bytes: 0,
            low_water_bytes: 0,
            ..Options::default()
        };
        let (store, reader, recovered) =
            Store::open(Arc::clone(&disk), options).map_err(log_error(&self.path))?;
        let snapshots =
            SnapshotFiles::open(disk, Path::new(SNAPSHOTS)).map_err(snapshot_error(&self.path))?;
        Ok(Folder {
            path: self.path.clone(),
            node,
            store,
            reader,
            recovered,
            snapshots,
        })
    }
}

impl Folder {
    /// The best log says nothing about whose state is right, so the operator has to know.
    pub(super) fn warn_of_quarantines(&self, said: &dyn Fn(&str)) {
        let groups = &self.recovered.groups;
        let quarantines = match Quarantines::open(&self.path, groups.keys().copied()) {
            Ok(quarantines) => quarantines,
            Err(error) => return said(&format!("warning: {error:#}")),
        };
        for (group, found) in groups {
            let snapshot = found.floor.snapshot.as_ref().map_or(0, |it| it.last.index);
            if quarantines
                .take(*group)
                .is_some_and(|it| it.through >= snapshot)
            {
                said(&format!(
                    "warning: {group} is quarantined on {}, and its state there may be wrong",
                    self.node
                ));
            }
        }
    }

    /// Verifies the file of a snapshot.
    pub(super) fn check(&self, group: GroupId, snapshot: &SnapshotRef) -> Result<(), String> {
        self.snapshots
            .verify(group, snapshot.last, &snapshot.digest)
            .map_err(|error| error.to_string())
    }
}

/// Refuses two folders of the same node, one of which must be an older copy.
pub(super) fn check_distinct(folders: &[Folder]) -> Result<(), RecoverError> {
    for (at, second) in folders.iter().enumerate() {
        let same = folders[..at].iter().find(|first| first.node == second.node);
        if let Some(first) = same {
            return Err(RecoverError::SameNode {
                node: second.node,
                first: first.path.clone(),
                second: second.path.clone(),
            });
        }
    }
    Ok(())
}
