//! Opening and reading a repository.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use serde::{Deserialize, Serialize};

use crate::manifest::MAX_MANIFEST_BYTES;
use crate::{Error, FORMAT, Hash, Key, Location, Manifest, chunk, lock, s3};

/// Files that are read or written at a time.
pub(crate) const IN_FLIGHT: usize = 8;

const MARKER: &str = "repository.json";
const MAX_MARKER_BYTES: usize = 4096;
const BACKUPS: &str = "backups";
const CHUNKS: &str = "chunks";
const EXTENSION: &str = ".backup";

/// Says that a location is a repository, and under which key.
#[derive(Debug, Serialize, Deserialize)]
struct Marker {
    format: u32,
    key_check: Option<String>,
}

/// A chunk as a listing shows it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listed {
    pub(crate) bytes: u64,
    /// By the clock of the store, in seconds since 1970.
    pub(crate) written: i64,
}

/// A repository that is open. Clones share it.
#[derive(Clone)]
pub struct Repository {
    location: Location,
    store: Arc<dyn ObjectStore>,
    key: Option<Arc<Key>>,
}

impl Repository {
    /// Opens one that exists, and changes nothing in it.
    pub async fn open(location: &Location, key: Option<Key>) -> Result<Self, Error> {
        if let Location::Folder(path) = location
            && let Some(outer) = repository_around(path)
        {
            return Err(Error::Inside(Location::Folder(
                std::path::Path::new(".").join(outer),
            )));
        }
        if matches!(location, Location::Folder(it) if matches!(it.try_exists(), Ok(false))) {
            return Err(Error::NoRepository(location.clone()));
        }
        let first = Self::at(location, key.clone(), s3::FIRST_PATIENCE)?;
        first.check_marker().await?;
        Self::at(location, key, s3::PATIENCE)
    }

    /// Opens one, and begins it if there is none.
    pub async fn create(location: &Location, key: Option<Key>) -> Result<Self, Error> {
        match Self::open(location, key.clone()).await {
            Err(Error::NoRepository(_)) => {}
            opened => return opened,
        }
        if let Location::Folder(folder) = location {
            make_folders(folder).map_err(|error| failed(location, error))?;
        }
        let new = Self::at(location, key, s3::PATIENCE)?;
        lock::hold(&new, |_| new.mark()).await?;
        Ok(new)
    }

    fn at(location: &Location, key: Option<Key>, patience: Duration) -> Result<Self, Error> {
        let failed = |error| failed(location, error);
        let store: Arc<dyn ObjectStore> = match location {
            Location::Folder(folder) => {
                let files = LocalFileSystem::new_with_prefix(folder).map_err(failed)?;
                Arc::new(files.with_fsync(true))
            }
            Location::S3 { bucket, prefix } => {
                let bucket = s3::bucket(bucket, patience)?.build().map_err(failed)?;
                let prefix = Path::parse(prefix).map_err(|_| Error::Location)?;
                Arc::new(PrefixStore::new(bucket, prefix))
            }
        };
        Ok(Self::over(location.clone(), store, key))
    }

    pub(crate) fn over(location: Location, store: Arc<dyn ObjectStore>, key: Option<Key>) -> Self {
        let key = key.map(Arc::new);
        Self {
            location,
            store,
            key,
        }
    }

    async fn mark(&self) -> Result<(), Error> {
        match self.check_marker().await {
            Err(Error::NoRepository(_)) => {}
            checked => return checked,
        }
        let marker = Marker {
            format: FORMAT,
            key_check: self.key().map(|key| key.check().to_string()),
        };
        let json = serde_json::to_vec(&marker).expect("invariant: plain data encodes");
        self.put(&MARKER.into(), json).await
    }

    async fn check_marker(&self) -> Result<(), Error> {
        let (path, location) = (Path::from(MARKER), self.location.clone());
        let bytes = match self.get(&path, MAX_MARKER_BYTES).await {
            Err(Error::Missing { .. }) => return Err(Error::NoRepository(location)),
            read => read?,
        };
        let marker = serde_json::from_slice(&bytes);
        let Marker { format, key_check } =
            marker.map_err(|_| self.damaged(&path, "it is not JSON as written"))?;
        if format > FORMAT {
            let file = self.name(&path);
            return Err(Error::Newer { file, format });
        }
        match (key_check, self.key().map(|key| key.check().to_string())) {
            (its, given) if its == given => Ok(()),
            (Some(_), Some(_)) => Err(Error::WrongKey(location)),
            (Some(_), None) => Err(Error::KeyNeeded(location)),
            // Or whoever can write there could put a backup of his own in the place of an encrypted one.
            (None, _) => Err(Error::NotEncrypted(location)),
        }
    }

    pub fn location(&self) -> &Location {
        &self.location
    }

    /// The ids of its backups, the oldest first.
    pub async fn backups(&self) -> Result<Vec<String>, Error> {
        let (mut ids, mut files) = (Vec::new(), self.list(BACKUPS));
        while let Some(file) = files.try_next().await? {
            let id = file
                .location
                .filename()
                .and_then(|it| it.strip_suffix(EXTENSION));
            // macOS leaves `._NAME` beside files that it copies.
            ids.extend(id.filter(|it| !it.starts_with('.')).map(str::to_owned));
        }
        ids.sort_unstable();
        Ok(ids)
    }

    pub async fn manifest(&self, id: &str) -> Result<Manifest, Error> {
        let path = manifest_path(id);
        let bytes = self.get(&path, MAX_MANIFEST_BYTES).await?;
        let (this, id) = (self.clone(), id.to_owned());
        self.apart(move || Manifest::decode(&bytes, this.key(), &id, &this.name(&path)))
            .await
    }

    /// The contents of a chunk, verified.
    pub async fn chunk(&self, id: Hash) -> Result<Bytes, Error> {
        let (this, path) = (self.clone(), chunk_path(id));
        let file = self.get(&path, chunk::MAX_FILE_BYTES).await?;
        self.apart(move || {
            let contents = chunk::unpack(this.key(), id, file);
            contents.ok_or_else(|| this.damaged(&path, "its contents do not match its name"))
        })
        .await
    }

    /// The same for many, in their order. The next few are fetched meanwhile.
    pub fn chunks(&self, ids: Vec<Hash>) -> BoxStream<'static, Result<Bytes, Error>> {
        let this = self.clone();
        let fetch = move |id| {
            let (this, location) = (this.clone(), this.location.clone());
            let task = tokio::spawn(async move { this.chunk(id).await });
            async move { task.await.map_err(|error| failed(&location, error))? }
        };
        stream::iter(ids).map(fetch).buffered(IN_FLIGHT).boxed()
    }

    pub(crate) fn key(&self) -> Option<&Key> {
        self.key.as_deref()
    }

    /// The chunks that are there. Other people's files are passed over.
    pub(crate) async fn listed(&self) -> Result<BTreeMap<Hash, Listed>, Error> {
        let (mut chunks, mut files) = (BTreeMap::new(), self.list(CHUNKS));
        while let Some(file) = files.try_next().await? {
            let id = file.location.filename().and_then(Hash::parse);
            if let Some(id) = id.filter(|id| chunk_path(*id) == file.location) {
                let (bytes, written) = (file.size, file.last_modified.timestamp());
                chunks.insert(id, Listed { bytes, written });
            }
        }
        Ok(chunks)
    }

    pub(crate) fn list(&self, folder: &str) -> BoxStream<'_, Result<ObjectMeta, Error>> {
        let files = self.store.list(Some(&folder.into()));
        files.map_err(|error| self.failed(error)).boxed()
    }

    async fn get(&self, path: &Path, most: usize) -> Result<Bytes, Error> {
        let found = self.store.get(path).await.map_err(|error| match error {
            object_store::Error::NotFound { source, .. }
                if !s3::lacks_bucket(&source.to_string()) =>
            {
                Error::Missing {
                    file: self.name(path),
                }
            }
            error => self.failed(error),
        })?;
        self.check_size(path, found.meta.size, most)?;
        found.bytes().await.map_err(|error| self.failed(error))
    }

    pub(crate) fn check_size(&self, path: &Path, bytes: u64, most: usize) -> Result<(), Error> {
        let most = most as u64;
        match bytes <= most {
            true => Ok(()),
            false => Err(Error::TooLarge {
                file: self.name(path),
                bytes,
                most,
            }),
        }
    }

    /// Whole or not at all, and durable when it returns.
    pub(crate) async fn put(&self, path: &Path, bytes: Vec<u8>) -> Result<(), Error> {
        let put = self.store.put(path, bytes.into()).await;
        put.map(drop).map_err(|error| self.failed(error))
    }

    pub(crate) async fn delete(&self, paths: Vec<Path>) -> Result<(), Error> {
        let mut deleted = self
            .store
            .delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(result) = deleted.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(error)),
            }
        }
        Ok(())
    }

    /// Computes on a thread that serves nobody.
    pub(crate) async fn apart<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let done = tokio::task::spawn_blocking(work).await;
        done.map_err(|error| self.failed(error))?
    }

    pub(crate) fn name(&self, path: &Path) -> String {
        format!("{}/{path}", self.location.to_string().trim_end_matches('/'))
    }

    fn damaged(&self, path: &Path, reason: &str) -> Error {
        let (file, reason) = (self.name(path), reason.to_owned());
        Error::Damaged { file, reason }
    }

    pub(crate) fn failed(&self, error: impl Display) -> Error {
        failed(&self.location, error)
    }
}

// The store knows credentials.
impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Repository").field(&self.location).finish()
    }
}

fn failed(location: &Location, error: impl Display) -> Error {
    let said = error.to_string();
    let reason = match location {
        Location::S3 { .. } => s3::explain(&said),
        Location::Folder(_) => said.replace("Generic LocalFileSystem error: ", ""),
    };
    Error::Store {
        location: location.clone(),
        reason: reason.replace(char::is_control, " "),
    }
}

/// The repository whose manifests or chunks are at this path.
fn repository_around(path: &std::path::Path) -> Option<&std::path::Path> {
    let parts = path
        .ancestors()
        .filter(|it| it.ends_with(BACKUPS) || it.ends_with(CHUNKS));
    parts
        .filter_map(|it| it.parent())
        .find(|it| it.join(MARKER).exists())
}

/// For their owner only, also in a folder that others may enter.
fn make_folders(folder: &std::path::Path) -> std::io::Result<()> {
    for name in [BACKUPS, CHUNKS] {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder.join(name))?;
    }
    // The folder above may be closed to reading.
    File::open(folder.join("..")).map_or(Ok(()), |above| above.sync_all())
}

pub(crate) fn manifest_path(id: &str) -> Path {
    Path::from_iter([BACKUPS, &format!("{id}{EXTENSION}")])
}

pub(crate) fn chunk_path(id: Hash) -> Path {
    Path::from(format!("{CHUNKS}/{:02x}/{id}", id.0[0]))
}
