//! The API's error format: RFC 9457 problem details.

mod deserialize;

use data_encoding::BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The prefix of the code in [`Problem::kind`].
const URN: &str = "urn:coracle:problem:";

/// Whether a failed request was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The command was committed to the log and executed.
    Applied,
    /// The request was not applied and never will be, so retrying is safe.
    NotApplied,
    /// The request may or may not have been applied. Retrying is safe only with the same idempotency key.
    Unknown,
}

/// An error code. The set of codes is fixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Code {
    /// The fsm ran the command or query and refused it. `reply` contains the fsm's reply.
    Refused,
    /// The plugin trapped (crashed). The call had no effect.
    Trap,
    /// The plugin ran out of fuel. The call had no effect.
    Fuel,
    /// The plugin exceeded its memory limit. The call had no effect.
    Memory,
    /// The plugin exceeded its stack limit. The call had no effect.
    Stack,
    /// The plugin's reply was malformed or too large. The call had no effect.
    BadResult,
    /// The plugin's `init` refused or failed; the fsm was not created.
    InitFailed,
    /// The new plugin's `restore` refused or failed; the old plugin keeps running.
    RestoreFailed,
    /// The plugin's `snapshot` refused or failed; nothing has changed.
    CheckpointFailed,
    /// The file is not a plugin that this node can run; `details` explains why.
    InvalidPlugin,
    /// This node is not the leader and could not forward the request.
    NotLeader,
    /// There is no leader, or the fsm is not ready.
    Unavailable,
    /// Queues are full.
    Busy,
    /// Too much of the leader's log is uncommitted: its followers are behind.
    Uncommitted,
    /// A leadership transfer is in progress.
    Transferring,
    /// This node's state is older than the request allows.
    TooStale,
    /// The fsm is suspended.
    Suspended,
    /// The disk is nearly full.
    DiskFull,
    /// The request timed out.
    Timeout,
    /// The result was lost because of a shutdown, a connection failure or a leader change.
    OutcomeUnknown,
    /// The idempotency key was already used with a different body.
    KeyReused,
    /// The resource already exists, or the request conflicts with the current state.
    Conflict,
    /// No majority of the voters would be reachable after the change.
    WouldLoseQuorum,
    /// The request exceeds a size limit.
    TooLarge,
    /// No such fsm, plugin or path.
    NotFound,
    /// The path does not support the HTTP method.
    MethodNotAllowed,
    /// The request is malformed.
    BadRequest,
    /// The uploaded data does not match the digest in the path.
    DigestMismatch,
    /// The client took too long to send its request.
    SlowRequest,
    /// The request is not permitted.
    Forbidden,
    /// The node encountered a bug or a local fault.
    Internal,
    /// An operator skipped the command because the fsm was stuck on it. The command had no effect.
    Skipped,
    /// The access token is missing or invalid.
    Unauthorized,
    /// The tenant has reached a quota.
    Quota,
    /// The tenant has exceeded a rate limit.
    Throttled,
    /// An earlier command in the session has not been processed yet.
    OutOfOrder,
    /// The session has ended, or its fsm was removed.
    SessionEnded,
}

impl Code {
    /// Every code, in the order of the documentation.
    pub const ALL: [Self; 37] = [
        Self::Refused,
        Self::Trap,
        Self::Fuel,
        Self::Memory,
        Self::Stack,
        Self::BadResult,
        Self::InitFailed,
        Self::RestoreFailed,
        Self::CheckpointFailed,
        Self::InvalidPlugin,
        Self::NotLeader,
        Self::Unavailable,
        Self::Busy,
        Self::Uncommitted,
        Self::Transferring,
        Self::TooStale,
        Self::Suspended,
        Self::DiskFull,
        Self::Timeout,
        Self::OutcomeUnknown,
        Self::KeyReused,
        Self::Conflict,
        Self::WouldLoseQuorum,
        Self::TooLarge,
        Self::NotFound,
        Self::MethodNotAllowed,
        Self::BadRequest,
        Self::DigestMismatch,
        Self::SlowRequest,
        Self::Forbidden,
        Self::Internal,
        Self::Skipped,
        Self::Unauthorized,
        Self::Quota,
        Self::Throttled,
        Self::OutOfOrder,
        Self::SessionEnded,
    ];

    /// Returns the code's HTTP status.
    pub fn status(self) -> u16 {
        match self {
            Self::BadRequest | Self::DigestMismatch => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::SlowRequest => 408,
            Self::KeyReused | Self::Conflict | Self::OutOfOrder | Self::SessionEnded => 409,
            Self::WouldLoseQuorum => 412,
            Self::TooLarge => 413,
            Self::Quota | Self::Throttled => 429,
            Self::Refused
            | Self::Trap
            | Self::Fuel
            | Self::Memory
            | Self::Stack
            | Self::BadResult
            | Self::Skipped
            | Self::InitFailed
            | Self::RestoreFailed
            | Self::CheckpointFailed
            | Self::InvalidPlugin => 422,
            Self::Internal => 500,
            Self::NotLeader
            | Self::Unavailable
            | Self::Busy
            | Self::Uncommitted
            | Self::Transferring
            | Self::TooStale
            | Self::Suspended => 503,
            Self::Timeout | Self::OutcomeUnknown => 504,
            Self::DiskFull => 507,
        }
    }

    /// Returns the code's default outcome, which an individual problem may override.
    pub fn outcome(self) -> Outcome {
        match self {
            Self::Refused => Outcome::Applied,
            Self::Timeout | Self::OutcomeUnknown | Self::Internal => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Returns whether a retry may succeed. If the outcome is unknown, retrying is safe only with an idempotency key.
    pub fn retryable(self) -> bool {
        matches!(
            self,
            Self::NotLeader
                | Self::Unavailable
                | Self::Busy
                | Self::Uncommitted
                | Self::Transferring
                | Self::TooStale
                | Self::Timeout
                | Self::OutcomeUnknown
                | Self::SlowRequest
                | Self::Throttled
        )
    }

    /// Returns a short summary, which is the same for every problem with this code.
    pub fn title(self) -> &'static str {
        match self {
            Self::Refused => "refused by the fsm",
            Self::Trap => "the fsm trapped",
            Self::Fuel => "the fsm ran out of fuel",
            Self::Memory => "the fsm ran out of memory",
            Self::Stack => "the fsm recursed too deep",
            Self::BadResult => "the fsm gave a bad reply",
            Self::Skipped => "skipped by an operator",
            Self::InitFailed => "the plugin's init failed",
            Self::RestoreFailed => "the plugin's restore failed",
            Self::CheckpointFailed => "the plugin's snapshot failed",
            Self::InvalidPlugin => "not a plugin this host can run",
            Self::NotLeader => "not the leader",
            Self::Unavailable => "unavailable",
            Self::Busy => "too busy",
            Self::Uncommitted => "too much is uncommitted",
            Self::Transferring => "leadership is being handed over",
            Self::TooStale => "the state is too old",
            Self::Suspended => "the fsm is suspended",
            Self::DiskFull => "the disk is nearly full",
            Self::Timeout => "timed out",
            Self::OutcomeUnknown => "outcome unknown",
            Self::KeyReused => "idempotency key reused with another body",
            Self::Conflict => "conflict",
            Self::WouldLoseQuorum => "would lose quorum",
            Self::TooLarge => "too large",
            Self::NotFound => "not found",
            Self::MethodNotAllowed => "method not allowed",
            Self::BadRequest => "bad request",
            Self::DigestMismatch => "digest mismatch",
            Self::SlowRequest => "request too slow",
            Self::Unauthorized => "unauthorized",
            Self::Forbidden => "forbidden",
            Self::Quota => "over the quota",
            Self::Throttled => "too much at once",
            Self::OutOfOrder => "out of order",
            Self::SessionEnded => "the session has ended",
            Self::Internal => "internal error",
        }
    }
}

/// Problem details (RFC 9457) with this interface's extension members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Problem {
    /// A URN naming the code.
    #[serde(rename = "type")]
    pub kind: String,
    /// A short summary of the error code.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// A human-readable description of this particular error.
    pub detail: String,
    /// The machine-readable error code.
    pub code: Code,
    /// Whether the request was applied.
    pub outcome: Outcome,
    /// Whether the same request may succeed when sent again.
    pub retryable: bool,
    /// The suggested delay before a retry in seconds, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u64>,
    /// A suggested remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The current leader, if relevant and known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// The log index of the outcome, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// Additional details, one per line, such as a plugin's unsupported imports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
    /// The plugin's reply, if it is valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply: Option<String>,
    /// The plugin's reply in standard base64, if it is not valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply_base64: Option<String>,
}

impl Problem {
    /// Creates a problem with the default status, outcome and retryability of `code`.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        let name = serde_json::to_value(code).ok();
        let name = name.as_ref().and_then(|v| v.as_str()).unwrap_or("internal");
        Self {
            kind: format!("{URN}{name}"),
            title: code.title().to_owned(),
            status: code.status(),
            detail: detail.into(),
            code,
            outcome: code.outcome(),
            retryable: code.retryable(),
            retry_after: None,
            hint: None,
            leader: None,
            index: None,
            details: Vec::new(),
            reply: None,
            reply_base64: None,
        }
    }

    /// Returns the most specific code that the node sent. If [`Code`] lacks that code, [`code`](Self::code) contains
    /// the closest match.
    pub fn exact_code(&self) -> &str {
        self.kind.strip_prefix(URN).unwrap_or(&self.kind)
    }

    /// Sets a more specific code than [`Code`] can express. Clients that do not know the code fall back to
    /// [`code`](Self::code).
    #[must_use]
    pub fn with_exact_code(mut self, word: &str) -> Self {
        self.kind = format!("{URN}{word}");
        self
    }

    /// Creates the problem for a command or query that the fsm refused with `reply`.
    pub fn refused(reply: Vec<u8>) -> Self {
        Self::new(Code::Refused, "the fsm ran the call and refused it").with_reply(reply)
    }

    /// Attaches the plugin's reply, as text if it is valid UTF-8 and as base64 otherwise.
    #[must_use]
    pub fn with_reply(mut self, reply: Vec<u8>) -> Self {
        match String::from_utf8(reply) {
            Ok(text) => self.reply = Some(text),
            Err(e) => self.reply_base64 = Some(BASE64.encode(e.as_bytes())),
        }
        self
    }

    /// Returns the plugin's reply, or `None` if the reply is absent or is invalid base64.
    pub fn reply_bytes(&self) -> Option<Vec<u8>> {
        match (&self.reply, &self.reply_base64) {
            (Some(text), _) => Some(text.as_bytes().to_vec()),
            (None, Some(encoded)) => BASE64.decode(encoded.as_bytes()).ok(),
            (None, None) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_lists_every_code_once() {
        let mut names: Vec<_> = Code::ALL.iter().map(|c| format!("{c:?}")).collect();
        names.sort();
        names.dedup();
        assert_eq!(names.len(), Code::ALL.len());
        // `SessionEnded` is declared last: its position is the number of codes before it.
        assert_eq!(Code::SessionEnded as usize + 1, Code::ALL.len());
    }

    #[test]
    fn the_manual_has_every_code_with_its_status_outcome_and_retry() {
        let page = include_str!("../../../../docs/reference/http.md");
        for code in Code::ALL {
            let word = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
            let name = word(&serde_json::to_value(code).expect("a word"));
            let outcome = word(&serde_json::to_value(code.outcome()).expect("a word"));
            let (status, retry) = (code.status(), if code.retryable() { "yes" } else { "no" });
            let row = format!("| `{name}` | {status} | {outcome} | {retry} |");
            assert!(page.contains(&row), "docs/reference/http.md lacks {row}");
        }
    }

    #[test]
    fn failures_in_the_guest_are_never_server_errors_and_never_retryable() {
        for code in [
            Code::Trap,
            Code::Fuel,
            Code::Memory,
            Code::Stack,
            Code::BadResult,
        ] {
            assert_eq!(code.status(), 422);
            assert_eq!(code.outcome(), Outcome::NotApplied);
            assert!(!code.retryable());
        }
    }

    #[test]
    fn a_reply_comes_back_as_it_went_in() {
        for bytes in [b"no such key".to_vec(), vec![0xff, 0x00, 0xfe], Vec::new()] {
            let problem = Problem::new(Code::Refused, "no").with_reply(bytes.clone());
            let wire = serde_json::to_string(&problem).expect("problem is json");
            let back: Problem = serde_json::from_str(&wire).expect("json is a problem");
            assert_eq!(back.reply_bytes(), Some(bytes));
        }
    }
}
