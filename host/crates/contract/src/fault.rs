//! How a call to a state machine can fail.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Limits;

/// The replicated reason for a failed call. The set is closed, and contains no text from the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FailureClass {
    /// The guest trapped, for example by a panic or an out-of-bounds access.
    Trap,
    /// The call ran out of fuel.
    Fuel,
    /// The guest exceeded its limit on memory or table space.
    Memory,
    /// The guest overflowed its stack.
    Stack,
    /// The reply is malformed, too large, or has the wrong number of outcomes.
    BadResult,
}

impl fmt::Display for FailureClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Trap => "trap",
            Self::Fuel => "fuel",
            Self::Memory => "memory",
            Self::Stack => "stack",
            Self::BadResult => "bad-result",
        })
    }
}

/// Diagnostics for a failed call, for the machine's author. They may differ between nodes, so they are not replicated
/// and never affect a verdict.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Explanation {
    /// The cause, the last lines that the machine wrote in this call, and its stack.
    pub lines: Vec<String>,
    /// The limit that was exceeded, if any.
    pub limit: Option<HitLimit>,
}

/// A limit that a call exceeded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HitLimit {
    /// The limit's name in [`Limits`].
    pub name: String,
    pub value: u64,
    /// The amount that the call needed, if known.
    pub needed: Option<u64>,
}

impl HitLimit {
    /// Describes the limit called `name`, with its value from `limits`.
    pub fn new(limits: &Limits, name: &str, needed: Option<u64>) -> Self {
        let value = limits.by_name().find(|(known, _)| *known == name);
        Self {
            name: name.to_owned(),
            value: value.map_or(0, |(_, value)| value),
            needed,
        }
    }
}

impl fmt::Display for HitLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Limits::public_name(&self.name);
        write!(f, "the limit `{name}` is {}", self.value)?;
        match self.needed {
            Some(needed) => write!(f, ", and {needed} were needed"),
            None => Ok(()),
        }
    }
}

impl Explanation {
    /// Returns the length of the text in bytes.
    pub fn len(&self) -> usize {
        self.lines.iter().map(String::len).sum()
    }

    /// Returns true if there is neither text nor a limit.
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.limit.is_none()
    }
}

impl From<&str> for Explanation {
    fn from(line: &str) -> Self {
        Self {
            lines: vec![line.to_owned()],
            limit: None,
        }
    }
}

/// Writes the lines, followed by the exceeded limit.
impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines.join("\n"))?;
        match &self.limit {
            Some(limit) => write!(f, "\n{limit}"),
            None => Ok(()),
        }
    }
}

/// An error from a call to a state machine. Only `Refused` and `Failed` are the same on every replica, so the kinds
/// must never be mixed. After `Failed` or `Host`, the instance is poisoned.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// `init`, `restore` or `snapshot` returned this error.
    #[error("refused by the guest: {}", String::from_utf8_lossy(.0))]
    Refused(Vec<u8>),
    /// The call failed deterministically.
    #[error("failed ({class}): {detail}")]
    Failed {
        /// The replicated class.
        class: FailureClass,
        /// Diagnostics for the machine's author. Never replicated.
        detail: Explanation,
    },
    /// This build does not support the machine's epoch or contract; the message says what it supports. Never
    /// replicated. The machine is blocked on this node until the node is upgraded.
    #[error("{0}")]
    Unsupported(String),
    /// This host temporarily lacks memory, disk space or compilation time. Never replicated. The machine is blocked on
    /// this node, and is retried later.
    #[error("{0}")]
    NoRoom(String),
    /// This host failed. Never replicated: this replica halts the state machine.
    #[error("host fault: {0}")]
    Host(String),
}
