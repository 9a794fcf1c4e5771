//! The records of published backups, which tell a missing manifest from a pruned one.
//!
//! A record is written after its manifest and removed before it, so an interrupted run makes no backup look missing.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::collections::BTreeSet;

use futures_util::TryStreamExt as _;
use serde::{Deserialize, Serialize};

use crate::envelope::Envelope;
use crate::manifest::MAX_MANIFEST_BYTES;
use crate::{Error, Hash, Key, Repository, Survey};

pub(crate) const PUBLISHED: &str = "published";
pub(crate) const RECORD_EXTENSION: &str = ".chunks";

/// An empty file, which says that records have been kept since the repository was empty.
pub(crate) const COMPLETE: &str = "published/complete";

/// The information that a prune needs about a backup whose manifest is missing.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The checksum of the manifest, which identifies it after a move.
    manifest: Hash,
    pub(crate) chunks: BTreeSet<Hash>,
}

/// The records of a repository, compared with its manifests.
#[derive(Debug, Default)]
pub(crate) struct Published {
    pub(crate) ids: BTreeSet<String>,
    /// See [`COMPLETE`].
    pub(crate) is_complete: bool,
    /// The records without a manifest, by backup id.
    pub(crate) missing: Vec<(String, Result<Record, Error>)>,
    /// The chunks of missing backups that no readable manifest refers to.
    pub(crate) unshared: BTreeSet<Hash>,
    /// The ids whose manifests were moved, or pruned by a release that keeps no records.
    obsolete: Vec<String>,
}

/// The changes that make the records match the manifests.
#[derive(Debug, Default)]
pub(crate) struct RecordChanges {
    obsolete: Vec<String>,
    unrecorded: Vec<String>,
}

impl Survey {
    /// Returns the ids of the backups whose manifests have disappeared without a prune. Their chunks are kept.
    pub fn missing(&self) -> impl Iterator<Item = &String> {
        self.published.missing.iter().map(|(id, _)| id)
    }

    /// Stops counting a backup as missing if its manifest was moved, or was pruned by a release that keeps no records.
    pub(crate) fn find_obsolete_records(&mut self) {
        for (id, record) in std::mem::take(&mut self.published.missing) {
            match record {
                Ok(record) if self.is_obsolete(&record) => self.published.obsolete.push(id),
                record => self.published.missing.push((id, record)),
            }
        }
    }

    fn is_obsolete(&self, record: &Record) -> bool {
        let was_moved = self.backups.iter().any(|backup| {
            backup.checksum == record.manifest && !self.published.ids.contains(&backup.id)
        });
        let mut unshared_chunks = record
            .chunks
            .intersection(&self.published.unshared)
            .peekable();
        // If every chunk that only missing backups used is gone too, a prune removed the backup.
        let was_pruned = unshared_chunks.peek().is_some()
            && unshared_chunks.all(|chunk| !self.listed.contains_key(chunk));
        was_moved || was_pruned
    }

    pub(crate) fn record_changes(&self) -> RecordChanges {
        let ids = self.backups.iter().map(|backup| backup.id.clone());
        RecordChanges {
            obsolete: self.published.obsolete.clone(),
            unrecorded: ids.filter(|id| !self.published.ids.contains(id)).collect(),
        }
    }
}

impl Repository {
    /// Lists the records. Call this before listing the manifests, or a backup published in between looks missing.
    pub(crate) async fn list_records(&self) -> Result<Published, Error> {
        let (mut published, mut files) = (Published::default(), self.store.list(PUBLISHED));
        while let Some(file) = files.try_next().await? {
            published.is_complete |= file.path == COMPLETE;
            let name = file
                .path
                .get(PUBLISHED.len() + 1..)
                .filter(|_| !file.path.contains("/."));
            let id = name.and_then(|name| name.strip_suffix(RECORD_EXTENSION));
            published.ids.extend(id.map(str::to_owned));
        }
        Ok(published)
    }

    /// Reads the records of the backups that are not among the sorted ids in `present`.
    pub(crate) async fn read_missing_records(
        &self,
        published: &mut Published,
        present: &[String],
    ) -> Result<(), Error> {
        for id in &published.ids {
            if present.binary_search(id).is_ok() {
                continue;
            }
            let record = self.read_record(id).await;
            match &record {
                Ok(record) => published.unshared.extend(&record.chunks),
                // The backup was pruned after the listing.
                Err(Error::Missing { .. }) => continue,
                Err(error) if error.is_of_a_file() || matches!(error, Error::Newer { .. }) => {}
                Err(_) => return record.map(drop),
            }
            published.missing.push((id.clone(), record));
        }
        Ok(())
    }

    async fn read_record(&self, id: &str) -> Result<Record, Error> {
        let path = record_path(id);
        let bytes = self.store.get(&path, MAX_MANIFEST_BYTES).await?;
        Ok(envelope(self.key(), &path, &self.store.name(&path))
            .decode(&bytes)?
            .0)
    }

    /// Records a backup, unless its manifest has gone. The caller holds the lock.
    pub(crate) async fn write_record(&self, id: &str) -> Result<(), Error> {
        let (manifest, checksum) = match self.manifest_and_checksum(id).await {
            Err(error) if error.is_of_a_file() => return Ok(()),
            read => read?,
        };
        let record = Record {
            manifest: checksum,
            chunks: manifest.chunks().collect(),
        };
        let path = record_path(id);
        let file = envelope(self.key(), &path, &path).encode(&record)?;
        self.store.put(&path, file).await
    }

    pub(crate) async fn remove_records(&self, ids: &[String]) -> Result<(), Error> {
        let paths = ids.iter().map(|id| record_path(id)).collect();
        self.store.delete(paths).await
    }

    /// Applies the changes. The caller holds the lock.
    pub(crate) async fn update_records(&self, changes: &RecordChanges) -> Result<(), Error> {
        // A move is recognized only while the new id has no record, so the old record must go first.
        self.remove_records(&changes.obsolete).await?;
        for id in &changes.unrecorded {
            self.write_record(id).await?;
        }
        Ok(())
    }
}

fn record_path(id: &str) -> String {
    format!(
        "{PUBLISHED}/{}{RECORD_EXTENSION}",
        id.replace("../", "%2E%2E/")
    )
}

fn envelope<'a>(key: Option<&'a Key>, path: &'a str, file: &'a str) -> Envelope<'a> {
    Envelope {
        magic: "coracle-published",
        key,
        name: path,
        file,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_its_golden_text() {
        let record = Record {
            manifest: Hash([1; 32]),
            chunks: [Hash([2; 32])].into(),
        };
        let envelope = envelope(None, "path", "file");
        let written = String::from_utf8(envelope.encode(&record).unwrap()).unwrap();
        let kept = coracle_golden::text("golden/published.v1.txt", &written);
        assert_eq!(
            envelope.decode::<Record>(kept.as_bytes()).unwrap().0,
            record
        );
    }
}
