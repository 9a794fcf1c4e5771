//! The commands that change the directory.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeSet;

use coracle_contract::{Digest, Limits};
use coracle_proto::{GroupId, Index, NodeId};
use serde::{Deserialize, Serialize};

use super::access::AccessToken;
use super::audit::AuditedOperation;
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
    /// Registers a validated plugin, which the nodes may then store. Idempotent.
    RegisterPlugin {
        /// The SHA-256 of the plugin's bytes.
        digest: Digest,
        plugin: Plugin,
    },
    /// Creates an fsm. Answered with its group (u64, little-endian): the index of this entry, or
    /// that of the group that was created by the same request before.
    CreateFsm(NewFsm),
    /// Records which plugin a group runs, for listings. The group's own log is authoritative.
    SetFsmPlugin { group: GroupId, plugin: Digest },
    /// Starts the removal of an fsm, whose name becomes free after `DropFsm`. Idempotent.
    RetireFsm { name: String },
    /// Deletes an fsm whose group is retired in its own log. Idempotent.
    DropFsm { group: GroupId },
    /// Registers the first nodes of a cluster. Without effect once there are nodes.
    FoundCluster {
        cluster: String,
        founders: Vec<Founder>,
    },
    /// Admits a node, consuming one use of its join token. Answered with the node's id (u64, little-endian).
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
    /// Starts the removal of a node, whose id is never reused. Idempotent.
    RemoveNode {
        node: NodeId,
        expected: Option<Index>,
    },
    /// Deletes a leaving node on which no fsm's group depends any more.
    DropNode {
        node: NodeId,
        expected: Option<Index>,
    },
    /// Creates a token that new nodes may join with.
    CreateToken {
        /// A random id, chosen by the node that received the request.
        id: u64,
        token: JoinToken,
    },
    /// Revokes a join token. Idempotent.
    RevokeToken { id: u64 },
    /// Records a copy of a group's configuration, for listings and for callers that wait for a change.
    ReportMembers {
        group: GroupId,
        members: GroupMembers,
    },
    /// Changes where an fsm runs.
    PlaceFsm { name: String, placement: Placement },
    /// Retains a plugin to which a group is about to be upgraded. Idempotent.
    PlanUpgrade { group: GroupId, plugin: Digest },
    /// Registers the first access token of a cluster, by its SHA-256. Without effect once there is one.
    FoundAccess { token: Digest },
    /// Creates an access token with at most the permissions of the token that creates it.
    CreateAccess {
        /// SHA-256 of the new token.
        digest: Digest,
        /// SHA-256 of the creating token.
        by: Digest,
        token: AccessToken,
    },
    /// Revokes an access token and the tokens that it created. Idempotent.
    RevokeAccess { digest: Digest },
    /// Replaces a tenant's quotas, creating the tenant if necessary.
    SetTenant { name: String, quotas: Quotas },
    /// Deletes a tenant without fsms, and its access tokens. Idempotent.
    RemoveTenant { name: String },
    /// Registers a validated plugin for one tenant, unless all tenants already have it. Idempotent.
    UploadPlugin {
        digest: Digest,
        plugin: Plugin,
        tenant: String,
    },
    /// Adds an audit record for an operation that is about to begin.
    BeginDeed {
        /// A random id, chosen by the node that received the request.
        id: u64,
        deed: AuditedOperation,
    },
    /// Records an audited operation's error code, or an empty string for success. Idempotent.
    EndDeed { id: u64, outcome: String },
    /// Restricts a tenant to plugins signed by one of `signers`. An empty set allows all plugins.
    SetSigners {
        tenant: String,
        signers: BTreeSet<Signer>,
    },
    /// Records a verified signature. Idempotent.
    SignPlugin { plugin: Digest, signer: Signer },
    /// Performs a step in the rotation of the certificate authority.
    ReplaceAuthority(AuthorityStep),
    /// Charges an fsm's current or upcoming limits to its tenant. Refused if they exceed a quota. `seen` is the group's
    /// commit index when its leader began the change, so that a late command from a former leader is ignored.
    SetLimits {
        group: GroupId,
        limits: Limits,
        seen: Index,
    },
    /// Permanently records that a [feature](crate::features) is in use. All nodes as of the membership index `members`
    /// have advertised it. Idempotent.
    UseFeature { name: String, members: Index },
    /// Like `CreateFsm`, for an fsm whose log begins right above `base`. Requires the feature `index-above`.
    CreateFsmAbove { fsm: NewFsm, base: Index },
    /// Shifts token expiry before the cluster's time is rewound from its maximum `from`, so that no token lives longer.
    /// Repeating the command only makes tokens expire sooner. Requires the feature `clocks`.
    RewindTokens { from: u64, to: u64 },
    /// Changes the history of an fsm. Requires the feature `history`.
    Revise { group: GroupId, step: HistoryStep },
    /// Changes the backup schedule, or records a run. Requires the feature `backups`.
    Backups(BackupStep),
    /// Like `CreateFsmAbove`, for an fsm that has no state machine until a restore gives it one. Requires the feature
    /// `restores`.
    CreateFsmForRestore { fsm: NewFsm, base: Index },
    /// Like `CreateFsmAbove` or `CreateFsmForRestore`, for an fsm placed by replica count. Requires the feature
    /// `placement`.
    CreatePlacedFsm {
        fsm: NewFsm,
        replicas: u8,
        base: Index,
        for_restore: bool,
    },
    /// Changes replica placement. Requires the feature `placement`.
    Placement(PlacementStep),
    /// Changes a link. Requires the feature `messages`.
    Links(LinkStep),
    /// Advances an operation. Requires the feature `operations`.
    Operation(OperationStep),
    /// Changes tenant ids or measured storage. Requires the feature `operations`.
    Ownership(OwnershipStep),
    /// Advances a recovery. Requires the feature `operations`.
    Recovery(RecoveryStep),
    /// Replaces a setting, unless it has changed since it was read. Requires the feature `safeguards`.
    CompareAndSet {
        /// The encoded result of [`current_setting`](super::DirectoryState::current_setting).
        expected: Option<Vec<u8>>,
        /// The command that replaces the setting. It is encoded so that decoding cannot recurse.
        command: Vec<u8>,
    },
}

impl DirectoryCommand {
    /// Encodes the command, prefixed with its version.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![VERSION])
            .expect("invariant: serializing to memory cannot fail")
    }

    /// Returns true if the encoded command creates an fsm. The group id is the entry's index, so an entry can create
    /// only one.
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

    /// Returns true if the encoded command needs significant disk space. Other commands are small, and many free space
    /// or revoke access, so a nearly full disk does not block them.
    pub(crate) fn needs_disk_space(bytes: &[u8]) -> bool {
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
