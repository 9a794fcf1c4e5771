//! Structured call failures, which nodes exchange and use for retry decisions. Messages are formatted only for display.

use std::fmt;

use coracle_client::{Code, Outcome, exact_code};
use coracle_contract::{Digest, Explanation, FailureClass, HitLimit, printable};
use coracle_driver::directory::{Quota, Refusal};
use coracle_driver::fsm::MAX_ARCHIVED_OUTCOME_BYTES;
use coracle_driver::operations::OperationRefusal;
use coracle_driver::shares::Throttled;
use coracle_driver::task::{Step, UnknownReason};
use coracle_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

use super::Hints;
use crate::api::ApiError;

/// A failed call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "WireFailure", from = "WireFailure")]
pub(crate) struct Failure {
    pub(crate) why: FailureKind,
    /// The leader, if relevant and known.
    pub(crate) leader: Option<u64>,
    /// The index of the entry, if one was applied.
    pub(crate) index: Option<Index>,
    /// Whether this is the outcome of an earlier command with the same key.
    pub(crate) replayed: bool,
    /// Diagnostics for the plugin's author, if the state machine failed.
    pub(crate) detail: Option<Box<Explanation>>,
}

/// The wire form of a failure. An older node that cannot decode the reason uses the code and the message.
#[derive(Serialize, Deserialize)]
struct WireFailure {
    #[serde(with = "serde_bytes")]
    why: Vec<u8>,
    code: Code,
    words: String,
    leader: Option<u64>,
    index: Option<Index>,
    replayed: bool,
}

impl From<Failure> for WireFailure {
    fn from(failure: Failure) -> Self {
        let why = postcard::to_allocvec(&failure.why);
        Self {
            why: why.expect("invariant: the value is serializable"),
            code: match failure.why {
                FailureKind::InDoubt { .. } => Code::OutcomeUnknown,
                _ => failure.code(),
            },
            words: failure.to_string(),
            leader: failure.leader,
            index: failure.index,
            replayed: failure.replayed,
        }
    }
}

impl From<WireFailure> for Failure {
    fn from(received: WireFailure) -> Self {
        let WireFailure { code, words, .. } = received;
        Self {
            why: postcard::from_bytes(&received.why).unwrap_or(FailureKind::Other { code, words }),
            leader: received.leader,
            index: received.index,
            replayed: received.replayed,
            detail: None,
        }
    }
}

/// Encodes a nested reason as its code and message. With a recursive encoding, a peer could overflow the decoder's
/// stack.
mod inner {
    use super::{Deserialize, FailureKind, Serialize};

    pub(crate) fn serialize<S: serde::Serializer>(
        why: &FailureKind,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        (why.code(), why.to_string()).serialize(to)
    }

    pub(crate) fn deserialize<'de, D>(from: D) -> Result<Box<FailureKind>, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        let (code, words) = Deserialize::deserialize(from)?;
        Ok(Box::new(FailureKind::Other { code, words }))
    }
}

/// What went wrong. New variants are added at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum FailureKind {
    #[error("this node does not lead the group")]
    NotLeader,
    #[error("no leader: a majority of the nodes must be up and able to reach each other")]
    NoLeader,
    #[error("the leader is handing its leadership over")]
    Transferring,
    #[error("leadership was lost before the command was committed")]
    Overwritten,
    #[error("too many requests are waiting on this node")]
    Busy,
    #[error("the leader's log has too many uncommitted bytes: its followers are behind")]
    Uncommitted,
    #[error("the leader's disk is nearly full: free some space, commands are taken again then")]
    DiskFull,
    #[error("the command has {bytes} bytes, the limit is {limit}")]
    TooLarge { bytes: u64, limit: u64 },
    #[error("the idempotency key was already used with another body")]
    KeyReused,
    #[error("the fsm is suspended until its next checkpoint (`coracle snapshot take`): {cause}")]
    Suspended { cause: String },
    /// Waiting will not help: the group is retired, or its state machine never started.
    #[error("{cause}")]
    Ended { cause: String },

    #[error("{}", refused(.reply))]
    Refused {
        #[serde(with = "serde_bytes")]
        reply: Vec<u8>,
    },
    #[error("the call into the state machine failed: {}; it has no effect", describe_class(*.class))]
    Failed { class: FailureClass },
    #[error("{}; everything is as before", host_entry(*.step, *.class, .message))]
    HostEntry {
        step: Step,
        class: Option<FailureClass>,
        message: Vec<u8>,
    },
    #[error("{0}")]
    Directory(Refusal),

    #[error("the node is stopping")]
    Stopping,
    #[error("this node does not host the fsm yet")]
    NotHosted,
    #[error(
        "{fsm} does not run on {}, which has no state of it: ask one of {}",
        names(&[*.node]), names(.nodes)
    )]
    Elsewhere {
        fsm: String,
        node: u64,
        nodes: Vec<u64>,
    },
    #[error("this node has not applied index {index} yet")]
    Behind { index: Index },
    #[error("this node applied up to {applied} and no further: {cause}")]
    Stuck { applied: Index, cause: String },
    #[error("this replica's state is {}, but at most {most} ms are allowed{}", describe_age(*.age), cause_suffix(.why))]
    TooStale {
        /// The age of the state, in milliseconds.
        age: Option<u64>,
        most: u64,
        /// Why the leader could not be asked. Not sent to other nodes.
        #[serde(skip)]
        why: Option<Box<Self>>,
    },

    #[error("{0}")]
    Unknown(UnknownReason),
    #[error("no answer within the time that was given")]
    Late,
    #[error("the call took too long")]
    TooLong,
    #[error("{} was asked, and now {} leads", names(&[*.asked]), names(&[*.leads]))]
    Succeeded { asked: u64, leads: u64 },
    #[error("the node stopped meanwhile")]
    Stopped,
    #[error("the answer is not one to what was asked")]
    Nonsense,
    #[error(
        "it is recorded, but not yet done on this node: `coracle status` shows what it waits for"
    )]
    Unfinished,
    #[error("{first}; tried again: {last}")]
    Again {
        #[serde(with = "inner")]
        first: Box<Self>,
        #[serde(with = "inner")]
        last: Box<Self>,
    },

    #[error("there is no fsm {name}; see `coracle fsm list`")]
    NoFsm { name: String },
    #[error("this node has no snapshot of {fsm}{}: `coracle snapshot take {fsm}`", index_suffix(*.index))]
    NoSnapshot { fsm: String, index: Option<Index> },
    #[error("{what} is not here and could not be fetched: {}", list(.tried))]
    NotFetched {
        what: String,
        tried: Vec<String>,
        /// Every node was asked and does not have it.
        nowhere: bool,
    },
    #[error("{what} is on {have} of {nodes} nodes, a majority is needed: {}", list(.missing))]
    NoMajority {
        what: String,
        have: u64,
        nodes: u64,
        missing: Vec<String>,
    },
    #[error("{} cannot stage the plugin: {why}", names(&[*.node]))]
    CannotStage {
        node: u64,
        #[serde(with = "inner")]
        why: Box<Self>,
    },
    #[error("the plugin has imports that a state machine may not use: {}", .imports.join(", "))]
    Imports { imports: Vec<String> },

    #[error("there is no voter to which leadership can be transferred")]
    NoTarget,
    #[error("the leadership transfer timed out; the leader is unchanged")]
    NotTakenOver,
    #[error("{} {}", names(&[*.node]), cannot_lead(*.witness, .able))]
    CannotLead {
        node: u64,
        witness: bool,
        able: Vec<u64>,
    },
    #[error(
        "this node was not elected: its log may be behind, or a majority still follows the current leader; use \
         `coracle leader transfer` to move leadership to this node"
    )]
    NotElected,
    #[error(
        "this node is the leader, so it cannot forget the leader; see `coracle leader step-down`"
    )]
    Leads,

    #[error("plugin {plugin} is not known: upload it first")]
    NoPlugin { plugin: Digest },
    #[error("the state machine did not start: {cause}")]
    NotStarted { cause: String },
    #[error("the fsm was created but halted on this node: {cause}")]
    HaltedAtOnce { cause: String },
    #[error("fsm {fsm} has not started yet")]
    Starting { fsm: String },
    #[error("only cluster nodes may send this request")]
    ForPeers,

    #[error("the members are not known yet, because this node has just become the leader")]
    NoMembers,
    #[error(
        "the change would leave {alive} of {voters} voters reachable, but a majority is {majority}; unreachable: \
         {}. Restart or remove those nodes first; `coracle members remove --force` records a removal that takes \
         effect as soon as a majority is reachable",
        names(.silent)
    )]
    NoQuorum {
        alive: u64,
        voters: u64,
        majority: u64,
        silent: Vec<u64>,
    },
    #[error("invalid address {text:?}: expected HOST:PORT, such as db4:7400 or 10.0.0.4:7400")]
    NoAddress { text: String },
    #[error("the name {name:?} looks like a node id: choose another with --name")]
    NameLikeId { name: String },
    #[error(
        "the ticket's secret is wrong: copy the complete ticket again, or create a new ticket with `coracle \
         ticket create`"
    )]
    BadProof,
    #[error("{} is not a voter, so it may not receive the certificate authority's key", names(&[*.node]))]
    NoVoter { node: u64 },
    #[error("invalid token lifetime: expected more than 0 s and at most {most} s")]
    BadTtl { most: u64 },

    /// A free-form error, such as one from the disk, a compiler, a parser or the transport.
    #[error("{words}")]
    Other { code: Code, words: String },

    #[error("an operator had it skipped, because the fsm stood still at it; it has no effect")]
    Skipped,
    #[error("cannot skip entry {index}: {}", describe_position(*.applied, *.stuck))]
    NotStuck {
        index: Index,
        applied: Index,
        /// The entry at which the fsm is stalled, if it can be skipped.
        stuck: Option<Index>,
    },
    #[error(
        "cannot skip entry {index}: {} has applied it, and clients may have seen its effect. Make that node the \
         leader (`coracle leader transfer`); the other replicas then recover from its next snapshot",
        names(.nodes)
    )]
    Passed { index: Index, nodes: Vec<u64> },
    #[error(
        "cannot skip entry {index}: clients may have seen its effect on {}. A node cannot rule that out if it is \
         unreachable, has restarted, is quarantined or cannot record the skip. --force skips the entry anyway and \
         undoes it on those nodes",
        names(.nodes)
    )]
    MayPass { index: Index, nodes: Vec<u64> },
    #[error("the leader has no room for the fsm, and tries again every second: {cause}")]
    Starved { cause: String },
    #[error(
        "tenant {tenant} may use {most} {quota} and has used {used} lately: it may go on in {wait} s"
    )]
    Throttled {
        tenant: String,
        quota: Quota,
        used: u64,
        most: u64,
        /// The retry delay, in seconds.
        wait: u64,
    },
    #[error("an earlier command of the session has not been applied: send that command first")]
    OutOfOrder,
    #[error(
        "one of the session's commands failed, the session was evicted by newer sessions, or it belongs to \
         another fsm"
    )]
    SessionEnded,
    #[error("not yet: the call waits for an event on the topic {topic:?}")]
    NotYet { topic: String },
    #[error("the state machine cannot make this call: {}", printable(.words))]
    BadCall { words: String },
    #[error("this fsm has no methods, and so no schema, timers or events: use `apply` and `query`")]
    NoMethods,
    #[error(
        "this cursor or index does not belong to the fsm's current history: the fsm was restored or replaced, or \
         a replica diverged. Query again, and watch from the index of the query result"
    )]
    Reset,
    #[error(
        "the next events are no longer retained (`event_bytes`): query again, and watch from the index of the \
         query result"
    )]
    Compacted,
    /// Wraps a reason that would otherwise imply that nothing was applied.
    #[error("{why}; but an earlier step or try may have had its effect")]
    InDoubt {
        #[serde(with = "inner")]
        why: Box<Self>,
    },
    #[error("the change is still converting tables, and continues without this request")]
    UpgradePending { id: Index },
    #[error(
        "the command with this idempotency key has already run, and was not run again. Its answer had over \
         {MAX_ARCHIVED_OUTCOME_BYTES} bytes and is no longer stored: query the fsm for the result"
    )]
    Forgotten,
    #[error(
        "the fsm is paused, and takes no new commands until `coracle fsm resume` ends the pause"
    )]
    Paused,
}

impl FailureKind {
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::NotLeader => Code::NotLeader,
            Self::Transferring => Code::Transferring,
            Self::Busy => Code::Busy,
            Self::Uncommitted => Code::Uncommitted,
            Self::DiskFull => Code::DiskFull,
            Self::TooLarge { .. } => Code::TooLarge,
            Self::OutOfOrder => Code::OutOfOrder,
            Self::SessionEnded => Code::SessionEnded,
            Self::KeyReused => Code::KeyReused,
            Self::Suspended { .. } => Code::Suspended,
            Self::Refused { .. } | Self::NotYet { .. } => Code::Refused,
            Self::BadCall { .. } | Self::NoMethods => Code::BadRequest,
            Self::Reset | Self::Compacted | Self::Forgotten | Self::Paused => Code::Conflict,
            Self::Failed { class } => match class {
                FailureClass::Trap => Code::Trap,
                FailureClass::Fuel => Code::Fuel,
                FailureClass::Memory => Code::Memory,
                FailureClass::Stack => Code::Stack,
                FailureClass::BadResult => Code::BadResult,
            },
            Self::HostEntry { step, .. } => match step {
                Step::Init => Code::InitFailed,
                Step::Restore | Step::Begin => Code::RestoreFailed,
                Step::Apply | Step::Snapshot => Code::CheckpointFailed,
            },
            Self::Skipped => Code::Skipped,
            Self::Directory(refusal) => refusal_code(refusal),
            Self::TooStale { .. } => Code::TooStale,
            Self::Late => Code::Timeout,
            Self::Throttled { .. } => Code::Throttled,
            Self::Unknown(_)
            | Self::TooLong
            | Self::Succeeded { .. }
            | Self::Stopped
            | Self::Nonsense
            | Self::Unfinished
            | Self::UpgradePending { .. }
            | Self::HaltedAtOnce { .. }
            | Self::Again { .. } => Code::OutcomeUnknown,
            Self::NoFsm { .. } | Self::NoSnapshot { .. } | Self::NoPlugin { .. } => Code::NotFound,
            Self::NotStarted { .. } => Code::InitFailed,
            Self::NoQuorum { .. } => Code::WouldLoseQuorum,
            Self::BadProof | Self::NoVoter { .. } => Code::Forbidden,
            Self::ForPeers
            | Self::NoAddress { .. }
            | Self::NameLikeId { .. }
            | Self::BadTtl { .. } => Code::BadRequest,
            Self::NotFetched { nowhere: true, .. } => Code::NotFound,
            Self::CannotStage { why, .. } | Self::InDoubt { why } => why.code(),
            Self::Imports { .. } => Code::InvalidPlugin,
            Self::NoTarget
            | Self::CannotLead { .. }
            | Self::NotElected
            | Self::Leads
            | Self::NotStuck { .. }
            | Self::Passed { .. }
            | Self::MayPass { .. } => Code::Conflict,
            Self::NoLeader
            | Self::Overwritten
            | Self::Ended { .. }
            | Self::Starved { .. }
            | Self::Stopping
            | Self::Starting { .. }
            | Self::NoMembers
            | Self::NotHosted
            | Self::Elsewhere { .. }
            | Self::Behind { .. }
            | Self::Stuck { .. }
            | Self::NotFetched { .. }
            | Self::NoMajority { .. }
            | Self::NotTakenOver => Code::Unavailable,
            Self::Other { code, .. } => *code,
        }
    }
}

fn refusal_code(refusal: &Refusal) -> Code {
    use Refusal as R;
    match refusal {
        R::UnknownPlugin { .. }
        | R::UnknownFsm { .. }
        | R::UnknownGroup { .. }
        | R::UnknownNode { .. }
        | R::UnknownTenant { .. } => Code::NotFound,
        R::BadName { .. }
        | R::BadNodes
        | R::BadConfig
        | R::Malformed
        | R::ReplacesItself { .. }
        | R::BadNodeText { .. }
        | R::BadUses { .. }
        | R::BadReplicas { .. }
        | R::BadReplicaRule { .. }
        | R::BadWeight { .. } => Code::BadRequest,
        R::LastVoter { .. } | R::NoVoterPlaced { .. } | R::OnlyPlace { .. } => {
            Code::WouldLoseQuorum
        }
        R::NameTaken { .. }
        | R::Retiring { .. }
        | R::SameEntry { .. }
        | R::NotRetiring { .. }
        | R::OtherIndex { .. }
        | R::RemovedNode { .. }
        | R::Leaving { .. }
        | R::NotLeaving { .. }
        | R::TooManyVoters
        | R::ClusterFull
        | R::NodeNameTaken { .. }
        | R::AddressTaken { .. }
        | R::UnknownToken
        | R::TokenExpired
        | R::TokenUsed
        | R::TokenExists
        | R::TooManyTokens
        | R::TooManyAccess
        | R::LastAdmin
        | R::TenantInUse { .. }
        | R::TooManyTenants
        | R::TooManySigners
        | R::AuthorityInUse
        | R::AuthorityUnused
        | R::NotVacated { .. }
        | R::SettingChanged
        | R::BadPlacement { .. } => Code::Conflict,
        R::Link(refusal) if refusal.is_conflict() => Code::Conflict,
        R::Link(_) => Code::BadRequest,
        R::Operation(refusal) => match refusal {
            OperationRefusal::Locked { .. }
            | OperationRefusal::PendingRevision { .. }
            | OperationRefusal::TooMany => Code::Busy,
            OperationRefusal::BadMembers => Code::BadRequest,
            OperationRefusal::Unknown { .. } => Code::NotFound,
            OperationRefusal::Committed { .. }
            | OperationRefusal::NotAwaiting { .. }
            | OperationRefusal::Linked { .. } => Code::Conflict,
        },
        R::OverQuota { .. } => Code::Quota,
        R::UnknownAccess => Code::Unauthorized,
        R::MoreAccess | R::NodesNamed { .. } | R::Unsigned { .. } => Code::Forbidden,
        R::NotFounded => Code::Unavailable,
    }
}

impl Failure {
    /// Creates a failure with a free-form message for a request that was not and will not be applied.
    pub(crate) fn not_applied(code: Code, words: impl Into<String>) -> Self {
        let words = words.into();
        FailureKind::Other { code, words }.into()
    }

    /// Creates the failure for a leader that is out of disk space.
    pub(crate) fn disk_full(leader: NodeId) -> Self {
        let words = format!(
            "the disk of {leader} is nearly full, and no other node can lead: free some space there, take a \
             snapshot or remove an fsm; commands are taken again then. To delete data first, set \
             storage.use_reserve"
        );
        Self::not_applied(Code::DiskFull, words)
    }

    /// Creates a failure whose outcome is unknown.
    pub(crate) fn unknown(words: impl Into<String>) -> Self {
        Self::not_applied(Code::OutcomeUnknown, words)
    }

    /// Marks the outcome as unknown, because an earlier step or attempt may have taken effect.
    pub(crate) fn in_doubt(self) -> Self {
        if self.outcome() != Outcome::NotApplied {
            return self;
        }
        let why = Box::new(self.why);
        let why = FailureKind::InDoubt { why };
        Self { why, ..self }
    }

    pub(crate) fn code(&self) -> Code {
        self.why.code()
    }

    /// Returns whether the request was applied.
    pub(crate) fn outcome(&self) -> Outcome {
        match self.code() {
            _ if matches!(
                self.why,
                FailureKind::InDoubt { .. } | FailureKind::Forgotten
            ) =>
            {
                Outcome::Unknown
            }
            Code::Refused => Outcome::Applied,
            Code::Timeout | Code::OutcomeUnknown => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Whether the failure is permanent, so that retrying will not help.
    pub(crate) fn is_final(&self) -> bool {
        matches!(
            self.why,
            FailureKind::Ended { .. }
                | FailureKind::Stuck { .. }
                | FailureKind::InDoubt { .. }
                | FailureKind::Forgotten
        )
    }

    /// Returns the limit that the state machine exceeded, if any.
    pub(crate) fn limit(&self) -> Option<&HitLimit> {
        self.detail.as_ref()?.limit.as_ref()
    }

    /// Converts to a client error, with a hint on how to raise any limit of `fsm` that was exceeded.
    pub(crate) fn of(self, fsm: &str, hints: &Hints) -> ApiError {
        let remedy = match self.why {
            FailureKind::TooLarge { bytes, limit } => {
                let hit = HitLimit {
                    name: "command_bytes".into(),
                    value: limit,
                    needed: Some(bytes),
                };
                Some(hints.for_hit(fsm, &hit))
            }
            FailureKind::Paused => Some(format!(
                "`coracle fsm resume {fsm}` lets commands and timers run again"
            )),
            FailureKind::NotStarted { .. } => Some(hints.for_start()),
            _ => self.limit().map(|limit| hints.for_hit(fsm, limit)),
        };
        let error = ApiError::from(self);
        match remedy {
            Some(remedy) => error.with_hint(remedy),
            None => error,
        }
    }

    /// Returns the leader to which the client can redirect its call.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader.map(NodeId)
    }
}

impl From<FailureKind> for Failure {
    fn from(why: FailureKind) -> Self {
        Self {
            why,
            leader: None,
            index: None,
            replayed: false,
            detail: None,
        }
    }
}

impl From<Throttled> for Failure {
    fn from(throttled: Throttled) -> Self {
        Self::from(FailureKind::Throttled {
            tenant: throttled.tenant,
            quota: throttled.quota,
            used: throttled.average,
            most: throttled.rate,
            wait: throttled.retry_seconds,
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.why.fmt(f)
    }
}

/// Formats a failure for clients.
impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        // A plugin's staging or startup error can span several lines.
        let text = failure.to_string();
        let mut lines = text.lines().map(str::to_owned);
        let detail = lines.next().unwrap_or_default();
        let mut details: Vec<String> = lines.collect();
        if let Some(detail) = &failure.detail {
            details.extend(detail.to_string().lines().map(str::to_owned));
        }
        let error = Self::new(failure.code(), detail)
            .with_details(details)
            .with_outcome(failure.outcome())
            .with_leader(failure.leader)
            .with_replayed(failure.replayed);
        let error = match failure.index {
            Some(index) => error.with_index(index),
            None => error,
        };
        match failure.why {
            FailureKind::Refused { reply } => error.with_reply(reply),
            FailureKind::NotYet { topic } => error
                .with_reply(topic.into())
                .with_exact_code(exact_code::NOT_YET),
            FailureKind::Forgotten => error.with_exact_code(exact_code::FORGOTTEN),
            FailureKind::BadCall { .. } => error.with_exact_code(exact_code::BAD_CALL),
            FailureKind::NoMethods => error.with_exact_code(exact_code::NO_METHODS),
            FailureKind::UpgradePending { id } => error
                .with_index(id)
                .with_exact_code(exact_code::UPGRADE_PENDING),
            FailureKind::Directory(Refusal::SettingChanged) => {
                error.with_exact_code(exact_code::SETTING_CHANGED)
            }
            FailureKind::Paused => error.with_exact_code(exact_code::PAUSED),
            FailureKind::Reset => error.with_exact_code(exact_code::RESET),
            FailureKind::Compacted => error.with_exact_code(exact_code::COMPACTED),
            FailureKind::HostEntry { message, .. } if !message.is_empty() => {
                error.with_reply(message)
            }
            FailureKind::Imports { imports } => error.with_details(imports),
            FailureKind::Throttled { wait, .. } => error.with_retry_after(wait),
            _ => error,
        }
    }
}

fn refused(reply: &[u8]) -> String {
    match std::str::from_utf8(reply) {
        Ok(text) => format!("the state machine refused it: {}", printable(text)),
        Err(_) => format!("the state machine refused it with {} bytes", reply.len()),
    }
}

fn describe_class(class: FailureClass) -> &'static str {
    match class {
        FailureClass::Trap => "it trapped",
        FailureClass::Fuel => "it ran out of fuel",
        FailureClass::Memory => {
            "it asked for more memory than its limit (`memory_bytes`, `table_elements`, `timer_bytes`, `store_bytes`)"
        }
        FailureClass::Stack => "it recursed too deep",
        FailureClass::BadResult => {
            "its result was malformed or too large (`reply_bytes`, `batch_reply_bytes`), or it sent on a link \
             that is missing or too small (`coracle fsm link`, `--queue-bytes`)"
        }
    }
}

fn describe_position(applied: Index, stuck: Option<Index>) -> String {
    match stuck {
        Some(stuck) => format!("the fsm is stuck at entry {stuck}"),
        None => format!(
            "the leader's state machine has applied entry {applied}, and is not stuck at an entry that can be \
             skipped"
        ),
    }
}

fn host_entry(step: Step, class: Option<FailureClass>, message: &[u8]) -> String {
    // An upgrade involves two plugins.
    let plugin = match step {
        Step::Snapshot => "the plugin that runs now",
        _ => "the plugin",
    };
    match (step, class) {
        (Step::Begin, _) => "commands were applied before it could begin from the snapshot".into(),
        (Step::Snapshot, Some(FailureClass::BadResult)) => {
            "the snapshot is too large: it may have `snapshot_bytes`, and four times the fsm's memory".into()
        }
        // A failed conversion names its table and key.
        (Step::Restore, Some(_)) if !message.is_empty() => printable(&String::from_utf8_lossy(message)).into_owned(),
        (step, Some(class)) => format!("`{step}` of {plugin} failed: {}", describe_class(class)),
        (step, None) => {
            let message = String::from_utf8_lossy(message);
            // The SDKs report each problem with a state on its own line.
            let message = Vec::from_iter(message.lines().map(str::trim)).join(" ");
            let message = printable(&message);
            format!("`{step}` of {plugin} refused: {message}")
        }
    }
}

fn names(nodes: &[u64]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| NodeId(*node).to_string()).collect();
    names.join(", ")
}

fn list(reasons: &[String]) -> String {
    match reasons.is_empty() {
        true => "no other node is known".to_owned(),
        false => reasons.join("; "),
    }
}

fn index_suffix(index: Option<Index>) -> String {
    index.map_or_else(String::new, |index| format!(" at {index}"))
}

fn describe_age(age: Option<u64>) -> String {
    age.map_or_else(|| "of unknown age".into(), |age| format!("{age} ms old"))
}

fn cause_suffix(why: &Option<Box<FailureKind>>) -> String {
    let why = why.as_ref();
    why.map_or_else(String::new, |why| {
        format!("; the request to the leader failed: {why}")
    })
}

fn cannot_lead(witness: bool, able: &[u64]) -> String {
    let why = match witness {
        true => "is a witness in that group and cannot lead",
        false => "is not a voter in that group",
    };
    format!("{why}; {} can lead", names(able))
}
