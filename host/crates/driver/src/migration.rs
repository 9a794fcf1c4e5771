//! The log entries of an online schema change (docs/internals/design-tables.md). They need the feature
//! `schema-changes`.
//!
//! The switch has no entry of its own: an ordinary upgrade or code rollback converts what remains.
//!
//! A *code rollback* returns to the old plugin and keeps the current state.

mod pacer;

use coracle_contract::Digest;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

pub use self::pacer::{Next, Pacer};
use crate::rollback::Field;

/// An entry that changes only the internal tables of an fsm. New variants go to the end.
///
/// An entry that does not apply, such as a step of an operation that has ended, changes nothing and fails at
/// [`Step::Begin`](crate::task::Step::Begin).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationEntry {
    /// Begins an operation, whose id is the index of this entry. The fsm must have tables and no pending operation.
    Begin {
        plugin: Digest,
        is_rollback: bool,
        /// For a rollback, the fields of the state that the old plugin does not know.
        dropped: Vec<Field>,
        /// What a later leader needs in order to propose the switch.
        request: Vec<u8>,
    },
    /// Converts at most `rows` rows. A failure aborts the operation.
    Step {
        id: Index,
        /// The operation's target. Naming it here keeps the file for as long as the log has this entry.
        plugin: Digest,
        rows: u32,
    },
    /// Ends an operation, and discards its shadow tables.
    Abort { id: Index, reason: String },
    /// Deletes the tables that are retained for a rollback to this plugin.
    Release { plugin: Digest },
    /// Makes an operation convert rows again if other data that their migration has read changes. Needs the feature
    /// `safeguards`.
    TrackInputs { id: Index },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::payload::{Body, decode, encode_host};

    #[test]
    fn the_entry_that_tracks_inputs_has_its_golden_bytes() {
        coracle_golden::check(
            "golden/payload-migration-inputs.v1.hex",
            &[(
                "track-inputs",
                Body::Migration(MigrationEntry::TrackInputs { id: 300 }),
            )],
            |body| encode_host(0x0102, [9; 32], body).to_vec(),
            |bytes| decode(&bytes.to_vec().into()).expect("decodes").body,
        );
    }
}
