//! How a call to a state machine can fail.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Limits;

/// The replicated reason of a failed call: a closed set without any text of the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FailureClass {
    /// It trapped (panic, unreachable, out of bounds, ...).
    Trap,
    /// It ran out of fuel.
    Fuel,
    /// It asked for more memory or table space than its limit.
    Memory,
    /// It recursed too deep.
    Stack,
    /// Its reply is malformed, miscounted or too large.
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

/// What a node can say of a failed call to whoever wrote the machine. It may differ between nodes, so no verdict
/// depends on it, and nothing of it is replicated.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Explanation {
    /// The cause, the last lines that the machine wrote in this call, and its stack.
    pub lines: Vec<String>,
    /// The limit that was too small.
    pub limit: Option<HitLimit>,
}

/// A limit that a call wanted more of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HitLimit {
    /// Its name in [`Limits`].
    pub name: String,
    pub value: u64,
    /// How much the call wanted, where that is known.
    pub needed: Option<u64>,
}

impl HitLimit {
    /// The limit of this name.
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
    /// Bytes of text in it.
    pub fn len(&self) -> usize {
        self.lines.iter().map(String::len).sum()
    }

    /// Whether there is nothing to say.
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

/// One line for each thing there is to say.
impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines.join("\n"))?;
        match &self.limit {
            Some(limit) => write!(f, "\n{limit}"),
            None => Ok(()),
        }
    }
}

/// The ways in which a call can go wrong. They are never mixed, because only the first two are the
/// same on every replica. After `Failed` and `Host` the instance is poisoned.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// `init`, `restore` or `snapshot` returned an error of the machine's own: its bytes.
    #[error("refused by the guest: {}", String::from_utf8_lossy(.0))]
    Refused(Vec<u8>),
    /// The call failed, the same on every replica.
    #[error("failed ({class}): {detail}")]
    Failed {
        /// The replicated class.
        class: FailureClass,
        /// For whoever wrote the machine. Never replicated.
        detail: Explanation,
    },
    /// This build of the host does not know the rules that the machine runs under: what it runs
    /// instead, and that the node must be upgraded. Never replicated; the state machine stands still
    /// on this node until then.
    #[error("{0}")]
    Unsupported(String),
    /// This host has no room for it now: memory, disk, or the time to compile it. Never replicated; the
    /// state machine stands still on this node and is tried again.
    #[error("{0}")]
    NoRoom(String),
    /// This host failed. Never replicated: this replica halts the state machine.
    #[error("host fault: {0}")]
    Host(String),
}
