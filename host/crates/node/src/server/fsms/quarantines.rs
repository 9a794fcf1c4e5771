//! Persists quarantines across restarts.
//!
//! A replica is *quarantined* when its results differ from those of the other replicas. It serves no requests until it
//! is repaired or cleared.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use anyhow::Context as _;
use coracle_driver::divergence::Quarantine;
use coracle_proto::GroupId;

use crate::files::{self, PRIVATE_FILE};

/// The subdirectory of the data directory that holds quarantines and bundles.
pub(crate) const FOLDER: &str = "diverged";

#[derive(Debug)]
pub(crate) struct Quarantines {
    data: PathBuf,
    /// The quarantines loaded at startup, until their workers take them.
    found: Mutex<BTreeMap<GroupId, Quarantine>>,
}

impl Quarantines {
    /// Loads the stored quarantines of `groups`.
    pub(crate) fn open(data: &Path, groups: impl Iterator<Item = GroupId>) -> anyhow::Result<Self> {
        let mut found = BTreeMap::new();
        for group in groups {
            let path = path(data, group);
            let read = match fs::read(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
            };
            let remedy = "if you remove the file, the replica serves requests until it is next compared with the \
                 other replicas";
            found.insert(
                group,
                read.with_context(|| format!("cannot read {} ({remedy})", path.display()))?,
            );
        }
        Ok(Self {
            data: data.to_owned(),
            found: found.into(),
        })
    }

    pub(crate) fn take(&self, group: GroupId) -> Option<Quarantine> {
        self.found
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&group)
    }

    /// Durably stores a group's quarantine.
    pub(super) fn store(&self, group: GroupId, quarantine: &Quarantine) -> io::Result<()> {
        files::create_private_folder(&self.data.join(FOLDER))?;
        fs::File::open(&self.data)?.sync_all()?;
        files::replace(
            &path(&self.data, group),
            &serde_json::to_string(quarantine)?,
            PRIVATE_FILE,
        )
    }

    pub(super) fn forget(&self, group: GroupId) -> io::Result<()> {
        match fs::remove_file(path(&self.data, group)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(self.data.join(FOLDER))?.sync_all()),
        }
    }
}

fn path(data: &Path, group: GroupId) -> PathBuf {
    data.join(FOLDER).join(format!("{group}.quarantine"))
}

#[cfg(test)]
mod tests {
    use coracle_contract::Digest;
    use coracle_driver::divergence::{ChainVerdict, Finding};

    use super::*;

    #[test]
    fn a_quarantine_has_its_golden_bytes() {
        let with = |own, finding| Quarantine {
            ruling: ChainVerdict {
                index: 7,
                own,
                finding,
            },
            through: 9,
            skipped: 2,
        };
        coracle_golden::check(
            "../../golden/quarantine.v1.hex",
            &[
                ("undecided", with(None, Finding::Undecided)),
                (
                    "outvoted",
                    with(Some(Digest([1; 32])), Finding::Outvoted(None)),
                ),
            ],
            |quarantine| serde_json::to_vec(quarantine).unwrap(),
            |bytes| serde_json::from_slice(bytes).unwrap(),
        );
    }
}
