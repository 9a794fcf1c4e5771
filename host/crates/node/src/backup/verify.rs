//! Verifies a backup by test-restoring one fsm at a time, and records the result in the repository.
//!
//! No entry is applied, so no timer fires and there are no external effects.
//!
//! A *cut* is a set of states of fsms that exchange messages. It is *consistent* if restoring the states together
//! neither loses nor duplicates a message.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_backup::{Error, Hash, Scope, Trial};
use coracle_contract::Machines;
use coracle_driver::directory::Founder;
use coracle_driver::features::Feature;
use coracle_driver::fsm::{SoloError, restore_and_compare};
use coracle_driver::{Section, SnapshotError, SnapshotReader};
use coracle_proto::NodeId;
use serde::Serialize;
use tokio::runtime::Handle;

use super::BackupError;
use super::catalog::{Contents, Wanted};
use super::founding::Founding;
use super::links::{continues, linked_sets};
use super::saved::{Saved, SavedFsm};

/// Provides the runtime for test restores.
pub trait Scratch {
    /// Returns a runtime for the fsm and its plugin `file`, or `None` if memory or disk space is insufficient.
    fn machines(
        &mut self,
        fsm: (&str, &SavedFsm),
        file: &Bytes,
    ) -> Result<Option<Arc<dyn Machines>>, String>;
}

/// The verification result of one fsm.
#[derive(Debug, Clone, Serialize)]
pub struct Found {
    pub index: u64,
    /// The reason why the state was not compared, if any.
    pub unverified: Option<String>,
}

/// Test-restores backups. All methods block, and need a stack large enough to run guests.
pub struct Verifier<'a> {
    pub contents: &'a Contents,
    pub scratch: &'a mut dyn Scratch,
    pub runtime: &'a Handle,
    pub progress: &'a (dyn Fn(u64) + Sync),
}

/// The result of a test restore.
#[derive(Debug)]
pub struct Verdict {
    pub fsms: Result<BTreeMap<String, Found>, BackupError>,
    /// Whether a failure is due to the backup rather than to this machine.
    pub is_conclusive: bool,
    /// The error, if the result could not be recorded in the repository.
    pub unnoted: Option<Error>,
}

/// Conditions that make a test restore inconclusive.
#[derive(Debug, Default)]
struct InconclusiveReasons {
    lacks_memory: bool,
    /// Whether the failure is due to this machine.
    is_local: bool,
}

impl Verifier<'_> {
    /// Verifies the backup `id`, or only its part in `scope`.
    pub fn verify(&mut self, id: &str, scope: Option<Scope>) -> Verdict {
        let (contents, mut inconclusive) = (self.contents, InconclusiveReasons::default());
        let backup = contents.survey.get(id);
        let is_whole = backup.is_some_and(|backup| {
            scope
                .as_ref()
                .is_none_or(|part| *part == backup.manifest.inventory.scope)
        });
        let wanted = Wanted {
            id: Some(id.to_owned()),
            cluster: None,
            scope,
        };
        let saved = self.runtime.block_on(Saved::among(contents, &wanted));
        let fsms = saved.and_then(|saved| self.restore(&saved, &mut inconclusive));
        let Some(backup) = backup else {
            return Verdict {
                fsms,
                is_conclusive: true,
                unnoted: None,
            };
        };
        // A newer release may be able to restore a backup with unknown features.
        inconclusive.is_local |= !backup
            .manifest
            .inventory
            .features
            .is_subset(&Feature::names());
        let trial = match &fsms {
            Ok(_) if !is_whole => None,
            Ok(_) if inconclusive.lacks_memory => Some(Trial::Read),
            Ok(_) => Some(Trial::Verified),
            Err(BackupError::Unusable { reason, .. }) if !inconclusive.is_local => {
                Some(Trial::Failed(reason.clone()))
            }
            Err(_) => None,
        };
        // A restore stops at the first corrupt file. The next backup needs to know all of them, and which were
        // repaired.
        let has_damage =
            matches!(&fsms, Err(BackupError::Repository(cause)) if cause.is_of_a_file());
        let repository = &contents.repository;
        let noted = self.runtime.block_on(async {
            if has_damage || backup.hurt.is_some() {
                let chunks = repository.manifest(id).await?.chunks().collect();
                repository.check(chunks, &drop).await??;
            }
            match trial {
                Some(trial) => repository.note_trial(backup, trial).await,
                None => Ok(()),
            }
        });
        Verdict {
            fsms,
            is_conclusive: !inconclusive.is_local,
            unnoted: noted.err(),
        }
    }

    fn restore(
        &mut self,
        saved: &Saved,
        inconclusive: &mut InconclusiveReasons,
    ) -> Result<BTreeMap<String, Found>, BackupError> {
        let (mut found, mut sizes) = (BTreeMap::new(), BTreeMap::<Hash, u64>::new());
        for digest in saved.inventory.plugins.keys() {
            let file = self.runtime.block_on(saved.plugin(*digest))?;
            sizes.extend(file.as_ref().map(|file| (*digest, file.len() as u64)));
            for (name, fsm) in saved.fsms.iter().filter(|(_, fsm)| fsm.plugin() == *digest) {
                let unverified =
                    self.restore_fsm(saved, (name, fsm), file.as_ref(), inconclusive)?;
                let index = fsm.header.last.index;
                found.insert(name.clone(), Found { index, unverified });
            }
        }
        self.check_links(saved)?;
        if saved.scope == Scope::Cluster {
            let (quic, http) = ("localhost:1".to_owned(), "localhost:2".to_owned());
            let founders = vec![Founder {
                node: NodeId(1),
                quic,
                http,
            }];
            match Founding::of(saved, &sizes, "verify".into(), founders) {
                // A clock error concerns the restoring machine, not the backup.
                Ok(_) | Err(BackupError::Clock { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// Repeats the check of each cut, from the states themselves.
    fn check_links(&self, saved: &Saved) -> Result<(), BackupError> {
        // Backups by an earlier CLI list no links, so also read them from the receivers. Only those have a generation.
        let mut links = Vec::from_iter(saved.open_links().map(|link| (link.clone(), None::<u64>)));
        let is_cut = |name: &str| saved.fsms.contains_key(name) && !saved.uncut.contains_key(name);
        for name in saved.possibly_linked().filter(|name| is_cut(name)) {
            let ends = saved.ends(name, self.runtime)?.unwrap_or_default();
            for (link, generation) in ends.received(name) {
                if link.from.as_deref().is_some_and(is_cut) {
                    links.push((link, Some(generation)));
                }
            }
        }
        for set in linked_sets(links.iter().filter_map(|entry| entry.0.ends())) {
            let mut states = BTreeMap::new();
            for name in &set {
                states.insert(
                    name.clone(),
                    saved.ends(name, self.runtime)?.unwrap_or_default(),
                );
            }
            for (link, generation) in &links {
                let Some(sender) = link.from.as_ref().and_then(|name| states.get(name)) else {
                    continue;
                };
                if generation
                    .is_some_and(|generation| sender.may_have_closed(&link.name, generation))
                {
                    continue;
                }
                if !continues(link, &states).map_err(|error| saved.unusable(error))? && link.is_open
                {
                    return Err(saved.unusable(format!("{link} is not open in its states")));
                }
            }
        }
        Ok(())
    }

    /// Restores one fsm. Returns the reason if its state could not be compared.
    fn restore_fsm(
        &mut self,
        saved: &Saved,
        fsm: (&str, &SavedFsm),
        file: Option<&Bytes>,
        inconclusive: &mut InconclusiveReasons,
    ) -> Result<Option<String>, BackupError> {
        let machines = file
            .map(|file| self.scratch.machines(fsm, file))
            .transpose();
        inconclusive.is_local = machines.is_err();
        let explanation = match machines
            .map_err(|error| saved.unusable(format!("{}: {error}", fsm.0)))?
        {
            Some(Some(machines)) => {
                let compare = |reader: &mut dyn SnapshotReader| {
                    let compared = restore_and_compare(&*machines, reader);
                    inconclusive.is_local = matches!(compared, Err(SoloError::Host(_)));
                    // The comparison may end before the last chunk.
                    read_through(reader).map_err(|error| SoloError::Host(error.to_string()))?;
                    compared
                };
                let compared = saved.read(fsm, self.runtime, self.progress, compare)?;
                return Ok(compared.map(|explanation| explanation.to_string()));
            }
            Some(None) => {
                inconclusive.lacks_memory = true;
                match fsm.1.header.rows {
                    Some(_) => {
                        "the data is intact, but there is not enough memory or disk space to start the fsm"
                    }
                    None => "the data is intact, but there is not enough memory to start the fsm",
                }
            }
            None => "the data is intact, but the fsm's plugin is not in the backup",
        };
        saved.read(fsm, self.runtime, self.progress, read_through)?;
        Ok(Some(explanation.to_owned()))
    }
}

fn read_through(reader: &mut dyn SnapshotReader) -> Result<(), SnapshotError> {
    while !reader.read(Section::Pages, usize::MAX)?.is_empty() {}
    Ok(())
}

impl std::fmt::Debug for Verifier<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}
