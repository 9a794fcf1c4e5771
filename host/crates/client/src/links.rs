//! Types for links, over which an fsm sends messages to another fsm or to a hook (webhook).

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `PUT /v1/fsms/{fsm}/links/{link}`. Omitted fields keep their values.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SetLink {
    /// The receiving fsm, in the sender's tenant. For a new link without `url`, the default is the link's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The webhook's URL. Responses show only its scheme, host and port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The webhook's signing secret: `whsec_` followed by base64. Responses never include the secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Whether the webhook receives one request at a time, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordered: Option<bool>,
    /// How long the webhook is retried after status 404, 405, 407 or 421. The default is 15 minutes, and the maximum is
    /// three days.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_not_found_ms: Option<u64>,
    /// The capacity of the link's queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue_bytes: Option<u64>,
    /// Resumes a held (paused) link and sends its pending messages, even if some may already have been applied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resend: bool,
    /// Resumes the link without its pending messages, which get the outcome `unknown`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub give_up: bool,
}

impl fmt::Debug for SetLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A URL's path may also contain a secret.
        let redacted = |value: &Option<String>| value.as_ref().map(|_| "(redacted)");
        f.debug_struct("SetLink")
            .field("to", &self.to)
            .field("url", &redacted(&self.url))
            .field("secret", &redacted(&self.secret))
            .field("ordered", &self.ordered)
            .field("retry_not_found_ms", &self.retry_not_found_ms)
            .field("queue_bytes", &self.queue_bytes)
            .field("resend", &self.resend)
            .field("give_up", &self.give_up)
            .finish()
    }
}

/// The links of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmLinks {
    /// The name of the fsm.
    pub fsm: String,
    /// The links on which the fsm sends, sorted by name.
    pub outgoing: Vec<OutgoingLink>,
    /// The links on which the fsm receives, sorted by sender and name.
    pub incoming: Vec<IncomingLink>,
}

impl FsmLinks {
    /// Looks up an outgoing link by name.
    pub fn link(&self, name: &str) -> Option<&OutgoingLink> {
        self.outgoing.iter().find(|link| link.name == name)
    }

    /// Whether the fsm has no link in either direction.
    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty() && self.incoming.is_empty()
    }
}

/// The sender's view of a link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OutgoingLink {
    /// The link name that the sender's code uses.
    pub name: String,
    /// The state of the link at the sender.
    pub state: LinkState,
    /// The receiver's name, including its tenant. Absent for a webhook, in a copy of an fsm, or if the caller may not
    /// see the receiver.
    pub to: Option<String>,
    /// Whether the link is a webhook.
    pub hook: bool,
    /// The scheme, host and port of the webhook's URL.
    pub origin: Option<String>,
    /// Whether the webhook receives one request at a time.
    pub ordered: bool,
    /// How long the webhook is retried after status 404, 405, 407 or 421.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_not_found_ms: Option<u64>,
    /// Why the link is held (paused): the sender was `restored`, or the receiver `rejected` the link. Later releases
    /// may add reasons.
    pub hold_reason: Option<String>,
    /// The fsm whose pause keeps messages in the queue. A paused receiver is noticed once a message waits for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<PausedEnd>,
    /// The number of messages awaiting an outcome.
    pub backlog: u64,
    /// The queue space that the backlog uses.
    pub backlog_bytes: u64,
    /// The capacity of the queue.
    pub queue_bytes: u64,
    /// Whether a command or timer found the queue full, and the queue has not drained since.
    pub full: bool,
    /// The age of the oldest message in the backlog.
    pub age_ms: Option<u64>,
    /// The number of messages that the fsm has sent.
    pub sent: u64,
    /// The number of completed messages by outcome: `ok`, `refused`, `failed` or `unknown`.
    pub outcomes: BTreeMap<String, u64>,
    /// The error from the last delivery attempt, if that failed. Only the fsm's leader reports the error.
    pub last_error: Option<String>,
    /// The reason for the most recent outcome other than `ok`. Omitted from `GET /v1/status`, because the text may
    /// contain application data.
    pub last_reason: Option<String>,
    /// The number of answers whose callback has not succeeded yet.
    pub answers: u64,
    /// The number of answers whose callback has failed. These are included in `answers`.
    pub dormant_answers: u64,
    /// The number of messages without a callback that are kept because their outcome was not `ok`.
    #[serde(default)]
    pub failed_messages: u64,
}

/// The end of a link whose fsm is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PausedEnd {
    /// The sender is paused. The receiver may be paused too.
    Sender,
    /// The receiver is paused.
    Receiver,
}

/// The receiver's view of a link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct IncomingLink {
    /// The sender's name, including its tenant. Absent if the caller may not see the sender.
    pub from: Option<String>,
    /// The link name that the sender uses.
    pub name: String,
    /// The state of the link at the receiver.
    pub state: LinkState,
    /// The number of messages received.
    pub received: u64,
}

/// The state of a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LinkState {
    /// The link is being set up, and will carry messages once both ends have registered it.
    #[default]
    Opening,
    /// The link carries messages.
    Open,
    /// The link is paused because one end may have reverted to an earlier state. Link the fsms again to resume.
    Held,
    /// The link was removed, but some answers have not been processed yet.
    Closed,
    /// The fsm's leader is unreachable, or reported a state from a later release.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for LinkState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Opening => "opening",
            Self::Open => "open",
            Self::Held => "held",
            Self::Closed => "closed",
            Self::Unknown => "unknown",
        })
    }
}

/// The hosts that a tenant's webhooks may call.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct HookHosts {
    /// The allowed hosts, each as `HOST` or `HOST:PORT`. A non-public address must be listed as `IP:PORT`.
    pub hosts: Vec<String>,
}

impl HookHosts {
    /// Creates a list that allows only `hosts`.
    pub fn new(hosts: Vec<String>) -> Self {
        Self { hosts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debugging_shows_neither_secret_nor_address() {
        let link = SetLink {
            url: Some("https://example.com/sesame".into()),
            secret: Some("whsec_sesame".into()),
            ..SetLink::default()
        };
        assert!(!format!("{link:?}").contains("sesame"));
    }

    #[test]
    fn a_state_of_a_later_release_is_read_as_unknown() {
        let state: LinkState = serde_json::from_str(r#""paused""#).unwrap();
        assert_eq!(state, LinkState::Unknown);
    }
}
