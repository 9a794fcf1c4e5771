//! What a state machine may know about the world.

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
