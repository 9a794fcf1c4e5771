//! Opening and reading a repository.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};

use crate::findings::FindingsUpdate;
use crate::folder::DELETING;
use crate::manifest::{HEAD_BYTES, MAX_MANIFEST_BYTES, envelope};
use crate::marker::{self, MARKER, MarkerStatus};
use crate::store::{BACKUPS, CHUNKS, FileMetadata, Store};
use crate::{Error, Hash, Key, Location, Manifest, chunk, lock, s3};

/// The maximum number of files read or written concurrently.
pub(crate) const MAX_IN_FLIGHT: usize = 8;

pub(crate) const EXTENSION: &str = ".backup";

/// The metadata of a chunk in a listing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChunkMetadata {
    pub(crate) bytes: u64,
    /// The modification time by the store's clock, in Unix seconds.
    pub(crate) written: i64,
}

/// An open backup repository. Clones share its state.
#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Store,
    pub(crate) shared: Arc<Shared>,
}

pub(crate) struct Shared {
    key: Option<Key>,
    is_marked: AtomicBool,
    pub(crate) waits_for_lock: AtomicBool,
    /// Findings that have not been saved, for example because the disk is full.
    pub(crate) unsaved: Mutex<FindingsUpdate>,
    pub(crate) saves_notes: AtomicBool,
}

impl Repository {
    /// Opens an existing repository without modifying it.
    pub async fn open(location: &Location, key: Option<Key>) -> Result<Self, Error> {
        if let Location::Folder(path) = location
            && let Some(outer) = enclosing_repository(path)
        {
            let outer = std::path::Path::new(".").join(outer);
            return Err(Error::Inside(Location::Folder(outer)));
        }
        let first = Self::new(Store::at(location, s3::FIRST_RESPONSE_TIMEOUT)?, key);
        let is_marked = matches!(marker::check(&first).await?, MarkerStatus::Marked);
        first.shared.is_marked.store(is_marked, Ordering::Relaxed);
        let store = Store::at(location, s3::OUTAGE_TIMEOUT)?;
        Ok(Self { store, ..first })
    }

    /// Opens a repository, creating it if necessary. A new repository on S3 needs a key, because its files are beyond
    /// the protection of this machine's file permissions.
    pub async fn create(location: &Location, key: Option<Key>) -> Result<Self, Error> {
        let may_create = key.is_some() || matches!(location, Location::Folder(_));
        Self::open_or_create(location, key, may_create).await
    }

    /// Like [`create`](Self::create) without a key, for a user who has explicitly refused encryption.
    pub async fn create_unencrypted(location: &Location) -> Result<Self, Error> {
        Self::open_or_create(location, None, true).await
    }

    async fn open_or_create(
        location: &Location,
        key: Option<Key>,
        may_create: bool,
    ) -> Result<Self, Error> {
        let repository = match Self::open(location, key.clone()).await {
            Err(Error::NoRepository(_)) if !may_create => {
                return Err(Error::EncryptionUndecided(location.clone()));
            }
            Err(Error::NoRepository(_)) => {
                let new = Self::new(Store::at(location, s3::OUTAGE_TIMEOUT)?, key);
                new.store.begin().await?;
                new
            }
            opened => opened?,
        };
        repository.mark().await?;
        Ok(repository)
    }

    pub(crate) fn new(store: Store, key: Option<Key>) -> Self {
        let shared = Arc::new(Shared {
            key,
            is_marked: AtomicBool::new(false),
            waits_for_lock: AtomicBool::new(false),
            unsaved: Mutex::default(),
            saves_notes: AtomicBool::new(true),
        });
        Self { store, shared }
    }

    /// Writes the marker if it is missing or corrupt. Must precede all other writes.
    pub(crate) async fn mark(&self) -> Result<(), Error> {
        let mark = |_| async {
            match marker::check(self).await {
                Ok(MarkerStatus::Marked) => Ok(()),
                Ok(MarkerStatus::Unmarked) | Err(Error::NoRepository(_)) => {
                    marker::write(self).await
                }
                Ok(MarkerStatus::Mixed(error)) | Err(error) => Err(error),
            }
        };
        if !self.shared.is_marked.load(Ordering::Relaxed) {
            lock::hold(self, mark).await?;
            self.shared.is_marked.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    pub fn location(&self) -> &Location {
        &self.store.location
    }

    /// Returns whether a backup or prune in this process is waiting for the repository lock.
    pub fn waits_for_lock(&self) -> bool {
        self.shared.waits_for_lock.load(Ordering::Relaxed)
    }

    /// Returns the backup ids in lexical order. Use a [survey](Self::survey) to determine their true order.
    pub async fn backups(&self) -> Result<Vec<String>, Error> {
        Ok(self.backups_with(|_| false).await?.0)
    }

    /// Lists the backup ids and any other files among the manifests. Fails on an inaccessible path that matches
    /// `is_needed`.
    pub(crate) async fn backups_with(
        &self,
        is_needed: fn(&str) -> bool,
    ) -> Result<(Vec<String>, Vec<FileMetadata>), Error> {
        let (mut ids, mut others) = (Vec::new(), Vec::new());
        let mut files = self.store.list_with(BACKUPS, is_needed);
        while let Some(file) = files.try_next().await? {
            let name = file.path.get(BACKUPS.len() + 1..);
            // Ignore hidden files: macOS leaves `._NAME` beside files that it copies, and file servers have
            // `.snapshot`.
            let shown = name.filter(|_| !file.path.contains("/."));
            match shown.map(|name| name.strip_suffix(EXTENSION).map(str::to_owned)) {
                Some(Some(id)) => ids.push(id),
                Some(None) => others.push(file),
                None => {}
            }
        }
        ids.sort_unstable();
        Ok((ids, others))
    }

    pub async fn manifest(&self, id: &str) -> Result<Manifest, Error> {
        Ok(self.manifest_and_checksum(id).await?.0)
    }

    pub(crate) async fn manifest_and_checksum(&self, id: &str) -> Result<(Manifest, Hash), Error> {
        let path = manifest_path(id);
        let bytes = self.store.get(&path, MAX_MANIFEST_BYTES).await?;
        let (this, id) = (self.clone(), id.to_owned());
        self.run_blocking(move || envelope(this.key(), &id, &this.store.name(&path)).decode(&bytes))
            .await
    }

    /// Scans a corrupt or renamed manifest for chunk ids. The result is untrusted, and is used only to protect chunks
    /// from pruning.
    pub(crate) async fn scan_chunk_ids(&self, id: &str) -> Result<Vec<Hash>, Error> {
        let bytes = match self.store.get(&manifest_path(id), MAX_MANIFEST_BYTES).await {
            Err(error) if error.is_of_a_file() => return Ok(Vec::new()),
            bytes => bytes?,
        };
        let this = self.clone();
        self.run_blocking(move || {
            let text = match this.key() {
                Some(key) => key.peek(bytes.get(HEAD_BYTES..).unwrap_or_default()),
                None => bytes.to_vec(),
            };
            let words = text.split(|byte| !byte.is_ascii_hexdigit());
            let hashes = words.filter_map(|word| Hash::parse(str::from_utf8(word).ok()?));
            Ok(hashes.collect())
        })
        .await
    }

    /// Reads and verifies a chunk.
    pub async fn chunk(&self, id: Hash) -> Result<Bytes, Error> {
        let (this, path) = (self.clone(), chunk_path(id));
        let file = self.store.get(&path, chunk::MAX_FILE_BYTES).await?;
        self.run_blocking(move || {
            chunk::unpack(this.key(), id, file).ok_or_else(|| Error::Damaged {
                file: this.store.name(&path),
                reason: "its contents do not match the hash in its name".to_owned(),
            })
        })
        .await
    }

    /// Streams verified chunks in order, prefetching a few.
    pub fn chunks(&self, ids: Vec<Hash>) -> BoxStream<'static, Result<Bytes, Error>> {
        let this = self.clone();
        let fetch = move |id| {
            let (this, store) = (this.clone(), this.store.clone());
            let task = tokio::spawn(async move { this.chunk(id).await });
            async move { task.await.map_err(|error| store.failed(error))? }
        };
        stream::iter(ids).map(fetch).buffered(MAX_IN_FLIGHT).boxed()
    }

    pub(crate) fn key(&self) -> Option<&Key> {
        self.shared.key.as_ref()
    }

    /// Lists the stored chunks, ignoring unrelated files.
    pub(crate) async fn listed(&self) -> Result<BTreeMap<Hash, ChunkMetadata>, Error> {
        Ok(self.listed_and_renamed().await?.0)
    }

    /// Lists the stored chunks, and separately those that a prune has renamed in order to delete them. A renamed chunk
    /// is still readable, but a new backup must not rely on it.
    pub(crate) async fn listed_and_renamed(
        &self,
    ) -> Result<(BTreeMap<Hash, ChunkMetadata>, BTreeSet<Hash>), Error> {
        let (mut chunks, mut files) = (BTreeMap::new(), self.store.list(CHUNKS));
        let mut renamed = BTreeSet::new();
        while let Some(file) = files.try_next().await? {
            let (bytes, written) = (file.bytes, file.written);
            chunks.extend(
                parse_chunk_path(&file.path).map(|id| (id, ChunkMetadata { bytes, written })),
            );
            renamed.extend(parse_renamed_chunk_path(&file.path));
        }
        Ok((chunks, renamed))
    }

    /// Runs `work` on the blocking thread pool.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let done = tokio::task::spawn_blocking(work).await;
        done.map_err(|error| self.store.failed(error))?
    }
}

// Omits the store, which holds credentials.
impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Repository").field(self.location()).finish()
    }
}

/// Returns the enclosing repository if `path` is within its manifest or chunk directory.
fn enclosing_repository(path: &std::path::Path) -> Option<&std::path::Path> {
    let parts = path
        .ancestors()
        .filter(|ancestor| ancestor.ends_with(BACKUPS) || ancestor.ends_with(CHUNKS));
    parts
        .filter_map(|part| part.parent())
        .find(|root| root.join(MARKER).exists())
}

/// Returns the path of a manifest. Escapes `../` to prevent path traversal.
pub(crate) fn manifest_path(id: &str) -> String {
    format!("{BACKUPS}/{}{EXTENSION}", id.replace("../", "%2E%2E/"))
}

pub(crate) fn chunk_path(id: Hash) -> String {
    format!("{CHUNKS}/{:02x}/{id}", id.0[0])
}

/// Returns the chunk id for `path`, if it is a valid chunk path.
pub(crate) fn parse_chunk_path(path: &str) -> Option<Hash> {
    Hash::parse(path.rsplit('/').next()?).filter(|id| chunk_path(*id) == path)
}

/// Returns the id of a chunk that a prune has renamed in order to delete it.
pub(crate) fn parse_renamed_chunk_path(path: &str) -> Option<Hash> {
    parse_chunk_path(path.strip_suffix(DELETING)?)
}
