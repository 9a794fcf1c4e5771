//! A client operation and all responses to it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Action;

/// A client operation. Attempts with the same [session](Self::session) are one operation. Each attempt without a
/// session is a separate operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// An id that is unique within the history.
    pub id: u64,
    /// The client that issued the operation.
    pub client: u64,
    /// The target Raft group or fsm.
    pub group: String,
    /// The target key.
    pub key: String,
    /// The requested action.
    pub action: Action,
    /// The idempotency key. A command without one must have a unique body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<Session>,
    /// The time of the first attempt, in nanoseconds on the harness's clock.
    pub invoked: u64,
    /// All definite responses, in order of arrival. Retries and late responses can produce several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replies: Vec<Reply>,
    /// Whether every attempt was answered with "not applied", so that the operation never takes effect.
    #[serde(default, skip_serializing_if = "is_false")]
    pub not_applied: bool,
}

/// A definite answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The time of arrival.
    pub at: u64,
    /// The index of the command's entry, or the index at which a query was served.
    pub index: u64,
    /// The result.
    pub outcome: Outcome,
}

/// A result returned by the state machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The command succeeded.
    Done,
    /// The key has this value.
    Value(String),
    /// Rejected because the key has no value.
    Missing,
    /// Rejected because the value differs from the expected one.
    Mismatch,
    /// Rejected because the value is not a number.
    NotANumber,
}

/// The final status of an operation, as known to its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate<'a> {
    /// The operation took effect. Contains the first response.
    Answered(&'a Reply),
    /// The operation did not take effect and never will.
    NotApplied,
    /// The operation may or may not have taken effect.
    Unknown,
}

/// An idempotency key, formatted as `CLIENT.SEQUENCE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Session {
    /// The client.
    pub client: u64,
    /// The number of the operation within its client.
    pub sequence: u64,
}

impl Operation {
    /// Returns the final status of the operation, as known to its client.
    pub fn fate(&self) -> Fate<'_> {
        match (self.replies.first(), self.not_applied) {
            (Some(reply), _) => Fate::Answered(reply),
            (None, true) => Fate::NotApplied,
            (None, false) => Fate::Unknown,
        }
    }

    /// Returns the time of the first response.
    pub fn returned(&self) -> Option<u64> {
        self.replies.first().map(|reply| reply.at)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            id,
            client,
            group,
            key,
            action,
            invoked,
            ..
        } = self;
        let body = action.body(key);
        write!(
            f,
            "operation {id} (client {client}, group {group}, `{body}`"
        )?;
        if let Action::Read(kind) = action {
            write!(f, " {kind:?}")?;
        }
        match self.fate() {
            Fate::Answered(Reply { at, index, outcome }) => {
                write!(f, ", {invoked}..{at}: {outcome:?} at {index})")
            }
            Fate::NotApplied => write!(f, ", {invoked}: not applied)"),
            Fate::Unknown => write!(f, ", {invoked}..: unknown)"),
        }
    }
}

impl Outcome {
    /// Parses a response to `action` from the `kv` plugin or the native test machine. Returns `None` if neither could
    /// have produced it.
    pub fn of(action: &Action, refused: bool, bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let answers_value =
            action.only_reads() || matches!(action, Action::Append(_) | Action::Add(_));
        match (refused, answers_value) {
            (false, true) => Some(Self::Value(text.into())),
            (false, false) => Some(Self::Done),
            (true, _) if text.starts_with("no such key") => Some(Self::Missing),
            (true, _) if text.starts_with("cas failed") => Some(Self::Mismatch),
            (true, _) if text.starts_with("not a number") => Some(Self::NotANumber),
            (true, _) => None,
        }
    }
}

impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.client, self.sequence)
    }
}

/// The error for a session that is not in the format `CLIENT.SEQUENCE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoSession(String);

impl fmt::Display for NoSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a session is CLIENT.SEQUENCE, not `{}`", self.0)
    }
}

impl std::error::Error for NoSession {}

impl FromStr for Session {
    type Err = NoSession;

    fn from_str(text: &str) -> Result<Self, NoSession> {
        let parts = text
            .split_once('.')
            .and_then(|(client, sequence)| Some((client.parse().ok()?, sequence.parse().ok()?)));
        match parts {
            Some((client, sequence)) => Ok(Self { client, sequence }),
            None => Err(NoSession(text.into())),
        }
    }
}

impl Serialize for Session {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Session {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde wants a reference")]
fn is_false(value: &bool) -> bool {
    !value
}
