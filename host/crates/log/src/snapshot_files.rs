//! The folder of snapshot files.
//!
//! A *layer* is a snapshot file that may hold only the changes since the file below it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_driver::{
    Disk, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotRef, SnapshotStore,
    SnapshotWriter,
};
use coracle_proto::{GroupId, Index, LogId};

use crate::snapshot_format::{Head, MAX_HEADER_BYTES, io_error};
use crate::snapshot_layers::FileReader;
use crate::snapshot_links::Links;
use crate::snapshot_receiver::FileReceiver;
use crate::snapshot_writer::{FileWriter, Temporary};

pub(crate) const EXTENSION: &str = "snapshot";
pub(crate) const TEMPORARY_EXTENSION: &str = "tmp";
pub(crate) const IMAGE_EXTENSION: &str = "image";
pub(crate) const IMAGE_PREFIX: &str = "image-";
const PARTIAL_EXTENSION: &str = "partial";
/// Marks a partial file that lacks its linked files. Earlier releases would resume it at a wrong offset.
const PARTIAL_REST_EXTENSION: &str = "rest.partial";

/// The maximum number of partially received files kept across all groups. Each group keeps at most one.
pub const MAX_PARTIAL_FILES: usize = 8;

/// The number of digest bytes in a file name, where they appear in hex.
const NAME_DIGEST_BYTES: usize = 8;

/// Snapshot files in one folder of a disk. Clones share it.
#[derive(Debug, Clone)]
pub struct SnapshotFiles(pub(crate) Arc<Folder>);

#[derive(Debug)]
pub(crate) struct Folder {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
    /// Number of the next temporary file.
    next: AtomicU64,
    /// Partial files that a receiver writes to.
    pub(crate) partial: Mutex<BTreeSet<PathBuf>>,
    /// Held while removing files or publishing a layer, so that a new layer's base cannot be removed concurrently.
    layers: Mutex<()>,
    pub(crate) links: Arc<Links>,
}

impl SnapshotFiles {
    /// Opens the folder, creating it if need be, and removes files that were not finished.
    pub fn open(disk: Arc<dyn Disk>, folder: &Path) -> Result<Self, SnapshotError> {
        let name = folder.display().to_string();
        let failed = || io_error("preparing the directory", &name);
        disk.create_dir(folder).map_err(failed())?;
        if let Some(parent) = folder.parent() {
            disk.sync_dir(parent).map_err(failed())?;
        }
        for file in disk.list(folder).map_err(failed())? {
            if file
                .extension()
                .is_some_and(|extension| extension == TEMPORARY_EXTENSION)
            {
                disk.remove(&file).map_err(failed())?;
            }
        }
        Ok(Self(Arc::new(Folder {
            links: Links::open(disk.real_path(folder)).map_err(failed())?,
            disk,
            path: folder.to_owned(),
            next: AtomicU64::new(0),
            partial: Mutex::default(),
            layers: Mutex::default(),
        })))
    }

    /// Reads the whole snapshot and verifies its checksums and digest.
    pub fn verify(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<(), SnapshotError> {
        self.named(group, last, digest)?.verify()
    }

    /// Returns the path of a snapshot file. A file without layers or links can be copied to another snapshot directory
    /// under the same name.
    pub fn path(&self, group: GroupId, last: LogId, digest: &Digest) -> PathBuf {
        self.0.named(group, last, digest)
    }

    /// Opens a reader for each layer, lowest first. The readers keep working if the files are removed.
    pub fn layers(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<Vec<Box<dyn SnapshotReader>>, SnapshotError> {
        Ok(self.named(group, last, digest)?.into_layers())
    }

    /// Copies a snapshot and its layers from another directory. Its table files are hard-linked where possible.
    pub fn copy_from(
        &self,
        other: &Self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<(), SnapshotError> {
        let mut reader = other.named(group, last, digest)?;
        let mut copy = Temporary::create(self.0.clone(), self.0.temporary(group))?;
        copy.link(reader.files())?;
        let start: u64 = reader.files().iter().map(|file| file.bytes).sum();
        copy.copy(reader.file_len() - start, |at, piece| {
            reader.read_raw(start + at, piece)
        })?;
        copy.publish(&reader.into_head(), digest)
    }

    /// Like [`SnapshotStore::resume`], but writes the snapshot's table files directly to separate files, which saves
    /// copying them out of the transfer afterwards.
    ///
    /// `linked_lengths` are the sizes of the table files as announced by the sender, and are verified at the end of the
    /// transfer. These files do not go through the [`Disk`].
    pub fn resume_linked(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
        linked_lengths: &[u64],
    ) -> Result<(Box<dyn SnapshotReceiver>, u64), SnapshotError> {
        let path = self.0.named(group, last, digest);
        let path = path.with_extension(match linked_lengths {
            [] => PARTIAL_EXTENSION,
            _ => PARTIAL_REST_EXTENSION,
        });
        // Another receiver is writing this partial file, so start from the beginning in a new file.
        if !self.0.partials().insert(path.clone()) {
            return Ok((self.receive(group)?, 0));
        }
        let receiver = self.0.evict_partial_files(group, &path).and_then(|()| {
            FileReceiver::resume(self.0.clone(), path.clone(), group, linked_lengths)
        });
        match receiver {
            Ok((receiver, len)) => Ok((Box::new(receiver), len)),
            Err(error) => {
                self.0.partials().remove(&path);
                Err(error)
            }
        }
    }

    pub(crate) fn begin(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
        below: Option<(LogId, Digest)>,
        files: &[TreeFile],
    ) -> Result<FileWriter, SnapshotError> {
        let temporary = self.0.temporary(group);
        if header.len() > MAX_HEADER_BYTES {
            return Err(SnapshotError::Damaged {
                file: temporary.display().to_string(),
                reason: format!(
                    "the header has {} bytes, which exceeds the limit of {MAX_HEADER_BYTES}",
                    header.len()
                ),
            });
        }
        let head = Head {
            group,
            last,
            below,
            links: files
                .iter()
                .map(|file| (file.bytes, file.checksum))
                .collect(),
            header: header.to_vec(),
        };
        FileWriter::create(self.0.clone(), temporary, head, files)
    }

    /// Opens a snapshot and checks that its group, position and digest match its name.
    fn named(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<FileReader, SnapshotError> {
        let path = self.0.named(group, last, digest);
        let (reader, found) = FileReader::within(&self.0, &path)?;
        if found != *digest || (reader.group(), reader.last()) != (group, last) {
            return Err(SnapshotError::Damaged {
                file: path.display().to_string(),
                reason: format!(
                    "the file does not match its name: it contains {} at {} with digest {found}",
                    reader.group(),
                    reader.last()
                ),
            });
        }
        Ok(reader)
    }
}

impl SnapshotStore for SnapshotFiles {
    fn discard(&self, group: GroupId, snapshot: &SnapshotRef) -> Result<(), SnapshotError> {
        let path = self.0.named(group, snapshot.last, &snapshot.digest);
        let name = path.display().to_string();
        let failed = || io_error("removing", &name);
        self.0.disk.remove(&path).map_err(failed())?;
        self.0.links.remove(&path);
        self.0.disk.sync_dir(&self.0.path).map_err(failed())
    }

    fn open_image(&self, digest: &Digest) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        let path = self.0.image(digest, IMAGE_EXTENSION);
        let (reader, found) = FileReader::open(&*self.0.disk, &path)?;
        match found == *digest {
            true => Ok(Box::new(reader)),
            false => Err(SnapshotError::Damaged {
                file: path.display().to_string(),
                reason: format!("its digest is {found}"),
            }),
        }
    }

    fn create(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.create_linked((group, last), header, None, &[])
    }

    fn create_above(
        &self,
        group: GroupId,
        last: LogId,
        header: &[u8],
        below: &SnapshotRef,
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        self.create_linked((group, last), header, Some(below), &[])
    }

    fn create_linked(
        &self,
        (group, last): (GroupId, LogId),
        header: &[u8],
        below: Option<&SnapshotRef>,
        files: &[TreeFile],
    ) -> Result<Box<dyn SnapshotWriter>, SnapshotError> {
        let below = below.map(|base| (base.last, base.digest));
        Ok(Box::new(self.begin(group, last, header, below, files)?))
    }

    fn open(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<Box<dyn SnapshotReader>, SnapshotError> {
        Ok(Box::new(self.named(group, last, digest)?))
    }

    fn receive(&self, group: GroupId) -> Result<Box<dyn SnapshotReceiver>, SnapshotError> {
        let temporary = self.0.temporary(group);
        Ok(Box::new(FileReceiver::create(
            self.0.clone(),
            temporary,
            group,
        )?))
    }

    fn resume(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<(Box<dyn SnapshotReceiver>, u64), SnapshotError> {
        self.resume_linked(group, last, digest, &[])
    }

    fn newest(
        &self,
        group: GroupId,
        through: Index,
    ) -> Result<Option<(LogId, Digest)>, SnapshotError> {
        for path in self.0.files_of(group, EXTENSION)?.iter().rev() {
            let (reader, digest) = match FileReader::within(&self.0, path) {
                // The file was just removed, or a lower layer is missing.
                Err(SnapshotError::Missing { .. }) => continue,
                opened => opened?,
            };
            if reader.last().index <= through {
                return Ok(Some((reader.last(), digest)));
            }
        }
        Ok(None)
    }

    fn retain(
        &self,
        group: GroupId,
        keep: &[SnapshotRef],
        older: usize,
    ) -> Result<(), SnapshotError> {
        let named = |snapshot: &SnapshotRef| self.0.named(group, snapshot.last, &snapshot.digest);
        // Use the lowest possible name for each entry: a peer's snapshot of that entry may have arrived since `keep`
        // was computed.
        let lowest = |snapshot: &SnapshotRef| self.0.named(group, snapshot.last, &Digest([0; 32]));
        let newest = keep.iter().map(lowest).max();
        let keep: Vec<_> = keep.iter().map(named).collect();
        let name = self.0.path.display().to_string();
        let failed = || io_error("cleaning up the directory", &name);
        // Keep newer files, which are still being received or are about to be recorded in the log.
        let superseded = |file: &PathBuf| newest.as_ref().is_none_or(|newest| file < newest);
        let _no_new_layer = self.0.layers();
        let all = self.0.files_of(group, EXTENSION)?;
        // `files` are the candidates for deletion. The newest `older` of them are spared.
        let mut files = all.clone();
        files.retain(|file| superseded(file) && !keep.contains(file));
        files.truncate(files.len().saturating_sub(older));
        // Files that remain as lower layers lose their links too, because only their pages are needed.
        files.iter().for_each(|file| self.0.links.remove(file));
        // Spare the lower layers of every snapshot that stays.
        for file in all.iter().rev() {
            if files.is_empty() || files.contains(file) {
                continue;
            }
            match FileReader::within(&self.0, file) {
                Ok((reader, _)) => files.retain(|path| !reader.needs.contains(path)),
                // The error may be transient, so keep every file that this snapshot might need.
                Err(_) if keep.contains(file) => files.clear(),
                Err(_) => {}
            }
        }
        for file in self.0.files_of(group, PARTIAL_EXTENSION)? {
            if superseded(&file) && !self.0.partials().contains(&file) {
                self.0.links.remove(&file);
                files.push(file);
            }
        }
        let removed = !files.is_empty();
        for file in files {
            self.0.disk.remove(&file).map_err(failed())?;
        }
        match removed {
            true => self.0.disk.sync_dir(&self.0.path).map_err(failed()),
            false => Ok(()),
        }
    }
}

impl Folder {
    pub(crate) fn temporary(&self, group: GroupId) -> PathBuf {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.path
            .join(format!("{group}-{number}.{TEMPORARY_EXTENSION}"))
    }

    /// The files of a group with this extension, oldest first.
    pub(crate) fn files_of(
        &self,
        group: GroupId,
        extension: &str,
    ) -> Result<Vec<PathBuf>, SnapshotError> {
        let prefix = format!("{group}-");
        let own = |file: &PathBuf| {
            let name = file.file_name().and_then(|name| name.to_str());
            name.is_some_and(|name| name.starts_with(&prefix))
        };
        let mut files = self.files(extension)?;
        files.retain(own);
        Ok(files)
    }

    pub(crate) fn files(&self, extension: &str) -> Result<Vec<PathBuf>, SnapshotError> {
        let name = self.path.display().to_string();
        let mut files = self
            .disk
            .list(&self.path)
            .map_err(io_error("reading the directory", &name))?;
        files.retain(|file| file.extension().is_some_and(|found| found == extension));
        files.sort_unstable();
        Ok(files)
    }

    pub(crate) fn layers(&self) -> MutexGuard<'_, ()> {
        self.layers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn partials(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.partial.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the group's other partial files, and those of other groups above the limit, before a new transfer
    /// starts. Skips files that are being written.
    fn evict_partial_files(&self, group: GroupId, wanted: &Path) -> Result<(), SnapshotError> {
        let name = self.path.display().to_string();
        let own = self.files_of(group, PARTIAL_EXTENSION)?;
        let mut all = self.files(PARTIAL_EXTENSION)?;
        all.retain(|file| file != wanted && !self.partials().contains(file));
        let (superseded, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|file| own.contains(file));
        let too_many = (others.len() + 1).saturating_sub(MAX_PARTIAL_FILES);
        for file in superseded.iter().chain(others.iter().take(too_many)) {
            self.disk
                .remove(file)
                .map_err(io_error("cleaning up the directory", &name))?;
            self.links.remove(file);
        }
        Ok(())
    }

    /// Returns the path of a snapshot. A group's file names sort by index.
    pub(crate) fn named(&self, group: GroupId, last: LogId, digest: &Digest) -> PathBuf {
        let (index, term) = (last.index, last.term);
        let digest = digest.to_string();
        let digest = &digest[..2 * NAME_DIGEST_BYTES];
        self.path
            .join(format!("{group}-{index:020}-{term}-{digest}.{EXTENSION}"))
    }

    /// Returns the path of a complete or partial image.
    pub(crate) fn image(&self, digest: &Digest, extension: &str) -> PathBuf {
        self.path
            .join(format!("{IMAGE_PREFIX}{digest}.{extension}"))
    }

    /// Durably renames a complete, synced file to its final name.
    pub(crate) fn publish(&self, temporary: &Path, path: &Path) -> Result<(), SnapshotError> {
        let name = path.display().to_string();
        let renamed = self.disk.rename(temporary, path);
        renamed
            .and_then(|()| self.disk.sync_dir(&self.path))
            .map_err(io_error("naming", &name))
    }
}
