//! Session ids and their text format.

use std::fmt;
use std::str::FromStr;

/// A session id, issued by a node. The id is not secret, because each principal has separate sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionId {
    /// The fsm's Raft group, which distinguishes a recreated fsm from an earlier one with the same name.
    pub group: u64,
    /// An index that was applied before the session began.
    pub since: u64,
    /// A random value that includes a checksum.
    pub nonce: u128,
}

/// The error from parsing an invalid session id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid session id: expected the complete id, exactly as the node returned it")]
pub struct InvalidSession;

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:032x}", self.group, self.since, self.nonce)
    }
}

impl FromStr for SessionId {
    type Err = InvalidSession;

    fn from_str(text: &str) -> Result<Self, InvalidSession> {
        let mut parts = text.splitn(3, '-');
        let mut read = || {
            Some(Self {
                group: parts.next()?.parse().ok()?,
                since: parts.next()?.parse().ok()?,
                nonce: u128::from_str_radix(parts.next()?, 16).ok()?,
            })
        };
        // A truncated id would identify a new session, in which all commands would be applied again.
        read()
            .filter(|id| id.to_string() == text)
            .ok_or(InvalidSession)
    }
}
