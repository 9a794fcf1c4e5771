//! A watcher's position among the events of an fsm.

use std::fmt;
use std::str::FromStr;

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

/// The maximum number of characters of an invalid cursor that an error quotes.
const MAX_QUOTED_CHARS: usize = 80;

/// A position between two events, valid on every replica. Clients treat its text as opaque.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub(super) group: GroupId,
    pub(super) index: Index,
    pub(super) number: u64,
    pub(super) digest: u64,
}

/// The error from parsing an invalid cursor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid cursor: expected the complete id of an event or heartbeat of this fsm"
)]
pub struct BadCursor(String);

impl Cursor {
    /// Returns the issuing replica's applied index, or the entry index of the preceding event.
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns the number of the next event.
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group, index, number) = (self.group.0, self.index, self.number);
        write!(f, "{group}-{index}-{number}-{:016x}", self.digest)
    }
}

impl FromStr for Cursor {
    type Err = BadCursor;

    fn from_str(text: &str) -> Result<Self, BadCursor> {
        let read = || {
            let mut parts = text.split('-');
            let mut next = |radix| u64::from_str_radix(parts.next()?, radix).ok();
            Some(Self {
                group: GroupId(next(10)?),
                index: next(10)?,
                number: next(10)?,
                digest: next(16)?,
            })
        };
        // Require an exact round trip: a truncated cursor would appear to come from another history.
        let whole = read().filter(|cursor| cursor.to_string() == text);
        whole.ok_or_else(|| BadCursor(text.chars().take(MAX_QUOTED_CHARS).collect()))
    }
}
