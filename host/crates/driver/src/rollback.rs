//! The entry that undoes an upgrade (docs/operators/rollback.md), and the decisions that lead to it. Only with the
//! feature `history`.

mod options;
pub mod probations;
mod replica;
pub mod retention;
pub mod revising;
#[cfg(test)]
mod tests;
pub mod trials;

use std::fmt;

use coracle_contract::{Digest, printable};
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

pub use self::options::{RollbackOption, RollbackUnavailable, overtakes_replay, undoable};
pub use self::replica::{Now, Replica};

/// An entry that returns an fsm to an earlier plugin. Config, limits, keys and sessions are preserved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub plugin: Digest,
    pub state: StateAfter,
}

/// The state that the earlier plugin gets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateAfter {
    /// The fsm's current state.
    Present {
        /// The fields to drop from the state.
        dropped: Vec<Field>,
        /// Whether timers without a method, and fields of rows, may be dropped. Otherwise they make the entry fail.
        drops_timers: bool,
    },
    /// State and timers of an upload, which one node has computed.
    Replayed {
        image: Digest,
        /// The index that the rollback must directly follow, because the upload includes no later entries.
        after: Index,
    },
}

/// A path to fields of a JSON state. `None` matches every key, and every item of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field(pub Vec<Option<Vec<u8>>>);

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|step| {
            let key = String::from_utf8_lossy(step.as_deref().unwrap_or(b"*"));
            write!(f, "/{}", printable(&key))
        })
    }
}

/// The former name of `RollbackOption`.
#[deprecated(note = "renamed to `RollbackOption`")]
pub use RollbackOption as Way;
/// The former name of `RollbackUnavailable`.
#[deprecated(note = "renamed to `RollbackUnavailable`")]
pub use RollbackUnavailable as Closed;
