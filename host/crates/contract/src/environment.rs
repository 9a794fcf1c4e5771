//! The time and randomness that a state machine can observe.

use serde::{Deserialize, Serialize};

/// Time and randomness as a state machine sees them. They come from the log entry that is being
/// applied, so they are the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Environment {
    /// Index of the entry.
    pub index: u64,
    /// Nanoseconds since the Unix epoch, stamped by the leader. It goes back only by `coracle time rewind`.
    pub time: u64,
    /// Random bytes drawn by the leader.
    pub seed: [u8; 32],
}

/// A range of the random bytes that an entry's commands can draw.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Draws {
    /// The random stream. Each call of an entry has its own.
    pub stream: u32,
    /// The offset of the first byte in the stream.
    pub from: u64,
    /// The offset after the last byte.
    pub to: u64,
}

impl Draws {
    /// Returns all bytes of a stream.
    pub fn whole(stream: u32) -> Self {
        let (from, to) = (0, u64::MAX);
        Self { stream, from, to }
    }

    /// Returns true if the range is empty.
    pub fn is_empty(&self) -> bool {
        self.from >= self.to
    }
}
