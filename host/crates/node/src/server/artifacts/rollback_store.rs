//! Retains the snapshots of upgrades, restores and rollbacks in a separate directory, so that they are not deleted when
//! newer snapshots are taken.
//!
//! An upgrade's snapshot is the state that the old plugin wrote. The snapshot of a restore or rollback only serves as
//! proof that its log entry succeeded. A replica retains each snapshot, and the log after it, until it learns that the
//! directory no longer needs it.
//!
//! A rollback by replay needs this data: it starts from the retained snapshot and reapplies the later commands with the
//! old plugin. *Segments* are files of log entries copied from another node. A log's *floor* is its last compacted
//! entry.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::payload::{self, Attachment, attachment_of};
use coracle_driver::rollback::retention::LocalRevisions;
use coracle_driver::task::Progress;
use coracle_driver::{
    Disk, Event, LogError, LogReader, SnapshotError, SnapshotRef, SnapshotStore as _,
};
use coracle_log::{Reader, SnapshotFiles};
use coracle_proto::{Entry, EntryKind, GroupId, Index};
use tempfile::TempDir;
use tracing::warn;

use crate::files::{create_private_folder, empty_folder};
use crate::server::artifacts::segments::{Segment, first_missing};
use crate::server::consensus::Inbox;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library::kept";

const FOLDER: &str = "rollback";

/// The subdirectory of `FOLDER` for the temporary snapshots of replays and backups.
const SCRATCH: &str = "scratch";

type Snapshots = BTreeMap<(GroupId, Index), SnapshotRef>;

type CopiedSegments = BTreeMap<(GroupId, Index), Vec<Segment>>;

#[derive(Debug)]
pub(crate) struct RollbackStore {
    pub(crate) files: SnapshotFiles,
    data: PathBuf,
    disk: Arc<dyn Disk>,
    snapshots: SnapshotFiles,
    log: Reader,
    all: Mutex<Snapshots>,
    /// The sorted segments of the states that were copied from other nodes. Locked after `all`.
    copied: Mutex<CopiedSegments>,
}

impl RollbackStore {
    pub(super) fn open(
        data: &Path,
        disk: &Arc<dyn Disk>,
        snapshots: SnapshotFiles,
        log: Reader,
    ) -> anyhow::Result<Self> {
        let files = SnapshotFiles::open(Arc::clone(disk), Path::new(FOLDER))?;
        let scratch = data.join(FOLDER).join(SCRATCH);
        empty_folder(&scratch).with_context(|| format!("cannot empty {}", scratch.display()))?;
        let mut unclaimed_files = BTreeSet::from_iter(disk.list(Path::new(FOLDER))?);
        let groups: BTreeSet<_> = unclaimed_files
            .iter()
            .filter_map(|path| group_of(path))
            .collect();
        let mut all = Snapshots::new();
        for group in groups {
            for file in files.list(group)? {
                if let Ok(header) = SnapshotHeader::decode(&file.header) {
                    unclaimed_files.remove(&files.path(group, file.last, &file.digest));
                    all.insert((group, file.last.index), header.reference(file.digest));
                }
            }
        }
        let mut copied = CopiedSegments::new();
        for segment in BTreeSet::from_iter(
            unclaimed_files
                .iter()
                .filter_map(|file| Segment::named(file)),
        ) {
            let key = (segment.group, segment.upgrade);
            if all.contains_key(&key) {
                unclaimed_files.remove(&Path::new(FOLDER).join(segment.name()));
                copied.entry(key).or_default().push(segment);
            }
        }
        // Delete corrupt files. This only costs this node a rollback option.
        let mut damaged = unclaimed_files
            .iter()
            .filter(|path| group_of(path).is_some());
        damaged.try_for_each(|path| disk.remove(path))?;
        Ok(Self {
            files,
            data: data.to_owned(),
            disk: Arc::clone(disk),
            snapshots,
            log,
            all: Mutex::new(all),
            copied: Mutex::new(copied),
        })
    }

    /// Retains a new snapshot if its entry names a plugin or an upload. Call this before the log is compacted, so that
    /// a crash before this call causes the entry to be applied, and its snapshot retained, after the restart.
    pub(crate) fn retain_if_needed(
        &self,
        group: GroupId,
        snapshot: &SnapshotRef,
        inbox: &Inbox,
    ) -> io::Result<()> {
        let (key, mut linked) = ((group, snapshot.last.index), Ok(()));
        if self.attachment_at(group, key.1).is_some() && !self.all().contains_key(&key) {
            linked = self.link(group, snapshot);
            self.all()
                .extend(linked.is_ok().then(|| (key, snapshot.clone())));
        }
        let all = self.all();
        if snapshots_of(&all, group).next().is_some() {
            self.hold_log(&all, group, inbox);
        }
        linked
    }

    /// Takes in rollback data that was copied to a [scratch store](Self::scratch).
    ///
    /// A crash leaves a state with an incomplete log, which is removed and copied again.
    pub(crate) fn adopt(
        &self,
        group: GroupId,
        snapshot: SnapshotRef,
        segments: Vec<Segment>,
        (files, folder): (&SnapshotFiles, &Path),
        inbox: &Inbox,
    ) -> anyhow::Result<()> {
        let key = (group, snapshot.last.index);
        if self.get(group, key.1).is_some() {
            return Ok(());
        }
        self.remove(group, key.1, inbox)?;
        self.files
            .copy_from(files, group, snapshot.last, &snapshot.digest)?;
        let mut names = segments.iter().map(|segment| segment.name());
        let moved = names.try_for_each(|name| {
            fs::rename(folder.join(&name), self.data.join(FOLDER).join(&name))
        });
        let moved = moved.and_then(|()| self.disk.sync_dir(Path::new(FOLDER)));
        let mut all = self.all();
        all.insert(key, snapshot);
        self.copied().insert(key, segments);
        self.hold_log(&all, group, inbox);
        drop(all);
        if moved.is_err() || !self.has_log(group, key.1) {
            self.remove(group, key.1, inbox)?;
            moved?;
            anyhow::bail!("the log was compacted during the copy");
        }
        Ok(())
    }

    fn link(&self, group: GroupId, snapshot: &SnapshotRef) -> io::Result<()> {
        let failed = |error| match error {
            SnapshotError::Io { source, .. } => source,
            error => io::Error::other(error),
        };
        let (last, digest) = (snapshot.last, &snapshot.digest);
        if !self
            .snapshots
            .open(group, last, digest)
            .map_err(failed)?
            .files()
            .is_empty()
        {
            return self
                .files
                .copy_from(&self.snapshots, group, last, digest)
                .map_err(failed);
        }
        let path = |files: &SnapshotFiles| {
            self.data
                .join(files.path(group, snapshot.last, &snapshot.digest))
        };
        let (from, to) = (path(&self.snapshots), path(&self.files));
        if fs::hard_link(&from, &to).is_err() {
            // Not every file system has links.
            let draft = tempfile::Builder::new()
                .suffix(".tmp")
                .tempfile_in(self.data.join(FOLDER))?;
            fs::copy(from, &draft)?;
            draft.as_file().sync_all()?;
            draft.persist(to)?;
        }
        self.disk.sync_dir(Path::new(FOLDER))
    }

    /// Tells consensus which log entries to retain. The caller holds the lock on `all`, so that updates arrive in
    /// order.
    fn hold_log(&self, all: &Snapshots, group: GroupId, inbox: &Inbox) {
        let first = snapshots_of(all, group)
            .map(|snapshot| snapshot.last.index)
            .filter(|index| self.has_log(group, *index))
            .map(|index| self.first_uncopied(group, index))
            .min();
        inbox.push(Event::Worker {
            group,
            progress: Progress::Keep(first),
        });
    }

    fn has_log(&self, group: GroupId, from: Index) -> bool {
        let from = self.first_uncopied(group, from);
        self.log
            .floor(group)
            .is_some_and(|floor| floor.last.index < from)
    }

    /// The first entry since an upgrade for which a replay needs this replica's own log.
    fn first_uncopied(&self, group: GroupId, upgrade: Index) -> Index {
        self.copied()
            .get(&(group, upgrade))
            .map_or(upgrade, |segments| first_missing(segments, upgrade))
    }

    /// The plugin or upload that an entry names.
    fn attachment_at(&self, group: GroupId, index: Index) -> Option<Attachment> {
        let entry = self.log.entries(group, index, index, 0).ok()?.pop()?;
        attachment_of(&entry.payload).filter(|_| entry.kind == EntryKind::Normal)
    }

    /// The time of a kept entry.
    pub(crate) fn time_of(&self, group: GroupId, index: Index) -> Option<u64> {
        let entry = self.entries(group, index, index, 0).ok()?.pop()?;
        Some(payload::decode(&entry.payload).ok()?.time)
    }

    /// Returns the retained snapshot at `index`, if the log after it is also available.
    pub(crate) fn get(&self, group: GroupId, index: Index) -> Option<SnapshotRef> {
        let found = self.all().get(&(group, index)).cloned();
        found.filter(|_| self.has_log(group, index))
    }

    pub(crate) fn list(&self) -> LocalRevisions {
        let places: Vec<_> = self.all().keys().copied().collect();
        let places = places.into_iter();
        places
            .map(|key| (key, self.has_log(key.0, key.1)))
            .collect()
    }

    /// Returns the entries that retained snapshots prove to have succeeded, in ascending order, with the file that each
    /// names.
    pub(crate) fn marks(&self, group: GroupId) -> Vec<(Index, Attachment)> {
        let indexes: Vec<_> = snapshots_of(&self.all(), group)
            .map(|snapshot| snapshot.last.index)
            .collect();
        let named = |index| Some((index, self.attachment_at(group, index)?));
        indexes.into_iter().filter_map(named).collect()
    }

    /// Removes a retained state, and releases its log for compaction.
    pub(crate) fn remove(&self, group: GroupId, index: Index, inbox: &Inbox) -> anyhow::Result<()> {
        let mut all = self.all();
        let removed = all.remove(&(group, index));
        let segments = self.copied().remove(&(group, index));
        self.hold_log(&all, group, inbox);
        drop(all);
        removed.map_or(Ok(()), |snapshot| self.files.discard(group, &snapshot))?;
        for segment in segments.into_iter().flatten() {
            self.disk.remove(&Path::new(FOLDER).join(segment.name()))?;
        }
        Ok(())
    }

    /// Verifies a group's retained states in full, and removes the corrupt ones. Returns true if there were any.
    pub(crate) fn remove_damaged(&self, group: GroupId, inbox: &Inbox) -> bool {
        let mut damaged: Vec<_> = snapshots_of(&self.all(), group).cloned().collect();
        damaged.retain(|snapshot| {
            self.has_damaged_segment(group, snapshot.last.index)
                || matches!(
                    self.files.verify(group, snapshot.last, &snapshot.digest),
                    Err(SnapshotError::Damaged { .. } | SnapshotError::Missing { .. })
                )
        });
        for index in damaged.iter().map(|snapshot| snapshot.last.index) {
            warn!(
                target: LOG_TARGET, %group, index,
                "a snapshot retained for rollback is damaged on this disk, and is discarded"
            );
            if let Err(error) = self.remove(group, index, inbox) {
                warn!(
                    target: LOG_TARGET, %group, index, %error,
                    "cannot delete the damaged rollback snapshot; will retry at the next start"
                );
            }
        }
        !damaged.is_empty()
    }

    fn has_damaged_segment(&self, group: GroupId, upgrade: Index) -> bool {
        let segments = self.copied().get(&(group, upgrade)).cloned();
        segments
            .into_iter()
            .flatten()
            .any(|segment| segment.read(&self.data.join(FOLDER)).is_err())
    }

    /// Creates a temporary store for a replay or backup. It is deleted with the `TempDir`, or at the next start.
    pub(crate) fn scratch(&self) -> anyhow::Result<(SnapshotFiles, TempDir)> {
        let parent = Path::new(FOLDER).join(SCRATCH);
        create_private_folder(&self.data.join(&parent))?;
        let folder = tempfile::tempdir_in(self.data.join(&parent))?;
        let name = folder
            .path()
            .file_name()
            .context("a folder without a name")?;
        Ok((
            SnapshotFiles::open(Arc::clone(&self.disk), &parent.join(name))?,
            folder,
        ))
    }

    fn all(&self) -> MutexGuard<'_, Snapshots> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn copied(&self) -> MutexGuard<'_, CopiedSegments> {
        self.copied.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads this node's log, and below its floor the copied segments, one segment at a time.
impl LogReader for RollbackStore {
    fn entries(
        &self,
        group: GroupId,
        from: Index,
        through: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let compacted = match self.log.entries(group, from, through, max_bytes) {
            Err(error @ LogError::Compacted { .. }) => error,
            read => return read,
        };
        let segment = self
            .copied()
            .range((group, 0)..=(group, from))
            .flat_map(|(_, segments)| segments)
            .find(|segment| (segment.first..=segment.last).contains(&from))
            .copied();
        let mut entries = segment.ok_or(compacted)?.read(&self.data.join(FOLDER))?;
        entries.retain(|entry| (from..=through).contains(&entry.index));
        Ok(entries)
    }
}

fn snapshots_of(all: &Snapshots, group: GroupId) -> impl Iterator<Item = &SnapshotRef> {
    all.range((group, 0)..=(group, Index::MAX))
        .map(|(_, snapshot)| snapshot)
}

fn group_of(file: &Path) -> Option<GroupId> {
    let (group, _) = file
        .file_name()?
        .to_str()?
        .strip_prefix('g')?
        .split_once('-')?;
    group.parse().ok().map(GroupId)
}
