//! Verifies stored chunks, so that new backups do not reuse damaged ones.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt as _;

use crate::findings::FindingsUpdate;
use crate::{Error, Hash, Repository, Survey};

/// The minimum bytes that each backup verifies, unless the repository is smaller.
const MIN_PASS_BYTES: u64 = 64 << 20;

/// The number of scheduled backups over which all chunks are verified.
const MAX_PASSES: u64 = 30;

/// How much stored data a backup verifies first. If it finds new damage, it verifies all chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadBack {
    /// The next 64 MiB.
    Little,
    /// The next thirtieth of the repository, but at least 64 MiB.
    Turn,
    All,
}

impl Repository {
    /// Verifies `chunks` and records which are damaged. `progress` receives the size of each intact chunk.
    ///
    /// The outer error is a failure to read, and the inner error is a failure to record the results.
    pub async fn check(
        &self,
        chunks: BTreeSet<Hash>,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Result<(), Error>, Error> {
        let chunks = self.read_each(chunks, progress).await?;
        Ok(self
            .update_findings(FindingsUpdate {
                chunks,
                ..FindingsUpdate::default()
            })
            .await)
    }

    /// Reads chunks and returns whether each is damaged. Omits missing chunks.
    async fn read_each(
        &self,
        ids: BTreeSet<Hash>,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<BTreeMap<Hash, bool>, Error> {
        let (mut found, mut chunks) = (BTreeMap::new(), self.chunks(Vec::from_iter(ids.clone())));
        for id in ids {
            match chunks.next().await {
                Some(Ok(contents)) => {
                    progress(contents.len() as u64);
                    found.insert(id, false);
                }
                Some(Err(Error::Missing { .. })) | None => {}
                Some(Err(error)) if error.is_of_a_file() => drop(found.insert(id, true)),
                Some(Err(error)) => return Err(error),
            }
        }
        Ok(found)
    }

    /// Verifies the chunks that are due, and returns all chunks known to be damaged.
    pub(crate) async fn read_back(
        &self,
        survey: &Survey,
        extent: ReadBack,
    ) -> Result<BTreeSet<Hash>, Error> {
        let (known_damaged, all) = (
            &survey.findings.hurt,
            BTreeSet::from_iter(survey.listed.keys().copied()),
        );
        let extent = if survey.findings.has_gaps {
            ReadBack::All
        } else {
            extent
        };
        let (mut due, next) = next_pass(survey, extent);
        due.extend(oldest_of_each_size(survey));
        let rest = &all - &due;
        let mut chunks = self.read_each(due, &drop).await?;
        // Corruption and lifecycle rules rarely affect only one file, so new damage triggers a check of all chunks.
        let has_new_damage = chunks
            .iter()
            .any(|(id, is_damaged)| *is_damaged && !known_damaged.contains(id));
        let has_read_all = has_new_damage || rest.is_empty();
        if has_new_damage {
            chunks.extend(self.read_each(rest, &drop).await?);
        }
        let unread = known_damaged.iter().filter(|id| !chunks.contains_key(id));
        let found = chunks.iter().filter(|entry| *entry.1).map(|entry| entry.0);
        let damaged = unread.chain(found).copied().collect();
        // Ignore errors: this backup rewrites damaged chunks anyway, and fails later if the store is unwritable.
        let _unsaved = self
            .update_findings(FindingsUpdate {
                chunks,
                next,
                has_read_all,
                ..FindingsUpdate::default()
            })
            .await;
        Ok(damaged)
    }
}

/// Returns the chunks to verify in this pass, and the first chunk of the next pass.
fn next_pass(survey: &Survey, extent: ReadBack) -> (BTreeSet<Hash>, Option<Hash>) {
    let total: u64 = survey.listed.values().map(|chunk| chunk.bytes).sum();
    let mut remaining_bytes = match extent {
        ReadBack::Little => MIN_PASS_BYTES,
        ReadBack::Turn => MIN_PASS_BYTES.max(total.div_ceil(MAX_PASSES)),
        ReadBack::All => u64::MAX,
    };
    let (first, mut chunks) = (
        survey.findings.next.unwrap_or(Hash([0; 32])),
        BTreeSet::new(),
    );
    for (id, metadata) in survey
        .listed
        .range(first..)
        .chain(survey.listed.range(..first))
    {
        if remaining_bytes == 0 {
            return (chunks, Some(*id));
        }
        remaining_bytes = remaining_bytes.saturating_sub(metadata.bytes);
        chunks.insert(*id);
    }
    (chunks, None)
}

/// Returns the oldest chunk of each size class. Lifecycle rules select by age and size, so they affect these first.
fn oldest_of_each_size(survey: &Survey) -> impl Iterator<Item = Hash> {
    let mut oldest = BTreeMap::new();
    for (id, metadata) in survey
        .listed
        .iter()
        .filter(|entry| !survey.findings.hurt.contains(entry.0))
    {
        let so_far = oldest
            .entry(metadata.bytes.checked_ilog2())
            .or_insert((metadata.written, *id));
        *so_far = (metadata.written, *id).min(*so_far);
    }
    oldest.into_values().map(|(_, id)| id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::ChunkMetadata;

    #[test]
    fn thirty_turns_read_all_of_a_large_repository_and_none_much_more_than_its_share() {
        let listed = ChunkMetadata {
            bytes: 100 << 20,
            written: 0,
        };
        let mut survey = Survey {
            backups: Vec::new(),
            unread: Vec::new(),
            strays: Vec::new(),
            link_targets: BTreeSet::new(),
            has_renamed: false,
            vanished: None,
            published: Default::default(),
            listed: (0..1000_u32)
                .map(|number| (Hash::of(&number.to_le_bytes()), listed))
                .collect(),
            renamed_chunks: BTreeSet::new(),
            findings: Default::default(),
        };
        let mut read = BTreeSet::new();
        for _ in 0..30 {
            let (chunks, next) = next_pass(&survey, ReadBack::Turn);
            assert_eq!(chunks.len(), 34);
            read.extend(chunks);
            survey.findings.next = next;
        }
        assert_eq!(read.len(), 1000);
        assert_eq!(next_pass(&survey, ReadBack::Little).0.len(), 1);
    }
}
