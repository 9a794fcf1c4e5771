//! The messages between a node (consensus, one thread) and its workers (state machines, a thread pool). The host or the
//! simulator delivers them.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. A plugin or fsm is *imaged* if the host can take memory images of it, and *logical*
//! otherwise. A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade. A
//! *guest* is a running instance of a plugin.

use std::fmt;

use bytes::Bytes;
use coracle_contract::{Digest, Ending, Explanation, FailureClass, Reply};
use coracle_proto::{ChangeRefusal, Index, LogId, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::SnapshotRef;
use crate::divergence::{ChainVerdict, Quarantine};

// Earlier releases used this name for the bodies of host entries.
#[doc(hidden)]
pub use crate::payload::Body as HostEntry;

/// Identifies a waiting client, which receives exactly one [`Answer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaiterId(pub u64);

/// A client's command, before it is appended to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The bytes passed to the guest.
    pub body: Bytes,
    /// The client's `Idempotency-Key`, hashed with the principal; `None`: not deduplicated.
    pub key: Option<[u8; 16]>,
    /// The caller's name, if the state machine uses it.
    pub caller: Option<String>,
}

/// The result of a command, a host entry or a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The request was applied.
    Applied {
        /// The position of the entry.
        position: LogId,
        /// The replicated outcome.
        outcome: Outcome,
        /// Whether this is the stored outcome of an earlier command with the same key.
        replayed: bool,
        /// This node's diagnostics, if the request has just failed.
        detail: Option<Box<Explanation>>,
    },
    /// The results of the first commands of a [`Run`](crate::Run), at least one. The client must resend the rest.
    Run {
        /// The index of the run's entry.
        index: Index,
        /// The answers, in command order.
        answers: Vec<Self>,
        /// Whether further commands were applied whose replies are too large to include.
        withheld: bool,
    },
    /// A command of a session was processed earlier, and its outcome is no longer kept.
    Forgotten {
        /// The outcomes of all of the session's commands below this number are forgotten.
        below: u64,
    },
    /// The state machine has applied `index`, which is fresh enough for this read.
    ReadAt {
        /// The read index.
        index: Index,
    },
    /// The members were changed, or an entry is skipped.
    Changed {
        /// The index of the committed entry that made the change.
        index: Index,
    },
    /// Leadership was handed over.
    Transferred {
        /// The new leader.
        leader: ReplicaId,
    },
    /// The request was not applied, and never will be.
    NotApplied(NotApplied),
    /// The request may or may not have been applied.
    Unknown {
        /// The reason why the result is unknown.
        reason: UnknownReason,
    },
}

/// The reason why a request's result is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UnknownReason {
    /// The replica that had the entry was removed.
    #[error("the fsm was removed from this node")]
    Removed,
    /// The replica has stopped applying entries.
    #[error("a local fault halted the fsm on this node")]
    Halted,
    /// The group's consensus ended on this node.
    #[error("the group stopped on this node before the entry was committed")]
    Stopped,
    /// The entry came here as part of a snapshot.
    #[error("a snapshot replaced the entry")]
    Covered,
    /// The entry was applied so long ago that its outcome was discarded.
    #[error("the entry was applied and its outcome is no longer kept")]
    NotKept,
    /// The limit on waiting clients was reached.
    #[error("too many requests are waiting for their results")]
    TooMany,
    /// A bug: the entry has fewer outcomes than clients.
    #[error("the entry has no outcome for this client")]
    NoOutcome,
    /// Leadership was lost, and the result was not learned in time.
    #[error("this node lost leadership, and timed out waiting for the request's outcome")]
    Deposed,
}

/// The reason why a request was definitely not applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotApplied {
    /// Another replica leads, or none is known. The host forwards (once).
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Queues are full.
    Busy,
    /// The leader's log has too many uncommitted bytes.
    Uncommitted,
    /// A leadership transfer is in progress. Retry at the next leader.
    Transferring,
    /// The membership change is invalid, or not possible now.
    Change(ChangeRefusal),
    /// No node can take over leadership, or the target is not a voter.
    NoTarget,
    /// The transfer timed out, and the leader is unchanged.
    TransferTimedOut,
    /// Checkpoints fail and the tail of entries since the last one has reached its limit, or too
    /// many commands failed since.
    Suspended {
        /// A description of the limit that was reached.
        reason: String,
    },
    /// An operator has paused the fsm.
    Paused,
    /// The disk is nearly full (docs/internals/design.md, "Low space").
    DiskFull,
    /// The leader has no memory for the state machine, or cannot afford to compile it now.
    Starved {
        /// The missing resource, and the setting that provides more.
        reason: String,
    },
    /// Another leader's entry took its place in the log.
    Overwritten,
    /// This node does not host the group.
    NoGroup,
    /// The same key was used before with another body.
    KeyReused,
    /// An earlier command of the session has not been processed yet.
    OutOfOrder,
    /// The command's session has ended.
    SessionEnded,
    /// The group is retired, suspended, or its state machine never started.
    Unavailable {
        /// A description of the cause.
        reason: String,
    },
    /// The command exceeds the size limit.
    TooLarge {
        /// The command's size in bytes.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// The command has a new idempotency key, and the fsm's keys exceed its limit `key_bytes`.
    KeysFull {
        /// The value of the limit.
        limit: u64,
    },
}

/// A replicated outcome: the same on every replica, and hashed into the outcome chain.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// The guest's answer.
    Ok(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The guest refused the command.
    Refused(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The call failed; the command has no effect.
    Failed(FailureClass),
    /// A host entry succeeded.
    Done,
    /// A host entry (`Create`, `Activate`, `Checkpoint`) failed and changed nothing.
    HostEntryFailed {
        /// The step that failed.
        step: Step,
        /// The class, unless the guest returned an error.
        class: Option<FailureClass>,
        /// The guest's own error, as bytes.
        message: Vec<u8>,
    },
    /// An operator had the entry skipped; it has no effect.
    Skipped,
    /// A method refused the command for now. A retry may succeed after an event on this topic.
    NotYet(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The method does not exist, or the arguments are invalid. Holds the machine's error message.
    BadCall(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// A step of a host entry that can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Step {
    /// The plugin's `init`.
    Init,
    /// The plugin's `apply`, during a replay.
    Apply,
    /// The plugin's `snapshot`.
    Snapshot,
    /// The plugin's `restore`.
    Restore,
    /// The entry's precondition, such as that an fsm to be started from an image has applied no commands.
    Begin,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Init => "init",
            Self::Apply => "apply",
            Self::Snapshot => "snapshot",
            Self::Restore => "restore",
            Self::Begin => "begin",
        })
    }
}

impl Outcome {
    /// Returns the size of the outcome's data in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Ok(bytes) | Self::Refused(bytes) | Self::NotYet(bytes) | Self::BadCall(bytes) => {
                bytes.len()
            }
            Self::HostEntryFailed { message, .. } => message.len(),
            Self::Failed(_) | Self::Done | Self::Skipped => 0,
        }
    }
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Ok(bytes) => Self::Ok(bytes.into()),
            Reply::Refused(bytes) => Self::Refused(bytes.into()),
        }
    }
}

impl From<&Ending> for Outcome {
    fn from(ending: &Ending) -> Self {
        match ending {
            Ending::Ok(bytes) => Self::Ok(bytes.to_vec()),
            Ending::Refused(bytes) => Self::Refused(bytes.to_vec()),
            Ending::NotYet(topic) => Self::NotYet(topic.to_vec()),
            Ending::BadCall(bytes) => Self::BadCall(bytes.to_vec()),
        }
    }
}

/// A message from a node to a group's worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Apply entries that are committed and durable.
    Apply {
        /// The last index to apply.
        through: Index,
    },
    /// These clients wait for the entry at `position`: one waiter per [`Proposal`](crate::Proposal) in it, or
    /// one for a host entry.
    Expect {
        /// The position of the entry.
        position: LogId,
        /// The waiting clients, in command order.
        waiters: Vec<Option<WaiterId>>,
    },
    /// Answer a read once its read index is applied.
    Read {
        /// The waiting client.
        waiter: WaiterId,
        /// The read index.
        index: Index,
    },
    /// The log was replaced by this snapshot (its floor is durable): restore from it.
    Install {
        /// The snapshot to restore.
        snapshot: SnapshotRef,
    },
    /// Retry a blocked step, because the missing file or resource may now be available.
    Retry,
    /// Stop or continue, according to a comparison of the replicas' outcome chains.
    Rule(ChainVerdict),
    /// A plugin that was missing has arrived: try again.
    PluginArrived {
        /// The plugin's digest.
        plugin: Digest,
    },
    /// The [`Saver`](crate::fsm::Saver) has finished a file.
    Saved,
    /// The newest snapshot is damaged: the next one must not build on it.
    SnapshotDamaged,
    /// The fsm has been idle briefly: clean up, if it is imaged.
    Rest,
    /// Sent periodically: free the disk space of deleted rows, if enough were deleted.
    Reclaim,
    /// The fsm has been idle for a long time: free all guest memory, if it is imaged.
    Sleep,
    /// Wake a sleeping fsm for a query. New entries wake the fsm automatically.
    Wake,
    /// Pause before an entry that is about to be skipped, until [`Release`](Self::Release). Report [`Progress::Held`].
    Hold {
        /// The client that requested the skip.
        waiter: WaiterId,
        /// The entry.
        index: Index,
    },
    /// End a hold, because the skip is committed or never will be.
    Release {
        /// The client that requested the skip.
        waiter: WaiterId,
    },
    /// Look up the entry that consumed an idempotency key. Answers [`Answer::ReadAt`], with 0 if the key is unknown.
    Recall {
        /// The waiting client.
        waiter: WaiterId,
        /// The hashed key, as in a [`Command`].
        key: [u8; 16],
    },
}

/// A message from a worker to the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// A client's answer.
    Answer {
        /// The waiting client.
        waiter: WaiterId,
        /// The answer to deliver.
        answer: Answer,
    },
    /// Progress that the host must forward to the node as [`Event::Worker`](crate::Event::Worker).
    Progress(Progress),
    /// An image waits to be written: have the [`Saver`](crate::fsm::Saver) run.
    SaveDue,
    /// The log returned a corrupt record, so the whole node must stop. Holds a description.
    LogFailed(String),
}

/// A change in a worker's state that affects its group's consensus.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// Everything up to this index is applied.
    Applied(Index),
    /// A checkpoint's file is durable. The log may be compacted, except for a retained tail.
    Checkpointed(SnapshotRef),
    /// A leader should propose a checkpoint.
    CheckpointDue {
        /// Whether the checkpoint must precede the next batch, because a command just failed.
        urgent: bool,
    },
    /// A checkpoint failed in the guest. Beyond a limit, a leader refuses commands.
    CheckpointFailed {
        /// Entries above the last checkpoint.
        tail: u64,
    },
    /// The log has no `Create` yet: a leader proposes it.
    NotCreated,
    /// There is no disk space for a checkpoint. A leader refuses commands until more is applied, and the host sends
    /// [`Task::Retry`] periodically.
    NoRoom,
    /// There is no memory for the state machine, or compiling it is too expensive now. Holds the reason, and is handled
    /// like [`Progress::NoRoom`].
    Starved(String),
    /// A local fault halted the worker. The replica still votes, but applies nothing until it reports
    /// [`Applied`](Self::Applied) again.
    Halted(String),
    /// Like [`Halted`](Self::Halted), but the replica's snapshots must also not be sent to other replicas.
    Quarantined(Quarantine),
    /// When the next timer is due, in nanoseconds since the Unix epoch, if there is one. A leader then proposes
    /// [`Body::Timers`](crate::payload::Body::Timers).
    NextTimer(Option<u64>),
    /// The first index that the log must retain for a rollback, if any. The host reports this before each checkpoint.
    Keep(Option<Index>),
    /// The answer to [`Task::Hold`].
    Held {
        /// The client that requested the skip.
        waiter: WaiterId,
        /// The applied index. If it has reached the entry to skip, the hold came too late.
        applied: Index,
    },
    /// The plugin that runs after this entry ignores callers, so the log can omit their names.
    IgnoresCallers(Index),
    /// A timer has set an overdue timer, which kept its position in the firing order.
    TimersChained,
    /// The size of the fsm's rows, which a follower must copy if the entries that it lacks are compacted.
    RowBytes(u64),
    /// A [recovery](crate::recovery) has saved the state at a higher index. This snapshot is to replace the log.
    IndexRaised(SnapshotRef),
    /// The worker's snapshot or upload is missing or corrupt. The replica should not lead until it reports
    /// [`Applied`](Self::Applied) again.
    WaitingForSnapshot,
}

/// The former name of `UnknownReason`.
#[deprecated(note = "renamed to `UnknownReason`")]
pub use UnknownReason as Doubt;
