//! The name of a session.

use std::fmt;
use std::str::FromStr;

/// The name of a session, which a node gives out. It is no secret: each principal has sessions of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionId {
    /// The group of its fsm. Another fsm of the same name has another one.
    pub group: u64,
    /// An index that was applied before the session began.
    pub since: u64,
    /// Drawn at random, with a checksum.
    pub nonce: u128,
}

/// Error for a text that is not the name of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("want the name of a session, whole and as it was given")]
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
        // A name that was cut off when it was copied would be a new session, and apply everything again.
        read()
            .filter(|id| id.to_string() == text)
            .ok_or(InvalidSession)
    }
}
