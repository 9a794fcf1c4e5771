//! What passes between a node (consensus, one thread) and the workers (state machines, a pool).
//! The shell in `host`, or the simulator, carries it.

use std::fmt;

use bytes::Bytes;
use coracle_contract::{Digest, Ending, Explanation, FailureClass, Reply};
use coracle_proto::{ChangeRefusal, Index, LogId, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::SnapshotRef;
use crate::divergence::{Quarantine, Ruling};

// Earlier releases had a type of this name for the bodies that are no commands.
#[doc(hidden)]
pub use crate::payload::Body as HostEntry;

/// The host's name for a waiting client. Ends in exactly one [`Answer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaiterId(pub u64);

/// A client's command on its way into the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// What the guest gets.
    pub body: Bytes,
    /// The client's `Idempotency-Key`, hashed with the principal; `None`: not deduplicated.
    pub key: Option<[u8; 16]>,
    /// Who gives it, if the state machine wants to know that.
    pub caller: Option<String>,
}

/// What became of a command, a host entry or a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// It was applied.
    Applied {
        /// Position of its entry.
        position: LogId,
        /// What came out.
        outcome: Outcome,
        /// True if it was applied before under the same key, and this is that outcome.
        replayed: bool,
        /// If it failed just now, what this node can say of that.
        detail: Option<Box<Explanation>>,
    },
    /// What became of the first commands of a [`Run`](crate::Run), at least one. The others are to be sent again.
    Run {
        /// Index of its entry.
        index: Index,
        /// In the order of the commands.
        answers: Vec<Self>,
        /// Further commands were applied whose replies are too large to come along.
        withheld: bool,
    },
    /// A command of a session had its turn earlier, and its outcome is no longer kept.
    Forgotten {
        /// The same is true of all commands of the session below this number.
        below: u64,
    },
    /// The state machine has applied `index`, which is fresh enough for this read.
    ReadAt {
        /// The read point.
        index: Index,
    },
    /// The members were changed, or an entry is skipped.
    Changed {
        /// Index of the entry that does so, which is committed.
        index: Index,
    },
    /// Leadership was handed over.
    Transferred {
        /// To whom.
        leader: ReplicaId,
    },
    /// It has not happened and will not.
    NotApplied(NotApplied),
    /// It may or may not have happened.
    Unknown {
        /// Why nobody knows.
        reason: Doubt,
    },
}

/// Why nobody knows whether something happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Doubt {
    /// The replica that had the entry was removed.
    #[error("the fsm was removed from this node")]
    Removed,
    /// The replica applies no more.
    #[error("a fault of this node halted the fsm here")]
    Halted,
    /// The group's consensus ended on this node.
    #[error("the group stopped on this node before it was committed")]
    Stopped,
    /// The entry came here as part of a snapshot.
    #[error("a snapshot replaced the entry")]
    Covered,
    /// The question came long after the entry.
    #[error("the entry was applied and its outcome is no longer kept")]
    NotKept,
    /// The limit of waiting clients.
    #[error("too many entries are waited for")]
    TooMany,
    /// A bug: the entry has fewer outcomes than clients.
    #[error("the entry has no outcome for this client")]
    NoOutcome,
    /// Another node leads, or none, and it did not say what became of it.
    #[error("leadership was lost, and what became of it was not learned in time")]
    Deposed,
}

/// Why something certainly did not happen.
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
    /// The leader is handing over; the next one may be asked.
    Transferring,
    /// The members cannot be changed like this, or not now.
    Change(ChangeRefusal),
    /// There is nobody to hand leadership over to, or the node named is no voter.
    NoTarget,
    /// The transfer did not end in time; the old leader leads on.
    TransferTimedOut,
    /// Checkpoints fail and the tail of entries since the last one has reached its limit, or too
    /// many commands failed since.
    Suspended {
        /// Which of these.
        reason: String,
    },
    /// The disk is nearly full (docs/design.md, "Low space").
    DiskFull,
    /// The leader has no memory for the state machine, or cannot afford to compile it now.
    Starved {
        /// Which, and the setting that helps.
        reason: String,
    },
    /// Another leader's entry took its place in the log.
    Overwritten,
    /// This node does not host the group.
    NoGroup,
    /// The same key was used before with another body.
    KeyReused,
    /// An earlier command of its session has not had its turn yet.
    OutOfOrder,
    /// Its session has ended.
    SessionEnded,
    /// The group is retired, suspended, or its state machine never started.
    Unavailable {
        /// Which of these, and why.
        reason: String,
    },
    /// Larger than the limit.
    TooLarge {
        /// Its size in bytes.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
}

/// A replicated outcome: the same on every replica, and hashed into the outcome chain.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// The guest's answer.
    Ok(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The guest refused it.
    Refused(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The call failed; the command has no effect.
    Failed(FailureClass),
    /// A host entry did what it says.
    Done,
    /// A host entry (`Create`, `Activate`, `Checkpoint`) failed; everything is as before it.
    HostEntryFailed {
        /// At which step.
        step: Step,
        /// The class, unless the guest returned an error.
        class: Option<FailureClass>,
        /// The guest's own error, as bytes.
        message: Vec<u8>,
    },
    /// An operator had the entry skipped; it has no effect.
    Skipped,
    /// A method has refused it for now: it may succeed after an event on this topic.
    NotYet(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A machine with methods has no such method, or the arguments do not fit; in its own words.
    BadCall(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// A step of a host entry that can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Step {
    /// The plugin's `init`.
    Init,
    /// The plugin's `apply`, of an entry that is applied again.
    Apply,
    /// The plugin's `snapshot`.
    Snapshot,
    /// The plugin's `restore`.
    Restore,
    /// The fsm was to begin from an image, and commands were applied to it already.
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
    /// The bytes that it holds.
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

/// What a node tells a group's worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Everything up to here is committed and durable: apply it.
    Apply {
        /// Last index.
        through: Index,
    },
    /// These clients wait for the entry at `position`: one waiter per [`Proposal`](crate::Proposal) in it, or
    /// one for a host entry.
    Expect {
        /// Where it was appended.
        position: LogId,
        /// Whom to answer, in the order of the commands.
        waiters: Vec<Option<WaiterId>>,
    },
    /// A read point was granted: answer once it is applied.
    Read {
        /// Whom to answer.
        waiter: WaiterId,
        /// The read point.
        index: Index,
    },
    /// The log was replaced by this snapshot (its floor is durable): restore from it.
    Install {
        /// Which.
        snapshot: SnapshotRef,
    },
    /// What it waits for may be there now, or there may be room: try again.
    Retry,
    /// The chains of the replicas were compared, and this one is to stop or may go on.
    Rule(Ruling),
    /// A plugin that was missing has arrived: try again.
    PluginArrived {
        /// Which.
        plugin: Digest,
    },
    /// The [`Saver`](crate::fsm::Saver) has ended a file.
    Saved,
    /// The newest snapshot is damaged: the next one must not build on it.
    SnapshotDamaged,
    /// Nothing has happened for a moment: tidy up, if the fsm is imaged.
    Rest,
    /// Sent periodically: free the disk space of deleted rows, if enough were deleted.
    Reclaim,
    /// Nothing has happened for long: give up all memory of the guest, if the fsm is imaged.
    Sleep,
    /// Somebody wants to query an fsm that sleeps. Entries wake it by themselves.
    Wake,
    /// An entry is about to be skipped: do not apply it until [`Release`](Self::Release), and say [`Progress::Held`].
    Hold {
        /// Who has asked for the skip.
        waiter: WaiterId,
        /// The entry.
        index: Index,
    },
    /// The skip is committed, or never will be.
    Release {
        /// Who had asked for it.
        waiter: WaiterId,
    },
    /// Say which entry has used an idempotency key up: [`Answer::ReadAt`], with 0 if none that is remembered has.
    Recall {
        /// Whom to answer.
        waiter: WaiterId,
        /// As in a [`Command`].
        key: [u8; 16],
    },
}

/// What a worker tells the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// A client's answer.
    Answer {
        /// Who.
        waiter: WaiterId,
        /// What.
        answer: Answer,
    },
    /// Something that the node, which runs the group's consensus, must know: pass it on as
    /// [`Event::Worker`](crate::Event::Worker).
    Progress(Progress),
    /// An image waits to be written: have the [`Saver`](crate::fsm::Saver) run.
    SaveDue,
    /// The log gave a damaged record: the whole node must stop. The record and what is wrong.
    LogFailed(String),
}

/// How a worker gets on, as far as its group's consensus depends on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// Everything up to this index is applied.
    Applied(Index),
    /// A checkpoint is complete and its file durable: the floor may rise, but for a tail of entries
    /// that is kept below it.
    Checkpointed(SnapshotRef),
    /// A leader should propose a checkpoint.
    CheckpointDue {
        /// Before any further group of commands: a command just failed.
        urgent: bool,
    },
    /// A checkpoint failed in the guest. Beyond a limit, a leader refuses commands.
    CheckpointFailed {
        /// Entries above the last checkpoint.
        tail: u64,
    },
    /// The log has no `Create` yet: a leader proposes it.
    NotCreated,
    /// There is no room on the disk for a checkpoint. A leader refuses commands until more is
    /// applied, and the host says [`Task::Retry`] from time to time.
    NoRoom,
    /// There is no memory for the state machine, or compiling it is too dear now: the reason. Otherwise as
    /// [`Progress::NoRoom`].
    Starved(String),
    /// A fault of this host halted the worker, for this reason. The replica votes on and applies nothing,
    /// until it says [`Applied`](Self::Applied) again.
    Halted(String),
    /// As [`Halted`](Self::Halted), and no other replica may be given its snapshots.
    Quarantined(Quarantine),
    /// When the next timer is due, in nanoseconds since the Unix epoch, if there is one. A leader then proposes
    /// [`Body::Timers`](crate::payload::Body::Timers).
    NextTimer(Option<u64>),
    /// The log is to keep the entries from this index on, or none, for a rollback. The host says so before each checkpoint.
    Keep(Option<Index>),
    /// The answer to [`Task::Hold`].
    Held {
        /// Who has asked for the skip.
        waiter: WaiterId,
        /// The last entry that is applied. If that is the one to be skipped or a later one, the hold came too late.
        applied: Index,
    },
    /// The plugin that runs behind this entry does not ask who gives a command, so the log can do without the names.
    IgnoresCallers(Index),
    /// A timer has set an overdue one, which has kept its place.
    TimersChained,
    /// Its rows have so many bytes, which a follower must copy once the log that it lacks is gone.
    RowBytes(u64),
    /// A [recovery](crate::recovery) has saved the state at a higher index. This snapshot is to replace the log.
    IndexRaised(SnapshotRef),
}
