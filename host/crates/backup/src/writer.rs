//! Writing one backup.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;

use bytes::Bytes;
use tokio::task::JoinSet;

use crate::findings::FindingsUpdate;
use crate::key::SEAL_BYTES;
use crate::lock::Lease;
use crate::manifest::{MAX_MANIFEST_BYTES, envelope};
use crate::marker::MARKER;
use crate::published::{COMPLETE, RecordChanges};
use crate::repository::{MAX_IN_FLIGHT, chunk_path, manifest_path};
use crate::{Error, Hash, MAX_CHUNK_BYTES, Manifest, ReadBack, Repository, Survey, chunk, lock};

/// Whether a chunk is worth compressing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    Compress,
    AsIs,
}

/// Writes one backup. If the writer is dropped, the next backup can reuse its chunks.
#[derive(Debug)]
pub struct Writer {
    repository: Repository,
    /// The file length of each reusable chunk.
    known: BTreeMap<Hash, u64>,
    /// The chunks known to be damaged.
    hurt: BTreeSet<Hash>,
    /// The chunks that were not there before this backup.
    added: Vec<Hash>,
    writing: JoinSet<Result<(), Error>>,
    written: u64,
    records: RecordChanges,
    /// The advisory lock that stops a prune from deleting this backup's new chunks.
    _announced: Option<File>,
}

impl Writer {
    #[deprecated(note = "use `surveying`")]
    pub async fn begin(repository: &Repository) -> Result<Self, Error> {
        Ok(Self::surveying(repository, ReadBack::Little).await?.0)
    }

    /// Starts a backup, and returns the writer and a survey of the repository.
    pub async fn surveying(
        repository: &Repository,
        how: ReadBack,
    ) -> Result<(Self, Survey), Error> {
        repository.mark().await?;
        let announced = repository.store.announce(MARKER).await;
        let survey = repository.survey().await?;
        if survey.listed.is_empty() && survey.backups.is_empty() && survey.unread.is_empty() {
            repository.store.put(COMPLETE, Vec::new()).await?;
        }
        let hurt = repository.read_back(&survey, how).await?;
        let usable = survey.listed.iter().filter(|entry| !hurt.contains(entry.0));
        let writer = Self {
            repository: repository.clone(),
            known: usable.map(|(id, chunk)| (*id, chunk.bytes)).collect(),
            hurt,
            added: Vec::new(),
            writing: JoinSet::new(),
            written: 0,
            records: survey.record_changes(),
            _announced: announced,
        };
        Ok((writer, survey))
    }

    /// Starts writing a chunk unless it is already stored. The writer must not be used after an error.
    pub async fn add(&mut self, contents: Bytes, packing: Packing) -> Result<Hash, Error> {
        let repository = self.repository.clone();
        let packed = self.repository.run_blocking(move || {
            let id = chunk::name(repository.key(), &contents);
            check_size(
                repository.store.name(&chunk_path(id)),
                contents.len(),
                MAX_CHUNK_BYTES,
            )?;
            Ok((id, chunk::pack(&contents, packing), repository))
        });
        let (id, file, repository) = packed.await?;
        let length = (file.len() + repository.key().map_or(0, |_| SEAL_BYTES)) as u64;
        // Comparing lengths detects a truncated file, which is then rewritten.
        let before = self.known.insert(id, length);
        if before != Some(length) {
            if let Err(error) = self.wait_until(MAX_IN_FLIGHT - 1).await {
                return Err(self.abort_with(error).await);
            }
            if before.is_none() && !self.hurt.contains(&id) {
                self.added.push(id);
            }
            self.written += length;
            self.writing.spawn(async move {
                let file = match repository.key() {
                    Some(key) => key.seal(&id.0, file)?,
                    None => file,
                };
                repository.store.put(&chunk_path(id), file).await
            });
        }
        Ok(id)
    }

    async fn wait_until(&mut self, left: usize) -> Result<(), Error> {
        while self.writing.len() > left
            && let Some(done) = self.writing.join_next().await
        {
            done.map_err(|error| self.repository.store.failed(error))??;
        }
        Ok(())
    }

    /// Deletes this writer's chunks if they filled a repository that has no backup, then returns `error`.
    ///
    /// A prune cannot do this, because only the writer knows that no hidden manifest refers to them.
    async fn abort_with(&mut self, error: Error) -> Error {
        if !matches!(error, Error::Full(_)) || self.added.is_empty() {
            return error;
        }
        // Wait for the writes in flight, which could otherwise recreate a deleted chunk.
        while self.writing.join_next().await.is_some() {}
        let (repository, added) = (&self.repository, &self.added);
        // Ignore cleanup errors, because the original error is more useful.
        let _stay = lock::hold(repository, |lease| {
            delete_written_chunks(repository, added, lease)
        })
        .await;
        error
    }

    /// Durably publishes the backup, and returns the total bytes written.
    pub async fn commit(mut self, id: &str, manifest: &Manifest) -> Result<u64, Error> {
        match self.finish(id, manifest).await {
            Ok(written) => Ok(written),
            Err(error) => Err(self.abort_with(error).await),
        }
    }

    async fn finish(&mut self, id: &str, manifest: &Manifest) -> Result<u64, Error> {
        self.wait_until(0).await?;
        let (repository, path) = (&self.repository, manifest_path(id));
        let healed = self.hurt.iter().filter(|id| self.known.contains_key(id));
        let chunks = BTreeMap::from_iter(healed.map(|id| (*id, false)));
        if !chunks.is_empty() {
            // Record the rewritten chunks as intact, or the new backup would be reported as damaged.
            repository
                .update_findings(FindingsUpdate {
                    chunks,
                    ..FindingsUpdate::default()
                })
                .await?;
        }
        let name = repository.store.name(&path);
        let file = envelope(repository.key(), id, &name).encode_as(manifest.format(), manifest)?;
        let length = file.len() as u64;
        check_size(name, file.len(), MAX_MANIFEST_BYTES)?;
        let records = &self.records;
        let publish = |_| async {
            check_whole(repository, manifest).await?;
            repository.store.put(&path, file.clone()).await?;
            // The backup exists now. The next backup or prune writes any record that fails here.
            let _postponed = repository.write_record(id).await;
            let _postponed = repository.update_records(records).await;
            Ok(())
        };
        lock::hold(repository, publish).await?;
        Ok(self.written + length)
    }
}

/// Deletes the chunks unless a backup exists, since it may now refer to them.
async fn delete_written_chunks(
    repository: &Repository,
    chunks: &[Hash],
    lease: Lease,
) -> Result<(), Error> {
    if !repository.backups().await?.is_empty() {
        return Ok(());
    }
    let paths = Vec::from_iter(chunks.iter().copied().map(chunk_path));
    repository
        .store
        .delete_while(paths, move || lease.is_valid())
        .await
}

async fn check_whole(repository: &Repository, manifest: &Manifest) -> Result<(), Error> {
    let listed = repository.listed().await?;
    let gone = manifest.chunks().find(|id| !listed.contains_key(id));
    let gone = gone.map(|id| repository.store.name(&chunk_path(id)));
    gone.map_or(Ok(()), |file| Err(Error::Pruned { file }))
}

fn check_size(file: String, bytes: usize, most: usize) -> Result<(), Error> {
    let (bytes, most) = (bytes as u64, most as u64);
    (bytes <= most)
        .then_some(())
        .ok_or(Error::TooLarge { file, bytes, most })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Location;

    async fn with_chunks(repository: &Repository, chunks: &[&'static str]) -> Writer {
        let begun = Writer::surveying(repository, ReadBack::Little).await;
        let mut writer = begun.unwrap().0;
        for chunk in chunks {
            let added = writer.add(Bytes::from(*chunk), Packing::AsIs).await;
            added.unwrap();
        }
        writer.wait_until(0).await.unwrap();
        writer
    }

    #[tokio::test]
    async fn a_first_backup_that_finds_no_room_takes_back_its_own_chunks_and_no_others() {
        for (is_first, is_at_end) in [(true, false), (true, true), (false, true)] {
            let folder = tempfile::tempdir().unwrap();
            let location = Location::Folder(folder.path().to_owned());
            let repository = Repository::create(&location, None).await.unwrap();
            // Its manifest may be out of sight.
            drop(with_chunks(&repository, &["boat"]).await);
            let mut writer = with_chunks(&repository, &["boat", "kayak"]).await;
            let manifest = Manifest::default();
            if !is_first {
                let other = with_chunks(&repository, &[]).await;
                other.commit("1", &manifest).await.unwrap();
            }
            for _ in 0..MAX_IN_FLIGHT {
                let full = Error::Full(location.clone());
                writer.writing.spawn(async move { Err(full) });
            }

            let failed = match is_at_end {
                true => writer.commit("2", &manifest).await.err(),
                false => writer.add(Bytes::from("punt"), Packing::AsIs).await.err(),
            };

            assert!(matches!(failed, Some(Error::Full(_))), "{failed:?}");
            let left = repository.listed().await.unwrap();
            assert!(left.contains_key(&Hash::of(b"boat")));
            assert_eq!(left.len(), if is_first { 1 } else { 2 });
        }
    }
}
