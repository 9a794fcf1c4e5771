//! Log entries.

use bytes::Bytes;

use crate::{Index, LogId, Term};

/// The type of an entry's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// A leader's first entry of its term (thesis §6.4), or one before a change of members; empty payload.
    Noop = 0,
    /// Application data, which is opaque to the core.
    Normal = 1,
    /// A [`Configuration`](crate::Configuration) in its encoded form.
    Configuration = 2,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Term in which a leader appended it.
    pub term: Term,
    pub index: Index,
    /// The type of the payload.
    pub kind: EntryKind,
    /// The payload, immutable and shared between core, log, wire and apply.
    pub payload: Bytes,
}

impl Entry {
    /// Returns the term and index of this entry.
    pub fn id(&self) -> LogId {
        LogId {
            term: self.term,
            index: self.index,
        }
    }
}
