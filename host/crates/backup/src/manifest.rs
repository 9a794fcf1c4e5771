//! The manifest, which lists the contents and chunks of a backup.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::envelope::Envelope;
use crate::{Error, Hash, Inventory, Key};

/// The format of repositories, and of manifests without rows and links.
pub const FORMAT: u32 = 1;

/// The format of a manifest with rows. Earlier releases must refuse it, or their prunes would remove the chunks of the
/// rows.
pub(crate) const ROWS_FORMAT: u32 = 2;

/// The format of a manifest with links (message queues between fsms). Earlier releases must refuse it: they would drop
/// the links, and report a backup as complete even if its linked fsms were not saved consistently.
pub(crate) const LINKS_FORMAT: u32 = 3;

/// Returns whether `format` could be `FORMAT` with one corrupt bit: 3, 5 or 9. Callers tell corruption from a real
/// later format by other evidence, such as the way the checksum was computed.
pub(crate) fn is_flipped(format: u64) -> bool {
    (u64::from(FORMAT)..10).contains(&format) && (format ^ u64::from(FORMAT)).is_power_of_two()
}

/// The maximum size of a manifest. Each gigabyte of state adds about 140 KB.
pub(crate) const MAX_MANIFEST_BYTES: usize = 128 << 20;

const MAGIC: &str = "coracle-backup";

/// The length of the header line, including the format digit and the hex checksum.
pub(crate) const HEAD_BYTES: usize = MAGIC.len() + " 1 \n".len() + 2 * size_of::<Hash>();

/// The description of one backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The release that wrote the backup.
    pub release: String,
    /// Whether this is a scheduled backup.
    pub is_scheduled: bool,
    pub inventory: Inventory,
    /// The chunks of each plugin's file, by its digest.
    pub plugins: BTreeMap<Hash, Vec<Hash>>,
    /// The saved states, by fsm name.
    pub states: BTreeMap<String, State>,
    /// The fsms that could not be saved, and why.
    pub missing: BTreeMap<String, String>,
    /// Orders a cluster's backups independently of its clock. Zero in backups from 0.2.0.
    #[serde(default)]
    pub sequence: u64,
    /// The linked fsms that could not be saved at a consistent point (a "cut"), with the reason for each. Their saved
    /// states may disagree about which messages were delivered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uncut: BTreeMap<String, String>,
}

/// The chunks of a snapshot, by its sections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The total size of the chunks.
    pub bytes: u64,
    pub header: Hash,
    pub sessions: Vec<Hash>,
    pub state: Vec<Hash>,
    pub pages: Vec<Hash>,
    /// The chunks of the table rows, which are exported as keys and values instead of as storage engine files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<Hash>,
}

impl Manifest {
    /// Returns whether all fsms were saved, and linked fsms were saved at a consistent point.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.uncut.is_empty()
    }

    /// Returns the total size of the states.
    pub fn bytes(&self) -> u64 {
        let each = self.states.values().map(|state| state.bytes);
        each.fold(0, u64::saturating_add)
    }

    /// Returns all chunks that the backup refers to.
    pub fn chunks(&self) -> impl Iterator<Item = Hash> {
        let states = self.states.values().flat_map(|state| {
            let sections = [&state.sessions, &state.rows, &state.state, &state.pages];
            sections.into_iter().flatten().chain([&state.header])
        });
        self.plugins.values().flatten().chain(states).copied()
    }

    /// Returns the oldest format that can represent this manifest.
    pub(crate) fn format(&self) -> u32 {
        match self.states.values().all(|state| state.rows.is_empty()) {
            _ if !self.inventory.links.is_empty() || !self.uncut.is_empty() => LINKS_FORMAT,
            true => FORMAT,
            false => ROWS_FORMAT,
        }
    }

    /// Decodes the manifest of backup `id`. `file` identifies it in errors.
    pub fn decode(bytes: &[u8], key: Option<&Key>, id: &str, file: &str) -> Result<Self, Error> {
        Ok(envelope(key, id, file).decode(bytes)?.0)
    }
}

pub(crate) fn envelope<'a>(key: Option<&'a Key>, id: &'a str, file: &'a str) -> Envelope<'a> {
    Envelope {
        magic: MAGIC,
        key,
        // Use only the base name, so that a manifest still decrypts after a move to a subdirectory.
        name: id.rsplit('/').next().unwrap_or(id),
        file,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LinkRecord;

    fn check_golden(file: &str, manifest: &Manifest) {
        let written = envelope(None, "id", file)
            .encode_as(manifest.format(), manifest)
            .unwrap();
        let kept = coracle_golden::text(file, str::from_utf8(&written).unwrap());
        let read = |text: &str| Manifest::decode(text.as_bytes(), None, "id", file);
        assert_eq!(read(&kept).unwrap(), *manifest);
        assert!(matches!(
            read(&format!("{kept} ")),
            Err(Error::Damaged { .. })
        ));
        // With the checksum of format 1, earlier releases would read a 3 as a flipped 1.
        let (head, body) = kept.split_once('\n').unwrap();
        assert!(!head.ends_with(&Hash::of(body.as_bytes()).to_string()));
    }

    #[test]
    fn a_manifest_with_rows_has_its_golden_text() {
        let [sessions, state, pages, rows] = [2, 3, 4, 5].map(|byte| vec![Hash([byte; 32])]);
        let state = State {
            bytes: 9,
            header: Hash([1; 32]),
            sessions,
            state,
            pages,
            rows,
        };
        let mut manifest = Manifest::default();
        manifest.states.insert("bank".into(), state);
        check_golden("golden/manifest.v2.txt", &manifest);
    }

    #[test]
    fn a_manifest_with_links_has_its_golden_text() {
        let link = |name: &str| LinkRecord {
            from: Some("bank".into()),
            name: name.into(),
            queue_bytes: 1024,
            ..LinkRecord::default()
        };
        let mut manifest = Manifest::default();
        manifest.inventory.links.extend([
            LinkRecord {
                origin: Some("https://example.com:443".into()),
                ..link("billing")
            },
            LinkRecord {
                to: Some("savings".into()),
                is_open: true,
                ..link("savings")
            },
        ]);
        assert_eq!(manifest.format(), LINKS_FORMAT);
        manifest.uncut.insert("shop".into(), "no leader".into());
        check_golden("golden/manifest.v3.txt", &manifest);
    }
}
