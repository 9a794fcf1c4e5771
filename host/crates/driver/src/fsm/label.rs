//! The label that names the origin of a snapshot file. It is informational and never affects a replica.
//!
//! ```text
//! the record `Ended(0)` | version u8 | the label in postcard
//! ```
//!
//! It is the first record of the sessions. Nodes of 944e5cb read that record, which changes nothing, and pass over the
//! rest. So a file that has a label needs no feature, and restores in that release too.
//!
//! The first two releases are named after their commits: 461fb13, followed by 944e5cb.

use serde::{Deserialize, Serialize};

use super::header::SnapshotHeader;
use super::sessions::Record;
use crate::directory::DirectoryHandle;

/// The label's format version. Later versions may append fields.
const VERSION: u8 = 1;

const RECORD_PREFIX: Record = Record::Ended(0);

/// The names that a snapshot's header lacks. They are untrusted in an uploaded file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The fsm's name, qualified by its tenant unless that is the default tenant.
    pub fsm: String,
    pub cluster: String,
    /// The plugin's declared name and version.
    pub plugin: Option<(String, String)>,
}

impl Label {
    /// Returns the label for a snapshot, or `None` for group 0 or an fsm unknown to this node.
    pub(super) fn of(directory: &DirectoryHandle, header: &SnapshotHeader) -> Option<Self> {
        let directory = directory.state();
        let (fsm, _) = directory.fsm_of(header.group)?;
        let plugin = directory.plugins.get(&header.spec.plugin);
        Some(Self {
            fsm: fsm.to_owned(),
            cluster: directory.members.cluster.clone(),
            plugin: plugin.map(|plugin| (plugin.name.clone(), plugin.version.clone())),
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(&(RECORD_PREFIX, VERSION, self))
            .expect("invariant: serializing to memory cannot fail")
    }

    /// Decodes a label, or returns `None` for any other record.
    pub(super) fn decode(record: &[u8]) -> Option<Self> {
        match postcard::from_bytes::<(Record, u8, Self)>(record) {
            Ok((carrier, VERSION.., label)) if carrier == RECORD_PREFIX => Some(label),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn label() -> Label {
        Label {
            fsm: "shop/stock".into(),
            cluster: "blue".into(),
            plugin: Some(("kv".into(), "1.2.3".into())),
        }
    }

    #[test]
    fn a_label_has_its_golden_bytes() {
        let decode = |bytes: &[u8]| Label::decode(bytes).expect("a label");
        coracle_golden::check(
            "golden/label.v1.hex",
            &[("stock", label())],
            Label::encode,
            decode,
        );
    }

    #[test]
    fn whoever_knows_no_labels_reads_a_record_without_effect() {
        assert_eq!(
            postcard::from_bytes(&label().encode()),
            Ok(Record::Ended(0))
        );
        let ended = postcard::to_stdvec(&Record::Ended(7)).expect("encodes");
        assert_eq!(Label::decode(&ended), None);
    }
}
