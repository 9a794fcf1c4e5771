//! Checks how nodes react to disk faults. A node that cannot guarantee durability must stop, or refuse to start, with a
//! typed error that an injected fault explains. It must never continue silently or panic.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use coracle_driver::{LogError, SnapshotError};
use coracle_proto::NodeId;

use super::{Check, violated};

const NAME: &str = "typed refusal";

/// A kind of fault that was injected into a node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// The power failed, or is about to fail during an operation.
    Power,
    /// An operation failed.
    Error,
    /// The disk was full.
    Full,
    /// A failed sync discarded the unsynced data.
    Dropped,
    /// A sync reported success but had no effect.
    Lie,
    /// Data was corrupted.
    Damage,
}

impl Harm {
    /// Returns whether the fault has no lasting effect after a restart.
    pub fn is_passing(self) -> bool {
        matches!(self, Self::Power | Self::Error | Self::Full)
    }
}

/// The reason why a node stopped or failed to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The disk was full.
    Full(String),
    /// The disk reported an error.
    Io(String),
    /// Stored data is corrupt.
    Damaged(String),
    /// Acknowledged data is missing.
    Lost(String),
    /// Any other log or snapshot error, which indicates a bug.
    Other(String),
    /// A state machine stopped with an error that is only available as text.
    Stopped(String),
    /// A group's Raft core stopped because its state, its disk or a peer violated an invariant.
    Impossible(String),
}

impl Refusal {
    /// Returns whether the node can never run again with its current identity.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Damaged(_) | Self::Lost(_))
    }

    fn explained_by(&self, harm: Harm) -> bool {
        let about_data = matches!(harm, Harm::Dropped | Harm::Lie | Harm::Damage);
        match self {
            Self::Full(_) => harm == Harm::Full,
            Self::Io(_) => matches!(harm, Harm::Power | Harm::Error | Harm::Dropped),
            Self::Damaged(_) | Self::Lost(_) => about_data,
            Self::Other(_) => false,
            // On a full disk, a state machine must wait instead of stopping.
            Self::Stopped(_) => harm != Harm::Full,
            Self::Impossible(_) => about_data,
        }
    }
}

/// Checks that the injected faults explain why a node stopped or failed to start.
pub(super) fn refused(at: NodeId, harms: &BTreeSet<Harm>, refusal: &Refusal) -> Check {
    if harms.iter().any(|harm| refusal.explained_by(*harm)) {
        return Ok(());
    }
    violated(NAME, format!("{at} stops by {refusal:?} after {harms:?}"))
}

impl From<&LogError> for Refusal {
    fn from(error: &LogError) -> Self {
        let text = error.to_string();
        match error {
            LogError::Io { source, .. } => io(source.kind(), text),
            LogError::Damaged { .. } => Self::Damaged(text),
            LogError::Lost { .. } => Self::Lost(text),
            LogError::Compacted { .. } | LogError::Engine { .. } => Self::Other(text),
        }
    }
}

impl From<&SnapshotError> for Refusal {
    fn from(error: &SnapshotError) -> Self {
        let text = error.to_string();
        match error {
            SnapshotError::Io { source, .. } => io(source.kind(), text),
            SnapshotError::Damaged { .. } => Self::Damaged(text),
            SnapshotError::Missing { .. } => Self::Other(text),
        }
    }
}

fn io(kind: ErrorKind, text: String) -> Refusal {
    match kind {
        ErrorKind::StorageFull => Refusal::Full(text),
        _ => Refusal::Io(text),
    }
}
