//! Why the directory refuses a command.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use coracle_contract::Digest;
use serde::{Deserialize, Serialize};

use super::access::{MAX_ACCESS_TOKENS, MAX_CHILD_TOKENS};
use super::links::LinkRefusal;
use super::members::{MAX_CLUSTER_NODES, MAX_CLUSTER_VOTERS, MAX_NODE_TEXT};
use super::replicas::MAX_REPLICAS;
use super::signatures::MAX_SIGNERS;
use super::state::MAX_NAME;
use super::tenant::{MAX_TENANTS, MAX_WEIGHT, Quota};
use super::token::{MAX_TOKEN_USES, MAX_TOKENS};
use crate::operations::OperationRefusal;

/// Version of the encoding of refusals.
const VERSION: u8 = 1;

/// Why the directory refuses a command. The refusal is replicated: its bytes ([`Refusal::encode`])
/// are the outcome of the command and part of the outcome chain. The text is for people only and
/// may be reworded at any time. New variants are added at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("there is an fsm {name} already, group {group}")]
    NameTaken { name: String, group: u64 },
    #[error("fsm {name} is being removed, group {group}")]
    Retiring { name: String, group: u64 },
    /// Two groups in one entry would have the same id.
    #[error("another fsm was created at the same time, by the same entry {index}: try again")]
    SameEntry { index: u64 },
    /// `DropFsm` without `RetireFsm`.
    #[error("group {group} is not being removed")]
    NotRetiring { group: u64 },
    #[error("plugin {plugin} is not registered")]
    UnknownPlugin { plugin: Digest },
    #[error("there is no fsm {name}")]
    UnknownFsm { name: String },
    #[error("there is no group {group}")]
    UnknownGroup { group: u64 },
    #[error(
        "invalid name {name:?}: expected 1 to {MAX_NAME} characters of a-z, 0-9, '-' and '_', beginning with a \
         letter; prefix an fsm's name with its tenant, as in shop/orders, unless it belongs to the default tenant"
    )]
    BadName { name: String },
    /// The node list is empty or invalid.
    #[error(
        "invalid node list: expected at least one node, in ascending order and without duplicates"
    )]
    BadNodes,
    /// The settings are not sorted, or have a duplicate key.
    #[error("settings must be sorted by key, without duplicate keys")]
    BadConfig,
    /// The bytes are not a command that this build knows.
    #[error("malformed directory command")]
    Malformed,
    /// The members were changed concurrently.
    #[error(
        "the cluster's members were last changed at index {actual}, not {expected}: check `coracle members list` \
         and try again"
    )]
    OtherIndex { expected: u64, actual: u64 },
    #[error("there is no node {node}; see `coracle members list`")]
    UnknownNode { node: u64 },
    /// The node was permanently removed.
    #[error(
        "node {node} was removed, and node ids are never reused: let it join as a new node, with an empty data \
         directory and a ticket from `coracle ticket create`"
    )]
    RemovedNode { node: u64 },
    #[error("node {node} is being removed")]
    Leaving { node: u64 },
    /// `DropNode` without `RemoveNode`.
    #[error("node {node} is not being removed")]
    NotLeaving { node: u64 },
    /// The change would leave the cluster without a voter.
    #[error(
        "node {node} is the only voter: promote another node first, with \
         `coracle members promote`"
    )]
    LastVoter { node: u64 },
    /// A node cannot take its own place.
    #[error("node {node} cannot replace itself: specify a different node as the replacement")]
    ReplacesItself { node: u64 },
    #[error(
        "the cluster has reached the limit of {MAX_CLUSTER_VOTERS} voters: remove or demote one first, or join as \
         a learner"
    )]
    TooManyVoters,
    #[error("cluster full: the limit is {MAX_CLUSTER_NODES} nodes; remove one first")]
    ClusterFull,
    #[error("name taken: node {node} is called {name}: choose another with --name")]
    NodeNameTaken { name: String, node: u64 },
    #[error(
        "address taken: node {node} is at {address}: choose another with --quic, or remove that \
         node first"
    )]
    AddressTaken { address: String, node: u64 },
    /// A node's name or address is invalid.
    #[error(
        "invalid node name or address {text:?}: expected 1 to {MAX_NODE_TEXT} printable characters (ASCII, \
         without spaces)"
    )]
    BadNodeText { text: String },
    /// No such token: revoked, or expired long ago.
    #[error(
        "ticket unknown: it was revoked, has expired or belongs to another cluster; create a new one with \
         `coracle ticket create`"
    )]
    UnknownToken,
    #[error("ticket expired: create a new one with `coracle ticket create`")]
    TokenExpired,
    #[error(
        "ticket used: the maximum number of nodes has already joined with it; create a new one with `coracle \
         ticket create`"
    )]
    TokenUsed,
    #[error("a token or ticket with this id already exists: try again")]
    TokenExists,
    #[error("a ticket must be valid for 1 to {MAX_TOKEN_USES} nodes, not {uses}")]
    BadUses { uses: u32 },
    #[error(
        "the cluster has reached the limit of {MAX_TOKENS} unexpired tickets: revoke some with `coracle ticket \
         revoke`"
    )]
    TooManyTokens,
    /// The placement includes no voter.
    #[error(
        "none of the nodes chosen for fsm {name} is a voter: add at least one voter to the list"
    )]
    NoVoterPlaced { name: String },
    /// The change would leave an fsm without a voter.
    #[error(
        "node {node} is the only voter that fsm {name} runs on: move the fsm first, with `coracle fsm place`"
    )]
    OnlyPlace { name: String, node: u64 },
    /// A node in the placement is unknown, leaving, or cannot run fsms.
    #[error("node {node} is not a member that can run an fsm; see `coracle members list`")]
    BadPlacement { node: u64 },
    /// The first nodes are not registered yet.
    #[error(
        "the cluster is still initializing, or one of its nodes runs an older release or has not responded yet: \
         try again in a moment, or remove that node"
    )]
    NotFounded,
    /// The access token was revoked or has expired since the request was admitted.
    #[error("the access token of this request has expired or was revoked")]
    UnknownAccess,
    #[error(
        "an access token cannot create a token with more permissions or a later expiry than its own, and only \
         tokens issued by a cluster admin can create tokens: ask an admin"
    )]
    MoreAccess,
    #[error(
        "too many access tokens: the limits are {MAX_ACCESS_TOKENS} per cluster and {MAX_CHILD_TOKENS} created by \
         one non-admin token; revoke some with `coracle token revoke`"
    )]
    TooManyAccess,
    /// The revocation would remove the last non-expiring admin token.
    #[error(
        "cannot revoke this token because it is the last admin token that never expires: create another one \
         first, with `coracle token create access`"
    )]
    LastAdmin,
    #[error("there is no tenant {name}; see `coracle tenant list`")]
    UnknownTenant { name: String },
    #[error("tenant {name} has {fsms} fsms: remove them first")]
    TenantInUse { name: String, fsms: u64 },
    #[error("the cluster has reached the limit of {MAX_TENANTS} tenants: remove one first")]
    TooManyTenants,
    /// The command would exceed a tenant's quota.
    #[error(
        "tenant {tenant} may have {most} {quota}: it uses {used}, and this request needs {more} more"
    )]
    OverQuota {
        tenant: String,
        quota: Quota,
        used: u64,
        more: u64,
        most: u64,
    },
    #[error("a tenant's weight must be 1 to {MAX_WEIGHT}, not {weight}")]
    BadWeight { weight: u64 },
    #[error(
        "tenant {tenant} runs only signed plugins, and nobody has signed {plugin} with a key that the tenant \
         trusts: see `coracle plugin sign`"
    )]
    Unsigned { plugin: Digest, tenant: String },
    #[error(
        "too many signers: a tenant can trust at most {MAX_SIGNERS}, and a plugin with {MAX_SIGNERS} signatures \
         accepts more only from trusted signers"
    )]
    TooManySigners,
    #[error(
        "the certificate authority is being replaced: finish that first, with `coracle authority finish`"
    )]
    AuthorityInUse,
    #[error(
        "no new certificate authority has signed the nodes' certificates: run `coracle authority replace` first"
    )]
    AuthorityUnused,
    #[error(
        "this fsm may have {min} to {max} replicas, not {count}: choose a number in that range, or change the \
         range with `coracle placement set`"
    )]
    BadReplicas { count: u8, min: u8, max: u8 },
    #[error(
        "invalid replica counts {numbers:?}: expected 1 <= minimum <= default <= maximum <= {MAX_REPLICAS}"
    )]
    BadReplicaRule { numbers: Vec<u8> },
    #[error(
        "the cluster's admin has placed fsm {name} on specific nodes: only a cluster admin can replace them with \
         a replica count"
    )]
    NodesNamed { name: String },
    /// `DropNode` before the node's replicas have moved.
    #[error("fsm {name} has not moved away from node {node} yet; see `coracle placement show`")]
    NotVacated { name: String, node: u64 },
    #[error(transparent)]
    Link(#[from] LinkRefusal),
    #[error(transparent)]
    Operation(#[from] OperationRefusal),
    #[error(
        "another request has changed this setting since you read it: read it again, and repeat your change"
    )]
    SettingChanged,
}

impl Refusal {
    /// Encodes the refusal as a replicated outcome.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![VERSION])
            .expect("invariant: serializing to memory cannot fail")
    }

    /// Decodes a refusal. Returns `None` if the bytes are malformed or have another version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&version, rest) = bytes.split_first()?;
        let (refusal, rest) = postcard::take_from_bytes(rest).ok()?;
        (version == VERSION && rest.is_empty()).then_some(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_replicated_as_these_bytes_whatever_its_text_says() {
        let refusal = Refusal::SameEntry { index: 9 };
        assert_eq!(refusal.encode(), [1, 2, 9]);
        assert_eq!(Refusal::decode(&[1, 2, 9]), Some(refusal));
        assert_eq!(Refusal::decode(&[2, 2, 9]), None, "another version");
        assert_eq!(Refusal::decode(&[1, 2, 9, 0]), None, "more than a refusal");
        assert_eq!(Refusal::decode(b""), None);
    }
}
