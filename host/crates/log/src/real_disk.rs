//! The `Disk` implementation for the real file system.

use std::fs::{self, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_driver::{Disk, File};

use crate::volumes::Volumes;

/// The lock file, held while any file in the directory is in use.
const LOCK: &str = "lock";

/// Permissions are owner-only, because the directory holds the data of all fsms.
const FOLDER_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// A data directory, locked for exclusive use by one `RealDisk`.
#[derive(Debug)]
pub struct RealDisk {
    root: PathBuf,
    volumes: Volumes,
    lock: Arc<fs::File>,
}

/// An open file; it keeps the folder locked.
#[derive(Debug)]
struct RealFile {
    file: fs::File,
    _lock: Arc<fs::File>,
}

impl RealDisk {
    /// Opens the folder, creating it if need be, and locks it.
    pub fn open(root: impl Into<PathBuf>) -> io::Result<Self> {
        let root = root.into();
        create_folder(&root)?;
        let lock = fs::OpenOptions::new()
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .write(true)
            .open(root.join(LOCK))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self {
                volumes: Volumes::of_log_and_states(&root),
                root,
                lock: Arc::new(lock),
            }),
            Err(TryLockError::WouldBlock) => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!(
                    "data directory {} is in use by a running node",
                    root.display()
                ),
            )),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        match path.as_os_str().is_empty() {
            true => self.root.clone(),
            false => self.root.join(path),
        }
    }
}

impl Disk for RealDisk {
    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        Some(self.resolve(path))
    }

    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(create)
            .truncate(false)
            .mode(FILE_MODE)
            .open(self.resolve(path))?;
        Ok(Box::new(RealFile {
            file,
            _lock: self.lock.clone(),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(self.resolve(from), self.resolve(to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(self.resolve(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        create_folder(&self.resolve(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(self.resolve(path))?.sync_all()
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let entries = match fs::read_dir(self.resolve(path)) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut files = Vec::new();
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                files.push(path.join(entry.file_name()));
            }
        }
        files.sort();
        Ok(files)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.volumes.fullest().map(|(free, _)| Some(free))
    }
}

fn create_folder(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(FOLDER_MODE)
        .create(path)
}

impl File for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    /// Calls `fdatasync`, which persists the data and the file length.
    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}
