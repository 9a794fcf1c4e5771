//! The file that makes a backup out of chunks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Error, Hash, Inventory, Key};

/// The newest format of repositories and manifests.
pub const FORMAT: u32 = 1;

/// Bytes of a manifest. A gigabyte of state takes about 140 KB of it.
pub(crate) const MAX_MANIFEST_BYTES: usize = 128 << 20;

const MAGIC: &str = "coracle-backup";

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
}

impl Manifest {
    /// Bytes of all its states.
    pub fn bytes(&self) -> u64 {
        let each = self.states.values().map(|it| it.bytes);
        each.fold(0, u64::saturating_add)
    }

    /// All that it needs.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = Hash> {
        let states = self.states.values().flat_map(|it| {
            let sections = [&it.sessions, &it.state, &it.pages];
            sections.into_iter().flatten().chain([&it.header])
        });
        self.plugins.values().flatten().chain(states).copied()
    }

    pub(crate) fn encode(&self, key: Option<&Key>, id: &str) -> Result<Vec<u8>, Error> {
        let json = serde_json::to_vec(self).expect("invariant: plain data encodes");
        let body = match key {
            Some(key) => key.seal(id.as_bytes(), json)?,
            None => json,
        };
        let head = format!("{MAGIC} {FORMAT} {}\n", Hash::of(&body));
        Ok([head.as_bytes(), &body].concat())
    }

    /// Reads the manifest of the backup `id`. `file` is what errors call it.
    pub fn decode(bytes: &[u8], key: Option<&Key>, id: &str, file: &str) -> Result<Self, Error> {
        let damaged = |reason: &str| Error::Damaged {
            file: file.to_owned(),
            reason: reason.to_owned(),
        };
        let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
        let head = lines.next().and_then(|it| str::from_utf8(it).ok());
        let mut words = head.unwrap_or_default().split_whitespace();
        match (words.next(), words.next().and_then(|it| it.parse().ok())) {
            (Some(MAGIC), Some(FORMAT)) => {}
            (Some(MAGIC), Some(format @ FORMAT..)) => {
                let file = file.to_owned();
                return Err(Error::Newer { file, format });
            }
            _ => return Err(damaged("it does not begin like a backup")),
        }
        let body = lines.next().unwrap_or_default();
        if words.next().and_then(Hash::parse) != Some(Hash::of(body)) {
            return Err(damaged("its checksum does not match"));
        }
        let opened = key.map(|key| key.open(id.as_bytes(), body));
        let opened = opened.map(|it| it.ok_or_else(|| damaged("it was changed or renamed")));
        serde_json::from_slice(opened.transpose()?.as_deref().unwrap_or(body))
            .map_err(|error| damaged(&error.to_string().escape_debug().to_string()))
    }
}
