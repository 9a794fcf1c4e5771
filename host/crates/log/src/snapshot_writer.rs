//! Writing a snapshot file.

use std::path::PathBuf;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_contract::rows::TreeFile;
use coracle_driver::{File, Hasher, Section, SnapshotError, SnapshotWriter};

use crate::snapshot_files::{Folder, IMAGE_EXTENSION};
use crate::snapshot_format::{
    ChunkHead, Head, MAX_CHUNK_BYTES, TRAILER_BYTES, encode_trailer, io_error,
};
use crate::snapshot_layers::{FileReader, top};
use crate::snapshot_links::{Draft, pieces};

/// The number of bytes written between syncs. One large sync would delay the syncs of the log.
pub(crate) const SYNC_BYTES: u64 = 4 << 20;

/// A file being written under a temporary name.
#[derive(Debug)]
pub(crate) struct FileWriter {
    temporary: Temporary,
    head: Head,
    len: u64,
    digest: Hasher,
    section: Section,
    /// The chunk being filled.
    chunk: Vec<u8>,
}

/// A file under a temporary name, which is removed when it is dropped unless it was published.
#[derive(Debug)]
pub(crate) struct Temporary {
    pub(crate) folder: Arc<Folder>,
    pub(crate) path: PathBuf,
    pub(crate) file: Box<dyn File>,
    /// The path, formatted for error messages.
    pub(crate) name: String,
    on_drop: DropAction,
    is_image: bool,
    /// The linked files to publish with the snapshot.
    pub(crate) draft: Option<Draft>,
}

/// What happens to a temporary file when it is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DropAction {
    Removed,
    /// The file is kept, so that an interrupted transfer can resume.
    Kept,
    Published,
}

impl Temporary {
    pub(crate) fn create(folder: Arc<Folder>, path: PathBuf) -> Result<Self, SnapshotError> {
        let name = path.display().to_string();
        let file = folder
            .disk
            .open(&path, true)
            .map_err(io_error("creating", &name))?;
        Ok(Self {
            folder,
            path,
            file,
            name,
            on_drop: DropAction::Removed,
            is_image: false,
            draft: None,
        })
    }

    /// Opens a file that is kept on drop. The caller must have registered the path with `folder` for exclusive access.
    pub(crate) fn resume(folder: Arc<Folder>, path: PathBuf) -> Result<Self, SnapshotError> {
        let mut temporary = Self::create(folder, path)?;
        temporary.on_drop = DropAction::Kept;
        Ok(temporary)
    }

    /// Marks the file for removal on drop.
    pub(crate) fn discard(&mut self) {
        self.on_drop = DropAction::Removed;
    }

    pub(crate) fn write(&self, at: u64, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.file
            .write_at(at, bytes)
            .map_err(io_error("writing", &self.name))
    }

    /// Copies `bytes` bytes into the file, calling `read` with each offset.
    pub(crate) fn copy(
        &self,
        bytes: u64,
        mut read: impl FnMut(u64, &mut [u8]) -> Result<(), SnapshotError>,
    ) -> Result<(), SnapshotError> {
        pieces(bytes).try_for_each(|(at, mut piece)| {
            read(at, &mut piece).and_then(|()| self.write(at, &piece))
        })
    }

    /// Takes ownership of the directory of linked files, which is then published or removed with this file.
    pub(crate) fn begin_draft(&mut self) -> Result<&Draft, SnapshotError> {
        let draft = self.folder.links.draft(&self.path);
        let draft = draft.map_err(io_error("linking the table files of", &self.name))?;
        Ok(self.draft.insert(draft))
    }

    pub(crate) fn link(&mut self, files: &[TreeFile]) -> Result<(), SnapshotError> {
        if !files.is_empty() {
            let disk = Arc::clone(&self.folder.disk);
            let linked = self.begin_draft()?.link(files, &*disk);
            linked.map_err(io_error("linking the table files of", &self.name))?;
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), SnapshotError> {
        self.file.sync().map_err(io_error("syncing", &self.name))
    }

    /// Syncs the file and gives it its final name. Cleanup is locked out meanwhile, so that it cannot delete the base
    /// layer or table files of the new snapshot.
    pub(crate) fn publish(mut self, head: &Head, digest: &Digest) -> Result<(), SnapshotError> {
        self.sync()?;
        let _cleanup_guard =
            (head.below.is_some() || self.draft.is_some()).then(|| self.folder.layers());
        // Check that the lower layers still exist.
        if head.below.is_some() {
            FileReader::above(top(&*self.folder.disk, &self.path)?, Some(&self.folder))?;
        }
        let path = match self.is_image {
            true => self.folder.image(digest, IMAGE_EXTENSION),
            false => self.folder.named(head.group, head.last, digest),
        };
        if let Some(draft) = &self.draft {
            let published = self.folder.links.publish(draft, &path);
            published.map_err(io_error("linking the table files of", &self.name))?;
        }
        self.folder.publish(&self.path, &path)?;
        self.on_drop = DropAction::Published;
        Ok(())
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.on_drop == DropAction::Removed {
            // If the removal fails, the next startup retries it.
            let _ = self.folder.disk.remove(&self.path);
        }
        self.draft = None;
        // Release the path last, so that the next receiver cannot see half-removed files.
        self.folder.partials().remove(&self.path);
    }
}

impl FileWriter {
    pub(crate) fn create(
        folder: Arc<Folder>,
        path: PathBuf,
        head: Head,
        files: &[TreeFile],
    ) -> Result<Self, SnapshotError> {
        let mut writer = Self {
            temporary: Temporary::create(folder, path)?,
            len: 0,
            digest: Hasher::default(),
            section: Section::Sessions,
            chunk: Vec::with_capacity(MAX_CHUNK_BYTES),
            head,
        };
        writer.temporary.link(files)?;
        let head = writer.head.encode();
        writer.put(&head)?;
        Ok(writer)
    }

    /// Makes the writer publish the file as an image instead of a group's snapshot.
    pub(crate) fn of_image(mut self) -> Self {
        self.temporary.is_image = true;
        self
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.temporary.write(self.len, bytes)?;
        self.digest.update(bytes);
        let synced = self.len / SYNC_BYTES;
        self.len += bytes.len() as u64;
        if self.len / SYNC_BYTES > synced {
            self.temporary.sync()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), SnapshotError> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let mut bytes = ChunkHead::of(self.section, &self.chunk).encode().to_vec();
        bytes.append(&mut self.chunk);
        self.put(&bytes)
    }
}

impl SnapshotWriter for FileWriter {
    fn write(&mut self, section: Section, mut bytes: &[u8]) -> Result<(), SnapshotError> {
        if section.is_before(self.section) {
            return Err(SnapshotError::Damaged {
                file: self.temporary.name.clone(),
                reason: format!("{section:?} was written after {:?}", self.section),
            });
        }
        if section != self.section {
            self.flush()?;
            self.section = section;
        }
        while !bytes.is_empty() {
            let room = MAX_CHUNK_BYTES - self.chunk.len();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.chunk.extend_from_slice(now);
            bytes = later;
            if self.chunk.len() == MAX_CHUNK_BYTES {
                self.flush()?;
            }
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> Result<Digest, SnapshotError> {
        self.flush()?;
        let digest = self.digest.clone().finish();
        let trailer = encode_trailer(self.len + TRAILER_BYTES as u64, &digest);
        self.temporary.write(self.len, &trailer)?;
        self.temporary.publish(&self.head, &digest)?;
        Ok(digest)
    }
}
