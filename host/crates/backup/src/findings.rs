//! The results of chunk checks and test restores, stored in the repository for later backups and prunes.
//!
//! The file is written without the lock, so an update may be lost. All its contents can be recomputed.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use crate::envelope::Envelope;
use crate::manifest::MAX_MANIFEST_BYTES;
use crate::{Error, Hash, Key, Repository, Surveyed};

pub(crate) const FINDINGS: &str = "findings";

/// The maximum number of damaged chunks recorded. Beyond this, each backup verifies all chunks.
const MAX_DAMAGED_CHUNKS: usize = 1 << 20;

/// The result of a test restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trial {
    Verified,
    /// All digests match, but there was not enough memory to start the plugins.
    Read,
    /// The files are intact, but the restore failed.
    Failed(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Findings {
    /// The chunks that exist but are corrupt or unreadable.
    pub(crate) hurt: BTreeSet<Hash>,
    /// The results of test restores, by manifest checksum.
    pub(crate) trials: BTreeMap<Hash, Trial>,
    /// The chunk at which the next verification pass starts.
    pub(crate) next: Option<Hash>,
    /// Whether `hurt` may be incomplete, in which case the next backup verifies all chunks.
    pub(crate) has_gaps: bool,
}

/// Updates to the findings.
#[derive(Debug, Clone, Default)]
pub(crate) struct FindingsUpdate {
    /// The chunks that were read, and whether each is damaged.
    pub(crate) chunks: BTreeMap<Hash, bool>,
    /// New results of test restores, with `None` for a removed backup.
    pub(crate) trials: BTreeMap<Hash, Option<Trial>>,
    pub(crate) next: Option<Hash>,
    pub(crate) has_read_all: bool,
}

impl Findings {
    fn with(mut self, update: &FindingsUpdate) -> Self {
        self.has_gaps &= !update.has_read_all;
        for (id, is_damaged) in &update.chunks {
            match is_damaged {
                true if self.hurt.len() >= MAX_DAMAGED_CHUNKS => self.has_gaps = true,
                true => drop(self.hurt.insert(*id)),
                false => drop(self.hurt.remove(id)),
            }
        }
        for (checksum, trial) in &update.trials {
            match trial {
                // A test that only read the files must not replace the result of a full test restore.
                Some(Trial::Read) if self.trials.contains_key(checksum) => {}
                Some(trial) => drop(self.trials.insert(*checksum, trial.clone())),
                None => drop(self.trials.remove(checksum)),
            }
        }
        self.next = update.next.or(self.next);
        self
    }
}

impl Repository {
    /// Records the result of a test restore. If saving fails, the result is still kept in memory.
    pub async fn note_trial(&self, backup: &Surveyed, trial: Trial) -> Result<(), Error> {
        let trials = [(backup.checksum, Some(trial))].into();
        self.update_findings(FindingsUpdate {
            trials,
            ..FindingsUpdate::default()
        })
        .await
    }

    /// Stops writing findings to the repository, and keeps them only in memory.
    pub fn keep_notes_in_memory(&self) {
        self.shared.saves_notes.store(false, Ordering::Relaxed);
    }

    pub(crate) async fn findings(&self) -> Result<Findings, Error> {
        Ok(self.saved_findings().await?.with(&self.unsaved()))
    }

    pub(crate) async fn update_findings(&self, update: FindingsUpdate) -> Result<(), Error> {
        let pending = {
            let mut unsaved = self.unsaved();
            unsaved.chunks.extend(update.chunks);
            unsaved.trials.extend(update.trials);
            unsaved.next = update.next.or(unsaved.next);
            unsaved.has_read_all |= update.has_read_all;
            unsaved.clone()
        };
        if !self.shared.saves_notes.load(Ordering::Relaxed) {
            return Ok(());
        }
        let before = self.saved_findings().await?;
        let after = before.clone().with(&pending);
        if after != before {
            let file = envelope(self.key(), FINDINGS).encode(&after)?;
            self.store.put(FINDINGS, file).await?;
        }
        *self.unsaved() = FindingsUpdate::default();
        Ok(())
    }

    async fn saved_findings(&self) -> Result<Findings, Error> {
        let (file, name) = (
            self.store.get(FINDINGS, MAX_MANIFEST_BYTES).await,
            self.store.name(FINDINGS),
        );
        match file.and_then(|bytes| envelope(self.key(), &name).decode(&bytes)) {
            Ok((findings, _)) => Ok(findings),
            Err(Error::Missing { .. }) => Ok(Findings::default()),
            Err(error) if error.is_of_a_file() || matches!(error, Error::Newer { .. }) => {
                Ok(Findings {
                    has_gaps: true,
                    ..Findings::default()
                })
            }
            Err(error) => Err(error),
        }
    }

    fn unsaved(&self) -> MutexGuard<'_, FindingsUpdate> {
        self.shared
            .unsaved
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn envelope<'a>(key: Option<&'a Key>, file: &'a str) -> Envelope<'a> {
    Envelope {
        magic: "coracle-findings",
        key,
        name: FINDINGS,
        file,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_findings_have_their_golden_text() {
        let trials = [Trial::Verified, Trial::Read, Trial::Failed("a trap".into())];
        let findings = Findings {
            hurt: [Hash([9; 32])].into(),
            trials: (1..).map(|byte| Hash([byte; 32])).zip(trials).collect(),
            next: Some(Hash([7; 32])),
            has_gaps: true,
        };
        let envelope = envelope(None, FINDINGS);
        let written = String::from_utf8(envelope.encode(&findings).unwrap()).unwrap();
        let kept = coracle_golden::text("golden/findings.v1.txt", &written);
        assert_eq!(
            envelope.decode::<Findings>(kept.as_bytes()).unwrap().0,
            findings
        );
    }
}
