//! Request and reply bodies about nodes of the cluster and tokens for new ones.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    /// Votes, and runs fsms.
    Voter,
    /// Runs fsms, and does not vote.
    Learner,
    /// Votes, and runs no fsm.
    Witness,
}

impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Witness => "witness",
        })
    }
}

/// Error for a text that is no role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is no role: want voter, learner or witness")]
pub struct InvalidRole {
    text: String,
}

impl FromStr for MemberRole {
    type Err = InvalidRole;

    fn from_str(text: &str) -> Result<Self, InvalidRole> {
        match text {
            "voter" => Ok(Self::Voter),
            "learner" => Ok(Self::Learner),
            "witness" => Ok(Self::Witness),
            _ => Err(InvalidRole {
                text: text.chars().take(20).collect(),
            }),
        }
    }
}

/// A node of the cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberInfo {
    /// Its id; never used again.
    pub node: u64,
    /// Its name, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The role that it has now.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: MemberRole,
    /// The role that it gets once it has caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::nearest::optional")]
    pub becomes: Option<MemberRole>,
    /// The node that it replaces then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// Whether it is being removed.
    #[serde(default)]
    pub leaving: bool,
    /// Address for other nodes.
    pub quic: String,
    /// Address for clients.
    pub http: String,
    /// Election priority; the default is 4.
    pub priority: u8,
    /// Whether it leads group 0.
    pub leads: bool,
    /// Whether the node that answers has a connection to it.
    pub reachable: bool,
    /// Last index of group 0's log that it is known to have; only the leader of group 0 knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched: Option<u64>,
    /// Number of entries of group 0 that it is behind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Number of fsms that run on it.
    pub fsms: u64,
}

/// Reply of `GET /v1/members`: the nodes as one node sees them. Needs no leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberList {
    /// The node that answers.
    pub view: u64,
    /// The cluster's name.
    pub cluster: String,
    /// Leader of group 0, if known.
    pub leader: Option<u64>,
    /// Term of group 0.
    pub term: u64,
    /// Index of the last change of the members, for `if_index`.
    pub index: u64,
    /// Number of voters that may still fail before nothing can be decided; none without a leader.
    pub tolerance: Option<u64>,
    /// Groups that have not yet followed the last changes: names of fsms, and `group 0`.
    pub pending: Vec<String>,
    /// The nodes, sorted by id.
    pub members: Vec<MemberInfo>,
}

/// A change of a node: `POST /v1/members/{node}/{operation}` or `DELETE /v1/members/{node}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeMember {
    /// The change.
    pub change: MemberChange,
    /// The value that [`MemberList::index`] must still have, or the change is refused.
    pub if_index: Option<u64>,
    /// Whether to make the change although no majority of the remaining voters answers.
    pub force: bool,
}

/// The kinds of changes of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// Give it a vote once it has caught up.
    Promote {
        /// Voter or witness.
        role: MemberRole,
    },
    /// Take its vote.
    Demote,
    /// Remove it, for good.
    Remove,
    /// Let another node take its role, once that has caught up; then remove it.
    Replace {
        /// The other node.
        by: u64,
    },
    /// Change its addresses.
    Address {
        /// Its QUIC address.
        quic: String,
        /// Its HTTP address.
        http: String,
    },
    /// Change its election priority.
    Priority {
        /// The priority; nodes with a higher one lead rather.
        priority: u8,
    },
}

/// JSON body of a change. Which fields are required depends on the operation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ChangeParameters {
    /// The new role, for `promote`; voter unless given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<MemberRole>,
    /// The node that comes, for `replace`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<u64>,
    /// The new address for other nodes, for `address`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quic: Option<String>,
    /// The new address for clients, for `address`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// The new priority, for `priority`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// The value that [`MemberList::index`] must still have, or the change is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_index: Option<u64>,
    /// Whether to make the change although no majority of the remaining voters answers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

impl MemberChange {
    /// The last part of the path; empty for a removal, which is a `DELETE`.
    pub fn operation(&self) -> &'static str {
        match self {
            Self::Promote { .. } => "promote",
            Self::Demote => "demote",
            Self::Remove => "",
            Self::Replace { .. } => "replace",
            Self::Address { .. } => "address",
            Self::Priority { .. } => "priority",
        }
    }
}

impl ChangeMember {
    /// The change that an operation and a body ask for.
    ///
    /// # Errors
    ///
    /// Names the operation or field that is missing or unknown.
    pub fn new(operation: &str, given: ChangeParameters) -> Result<Self, String> {
        let missing = |what: &str| format!("{operation} needs {what}");
        let change = match operation {
            "promote" => match given.role.unwrap_or(MemberRole::Voter) {
                MemberRole::Learner => {
                    return Err("promote to voter or witness; to learner is demote".to_owned());
                }
                role => MemberChange::Promote { role },
            },
            "demote" => MemberChange::Demote,
            "remove" => MemberChange::Remove,
            "replace" => MemberChange::Replace {
                by: given.by.ok_or_else(|| missing("`by`, a node"))?,
            },
            "address" => MemberChange::Address {
                quic: given.quic.ok_or_else(|| missing("`quic`"))?,
                http: given.http.ok_or_else(|| missing("`http`"))?,
            },
            "priority" => MemberChange::Priority {
                priority: given.priority.ok_or_else(|| missing("`priority`"))?,
            },
            other => {
                return Err(format!(
                    "{other:?}: want promote, demote, replace, address or priority"
                ));
            }
        };
        Ok(Self {
            change,
            if_index: given.if_index,
            force: given.force,
        })
    }

    /// The body of the request for this change.
    pub fn parameters(&self) -> ChangeParameters {
        let common = ChangeParameters {
            if_index: self.if_index,
            force: self.force,
            ..ChangeParameters::default()
        };
        match &self.change {
            MemberChange::Promote { role } => ChangeParameters {
                role: Some(*role),
                ..common
            },
            MemberChange::Demote | MemberChange::Remove => common,
            MemberChange::Replace { by } => ChangeParameters {
                by: Some(*by),
                ..common
            },
            MemberChange::Address { quic, http } => ChangeParameters {
                quic: Some(quic.clone()),
                http: Some(http.clone()),
                ..common
            },
            MemberChange::Priority { priority } => ChangeParameters {
                priority: Some(*priority),
                ..common
            },
        }
    }
}

/// Reply to a change that is recorded. The groups follow, see [`MemberList::pending`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberChanged {
    /// The new value of [`MemberList::index`].
    pub index: u64,
    /// [`MemberList::tolerance`] before.
    pub tolerance_before: Option<u64>,
    /// [`MemberList::tolerance`] once the groups have followed.
    pub tolerance_after: Option<u64>,
}

/// Body of `POST /v1/tickets`: a ticket with which new nodes join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTicket {
    /// The role of nodes that join with it.
    #[serde(default = "voter")]
    pub role: MemberRole,
    /// Seconds until it expires.
    #[serde(default = "hour")]
    #[schemars(range(min = 1, max = 2_592_000))]
    pub ttl_seconds: u64,
    /// Number of nodes that may join with it.
    #[serde(default = "once")]
    #[schemars(range(min = 1, max = 64))]
    pub uses: u32,
}

fn voter() -> MemberRole {
    MemberRole::Voter
}

fn hour() -> u64 {
    3600
}

fn once() -> u32 {
    1
}

/// Reply of `POST /v1/tickets`: the new ticket. It is not shown again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TicketCreated {
    /// Its id, 16 hex digits.
    pub id: String,
    /// The ticket for `coracle start --join`. Secret: whoever has it can become a node.
    pub ticket: String,
    /// The role of nodes that join with it.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: MemberRole,
    /// When it expires, seconds since the Unix epoch.
    pub expires: u64,
    /// Number of nodes that may join with it.
    pub uses: u32,
}

impl fmt::Debug for TicketCreated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TicketCreated({}, ticket redacted)", self.id)
    }
}

/// A ticket, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TicketInfo {
    /// Its id, 16 hex digits.
    pub id: String,
    /// The role of nodes that join with it.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: MemberRole,
    /// When it expires, seconds since the Unix epoch.
    pub expires: u64,
    /// Number of nodes that may still join with it.
    pub uses_left: u32,
}

/// Reply of `GET /v1/tickets`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TicketList {
    /// The tickets, sorted by id.
    pub tickets: Vec<TicketInfo>,
}

/// Reply of `DELETE /v1/tickets/{id}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TicketRevoked {
    /// The id of the ticket that is revoked.
    pub id: String,
}

/// Body of `PUT /v1/fsms/{fsm}/placement`: the nodes on which an fsm is to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaceFsm {
    /// The nodes; none for all, also those that join later.
    #[schemars(length(min = 1))]
    pub nodes: Option<Vec<u64>>,
}

/// Reply to a placement that is recorded. The group follows, see [`MemberList::pending`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placed {
    /// The fsm.
    pub name: String,
    /// The nodes; none for all.
    pub nodes: Option<Vec<u64>>,
}

/// The id of a node as people write it: `4` or `n4`.
pub fn node_id(text: &str) -> Option<u64> {
    let digits = text.strip_prefix('n').unwrap_or(text);
    let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    plain.then(|| digits.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_survives_the_way_over_http() {
        for change in [
            MemberChange::Promote {
                role: MemberRole::Witness,
            },
            MemberChange::Demote,
            MemberChange::Replace { by: 4 },
            MemberChange::Priority { priority: 7 },
        ] {
            let change = ChangeMember {
                change,
                if_index: Some(9),
                force: true,
            };
            let json = serde_json::to_string(&change.parameters()).expect("json");
            let given = serde_json::from_str(&json).expect("parameters");
            let again = ChangeMember::new(change.change.operation(), given);
            assert_eq!(again, Ok(change));
        }
    }

    #[test]
    fn what_is_missing_is_named() {
        let none = ChangeParameters::default;
        let error = ChangeMember::new("replace", none()).expect_err("by whom");
        assert!(error.contains("`by`"), "{error}");
        assert!(ChangeMember::new("explode", none()).is_err());
    }

    #[test]
    fn a_ticket_is_not_printed_by_accident() {
        let made = TicketCreated {
            id: "01".into(),
            ticket: "crc1secret".into(),
            role: MemberRole::Voter,
            expires: 0,
            uses: 1,
        };
        assert!(!format!("{made:?}").contains("secret"));
    }
}
