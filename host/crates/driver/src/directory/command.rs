//! What the directory can be asked to change.

use std::collections::BTreeSet;

use coracle_contract::{Digest, Limits};
use coracle_proto::{GroupId, Index, NodeId};
use serde::{Deserialize, Serialize};

use super::access::AccessToken;
use super::audit::Deed;
use super::authority::AuthorityStep;
use super::backups::BackupStep;
use super::fsm::{GroupMembers, NewFsm, Placement};
use super::history::HistoryStep;
use super::links::LinkStep;
use super::node::{Founder, NewNode, NodeRole};
use super::ownership::OwnershipStep;
use super::plugins::Plugin;
use super::refusal::Refusal;
use super::replicas::PlacementStep;
use super::signatures::Signer;
use super::tenant::Quotas;
use super::token::JoinToken;
use crate::operations::OperationStep;
use crate::recovery::RecoveryStep;

/// Version of the encoding of commands.
const VERSION: u8 = 1;

/// A command of group 0. New variants are added at the end only.
///
/// `expected` is the [`ClusterMembers::index`](super::ClusterMembers::index) that a change of a node was decided on:
/// the change is refused if the members have changed since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryCommand {
    /// Registers a plugin that is valid: the nodes may store it from now on. Repeating it is fine.
    RegisterPlugin {
        /// SHA-256 of its bytes.
        digest: Digest,
        plugin: Plugin,
    },
    /// Creates an fsm. Answered with its group (u64, little-endian): the index of this entry, or
    /// that of the group that was created by the same request before.
    CreateFsm(NewFsm),
    /// Notes which plugin a group runs. For the listing; the group's own log is the truth.
    SetFsmPlugin { group: GroupId, plugin: Digest },
    /// Asks for the end of an fsm. Repeating it is fine. Its name is free again after `DropFsm`.
    RetireFsm { name: String },
    /// Forgets an fsm whose group is retired in its own log. Repeating it is fine.
    DropFsm { group: GroupId },
    /// Registers the first nodes of a cluster. Without effect once there are nodes.
    FoundCluster {
        cluster: String,
        founders: Vec<Founder>,
    },
    /// Admits a node that has a token, and takes one use of it. Answered with the node's id (u64,
    /// little-endian).
    AddNode(NewNode),
    /// Changes the role of a node. A learner gets a vote once it has caught up.
    SetNodeRole {
        node: NodeId,
        role: NodeRole,
        expected: Option<Index>,
    },
    /// Gives `new` the role of `old` once it has caught up; `old` leaves then.
    ReplaceNode {
        old: NodeId,
        new: NodeId,
        expected: Option<Index>,
    },
    /// Gives a learner that has caught up the role that it was to get.
    CompleteStaging {
        node: NodeId,
        expected: Option<Index>,
    },
    /// Changes the addresses of a node.
    SetNodeAddress {
        node: NodeId,
        quic: String,
        http: String,
        expected: Option<Index>,
    },
    /// Changes the election priority of a node.
    SetPriority {
        node: NodeId,
        priority: u8,
        expected: Option<Index>,
    },
    /// Asks a node to leave. Repeating it is fine. Its id is never used again.
    RemoveNode {
        node: NodeId,
        expected: Option<Index>,
    },
    /// Forgets a leaving node on which no fsm's group counts any more.
    DropNode {
        node: NodeId,
        expected: Option<Index>,
    },
    /// Creates a token that new nodes may join with.
    CreateToken {
        /// Drawn by the node that was asked.
        id: u64,
        token: JoinToken,
    },
    /// Revokes a token. Repeating it is fine.
    RevokeToken { id: u64 },
    /// Notes the configuration in a group's own log. For the listing, and for those who wait.
    ReportMembers {
        group: GroupId,
        members: GroupMembers,
    },
    /// Changes where an fsm runs.
    PlaceFsm { name: String, placement: Placement },
    /// Has a plugin stay, because a group is about to be upgraded to it. Repeating it is fine.
    PlanUpgrade { group: GroupId, plugin: Digest },
    /// Registers the first access token of a cluster, by its SHA-256. Without effect once there is one.
    FoundAccess { token: Digest },
    /// Creates an access token that may do no more than the one it is made with.
    CreateAccess {
        /// SHA-256 of the new token.
        digest: Digest,
        /// SHA-256 of the token it is made with.
        by: Digest,
        token: AccessToken,
    },
    /// Revokes an access token and those that were made with it. Repeating it is fine.
    RevokeAccess { digest: Digest },
    /// Gives a tenant quotas instead of those it had; creates it if there is none.
    SetTenant { name: String, quotas: Quotas },
    /// Forgets a tenant without fsms, and its access tokens. Repeating it is fine.
    RemoveTenant { name: String },
    /// Registers a plugin that is valid, for this tenant alone unless everybody has it. Repeating it is fine.
    UploadPlugin {
        digest: Digest,
        plugin: Plugin,
        tenant: String,
    },
    /// Writes down an operation that is about to begin.
    BeginDeed {
        /// Drawn by the node that was asked.
        id: u64,
        deed: Deed,
    },
    /// Writes down what came of it: the code with which it failed, or nothing. Repeating it is fine.
    EndDeed { id: u64, outcome: String },
    /// Has a tenant run only what one of these has signed; if there is none, everything.
    SetSigners {
        tenant: String,
        signers: BTreeSet<Signer>,
    },
    /// Notes a signature that was verified. Repeating it is fine.
    SignPlugin { plugin: Digest, signer: Signer },
    /// Goes on with the replacement of the cluster's authority.
    ReplaceAuthority(AuthorityStep),
    /// Has an fsm's tenant answer for these limits: its group is about to get them, or has. Refused if that is more
    /// than the tenant may have. `seen` is how far the group's log was committed when its leader began the change: what a
    /// former leader says late has no effect.
    SetLimits {
        group: GroupId,
        limits: Limits,
        seen: Index,
    },
    /// Records that a [feature](crate::features) is in use, for good. Every node has named it that was a member as of
    /// `members`. Repeating it is fine.
    UseFeature { name: String, members: Index },
    /// Like `CreateFsm`, for an fsm whose log begins right above `base`. Only with the feature `index-above`.
    CreateFsmAbove { fsm: NewFsm, base: Index },
    /// The cluster's time is about to be brought back `from` the latest that it had reached. No token is good for longer
    /// by that; repeating it only ends them sooner. Only with the feature `clocks`.
    RewindTokens { from: u64, to: u64 },
    /// Changes the history of an fsm. Only with the feature `history`.
    Revise { group: GroupId, step: HistoryStep },
    /// Changes the schedule of backups, or notes a run of it. Only with the feature `backups`.
    Backups(BackupStep),
    /// Like `CreateFsmAbove`, for an fsm that has no state machine until a restore gives it one. Only with the feature `restores`.
    CreateFsmForRestore { fsm: NewFsm, base: Index },
    /// Like `CreateFsmAbove` or `CreateFsmForRestore`, for an fsm with a number of replicas. Only with the feature `placement`.
    CreatePlacedFsm {
        fsm: NewFsm,
        replicas: u8,
        base: Index,
        for_restore: bool,
    },
    /// Only with the feature `placement`.
    Placement(PlacementStep),
    /// Only with the feature `messages`.
    Links(LinkStep),
    /// Only with the feature `operations`.
    Operation(OperationStep),
    /// Only with the feature `operations`.
    Ownership(OwnershipStep),
    /// Only with the feature `operations`.
    Recovery(RecoveryStep),
}

impl DirectoryCommand {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![VERSION]).expect("invariant: plain data encodes")
    }

    /// Whether these bytes ask for an fsm. Its group is named after the entry, so an entry can create only one.
    pub(crate) fn creates_a_group(bytes: &[u8]) -> bool {
        matches!(
            Self::decode(bytes),
            Ok(Self::CreateFsm(_)
                | Self::CreateFsmAbove { .. }
                | Self::CreateFsmForRestore { .. }
                | Self::CreatePlacedFsm { .. }
                | Self::Operation(OperationStep::Create { .. }))
        )
    }

    /// Whether these bytes ask for something that takes room on the disks. All else is small, and much of it makes room or
    /// closes a door: a disk that is nearly full does not hold that up.
    pub(crate) fn takes_room(bytes: &[u8]) -> bool {
        Self::creates_a_group(bytes)
            || matches!(
                Self::decode(bytes),
                Ok(Self::RegisterPlugin { .. }
                    | Self::UploadPlugin { .. }
                    | Self::PlanUpgrade { .. })
            )
    }

    /// Reads what `encode` wrote.
    pub fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => postcard::from_bytes(rest).map_err(|_| Refusal::Malformed),
            _ => Err(Refusal::Malformed),
        }
    }
}
