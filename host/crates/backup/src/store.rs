//! A common file interface for directories and S3.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore as _, ObjectStoreExt as _};

use crate::folder::{Entries, Folder};
use crate::s3::Refusal;
use crate::{Error, Location, s3};

pub(crate) const BACKUPS: &str = "backups";
pub(crate) const CHUNKS: &str = "chunks";
pub(crate) const LOCKS: &str = "locks";

/// The maximum directory depth of a listing, which guards against symlink cycles.
const MAX_DEPTH: usize = 4;

/// The metadata of a file in a listing.
#[derive(Debug, Clone)]
pub(crate) struct FileMetadata {
    pub(crate) path: String,
    pub(crate) bytes: u64,
    /// The modification time by the store's clock, in Unix seconds.
    pub(crate) written: i64,
}

#[derive(Clone)]
enum Kind {
    Folder(Arc<Folder>),
    S3(Arc<Bucket>),
}

struct Bucket {
    files: PrefixStore<AmazonS3>,
    /// A client without bulk deletes. Servers report missing files consistently only for single deletes.
    without_batches: PrefixStore<AmazonS3>,
}

/// The files of one repository. Does not implement `Debug`, because it holds credentials.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) location: Location,
    kind: Kind,
}

impl Store {
    /// Creates a store for `location`. `timeout` limits the retries of each S3 request.
    pub(crate) fn at(location: &Location, timeout: Duration) -> Result<Self, Error> {
        match location {
            Location::Folder(path) => Ok(Self {
                location: location.clone(),
                kind: Kind::Folder(Arc::new(Folder::new(path))),
            }),
            Location::S3 { bucket, prefix } => {
                Self::in_bucket(location, s3::bucket(bucket, timeout)?, prefix)
            }
        }
    }

    pub(crate) fn in_bucket(
        location: &Location,
        bucket: AmazonS3Builder,
        prefix: &str,
    ) -> Result<Self, Error> {
        let open = |bucket: AmazonS3Builder| {
            let bucket = bucket.build().map_err(|error| s3_error(location, &error))?;
            Ok::<_, Error>(PrefixStore::new(bucket, key(prefix)?))
        };
        let bucket = Bucket {
            files: open(bucket.clone())?,
            without_batches: open(bucket.with_disable_bulk_delete(true))?,
        };
        Ok(Self {
            location: location.clone(),
            kind: Kind::S3(Arc::new(bucket)),
        })
    }

    /// Creates the directories of a new repository. Does nothing on S3.
    pub(crate) async fn begin(&self) -> Result<(), Error> {
        match &self.kind {
            Kind::Folder(folder) => self.in_folder(folder, Folder::begin).await,
            Kind::S3(_) => Ok(()),
        }
    }

    pub(crate) async fn get(&self, path: &str, most: usize) -> Result<Bytes, Error> {
        let (file, most) = (self.name(path), most as u64);
        let read = match &self.kind {
            Kind::Folder(folder) => {
                let path = path.to_owned();
                let read = self.in_folder(folder, move |folder| Ok(folder.read(&path, most)));
                match read.await? {
                    Ok(read) => read.map(Bytes::from),
                    Err(error) => return Err(self.read_error(file, &error)),
                }
            }
            Kind::S3(bucket) => {
                let found = bucket.files.get(&key(path)?).await;
                let found = found.map_err(|error| self.get_error(file.clone(), &error))?;
                match found.meta.size {
                    bytes if bytes > most => Err(bytes),
                    _ => Ok(found
                        .bytes()
                        .await
                        .map_err(|error| s3_error(&self.location, &error))?),
                }
            }
        };
        read.map_err(|bytes| Error::TooLarge { file, bytes, most })
    }

    /// Writes a file atomically and durably.
    pub(crate) async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<(), Error> {
        match &self.kind {
            Kind::Folder(folder) => {
                let path = path.to_owned();
                self.in_folder(folder, move |folder| folder.write(&path, &bytes))
                    .await
            }
            Kind::S3(bucket) => {
                let put = bucket.files.put(&key(path)?, bytes.into()).await;
                put.map(drop)
                    .map_err(|error| s3_error(&self.location, &error))
            }
        }
    }

    /// Recursively lists the files under `below`, including temporary files.
    pub(crate) fn list(&self, below: &str) -> BoxStream<'_, Result<FileMetadata, Error>> {
        self.list_with(below, |_| false)
    }

    /// Like [`list`](Self::list), but fails on an inaccessible path that matches `is_needed`.
    pub(crate) fn list_with(
        &self,
        below: &str,
        is_needed: fn(&str) -> bool,
    ) -> BoxStream<'_, Result<FileMetadata, Error>> {
        let folder = match &self.kind {
            Kind::Folder(folder) => folder,
            Kind::S3(bucket) => {
                let files = bucket
                    .files
                    .list(Some(&below.into()))
                    .map_ok(|object| FileMetadata {
                        path: object.location.to_string(),
                        bytes: object.size,
                        written: object.last_modified.timestamp(),
                    });
                return files
                    .map_err(|error| s3_error(&self.location, &error))
                    .boxed();
            }
        };
        let next = move |mut left: Vec<(String, usize)>| async move {
            let Some((path, depth)) = left.pop() else {
                return Ok::<_, Error>(None);
            };
            let entries = self.in_folder(folder, move |directory| match directory.entries(&path) {
                Err(error) if depth > 0 && error.kind() == ErrorKind::PermissionDenied => {
                    // Skip the directory: either it is unrelated, or its chunks are reported as missing.
                    Ok(Entries {
                        inaccessible: vec![(path, error)],
                        ..Entries::default()
                    })
                }
                entries => entries,
            });
            let mut entries = entries.await?;
            for folder in entries.folders {
                if depth < MAX_DEPTH {
                    left.push((folder, depth + 1));
                } else {
                    let words = format!(
                        "the path is more than {MAX_DEPTH} directories deep: move it closer to \
                         the repository's root"
                    );
                    entries.inaccessible.push((folder, io::Error::other(words)));
                }
            }
            if let Some((path, error)) = entries
                .inaccessible
                .iter()
                .find(|entry| is_needed(&entry.0))
            {
                let reason = self.with_remedy(error);
                let words =
                    format!("{path} cannot be read, and may contain backups or a lock: {reason}");
                return Err(self.failed(words));
            }
            Ok(Some((stream::iter(entries.files).map(Ok), left)))
        };
        stream::try_unfold(vec![(below.to_owned(), 0)], next)
            .try_flatten()
            .boxed()
    }

    /// Finds an empty subdirectory of `below`, considering only paths that match `counts`. Always `None` on S3.
    pub(crate) async fn empty_folder(
        &self,
        below: &str,
        counts: fn(&str) -> bool,
    ) -> Result<Option<String>, Error> {
        let Kind::Folder(folder) = &self.kind else {
            return Ok(None);
        };
        let mut left = vec![(below.to_owned(), 0)];
        while let Some((path, depth)) = left.pop() {
            let listed = path.clone();
            let mut entries = self
                .in_folder(folder, move |folder| folder.entries(&listed))
                .await?;
            entries.folders.retain(|path| counts(path));
            let has_files = entries.files.iter().any(|file| counts(&file.path));
            if depth > 0 && !has_files && entries.folders.is_empty() {
                return Ok(Some(path));
            }
            if depth < MAX_DEPTH {
                left.extend(entries.folders.into_iter().map(|path| (path, depth + 1)));
            }
        }
        Ok(None)
    }

    /// Lists the top-level files. Returns none on S3, where an interrupted run leaves no temporary files.
    pub(crate) async fn list_top(&self) -> Result<Vec<FileMetadata>, Error> {
        match &self.kind {
            Kind::Folder(folder) => Ok(self
                .in_folder(folder, |folder| folder.entries(""))
                .await?
                .files),
            Kind::S3(_) => Ok(Vec::new()),
        }
    }

    pub(crate) async fn delete(&self, paths: Vec<String>) -> Result<(), Error> {
        self.delete_while(paths, || true).await
    }

    /// Deletes files that may be deleted only under the repository lock.
    ///
    /// Dropping the future stops a deletion in S3. A deletion in a directory runs on until `holds_lock` is false.
    pub(crate) async fn delete_while(
        &self,
        paths: Vec<String>,
        holds_lock: impl Fn() -> bool + Send + 'static,
    ) -> Result<(), Error> {
        let bucket = match &self.kind {
            _ if paths.is_empty() => return Ok(()),
            Kind::Folder(folder) => {
                return self
                    .in_folder(folder, move |folder| folder.remove(&paths, holds_lock))
                    .await;
            }
            Kind::S3(bucket) => bucket,
        };
        let keys: Vec<_> = paths
            .iter()
            .map(|path| key(path))
            .collect::<Result<_, _>>()?;
        let left = self
            .delete_in(&bucket.files, keys, s3::is_partial_delete)
            .await?;
        let singly = self.delete_in(&bucket.without_batches, left, s3::is_already_deleted);
        singly.await.map(drop)
    }

    /// Deletes `keys`, and returns those that failed with an error matching `is_harmless`.
    async fn delete_in(
        &self,
        files: &PrefixStore<AmazonS3>,
        keys: Vec<Path>,
        is_harmless: fn(&object_store::Error) -> bool,
    ) -> Result<Vec<Path>, Error> {
        let mut left = BTreeSet::from_iter(keys.clone());
        let mut deleted = files.delete_stream(stream::iter(keys).map(Ok).boxed());
        while let Some(result) = deleted.next().await {
            match result {
                Ok(key) => {
                    left.remove(&key);
                }
                Err(error) if is_harmless(&error) => {}
                Err(error) if Refusal::of(&error) == Some(Refusal::Denied) => {
                    return Err(Error::MayNotDelete(self.location.clone()));
                }
                Err(error) => return Err(s3_error(&self.location, &error)),
            }
        }
        Ok(Vec::from_iter(left))
    }

    /// See [`Folder::announce`].
    pub(crate) async fn announce(&self, file: &'static str) -> Option<File> {
        let Kind::Folder(folder) = &self.kind else {
            return None;
        };
        self.in_folder(folder, move |folder| Ok(folder.announce(file)))
            .await
            .ok()?
    }

    /// See [`Folder::is_idle`]. Always `false` on S3.
    pub(crate) async fn is_idle(&self, file: &'static str) -> bool {
        let Kind::Folder(folder) = &self.kind else {
            return false;
        };
        let asked = self.in_folder(folder, move |folder| Ok(folder.is_idle(file)));
        asked.await.unwrap_or(false)
    }

    /// Formats a path for error messages.
    pub(crate) fn name(&self, path: &str) -> String {
        let location = self.location.to_string();
        format!(
            "{}/{}",
            location.trim_end_matches('/'),
            path.replace(char::is_control, " ")
        )
    }

    pub(crate) fn failed(&self, reason: impl Display) -> Error {
        failed(&self.location, reason)
    }

    async fn in_folder<T: Send + 'static>(
        &self,
        folder: &Arc<Folder>,
        work: impl FnOnce(&Folder) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let folder = Arc::clone(folder);
        let done = tokio::task::spawn_blocking(move || work(&folder)).await;
        done.map_err(|error| self.failed(error))?
            .map_err(|error| match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    Error::Full(self.location.clone())
                }
                _ => self.failed(self.with_remedy(&error)),
            })
    }

    fn with_remedy(&self, error: &io::Error) -> String {
        match error.kind() {
            ErrorKind::ReadOnlyFilesystem => {
                format!("{error}; under systemd, add the directory to ReadWritePaths= in the unit")
            }
            ErrorKind::PermissionDenied => {
                format!(
                    "{error}; use `chown -R` to make the user that takes the backups the owner of {}",
                    self.location
                )
            }
            _ => error.to_string(),
        }
    }

    fn read_error(&self, file: String, error: &io::Error) -> Error {
        let is_bad_block = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
        let reason = self.with_remedy(error);
        match error.kind() {
            ErrorKind::NotFound => Error::Missing { file },
            ErrorKind::PermissionDenied | ErrorKind::IsADirectory => {
                Error::Unreadable { file, reason }
            }
            _ if is_bad_block => Error::Unreadable { file, reason },
            _ => self.failed(reason),
        }
    }

    fn get_error(&self, file: String, error: &object_store::Error) -> Error {
        match (Refusal::of(error), error) {
            (None, object_store::Error::NotFound { .. }) => Error::Missing { file },
            // Access to a single file can be denied if it uses a different server-side encryption key.
            (Some(Refusal::Archived | Refusal::Denied | Refusal::KeyGone), _) => {
                let reason = s3::explain(&error.to_string());
                Error::Unreadable { file, reason }
            }
            _ => s3_error(&self.location, error),
        }
    }
}

fn key(path: &str) -> Result<Path, Error> {
    Path::parse(path).map_err(|_| Error::Location)
}

fn s3_error(location: &Location, error: &object_store::Error) -> Error {
    match Refusal::of(error) {
        Some(Refusal::Full) => Error::Full(location.clone()),
        _ => failed(location, s3::explain(&error.to_string())),
    }
}

fn failed(location: &Location, reason: impl Display) -> Error {
    Error::Store {
        location: location.clone(),
        reason: reason.to_string().replace(char::is_control, " "),
    }
}
