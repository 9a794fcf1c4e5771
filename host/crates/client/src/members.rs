//! Request and response types for cluster members and tickets (join tokens).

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

/// The error from parsing an unknown member role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a role: expected voter, learner or witness")]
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
    /// The node's id, which is never reused.
    pub node: u64,
    /// The node's name, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The node's current role.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: MemberRole,
    /// The role that the node will have once it has caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::nearest::optional")]
    pub becomes: Option<MemberRole>,
    /// The member that this node will replace once it has caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// Whether the node is being removed.
    #[serde(default)]
    pub leaving: bool,
    /// Address for other nodes.
    pub quic: String,
    /// Address for clients.
    pub http: String,
    /// Election priority; the default is 4.
    pub priority: u8,
    /// Whether the node leads the cluster directory (group 0).
    pub leads: bool,
    /// Whether the responding node is connected to this node.
    pub reachable: bool,
    /// The last index of the cluster directory's log that the node is known to have. Only the directory's leader
    /// reports this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched: Option<u64>,
    /// The number of entries by which the node lags in the cluster directory's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// The number of fsms on the node.
    pub fsms: u64,
}

/// Response to `GET /v1/members`: the nodes as one node sees them. Works without a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberList {
    /// The responding node.
    pub view: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The leader of the cluster directory (group 0), if known.
    pub leader: Option<u64>,
    /// The term of the cluster directory (group 0).
    pub term: u64,
    /// The index of the last membership change, for use as `if_index`.
    pub index: u64,
    /// The number of additional voter failures that the cluster can tolerate. Absent if there is no leader.
    pub tolerance: Option<u64>,
    /// The groups that have not applied the latest changes yet: fsm names, or `group 0` for the cluster directory.
    pub pending: Vec<String>,
    /// The nodes, sorted by id.
    pub members: Vec<MemberInfo>,
}

/// A membership change: `POST /v1/members/{node}/{operation}` or `DELETE /v1/members/{node}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeMember {
    /// The change.
    pub change: MemberChange,
    /// Rejects the change unless [`MemberList::index`] still has this value.
    pub if_index: Option<u64>,
    /// Makes the change even if no majority of the remaining voters is reachable.
    pub force: bool,
}

/// The kind of a membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// Give the node a vote once it has caught up.
    Promote {
        /// The new role: voter or witness.
        role: MemberRole,
    },
    /// Make the node a non-voting learner.
    Demote,
    /// Remove the node permanently.
    Remove,
    /// Transfer the node's role to a replacement once that has caught up, then remove the node.
    Replace {
        /// The replacement node.
        by: u64,
    },
    /// Change the node's addresses.
    Address {
        /// The new QUIC address, for other nodes.
        quic: String,
        /// The new HTTP address, for clients.
        http: String,
    },
    /// Change the node's election priority.
    Priority {
        /// The new priority. Nodes with a higher priority are preferred as leaders.
        priority: u8,
    },
}

/// The JSON body of a membership change. The required fields depend on the operation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ChangeParameters {
    /// The new role, for `promote`. The default is `voter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<MemberRole>,
    /// The replacement node, for `replace`.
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
    /// Rejects the change unless [`MemberList::index`] still has this value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_index: Option<u64>,
    /// Makes the change even if no majority of the remaining voters is reachable.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

impl MemberChange {
    /// Returns the last segment of the request path. The segment is empty for a removal, which uses `DELETE`.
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
    /// Builds a change from a request's operation name and body.
    ///
    /// # Errors
    ///
    /// Fails if the operation is unknown, or a required field is missing or invalid.
    pub fn new(operation: &str, given: ChangeParameters) -> Result<Self, String> {
        let missing = |what: &str| format!("{operation} needs {what}");
        let change = match operation {
            "promote" => match given.role.unwrap_or(MemberRole::Voter) {
                MemberRole::Learner => {
                    return Err(
                        "cannot promote to learner: choose voter or witness, or use demote"
                            .to_owned(),
                    );
                }
                role => MemberChange::Promote { role },
            },
            "demote" => MemberChange::Demote,
            "remove" => MemberChange::Remove,
            "replace" => MemberChange::Replace {
                by: given
                    .by
                    .ok_or_else(|| missing("`by`, the id of the replacement node"))?,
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
                    "unknown operation {other:?}: expected promote, demote, replace, address or priority"
                ));
            }
        };
        Ok(Self {
            change,
            if_index: given.if_index,
            force: given.force,
        })
    }

    /// Returns the request body for this change.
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

/// The response to a recorded membership change. Groups apply the change asynchronously; see [`MemberList::pending`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberChanged {
    /// The new value of [`MemberList::index`].
    pub index: u64,
    /// [`MemberList::tolerance`] before the change.
    pub tolerance_before: Option<u64>,
    /// [`MemberList::tolerance`] once the groups have applied the change.
    pub tolerance_after: Option<u64>,
}

/// Body of `POST /v1/tickets`, which creates a ticket (join token) for new nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTicket {
    /// The role of nodes that join with the ticket.
    #[serde(default = "voter")]
    pub role: MemberRole,
    /// The ticket's lifetime.
    #[serde(default = "hour")]
    #[schemars(range(min = 1, max = 2_592_000))]
    pub ttl_seconds: u64,
    /// The number of nodes that may join with the ticket.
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

/// Response to `POST /v1/tickets`. The ticket cannot be retrieved again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TicketCreated {
    /// The ticket's id, as 16 hex digits.
    pub id: String,
    /// The value for `coracle start --join`. Keep the ticket secret, because anyone who has it can add a node.
    pub ticket: String,
    /// The role of nodes that join with the ticket.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: MemberRole,
    /// The expiry time, in seconds since the Unix epoch.
    pub expires: u64,
    /// The number of nodes that may join with the ticket.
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
    /// The ticket's id, as 16 hex digits.
    pub id: String,
    /// The role of nodes that join with the ticket.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: MemberRole,
    /// The expiry time, in seconds since the Unix epoch.
    pub expires: u64,
    /// The number of nodes that may still join with the ticket.
    pub uses_left: u32,
}

/// Response to `GET /v1/tickets`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TicketList {
    /// The tickets, sorted by id.
    pub tickets: Vec<TicketInfo>,
}

/// Response to `DELETE /v1/tickets/{id}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TicketRevoked {
    /// The id of the revoked ticket.
    pub id: String,
}

/// Body of `PUT /v1/fsms/{fsm}/placement`: the nodes on which an fsm is to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaceFsm {
    /// The nodes. If absent, the fsm runs on all nodes, including nodes that join later.
    #[schemars(length(min = 1))]
    pub nodes: Option<Vec<u64>>,
}

/// The response to a recorded placement. Replicas move asynchronously; see [`MemberList::pending`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placed {
    /// The fsm.
    pub name: String,
    /// The nodes. Absent if the fsm runs on all nodes.
    pub nodes: Option<Vec<u64>>,
}

/// Parses a node id such as `4` or `n4`.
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
