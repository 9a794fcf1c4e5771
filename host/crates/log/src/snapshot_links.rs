//! Manages the hard links through which a snapshot keeps the files of an fsm's tables.
//!
//! The files are numbered and stored in a directory named after the snapshot. The directory is complete before the
//! snapshot is published. Snapshots share files through hard links, so no reference counting is needed.
//!
//! ```text
//! snapshots/g7-...-3f2a.snapshot
//! snapshots/rows/g7-...-3f2a.snapshot/0, 1, 2, ...
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::rows::{StoreError, TreeFile};
use coracle_driver::{Disk, File, SnapshotError};

use crate::fields::Malformed;
use crate::snapshot_format::{Head, damaged, io_error};

const FOLDER: &str = "rows";

/// The size of the copy buffer.
const PIECE_BYTES: u64 = 1 << 20;

/// The links of all snapshots of one folder.
#[derive(Debug)]
pub(crate) struct Links {
    /// The real path of the snapshot directory, or `None` if the disk does not support links.
    parent: Option<PathBuf>,
    /// The readers of each folder that is being read.
    readers: Mutex<BTreeMap<PathBuf, Readers>>,
}

#[derive(Debug, Default)]
struct Readers {
    count: usize,
    /// Whether the last reader must remove the directory.
    remove_when_unused: bool,
}

/// Pins the linked files of a snapshot until dropped, because a transfer may outlast many checkpoints.
#[derive(Debug)]
pub(crate) struct PinnedFiles {
    links: Arc<Links>,
    folder: PathBuf,
    pub(crate) files: Vec<TreeFile>,
}

/// The linked files of an unpublished snapshot, which are removed on drop.
#[derive(Debug)]
pub(crate) struct Draft(PathBuf);

impl Links {
    /// Opens the links, and removes the directories that a crash left without a snapshot.
    pub(crate) fn open(parent: Option<PathBuf>) -> io::Result<Arc<Self>> {
        if let Some(parent) = parent
            .as_ref()
            .filter(|parent| parent.join(FOLDER).exists())
        {
            for folder in fs::read_dir(parent.join(FOLDER))? {
                let folder = folder?;
                // Skip names without an extension, such as `lost+found` or `.zfs` in a mount point. They are not
                // snapshots.
                if folder.path().extension().is_some()
                    && folder.file_type()?.is_dir()
                    && !parent.join(folder.file_name()).try_exists()?
                {
                    fs::remove_dir_all(folder.path())?;
                }
            }
        }
        let readers = Mutex::default();
        Ok(Arc::new(Self { parent, readers }))
    }

    /// Returns the folder for the snapshot with this temporary name, which is empty unless a transfer has filled it.
    pub(crate) fn draft(&self, temporary: &Path) -> io::Result<Draft> {
        self.create_folder(temporary).map(Draft)
    }

    pub(crate) fn create_folder(&self, snapshot: &Path) -> io::Result<PathBuf> {
        let folder = self.folder_of(snapshot)?;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder)?;
        Ok(folder)
    }

    /// Durably moves a draft's files to a snapshot. Replaces existing files, because they may be corrupt.
    pub(crate) fn publish(&self, draft: &Draft, snapshot: &Path) -> io::Result<()> {
        let (folder, mut readers) = (self.folder_of(snapshot)?, self.readers());
        readers
            .entry(folder.clone())
            .and_modify(|readers| readers.remove_when_unused = false);
        drop(readers);
        if folder.try_exists()? {
            for file in fs::read_dir(&draft.0)?.collect::<io::Result<Vec<_>>>()? {
                fs::rename(file.path(), folder.join(file.file_name()))?;
            }
        } else {
            fs::rename(&draft.0, &folder)?;
        }
        // Sync the snapshot's own directory, `rows` and `snapshots`, because each may have a new entry.
        let mut changed = folder.ancestors().take(3);
        changed.try_for_each(|path| fs::File::open(path)?.sync_all())
    }

    /// Returns the linked files of a snapshot, and keeps them from being removed.
    pub(crate) fn read(
        self: &Arc<Self>,
        snapshot: &Path,
        head: &Head,
    ) -> Result<PinnedFiles, SnapshotError> {
        let name = snapshot.display().to_string();
        let folder = self
            .folder_of(snapshot)
            .map_err(io_error("opening the table files of", &name))?;
        let mut readers = self.readers();
        fs::metadata(&folder).map_err(|error| unreadable(&folder, error))?;
        readers.entry(folder.clone()).or_default().count += 1;
        Ok(PinnedFiles {
            links: Arc::clone(self),
            files: files_in(&folder, head).collect(),
            folder,
        })
    }

    /// Removes the linked files of a snapshot, if it has any, as soon as nobody reads them.
    pub(crate) fn remove(&self, snapshot: &Path) {
        let Ok(folder) = self.folder_of(snapshot) else {
            return;
        };
        match self.readers().get_mut(&folder) {
            Some(readers) => readers.remove_when_unused = true,
            None => drop(Draft(folder)),
        }
    }

    fn folder_of(&self, snapshot: &Path) -> io::Result<PathBuf> {
        let (parent, name) = self
            .parent
            .as_ref()
            .zip(snapshot.file_name())
            .ok_or(io::ErrorKind::Unsupported)?;
        Ok(parent.join(FOLDER).join(name))
    }

    fn readers(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Readers>> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PinnedFiles {
    /// Verifies the length and checksum of every file.
    pub(crate) fn verify(&self) -> Result<(), SnapshotError> {
        self.files.iter().try_for_each(verify)
    }
}

impl Drop for PinnedFiles {
    fn drop(&mut self) {
        let mut all = self.links.readers();
        let mut readers = all
            .remove(&self.folder)
            .expect("invariant: a pinned directory has a reader count");
        readers.count -= 1;
        if readers.count > 0 {
            all.insert(self.folder.clone(), readers);
        } else if readers.remove_when_unused {
            drop(Draft(self.folder.clone()));
        }
    }
}

impl Draft {
    /// Hard-links `files` into the draft. Files on another file system are copied through `disk`, which protects the
    /// space that the log needs.
    pub(crate) fn link(&self, files: &[TreeFile], disk: &dyn Disk) -> io::Result<()> {
        for (at, file) in files.iter().enumerate() {
            let target = self::file(&self.0, at);
            if fs::hard_link(&file.path, &target).is_ok() {
                continue;
            }
            let source = fs::File::open(&file.path)?;
            // Fail if the target exists. It may be a hard link to a table file, which must not be overwritten.
            fs::File::create_new(&target)?;
            let copy = disk.open(&std::path::absolute(target)?, false)?;
            for (offset, mut piece) in pieces(file.bytes) {
                source.read_exact_at(&mut piece, offset)?;
                copy.write_at(offset, &piece)?;
            }
            copy.sync()?;
        }
        Ok(())
    }

    /// Extracts the linked files from the start of `transfer`. Works backwards and truncates `transfer` after each
    /// file, to avoid needing twice the disk space.
    pub(crate) fn extract(&self, transfer: &dyn File, head: &Head) -> Result<(), SnapshotError> {
        let mut start = head.linked_bytes();
        for TreeFile { path, bytes, .. } in files_in(&self.0, head).rev() {
            start = start.saturating_sub(bytes);
            let copied = fs::File::create_new(&path).and_then(|mut file| {
                for (at, mut piece) in pieces(bytes) {
                    transfer.read_at(start + at, &mut piece)?;
                    file.write_all(&piece)?;
                }
                file.sync_all()?;
                transfer.set_len(start)
            });
            copied.map_err(io_error("writing", &path.display().to_string()))?;
        }
        Ok(())
    }

    /// Verifies the files listed in `head` and syncs them, since an earlier attempt may have crashed before syncing.
    pub(crate) fn verify(&self, head: &Head) -> Result<(), SnapshotError> {
        files_in(&self.0, head).try_for_each(|file| {
            verify(&file)?;
            let synced = fs::File::open(&file.path).and_then(|file| file.sync_all());
            synced.map_err(io_error("syncing", &file.path.display().to_string()))
        })
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // If the removal fails, the next startup retries it.
        let _ignored = fs::remove_dir_all(&self.0);
    }
}

/// Opens the file for this one read, because a snapshot may link thousands.
pub(crate) fn read_at(
    file: &TreeFile,
    offset: u64,
    buffer: &mut [u8],
) -> Result<(), SnapshotError> {
    let read = fs::File::open(&file.path).and_then(|file| file.read_exact_at(buffer, offset));
    read.map_err(|error| unreadable(&file.path, error))
}

/// Yields offsets and buffers that cover `bytes` bytes.
pub(crate) fn pieces(bytes: u64) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let offsets = (0..bytes).step_by(PIECE_BYTES as usize);
    offsets.map(move |at| (at, vec![0; PIECE_BYTES.min(bytes - at) as usize]))
}

/// Returns the path of the linked file with this number.
pub(crate) fn file(folder: &Path, number: usize) -> PathBuf {
    folder.join(number.to_string())
}

fn files_in(folder: &Path, head: &Head) -> impl DoubleEndedIterator<Item = TreeFile> {
    let links = head.links.iter().enumerate();
    links.map(move |(at, &(bytes, checksum))| TreeFile {
        path: file(folder, at),
        bytes,
        checksum,
    })
}

fn verify(file: &TreeFile) -> Result<(), SnapshotError> {
    let malformed = |reason| damaged(&file.path.display().to_string())(Malformed(reason));
    let found = fs::metadata(&file.path).map_err(|error| unreadable(&file.path, error))?;
    if found.len() != file.bytes {
        return Err(malformed("its length has changed"));
    }
    file.verify().map_err(|error| match error {
        StoreError::Io(error) => unreadable(&file.path, error),
        StoreError::Damaged(_) => malformed("its checksum does not match"),
    })
}

fn unreadable(path: &Path, error: io::Error) -> SnapshotError {
    let file = path.display().to_string();
    match error.kind() {
        io::ErrorKind::NotFound => SnapshotError::Missing { file },
        io::ErrorKind::UnexpectedEof => damaged(&file)(Malformed("the file is truncated")),
        _ => io_error("reading", &file)(error),
    }
}
