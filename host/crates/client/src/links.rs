//! Links, on which an fsm sends messages to another fsm or to a hook.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `PUT /v1/fsms/{fsm}/links/{link}`. What is left out keeps its value.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SetLink {
    /// The receiver, an fsm of the sender's tenant. A new link without this and `url` leads to the fsm of its own name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The address of a hook. Only its scheme, host and port are shown again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// What a hook signs with: `whsec_` and base64. It is never shown again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Whether a hook gets one request at a time, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordered: Option<bool>,
    /// How long a hook retries a message that gets 404, 405, 407 or 421. At most three days; 15 minutes for a new hook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_not_found_ms: Option<u64>,
    /// How many bytes its queue holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue_bytes: Option<u64>,
    /// A held link sends its backlog, even if some of that may have been applied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resend: bool,
    /// The backlog is answered `unknown`, and the link goes on without it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub give_up: bool,
}

impl fmt::Debug for SetLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The path of an address may be a secret too.
        let redacted = |it: &Option<String>| it.as_ref().map(|_| "(redacted)");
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
    /// Its name.
    pub fsm: String,
    /// Those on which it sends, sorted by name.
    pub outgoing: Vec<OutgoingLink>,
    /// Those that lead to it, sorted by sender and name.
    pub incoming: Vec<IncomingLink>,
}

impl FsmLinks {
    /// The link of this name on which it sends.
    pub fn link(&self, name: &str) -> Option<&OutgoingLink> {
        self.outgoing.iter().find(|it| it.name == name)
    }

    /// Whether the fsm has no link in either direction.
    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty() && self.incoming.is_empty()
    }
}

/// A link as its sender has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OutgoingLink {
    /// The name by which the machine sends on it.
    pub name: String,
    /// Whether messages leave.
    pub state: LinkState,
    /// The receiver, with its tenant. None for a hook, in a copy of an fsm, or if the caller may not know it.
    pub to: Option<String>,
    /// Whether the link leads to an HTTP address.
    pub hook: bool,
    /// The scheme, host and port of that address.
    pub origin: Option<String>,
    /// Whether the hook gets one request at a time.
    pub ordered: bool,
    /// How long the hook retries a message that gets 404, 405, 407 or 421.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_not_found_ms: Option<u64>,
    /// Why it is held: the sender was `restored`, or the receiver has `rejected` it. Later releases may have more.
    pub hold_reason: Option<String>,
    /// How many messages wait for their outcome.
    pub backlog: u64,
    /// What they take of the queue.
    pub backlog_bytes: u64,
    /// How many bytes the queue holds.
    pub queue_bytes: u64,
    /// A command or timer has found no room, and the queue has not drained since.
    pub full: bool,
    /// The age of the oldest message in the backlog.
    pub age_ms: Option<u64>,
    /// How many messages the machine has sent.
    pub sent: u64,
    /// How many have ended as `ok`, `refused`, `failed` and `unknown`.
    pub outcomes: BTreeMap<String, u64>,
    /// What holds it up, if the last try has failed. Only the fsm's leader knows.
    pub last_error: Option<String>,
    /// The last reason for which a message was not `ok`. A status leaves it out, since a machine may have written it.
    pub last_reason: Option<String>,
    /// How many answers wait for their method to succeed.
    pub answers: u64,
    /// Those of them whose method has run without success.
    pub dormant_answers: u64,
}

/// A link as its receiver has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct IncomingLink {
    /// The sender, with its tenant. None if the caller may not know it.
    pub from: Option<String>,
    /// The name that it has at the sender.
    pub name: String,
    /// Whether messages are taken.
    pub state: LinkState,
    /// How many messages have arrived.
    pub received: u64,
}

/// Whether a link carries messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LinkState {
    /// The link carries messages as soon as both ends know of it.
    #[default]
    Opening,
    /// The link carries messages.
    Open,
    /// One end may have gone back in time, so it waits until somebody links again.
    Held,
    /// The link was removed, and only answers are left.
    Closed,
    /// The fsm's leader does not answer, or names a state of a later release.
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

/// Where the hooks of a tenant may lead.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct HookHosts {
    /// Each is `HOST` or `HOST:PORT`. An address that is not global must be there as `IP:PORT`.
    pub hosts: Vec<String>,
}

impl HookHosts {
    /// These hosts, and no others.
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
