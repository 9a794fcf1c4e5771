//! The directory: the cluster metadata, kept by the native state machine of group 0.
//!
//! The directory holds the desired state, towards which the nodes reconcile. Each group's own log is authoritative for
//! its configuration, plugin and settings. The directory has only the requested values, and a copy for listings.

mod access;
mod audit;
mod audit_records;
mod authority;
mod backups;
mod command;
mod compare_and_set;
mod fsm;
mod fsm_tokens;
mod fsms;
mod history;
mod hook;
mod lifecycle;
mod link_table;
mod links;
mod machine;
mod machines;
mod members;
mod membership;
mod node;
mod operations;
mod ownership;
mod pages;
mod plugins;
mod recoveries;
mod refusal;
mod replicas;
mod rewind;
mod signatures;
mod state;
mod storage_usage;
mod tenant;
mod tenant_ids;
mod token;
mod updates;
mod verification;
mod versions;

pub use access::{AccessToken, AccessTokens, FIRST_PRINCIPAL, MAX_ACCESS_TOKENS, Role, Scope};
pub use audit::{AuditRecord, AuditedOperation, Trail};
pub use audit_records::{AuditRecords, MAX_AUDIT_RECORDS};
pub use authority::{Authorities, AuthorityStep};
pub use backups::{
    BackupOutcome, BackupRun, BackupSchedule, BackupStart, BackupStep, Backups, MAX_BACKUP_RUNS,
    ScheduleSetting,
};
pub use command::DirectoryCommand;
pub use fsm::{Fsm, GroupMembers, NewFsm, Placement, Wanted};
pub use fsm_tokens::{MAX_TOKEN_ORIGINS, Origin};
pub use fsms::Fsms;
pub use history::{
    Author, Dropped, Histories, History, HistoryStep, Kept, MAX_REVISIONS, Probation, ProbationEnd,
    Release, Revision, RevisionKind,
};
pub use hook::{Hook, HookError, HookHost, HookHosts, HookSecret, HookUrl, MAX_HOOK_HOSTS};
pub use link_table::Link;
pub use links::{LinkRefusal, LinkStep, LinkTarget, NewLink};
pub use machine::{Directory, DirectoryHandle};
pub use machines::NativeMachines;
pub use members::{ClusterMembers, MAX_CLUSTER_NODES, MAX_CLUSTER_VOTERS, MAX_NODE_TEXT};
pub use node::{Founder, NewNode, Node, NodeRole};
pub use ownership::OwnershipStep;
pub use plugins::{MAX_UNUSED_PLUGIN_BYTES, Plugin};
pub use refusal::Refusal;
pub use replicas::{
    MAX_REPLICAS, MoveReason, PlacementRules, PlacementStep, ReplicaRule, ReplicaSet,
};
pub use signatures::{MAX_SIGNERS, Signer};
pub use state::{DirectoryState, MAX_NAME};
pub use storage_usage::{QUEUE_OVERSHOOT, QueueUsage, StorageUsage};
pub use tenant::{DEFAULT_TENANT, MAX_TENANTS, MAX_WEIGHT, Quota, Quotas, tenant_of};
pub use token::{JoinToken, MAX_TOKEN_USES, MAX_TOKENS};
pub use verification::{
    DEFAULT_VERIFY_SECONDS, Lineage, MAX_ANCESTORS, Parting, Verification, Verified,
};

/// The former name of `AuditRecord`.
#[deprecated(note = "renamed to `AuditRecord`")]
pub use AuditRecord as Written;
/// The former name of `AuditRecords`.
#[deprecated(note = "renamed to `AuditRecords`")]
pub use AuditRecords as Deeds;
/// The former name of `AuditedOperation`.
#[deprecated(note = "renamed to `AuditedOperation`")]
pub use AuditedOperation as Deed;
/// The former name of `MAX_AUDIT_RECORDS`.
#[deprecated(note = "renamed to `MAX_AUDIT_RECORDS`")]
pub use MAX_AUDIT_RECORDS as MAX_DEEDS;

#[cfg(test)]
mod fsm_token_tests;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod member_tests;
#[cfg(test)]
mod ownership_tests;
#[cfg(test)]
pub(crate) mod tests;
