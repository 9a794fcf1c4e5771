//! The requests between nodes, and their reply types.

mod routing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Digest, Limits};
use coracle_driver::Sequence;
use coracle_driver::directory::{Author, Dropped, Probation, Scope};
use coracle_driver::divergence::{ChainReport, ChainVerdict};
use coracle_driver::events::{Page, Start};
use coracle_driver::failed_work::FailedWorkEntry;
use coracle_driver::links::{LinkEntry, LinkRequest, LinkResponse, Sender, Span};
use coracle_driver::rollback::Rollback;
use coracle_driver::timekeeper::TimeResponse;
use coracle_proto::{GroupId, Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::api::inspection::Inspection;
use crate::join::wire::Admission;
use crate::server::rpc::Redacted;
use crate::server::rpc::reply::{
    self, Applied, AppliedEntry, Certificate, Described, HadClockJump, HealthJson, MemberChanged,
    Queried, Reply, RunOutcomes, Staged, TimeIfAhead, Unwilling,
};

/// A request from one node to another.
pub(crate) trait Request: Clone + Into<Call> {
    type Reply: Reply;
}

/// A request that makes no client-visible change, so a later failure can still be reported as *not applied*.
pub(crate) trait Question: Request {}

impl Question for Query {}
impl Question for ReadPoint {}
impl Question for OpenSession {}
impl Question for Events {}
impl Question for Describe {}
impl Question for CertifyClient {}
impl Question for Inspect {}
impl Question for Recall {}
impl Question for LinkEnds {}
impl Question for PauseCourier {}
impl Question for PauseWrites {}
impl Question for UpgradeStatus {}
impl Question for PlanCreation {}

macro_rules! calls {
    ($($request:ident -> $reply:ty,)*) => {
        /// The wire form of any request.
        #[derive(Debug, Clone, Serialize, Deserialize)]
        pub(crate) enum Call {
            $($request($request),)*
        }

        $(
            impl Request for $request {
                type Reply = $reply;
            }

            impl From<$request> for Call {
                fn from(request: $request) -> Self {
                    Self::$request(request)
                }
            }
        )*
    };
}

// The position in this list is the wire tag, so new requests go at the end.
calls! {
    Apply -> Applied,
    Query -> Queried,
    Directory -> Applied,
    ReadPoint -> Index,
    CreateFsm -> GroupId,
    RemoveFsm -> (),
    Upgrade -> AppliedEntry,
    Checkpoint -> AppliedEntry,
    Member -> MemberChanged,
    Join -> Admission,
    AuthorityKey -> Redacted,
    Moved -> (),
    Restore -> AppliedEntry,
    StageImage -> (),
    Stage -> (),
    Transfer -> NodeId,
    Configure -> (),
    Draining -> Unwilling,
    Skip -> Index,
    IsStuck -> (),
    Named -> (),
    Certify -> Certificate,
    CertifyClient -> Certificate,
    Identity -> reply::Identity,
    ReplaceAuthority -> (),
    FinishAuthority -> (),
    SetLimits -> AppliedEntry,
    Staging -> Staged,
    OpenSession -> Option<Index>,
    Run -> RunOutcomes,
    Testify -> Vec<(GroupId, ChainReport)>,
    Rule -> (),
    Export -> AppliedEntry,
    CreateFsmAbove -> GroupId,
    Clock -> TimeResponse,
    AcceptClock -> HadClockJump,
    Rewind -> TimeIfAhead,
    Health -> HealthJson,
    Try -> Applied,
    Events -> Page,
    Describe -> Described,
    Timings -> reply::JsonReply,
    SlowRecords -> reply::JsonReply,
    Counters -> reply::JsonReply,
    UpgradeBy -> AppliedEntry,
    RestoreBy -> AppliedEntry,
    RollBack -> AppliedEntry,
    Keeps -> Option<Index>,
    Recall -> Option<Index>,
    LastIndex -> Option<Index>,
    CreateFsmForRestore -> GroupId,
    Resources -> reply::JsonReply,
    TryWay -> reply::JsonReply,
    CreateFsms -> reply::Created,
    LastIndexes -> reply::JsonReply,
    Started -> reply::Created,
    Load -> reply::JsonReply,
    Leading -> reply::JsonReply,
    Deliver -> LinkResponse,
    ProposeLink -> AppliedEntry,
    LinkEnds -> reply::JsonReply,
    PauseCourier -> (),
    CancelRestore -> (),
    RemoveRetired -> (),
    UpgradeStatus -> reply::JsonReply,
    CancelUpgrade -> (),
    CheckRoom -> (),
    Inspect -> reply::JsonReply,
    OwnsUpload -> (),
    PauseWrites -> Index,
    PlanCreation -> reply::JsonReply,
    Survivor -> reply::JsonReply,
    AskReadiness -> reply::JsonReply,
    SetPaused -> AppliedEntry,
    ChangeFailedWork -> Applied,
    UpgradeDroppingTimers -> AppliedEntry,
}

/// Whether the node is ready for the newest cluster version. Only for nodes that support that version.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AskReadiness {
    /// Whether the node first records that the adoption is delayed.
    pub(crate) delays: bool,
}

/// Describe the replica of a group on this node, for a recovery. Only for nodes that know the feature `operations`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Survivor {
    pub(crate) group: GroupId,
}

/// Apply a command at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Apply {
    pub(crate) group: GroupId,
    pub(crate) key: Option<[u8; 16]>,
    /// The caller's name, encoded before the request. See [`Named`].
    #[serde(skip)]
    pub(crate) caller: Option<String>,
    #[serde(skip)]
    pub(crate) body: Bytes,
}

/// Answer a linearizable query at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Query {
    pub(crate) group: GroupId,
    pub(crate) min_index: Index,
    #[serde(skip)]
    pub(crate) caller: Option<String>,
    #[serde(skip)]
    pub(crate) body: Bytes,
}

/// Apply a command of the directory at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Directory {
    pub(crate) command: Vec<u8>,
}

/// Confirm the read point of a group at its leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReadPoint {
    pub(crate) group: GroupId,
    /// Whether the leader may use its lease.
    pub(crate) lease: bool,
}

/// Create an fsm: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CreateFsm {
    pub(crate) name: String,
    pub(crate) plugin: Digest,
    pub(crate) config: BTreeMap<String, String>,
    pub(crate) limits: Limits,
}

/// Remove an fsm: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RemoveFsm {
    pub(crate) name: String,
}

/// Upgrade an fsm at its leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Upgrade {
    pub(crate) group: GroupId,
    pub(crate) name: String,
    pub(crate) plugin: Digest,
}

/// Take a checkpoint: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) group: GroupId,
}

/// Change a member at the leader of group 0, which knows which nodes are reachable.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) command: Vec<u8>,
    pub(crate) force: bool,
}

/// Admit a node with a ticket, at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Join {
    pub(crate) proof: [u8; 32],
    pub(crate) fields: Vec<u8>,
    pub(crate) exporter: Redacted,
}

/// Get the CA's private key, for a voter that lacks it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AuthorityKey;

/// Announce the sender's new address.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Moved {
    pub(crate) quic: String,
}

/// Restore from an image: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Restore {
    pub(crate) group: GroupId,
    pub(crate) image: Digest,
    pub(crate) fresh: bool,
}

/// Store an image durably, fetching it from the node `from` if necessary.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StageImage {
    pub(crate) image: Digest,
    pub(crate) from: NodeId,
}

/// Store and compile a plugin, fetching it from the node `from` if necessary.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Stage {
    pub(crate) plugin: Digest,
    pub(crate) from: NodeId,
}

/// Hand the group's leadership over: at its leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) group: GroupId,
    pub(crate) to: Option<NodeId>,
}

/// Change the receiver's settings. Values are JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Configure {
    pub(crate) set: BTreeMap<String, String>,
}

/// Ask whether the receiver declines leadership because it is drained or unfit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Draining;

/// Skip an entry at which the fsm is stalled, at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Skip {
    pub(crate) group: GroupId,
    pub(crate) index: Index,
    pub(crate) force: bool,
}

/// Check that the receiver's replica is stalled at this entry, and hold it there.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct IsStuck {
    pub(crate) group: GroupId,
    pub(crate) index: Index,
}

/// Reserves the wire tag for a caller's name. The decoder moves the name into the following command or query.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Named {}

/// Sign a new certificate for the sender, at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Certify {
    pub(crate) csr: Vec<u8>,
}

/// Sign the certificate of a client: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CertifyClient {
    pub(crate) csr: Vec<u8>,
}

/// Get the receiver's certificate and trusted CAs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Identity;

/// Reissue all node certificates under a new CA, at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReplaceAuthority;

/// Stop trusting the previous CA, at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FinishAuthority {
    pub(crate) force: bool,
}

/// Change limits of an fsm, by name: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SetLimits {
    pub(crate) group: GroupId,
    pub(crate) name: String,
    pub(crate) limits: BTreeMap<String, u64>,
}

/// Get the receiver's staging progress for a plugin.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Staging {
    pub(crate) plugin: Digest,
}

/// Get the start index for a new session from the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OpenSession {
    pub(crate) group: GroupId,
}

/// Apply commands of a session at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) group: GroupId,
    pub(crate) sequence: Sequence,
    pub(crate) caller: Option<String>,
    #[serde(skip)]
    pub(crate) bodies: Arc<[Bytes]>,
}

/// Get the receiver's outcome chain reports at these indexes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Testify {
    pub(crate) at: Vec<(GroupId, Index)>,
}

/// Deliver the verdict of an outcome chain comparison to the receiver's replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) group: GroupId,
    pub(crate) ruling: ChainVerdict,
}

/// Take a checkpoint that has the logical form: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Export {
    pub(crate) group: GroupId,
}

/// Like `CreateFsm`, with a log that begins right above `base`. Only with the feature `index-above`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CreateFsmAbove {
    pub(crate) fsm: CreateFsm,
    pub(crate) base: Index,
}

/// Like `CreateFsmAbove`, for an fsm that waits for its state. Only with the feature `restores`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CreateFsmForRestore {
    pub(crate) fsm: CreateFsm,
    pub(crate) base: Index,
}

/// Read the receiver's clock. The receiver must support the feature `clocks`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Clock;

/// Accept an unconfirmed clock jump, optionally only a backward one. The receiver must support the feature `clocks`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AcceptClock {
    pub(crate) back_only: bool,
}

/// Ask the leader whether the group's time is far ahead, and rewind it if `write` is set. Needs the feature `clocks`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Rewind {
    pub(crate) group: GroupId,
    pub(crate) write: bool,
}

/// Get the receiver's health. The receiver must support the feature `monitor`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Health;

/// Get the latency breakdown of these entries. The receiver must support the feature `observe`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Timings {
    pub(crate) entries: BTreeSet<(GroupId, Index)>,
}

/// Get the receiver's latest slow commands. The receiver must support the feature `observe`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SlowRecords {
    pub(crate) scope: Scope,
    pub(crate) limit: usize,
}

/// Get the total counters of the fsms that match `scope` and `contains`, and the counters of each fsm in `page`. The
/// receiver must support the feature `observe`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub(crate) scope: Scope,
    pub(crate) contains: String,
    pub(crate) page: Vec<GroupId>,
}

/// Like `Apply`, but a "not yet" outcome does not consume the key. Needs the feature `methods`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Try(pub(crate) Apply);

/// Read an fsm's next events from its leader, if no local replica can serve them. Needs the feature `methods`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Events {
    pub(crate) group: GroupId,
    pub(crate) start: Start,
    /// Topic prefixes. An empty list matches all topics.
    pub(crate) topics: Vec<String>,
    /// The leader also replies once the page's `stirred` exceeds this index.
    pub(crate) stirred: Index,
    /// How long to wait if there are no events.
    pub(crate) wait_ms: u32,
}

/// Get an fsm's methods and timers from its leader. Needs the feature `methods`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Describe {
    pub(crate) group: GroupId,
}

/// Like `Upgrade`, but recorded in the fsm's history. Needs the feature `history`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct UpgradeBy(
    pub(crate) Upgrade,
    pub(crate) Author,
    pub(crate) Option<Probation>,
);

/// Like `UpgradeBy`, and drop the timers whose method the plugin lacks. Needs the cluster version 0.5.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct UpgradeDroppingTimers(pub(crate) Upgrade, pub(crate) Author);

/// Retry or drop failed work, at the leader of the group. Needs the cluster version 0.5.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ChangeFailedWork {
    pub(crate) group: GroupId,
    pub(crate) entry: FailedWorkEntry,
}

/// Like `Restore`, but recorded in the fsm's history. Needs the feature `history`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RestoreBy(pub(crate) Restore, pub(crate) Author);

/// Roll back the upgrade with this index, at the leader of the group. Needs the feature `history`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RollBack {
    pub(crate) group: GroupId,
    pub(crate) name: String,
    pub(crate) upgrade: Index,
    pub(crate) entry: Rollback,
    pub(crate) by: Author,
    pub(crate) dropped: Vec<Dropped>,
}

/// Get the upgrade's index if the receiver has the state before it and the log since. Needs the feature `history`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Keeps {
    pub(crate) group: GroupId,
    pub(crate) upgrade: Index,
}

/// Ask the leader which entry consumed an idempotency key, if it is still known. Needs release 0.3.0 or later.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Recall {
    pub(crate) group: GroupId,
    pub(crate) key: [u8; 16],
}

/// Get the last index of a removed fsm, if the receiver knows it. Needs release 0.3.0 or later.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LastIndex {
    pub(crate) name: String,
}

/// Get the receiver's resource usage. A release before 0.3.0 refuses this request as malformed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Resources;

/// Test a rollback option on a copy of the receiver's state. A release before 0.3.0 cannot decode this request, which
/// leaves the option untested.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TryWay {
    pub(crate) group: GroupId,
    pub(crate) upgrade: Index,
    pub(crate) way: coracle_driver::rollback::RollbackOption,
    pub(crate) wait_ms: u32,
}

/// Create equal fsms of one tenant: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CreateFsms {
    pub(crate) fsm: CreateFsm,
    /// The names of additional fsms. Needs the feature `create-many`.
    pub(crate) more: Vec<String>,
    /// The replica count. Needs the feature `placement`.
    pub(crate) replicas: Option<u8>,
    pub(crate) base: Index,
    pub(crate) for_restore: bool,
}

impl CreateFsms {
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.fsm.name).chain(&self.more)
    }
}

/// Check and place an fsm that a restore is to create: at the leader of group 0. Needs the feature `operations`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PlanCreation(pub(crate) CreateFsms);

/// Like `LastIndex`, with 0 for a name that is not remembered. Only with the feature `create-many`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LastIndexes {
    pub(crate) names: Vec<String>,
}

/// Ask whether these new fsms have started on the receiver, which must support the feature `placement`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Started {
    pub(crate) groups: Vec<GroupId>,
}

/// Get the receiver's load and capacity. The receiver must support the feature `placement`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Load;

/// List the groups that the receiver leads. The receiver must support the feature `placement`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Leading;

/// Deliver messages to the leader of the group. Needs the feature `messages`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Deliver {
    pub(crate) group: GroupId,
    pub(crate) parcel: LinkRequest,
}

/// Apply an operator's link change at the leader of the group. Needs the feature `messages`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ProposeLink {
    pub(crate) group: GroupId,
    pub(crate) entry: LinkEntry,
}

/// Read an fsm's link endpoints linearizably at its leader. Needs the feature `messages`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LinkEnds {
    pub(crate) group: GroupId,
    /// Also give the window of this queue.
    pub(crate) window_of: Option<String>,
    /// Also say whether the end of this sender continues this window.
    pub(crate) compare: Option<(Sender, Span)>,
}

impl LinkEnds {
    pub(crate) fn of(group: GroupId) -> Self {
        Self {
            group,
            window_of: None,
            compare: None,
        }
    }
}

/// Pause message delivery at the leader, which replies once nothing is in flight. Needs the feature `messages`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PauseCourier {
    pub(crate) group: GroupId,
    /// A random id, reused to end the pause.
    pub(crate) id: u64,
    /// The duration of the pause. Zero ends it.
    pub(crate) for_ms: u32,
}

/// Retire a group that awaits its restore, at its leader. The receiver must support the feature `cancel-restore`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CancelRestore {
    pub(crate) group: GroupId,
}

/// Like `RemoveFsm`, but by group id, so that a late request cannot remove another fsm with the same name. The receiver
/// must support the feature `cancel-restore`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RemoveRetired {
    pub(crate) group: GroupId,
}

/// The progress of a table conversion: at the leader of the group. Needs `schema-changes`, like the next two.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct UpgradeStatus {
    pub(crate) group: GroupId,
}

/// Cancel the table conversion that began at the index `id`: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CancelUpgrade {
    pub(crate) group: GroupId,
    pub(crate) id: Index,
}

/// Fails with `NotFound` unless the owner has sent this upload to the node. Only to a node that names `operations`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OwnsUpload {
    pub(crate) upload: Digest,
    /// The key of a tenant.
    pub(crate) owner: String,
}

/// Fails with `DiskFull` unless the node has room for this many more bytes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CheckRoom {
    pub(crate) bytes: u64,
}

/// Read rows or timers: at the leader of the group, or at the node that keeps the view. A release before 0.4.0 cannot
/// read this request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Inspect {
    pub(crate) group: GroupId,
    pub(crate) inspection: Inspection,
}

/// Pause or resume an fsm: at the leader of the group. Requires the cluster version 0.5.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SetPaused {
    pub(crate) group: GroupId,
    pub(crate) is_paused: bool,
}

/// Begin, renew or end a write pause: at the leader of the group. Only to nodes that name the feature `operations`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PauseWrites {
    pub(crate) group: GroupId,
    /// Random, and the same in all requests for one pause.
    pub(crate) id: u64,
    pub(crate) is_paused: bool,
}
