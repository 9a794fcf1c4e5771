//! The file that makes a backup out of chunks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::envelope::Envelope;
use crate::{Error, Hash, Inventory, Key};

/// The format of repositories, and of manifests without rows.
pub const FORMAT: u32 = 1;

/// That of a manifest with rows. Earlier releases must refuse it, or their prunes would remove the chunks of the rows.
pub(crate) const ROWS_FORMAT: u32 = 2;

/// Whether one flipped bit makes this higher digit out of ours. A later format differs in more than its number.
pub(crate) fn is_flipped(format: u64) -> bool {
    (u64::from(FORMAT)..10).contains(&format) && (format ^ u64::from(FORMAT)).is_power_of_two()
}

/// Bytes of a manifest. A gigabyte of state takes about 140 KB of it.
pub(crate) const MAX_MANIFEST_BYTES: usize = 128 << 20;

const MAGIC: &str = "coracle-backup";

/// Of the first line, with the format's digit and the checksum in hex.
pub(crate) const HEAD_BYTES: usize = MAGIC.len() + " 1 \n".len() + 2 * size_of::<Hash>();

/// One backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The release that has written it.
    pub release: String,
    /// Whether the cluster's schedule has taken it.
    pub is_scheduled: bool,
    pub inventory: Inventory,
    /// The chunks of each plugin's file, by its digest.
    pub plugins: BTreeMap<Hash, Vec<Hash>>,
    /// By the name of the fsm.
    pub states: BTreeMap<String, State>,
    /// The fsms that could not be saved, and why.
    pub missing: BTreeMap<String, String>,
    /// Orders the backups of a cluster whatever its clock has done. 0 if 0.2.0 has written it.
    #[serde(default)]
    pub sequence: u64,
}

/// The chunks of a snapshot, by its sections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// Of all its chunks.
    pub bytes: u64,
    pub header: Hash,
    pub sessions: Vec<Hash>,
    pub state: Vec<Hash>,
    pub pages: Vec<Hash>,
    /// Plain ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<Hash>,
}

impl Manifest {
    /// Bytes of all its states.
    pub fn bytes(&self) -> u64 {
        let each = self.states.values().map(|it| it.bytes);
        each.fold(0, u64::saturating_add)
    }

    /// All that it needs.
    pub fn chunks(&self) -> impl Iterator<Item = Hash> {
        let states = self.states.values().flat_map(|it| {
            let sections = [&it.sessions, &it.rows, &it.state, &it.pages];
            sections.into_iter().flatten().chain([&it.header])
        });
        self.plugins.values().flatten().chain(states).copied()
    }

    /// The oldest format that can hold it.
    pub(crate) fn format(&self) -> u32 {
        match self.states.values().all(|it| it.rows.is_empty()) {
            true => FORMAT,
            false => ROWS_FORMAT,
        }
    }

    /// Reads the manifest of the backup `id`. `file` is what errors call it.
    pub fn decode(bytes: &[u8], key: Option<&Key>, id: &str, file: &str) -> Result<Self, Error> {
        Ok(envelope(key, id, file).decode(bytes)?.0)
    }
}

pub(crate) fn envelope<'a>(key: Option<&'a Key>, id: &'a str, file: &'a str) -> Envelope<'a> {
    Envelope {
        magic: MAGIC,
        key,
        // One that was moved into a folder still opens.
        name: id.rsplit('/').next().unwrap_or(id),
        file,
    }
}
