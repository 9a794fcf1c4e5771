//! Writing one backup.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::task::JoinSet;

use crate::key::SEAL_BYTES;
use crate::manifest::MAX_MANIFEST_BYTES;
use crate::repository::{IN_FLIGHT, chunk_path, manifest_path};
use crate::{Error, Hash, MAX_CHUNK_BYTES, Manifest, Repository, chunk, lock};

/// Whether a chunk is worth compressing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    Compress,
    AsIs,
}

/// A backup that is being written. If it is dropped, its chunks stay for the next one.
#[derive(Debug)]
pub struct Writer {
    repository: Repository,
    /// The length of each chunk's file.
    known: BTreeMap<Hash, u64>,
    writing: JoinSet<Result<(), Error>>,
    written: u64,
}

impl Writer {
    pub async fn begin(repository: &Repository) -> Result<Self, Error> {
        let listed = repository.listed().await?.into_iter();
        Ok(Self {
            repository: repository.clone(),
            known: listed.map(|(id, it)| (id, it.bytes)).collect(),
            writing: JoinSet::new(),
            written: 0,
        })
    }

    /// Begins to write a chunk, unless it is there. After an error the writer is of no more use.
    pub async fn add(&mut self, contents: Bytes, packing: Packing) -> Result<Hash, Error> {
        let repository = self.repository.clone();
        let packed = self.repository.apart(move || {
            let id = chunk::name(repository.key(), &contents);
            repository.check_size(&chunk_path(id), contents.len() as u64, MAX_CHUNK_BYTES)?;
            Ok((id, chunk::pack(&contents, packing), repository))
        });
        let (id, file, repository) = packed.await?;
        let length = (file.len() + repository.key().map_or(0, |_| SEAL_BYTES)) as u64;
        // By its length, a file that was cut short is noticed and written again.
        if self.known.insert(id, length) != Some(length) {
            self.wait_until(IN_FLIGHT - 1).await?;
            self.written += length;
            self.writing.spawn(async move {
                let file = match repository.key() {
                    Some(key) => key.seal(&id.0, file)?,
                    None => file,
                };
                repository.put(&chunk_path(id), file).await
            });
        }
        Ok(id)
    }

    async fn wait_until(&mut self, left: usize) -> Result<(), Error> {
        while self.writing.len() > left
            && let Some(done) = self.writing.join_next().await
        {
            done.map_err(|error| self.repository.failed(error))??;
        }
        Ok(())
    }

    /// Makes the backup exist, durably. Ids must sort by time. Answers the bytes that were written for it in all.
    pub async fn commit(mut self, id: &str, manifest: &Manifest) -> Result<u64, Error> {
        self.wait_until(0).await?;
        let (repository, path) = (&self.repository, manifest_path(id));
        let file = manifest.encode(repository.key(), id)?;
        let length = file.len() as u64;
        repository.check_size(&path, length, MAX_MANIFEST_BYTES)?;
        let publish = |_| async {
            check_whole(repository, manifest).await?;
            repository.put(&path, file.clone()).await
        };
        lock::hold(repository, publish).await?;
        Ok(self.written + length)
    }
}

async fn check_whole(repository: &Repository, manifest: &Manifest) -> Result<(), Error> {
    let listed = repository.listed().await?;
    let gone = manifest.chunks().find(|id| !listed.contains_key(id));
    let gone = gone.map(|id| repository.name(&chunk_path(id)));
    gone.map_or(Ok(()), |file| Err(Error::Pruned { file }))
}
