//! Data directories of stopped nodes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_driver::directory::DirectoryState;
use coracle_driver::recovery::has_first_state;
use coracle_driver::{
    Disk, LogError, LogReader, Recovered, RecoveredGroup, ReplicaKind, SnapshotRef,
};
use coracle_log::{Options, Overlay, Reader, RealDisk, SnapshotFiles, Store};
use coracle_proto::{EntryKind, GroupId, NodeId};

use super::error::{RecoverError, io_error, log_error, migration_error, snapshot_error};
use super::owner::Owner;
use crate::migration::{self, Migrated};
use crate::server::{Quarantines, SNAPSHOTS, fill_random};

/// Bytes of a log that are searched for its first payload.
const SEARCHED_BYTES: usize = 1 << 20;

/// A data directory that is locked, so that no node can start with it.
#[derive(Debug)]
pub(super) struct LockedDir {
    pub(super) path: PathBuf,
    disk: Arc<dyn Disk>,
    owner: Option<Owner>,
}

/// The contents of a data directory.
#[derive(Debug)]
pub(super) struct DataDir {
    pub(super) path: PathBuf,
    pub(super) node: NodeId,
    pub(super) store: Store,
    pub(super) reader: Reader,
    pub(super) recovered: Recovered,
    /// The groups that can continue from this directory. For other groups, it has only terms and members.
    pub(super) with_data: BTreeSet<GroupId>,
    /// Those of `with_data` that have neither a snapshot nor the entry that created the fsm.
    uncreated: BTreeSet<GroupId>,
    pub(super) snapshots: SnapshotFiles,
    /// A description of any data that the log has lost.
    pub(super) loss: Option<String>,
    /// Whether the directory had to be migrated from an earlier release.
    pub(super) is_migrated: bool,
}

impl LockedDir {
    pub(super) fn open(path: &Path) -> Result<Self, RecoverError> {
        // Check first, because opening the disk would create a missing directory.
        if !path.join("log").is_dir() {
            return Err(RecoverError::NoLog { path: path.into() });
        }
        let disk = RealDisk::open(path).map_err(io_error("cannot use", path))?;
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let owner = Owner::of(path);
        owner.map_or(Ok(()), |owner| owner.chown_lock(path))?;
        migration::check(&disk).map_err(migration_error(path))?;
        if !Store::has_state(&*disk).map_err(io_error("cannot read", path))? {
            return Err(RecoverError::NoLog { path: path.into() });
        }
        Ok(Self {
            path: path.to_owned(),
            disk,
            owner,
        })
    }

    pub(super) fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Transfers the files that root has written to the node's user.
    pub(super) fn restore_ownership(&self) -> Result<(), RecoverError> {
        self.owner
            .map_or(Ok(()), |owner| owner.chown_all(&self.path))
    }

    /// The node that the data directory belongs to.
    pub(super) fn node(&self) -> Result<NodeId, RecoverError> {
        let overlay = Overlay::new(Arc::clone(&self.disk));
        Store::owner(&overlay).map_err(log_error(&self.path))
    }

    /// Opens the contents to read. Repairs that the log needs stay in memory.
    pub(super) fn inspect(&self) -> Result<DataDir, RecoverError> {
        let overlay: Arc<dyn Disk> = Arc::new(Overlay::new(Arc::clone(&self.disk)));
        let options = self.options()?;
        let migrated = migration::look(&overlay, &options).map_err(migration_error(&self.path))?;
        self.folder(overlay, options, migrated)
    }

    /// Opens the contents to write.
    pub(super) fn write(&self) -> Result<DataDir, RecoverError> {
        let options = self.options()?;
        let migrated = migration::open(&self.disk, &self.path, &options);
        let migrated = migrated.map_err(migration_error(&self.path))?;
        self.folder(Arc::clone(&self.disk), options, migrated)
    }

    fn options(&self) -> Result<Options, RecoverError> {
        let mut store = [0; 16];
        let random = fill_random(&mut store).map_err(std::io::Error::other);
        random.map_err(io_error("cannot generate an id for the log in", &self.path))?;
        Ok(Options {
            node: self.node()?,
            store,
            accept_loss: true,
            ballast_bytes: 0,
            low_water_bytes: 0,
            ..Options::default()
        })
    }

    fn folder(
        &self,
        disk: Arc<dyn Disk>,
        options: Options,
        migrated: Option<Migrated>,
    ) -> Result<DataDir, RecoverError> {
        let node = options.node;
        let (store, reader, recovered) =
            Store::open(Arc::clone(&disk), options).map_err(log_error(&self.path))?;
        let snapshots =
            SnapshotFiles::open(disk, Path::new(SNAPSHOTS)).map_err(snapshot_error(&self.path))?;
        let (mut with_data, mut uncreated) = (BTreeSet::new(), BTreeSet::new());
        for (group, found) in &recovered.groups {
            if has_data(&reader, node, *group, found).map_err(log_error(&self.path))? {
                with_data.insert(*group);
                if !is_created(&reader, *group, found).map_err(log_error(&self.path))? {
                    uncreated.insert(*group);
                }
            }
        }
        Ok(DataDir {
            path: self.path.clone(),
            node,
            is_migrated: migrated.is_some(),
            loss: migrated
                .and_then(|migrated| migrated.loss)
                .or(store.loss().map(str::to_owned)),
            store,
            reader,
            recovered,
            with_data,
            uncreated,
            snapshots,
        })
    }
}

impl DataDir {
    /// Warns about quarantined replicas, because the best log does not imply a correct state.
    pub(super) fn warn_of_quarantines(&self, progress: &dyn Fn(&str)) {
        let groups = &self.recovered.groups;
        let quarantines = match Quarantines::open(&self.path, groups.keys().copied()) {
            Ok(quarantines) => quarantines,
            Err(error) => return progress(&format!("warning: {error:#}")),
        };
        for (group, found) in groups {
            let snapshot = found
                .floor
                .snapshot
                .as_ref()
                .map_or(0, |snapshot| snapshot.last.index);
            if quarantines
                .take(*group)
                .is_some_and(|quarantine| quarantine.through >= snapshot)
            {
                progress(&format!(
                    "warning: {group} is quarantined on {}, and its state there may be wrong",
                    self.node
                ));
            }
        }
    }

    /// Returns true if continuing from this data directory would create the fsm again, with an empty state.
    pub(super) fn would_start_empty(
        &self,
        group: GroupId,
        directory: Option<&DirectoryState>,
    ) -> bool {
        self.uncreated.contains(&group)
            && directory.is_none_or(|state| !state.is_for_restore(group))
    }

    /// Verifies the file of a snapshot.
    pub(super) fn check(&self, group: GroupId, snapshot: &SnapshotRef) -> Result<(), String> {
        self.snapshots
            .verify(group, snapshot.last, &snapshot.digest)
            .map_err(|error| error.to_string())
    }
}

/// Whether a replica has any fsm data. Witnesses and replicas awaiting their first snapshot have none. Every node has
/// the full cluster directory.
fn has_data(
    reader: &dyn LogReader,
    node: NodeId,
    group: GroupId,
    found: &RecoveredGroup,
) -> Result<bool, LogError> {
    if group == GroupId::SYSTEM {
        return Ok(true);
    }
    // Check the term rather than the index, because a log may begin above 1.
    if super::plan::last(found).term == 0 {
        return Ok(false);
    }
    Ok(match found.kind(node) {
        ReplicaKind::Full => true,
        ReplicaKind::Witness => false,
        // The log lacks the entry that added this replica, so infer its kind from the payloads.
        ReplicaKind::Unknown => {
            let (first, last) = (found.initial.floor.index + 1, found.initial.last);
            let entries = reader.entries(group, first, last, SEARCHED_BYTES)?;
            let mut normal = entries
                .iter()
                .filter(|entry| entry.kind == EntryKind::Normal);
            normal.any(|entry| !entry.payload.is_empty())
        }
    })
}

fn is_created(
    reader: &dyn LogReader,
    group: GroupId,
    found: &RecoveredGroup,
) -> Result<bool, LogError> {
    if group == GroupId::SYSTEM || found.floor.snapshot.is_some() {
        return Ok(true);
    }
    has_first_state(
        reader,
        group,
        found.initial.floor.index + 1..=found.initial.last,
    )
}

/// Refuses two data directories of the same node, one of which must be an older copy.
pub(super) fn check_distinct(folders: &[DataDir]) -> Result<(), RecoverError> {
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use coracle_driver::Floor;
    use coracle_proto::{Configuration, Entry, HardState, Index, Initial, LogId, ReplicaId};

    use super::*;

    const BASE: Index = 1000;
    const REPLICA: ReplicaId = ReplicaId {
        node: NodeId(3),
        born: 1008,
    };

    /// A log whose entries all have this payload.
    #[derive(Debug)]
    struct Payloads(&'static str);

    impl LogReader for Payloads {
        fn entries(
            &self,
            _: GroupId,
            from: Index,
            through: Index,
            _: usize,
        ) -> Result<Vec<Entry>, LogError> {
            let entry = |index| Entry {
                term: 1,
                index,
                kind: EntryKind::Normal,
                payload: Bytes::from_static(self.0.as_bytes()),
            };
            Ok((from..=through).map(entry).collect())
        }
    }

    fn has(entries: Index, payload: &'static str, configuration: &Configuration) -> bool {
        let floor = Floor::first(BASE, Configuration::default());
        let first = LogId {
            term: 1,
            index: BASE + 1,
        };
        let initial = Initial {
            hard_state: HardState {
                term: 1,
                vote: None,
            },
            floor: floor.last,
            snapshot: None,
            terms: Vec::from_iter((entries > 0).then_some(first)),
            last: BASE + entries,
            configurations: vec![configuration.clone()],
        };
        let found = RecoveredGroup {
            initial,
            born: REPLICA.born,
            floor,
            applied: 0,
            known_in: None,
        };
        has_data(&Payloads(payload), REPLICA.node, GroupId(9), &found).unwrap()
    }

    #[test]
    fn neither_a_witness_nor_an_empty_log_above_a_base_has_data() {
        let before = Configuration::default();
        let voter = Configuration {
            voters: [REPLICA].into(),
            ..Configuration::default()
        };
        let witness = Configuration {
            witnesses: [REPLICA].into(),
            ..voter.clone()
        };
        assert!(has(9, "put", &voter));
        assert!(!has(0, "", &voter));
        assert!(!has(9, "", &witness));
        assert!(has(3, "put", &before));
        assert!(!has(3, "", &before));
    }
}
