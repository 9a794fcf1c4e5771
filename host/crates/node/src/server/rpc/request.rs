//! What one node can ask of another, and what it gets for each.

mod routing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Digest, Limits};
use coracle_driver::Sequence;
use coracle_driver::directory::{Author, Dropped, Probation, Scope};
use coracle_driver::divergence::{Ruling, Testimony};
use coracle_driver::events::{Page, Start};
use coracle_driver::links::{LinkEntry, Parcel, ParcelReply, Sender, Span};
use coracle_driver::rollback::Rollback;
use coracle_driver::timekeeper::Told;
use coracle_proto::{GroupId, Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::api::inspection::Inspection;
use crate::join::wire::Admission;
use crate::server::rpc::Hidden;
use crate::server::rpc::reply::{
    self, Applied, Certificate, Described, Entered, HealthJson, MemberChanged, Queried, Ran, Reply,
    Staged, TimeIfAhead, Unwilling, WasHeld,
};

/// Something that one node asks of another.
pub(crate) trait Request: Clone + Into<Call> {
    type Reply: Reply;
}

/// A request that changes nothing which its client asks for, so that a later failure may be *not applied*.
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
        /// Any request, as it travels.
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

// The place in this list is the number on the wire: a new request goes at the end.
calls! {
    Apply -> Applied,
    Query -> Queried,
    Directory -> Applied,
    ReadPoint -> Index,
    CreateFsm -> GroupId,
    RemoveFsm -> (),
    Upgrade -> Entered,
    Checkpoint -> Entered,
    Member -> MemberChanged,
    Join -> Admission,
    AuthorityKey -> Hidden,
    Moved -> (),
    Restore -> Entered,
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
    SetLimits -> Entered,
    Staging -> Staged,
    OpenSession -> Option<Index>,
    Run -> Ran,
    Testify -> Vec<(GroupId, Testimony)>,
    Rule -> (),
    Export -> Entered,
    CreateFsmAbove -> GroupId,
    Clock -> Told,
    AcceptClock -> WasHeld,
    Rewind -> TimeIfAhead,
    Health -> HealthJson,
    Try -> Applied,
    Events -> Page,
    Describe -> Described,
    Timings -> reply::Observed,
    SlowRecords -> reply::Observed,
    Counters -> reply::Observed,
    UpgradeBy -> Entered,
    RestoreBy -> Entered,
    RollBack -> Entered,
    Keeps -> Option<Index>,
    Recall -> Option<Index>,
    LastIndex -> Option<Index>,
    CreateFsmForRestore -> GroupId,
    Resources -> reply::Observed,
    TryWay -> reply::Observed,
    CreateFsms -> reply::Created,
    LastIndexes -> reply::Observed,
    Started -> reply::Created,
    Load -> reply::Observed,
    Leading -> reply::Observed,
    Deliver -> ParcelReply,
    ProposeLink -> Entered,
    LinkEnds -> reply::Observed,
    PauseCourier -> (),
    CancelRestore -> (),
    RemoveRetired -> (),
    UpgradeStatus -> reply::Observed,
    CancelUpgrade -> (),
    CheckRoom -> (),
    Inspect -> reply::Observed,
    OwnsUpload -> (),
    PauseWrites -> Index,
    PlanCreation -> reply::Observed,
    Survivor -> reply::Observed,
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
    /// Travels before the request, see [`Named`].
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
    /// By the leader's lease, if it has one.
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

/// Upgrade: at the leader of the group.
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

/// A directory's command about a member: at the leader of group 0, which knows who is there.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) command: Vec<u8>,
    pub(crate) force: bool,
}

/// A node with a ticket wants to join: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Join {
    pub(crate) proof: [u8; 32],
    pub(crate) fields: Vec<u8>,
    pub(crate) exporter: Hidden,
}

/// The key of the cluster's authority, for a voter that has none.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AuthorityKey;

/// The node that asks is at another address from now on. It says so itself.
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

/// Have this image durable here; fetch it from the node `from` if need be.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StageImage {
    pub(crate) image: Digest,
    pub(crate) from: NodeId,
}

/// Have this plugin's bytes durable and compiled here; fetch them from the node `from` if need be.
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

/// Change settings of the node that is asked. Values are JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Configure {
    pub(crate) set: BTreeMap<String, String>,
}

/// Whether the node that is asked wants no leadership: it is drained or unfit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Draining;

/// Skip an entry at which the fsm stands still: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Skip {
    pub(crate) group: GroupId,
    pub(crate) index: Index,
    pub(crate) force: bool,
}

/// Whether the fsm stands still at this entry on the node that is asked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct IsStuck {
    pub(crate) group: GroupId,
    pub(crate) index: Index,
}

/// The place of the caller's name on the wire. It is no request: reading puts it into the command or query that follows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Named {}

/// The node that asks needs a new certificate for this key: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Certify {
    pub(crate) csr: Vec<u8>,
}

/// Sign the certificate of a client: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CertifyClient {
    pub(crate) csr: Vec<u8>,
}

/// What the node that is asked shows and trusts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Identity;

/// Have another authority sign the certificates of all nodes: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReplaceAuthority;

/// Trust the one before no more: at the leader of group 0.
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

/// How far the node that is asked is with this plugin.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Staging {
    pub(crate) plugin: Digest,
}

/// Since which index a new session exists: at the leader of the group.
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

/// What the replicas of the node that is asked say of their chains at these indexes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Testify {
    pub(crate) at: Vec<(GroupId, Index)>,
}

/// What follows from a comparison for the replica of the node that is asked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) group: GroupId,
    pub(crate) ruling: Ruling,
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

/// What the clock of the node that is asked shows. Only to one that names the feature `clocks`, like the next.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Clock;

/// The node that is asked is to go by its clock if it holds a jump back, or only if that was a jump back.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AcceptClock {
    pub(crate) back_only: bool,
}

/// Whether the group's time is far ahead, and with `write` bring it back: at its leader. Only with the feature `clocks`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Rewind {
    pub(crate) group: GroupId,
    pub(crate) write: bool,
}

/// How the node that is asked is. Only to one that names the feature `monitor`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Health;

/// Where the time of these entries went. Only to a node that names the feature `observe`, like the next two.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Timings {
    pub(crate) entries: BTreeSet<(GroupId, Index)>,
}

/// The newest slow commands of the asked node's clients.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SlowRecords {
    pub(crate) scope: Scope,
    pub(crate) limit: usize,
}

/// What the asked node has counted: in sum for the fsms of a scope with a text in their name, and for each of a page.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub(crate) scope: Scope,
    pub(crate) contains: String,
    pub(crate) page: Vec<GroupId>,
}

/// Like `Apply`, but "not yet" does not use the key up. Only with the feature `methods`, like the next two.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Try(pub(crate) Apply);

/// The next events of an fsm: at its leader, for a node whose own replica cannot say.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Events {
    pub(crate) group: GroupId,
    pub(crate) start: Start,
    /// Beginnings of topics; none for all.
    pub(crate) topics: Vec<String>,
    /// It also answers once the page's `stirred` is above this.
    pub(crate) stirred: Index,
    /// How long it waits if there are none.
    pub(crate) wait_ms: u32,
}

/// The methods and timers of an fsm: at its leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Describe {
    pub(crate) group: GroupId,
}

/// Like `Upgrade`, for the fsm's history. Only with the feature `history`, like the next three.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct UpgradeBy(
    pub(crate) Upgrade,
    pub(crate) Author,
    pub(crate) Option<Probation>,
);

/// Like `Restore`, for the fsm's history.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RestoreBy(pub(crate) Restore, pub(crate) Author);

/// Undo the upgrade with this index: at the leader of the group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RollBack {
    pub(crate) group: GroupId,
    pub(crate) name: String,
    pub(crate) upgrade: Index,
    pub(crate) entry: Rollback,
    pub(crate) by: Author,
    pub(crate) dropped: Vec<Dropped>,
}

/// Answered with the index if the node that is asked has the state from before this upgrade, and the log since.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Keeps {
    pub(crate) group: GroupId,
    pub(crate) upgrade: Index,
}

/// The entry that has used an idempotency key up, if that is remembered: at the leader of the group. A release before
/// 0.3.0 cannot read this request, nor the next.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Recall {
    pub(crate) group: GroupId,
    pub(crate) key: [u8; 16],
}

/// The last index of a removed fsm with this name, if the node that is asked remembers one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LastIndex {
    pub(crate) name: String,
}

/// What the node that is asked has and uses. A release before 0.3.0 refuses this request as malformed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Resources;

/// Whether a way back from an upgrade works, as the node that is asked finds on a copy. A release before 0.3.0 cannot read
/// this request, and the way is then untried.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TryWay {
    pub(crate) group: GroupId,
    pub(crate) upgrade: Index,
    pub(crate) way: coracle_driver::rollback::Way,
    pub(crate) wait_ms: u32,
}

/// Create equal fsms of one tenant: at the leader of group 0.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CreateFsms {
    pub(crate) fsm: CreateFsm,
    /// The names of the others. Only with the feature `create-many`.
    pub(crate) more: Vec<String>,
    /// Only with the feature `placement`.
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

/// Whether these new fsms run on the node that is asked. Only to one that names the feature `placement`, like the next two.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Started {
    pub(crate) groups: Vec<GroupId>,
}

/// What the node that is asked carries, and whether it takes more.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Load;

/// The groups that the node which is asked leads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Leading;

/// Apply a courier's parcel: at the leader of the group, and only with the feature `messages`, like the next three.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Deliver {
    pub(crate) group: GroupId,
    pub(crate) parcel: Parcel,
}

/// Apply an entry about links that an operator has asked for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ProposeLink {
    pub(crate) group: GroupId,
    pub(crate) entry: LinkEntry,
}

/// The ends of links that an fsm has, linearizably.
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

/// Have a courier begin nothing for a while. Answered once it is quiet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PauseCourier {
    pub(crate) group: GroupId,
    /// Random, and the same when the pause is ended.
    pub(crate) id: u64,
    /// 0 ends it.
    pub(crate) for_ms: u32,
}

/// End a group if it waits for its restore: at its leader. Only to one that names the feature `cancel-restore`, like the next.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CancelRestore {
    pub(crate) group: GroupId,
}

/// Like `RemoveFsm`, but by group, so that a late request meets no other fsm of that name: at the leader of group 0.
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

/// Begin, renew or end a write pause: at the leader of the group. Only to nodes that name the feature `operations`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PauseWrites {
    pub(crate) group: GroupId,
    /// Random, and the same in all requests for one pause.
    pub(crate) id: u64,
    pub(crate) is_paused: bool,
}
