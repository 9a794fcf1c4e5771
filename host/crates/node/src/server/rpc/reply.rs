//! Reply types, and their conversion from the driver's answers.

use coracle_client::{Code, Stage};
use coracle_contract::Explanation;
use coracle_driver::divergence::ChainReport;
use coracle_driver::events::Page;
use coracle_driver::fsm::TableStatus;
use coracle_driver::links::LinkResponse;
use coracle_driver::operations::FROZEN;
use coracle_driver::task::{Answer, NotApplied, Outcome};
use coracle_driver::timekeeper::TimeResponse;
use coracle_proto::{GroupId, Index, LogId, NodeId};
use serde::{Deserialize, Serialize};

use crate::join::wire::Admission;
use crate::server::rpc::{Failure, FailureKind, Redacted};

/// The reply to a [`Request`](super::Request).
pub(crate) trait Reply: Sized {
    fn into_wire(self) -> CallReply;

    /// Fails if this is the reply to another kind of request.
    fn from_wire(reply: CallReply) -> Result<Self, Failure>;
}

/// Implements `Reply` from two-way mappings between values and their wire forms.
macro_rules! replies {
    ($($reply:ty: $([$($value:tt)*] = [$($wire:tt)*]),+;)*) => {$(
        impl Reply for $reply {
            fn into_wire(self) -> CallReply {
                match self {
                    $($($value)* => CallReply::$($wire)*,)+
                }
            }

            fn from_wire(reply: CallReply) -> Result<Self, Failure> {
                match reply {
                    $(CallReply::$($wire)* => Ok($($value)*),)+
                    _ => Err(FailureKind::Nonsense.into()),
                }
            }
        }
    )*};
}

replies! {
    Applied: [Self { index, term, reply, replayed }] = [Applied { index, term, reply, replayed }];
    RunOutcomes: [Self { each, withheld }] = [Run { each, withheld }];
    Queried: [Self { index, reply }] = [Queried { index, reply }];
    Index: [index] = [At { index }];
    Option<Index>: [Some(index)] = [At { index }], [None] = [Done];
    AppliedEntry: [Self { index, unsaved: None }] = [At { index }],
        [Self { index, unsaved: Some(unsaved) }] = [Repeated { index, unsaved }];
    GroupId: [Self(group)] = [Group { group }];
    NodeId: [Self(node)] = [Leader { node }];
    MemberChanged: [Self { index, before, after }] = [Member { index, before, after }];
    Admission: [admission] = [Admitted(admission)];
    Redacted: [key] = [AuthorityKey(key)];
    Unwilling: [Self(on)] = [Draining { on }];
    Certificate: [Self(pem)] = [Certificate { pem }];
    Identity: [identity] = [Identity(identity)];
    Staged: [Self { stage, seconds }] = [Staging { stage, seconds }];
    Vec<(GroupId, ChainReport)>: [reports] = [Testimonies(reports)];
    TimeResponse: [response] = [Clock(response)];
    HadClockJump: [Self(was_held)] = [Accepted { was_held }];
    TimeIfAhead: [Self(time)] = [Ahead { time }];
    HealthJson: [Self(json)] = [Health { json }];
    JsonReply: [Self(json)] = [Health { json }];
    Created: [Self(each)] = [Created(each)];
    LinkResponse: [reply] = [Parcel(reply)];
    Page: [page] = [Events(page)];
    Described: [Self { schema, tables }] = [Described { schema, tables }];
}

/// Accepts any reply, for callers that only need an acknowledgement.
impl Reply for () {
    fn into_wire(self) -> CallReply {
        CallReply::Done
    }

    fn from_wire(_: CallReply) -> Result<Self, Failure> {
        Ok(())
    }
}

/// Passes the reply through, for callers that handle several kinds.
impl Reply for CallReply {
    fn into_wire(self) -> CallReply {
        self
    }

    fn from_wire(reply: CallReply) -> Result<Self, Failure> {
        Ok(reply)
    }
}

/// A command was applied at `index`.
#[derive(Debug)]
pub(crate) struct Applied {
    pub(crate) index: Index,
    pub(crate) term: u64,
    pub(crate) reply: Vec<u8>,
    pub(crate) replayed: bool,
}

/// The outcomes of a prefix of a run's commands.
#[derive(Debug)]
pub(crate) struct RunOutcomes {
    pub(crate) each: Vec<RunReply>,
    pub(crate) withheld: bool,
}

/// A query was answered by a state that had applied `index`.
#[derive(Debug)]
pub(crate) struct Queried {
    pub(crate) index: Index,
    pub(crate) reply: Vec<u8>,
}

/// An entry of the host was applied at `index`.
#[derive(Debug)]
pub(crate) struct AppliedEntry {
    pub(crate) index: Index,
    /// For an upgrade that replayed recent commands: why the old plugin's state could not be saved.
    pub(crate) unsaved: Option<Box<Explanation>>,
}

/// A member was changed, with the tolerance of failures before and after.
#[derive(Debug)]
pub(crate) struct MemberChanged {
    pub(crate) index: Index,
    pub(crate) before: u64,
    pub(crate) after: u64,
}

/// A plugin's staging progress on a node, and the time spent waiting or compiling.
#[derive(Debug)]
pub(crate) struct Staged {
    pub(crate) stage: Stage,
    pub(crate) seconds: u64,
}

/// The result for each new fsm, in request order.
#[derive(Debug)]
pub(crate) struct Created(pub(crate) Vec<Result<GroupId, Failure>>);

impl Created {
    /// The outcome of a request with one name.
    pub(crate) fn only(mut self) -> Result<GroupId, Failure> {
        self.0
            .pop()
            .unwrap_or_else(|| Err(FailureKind::Nonsense.into()))
    }
}

/// Whether a node declines leadership.
#[derive(Debug)]
pub(crate) struct Unwilling(pub(crate) bool);

/// A certificate, in PEM.
#[derive(Debug)]
pub(crate) struct Certificate(pub(crate) String);

/// Whether a node had an unconfirmed clock jump.
#[derive(Debug)]
pub(crate) struct HadClockJump(pub(crate) bool);

/// The time of a group, if it was far ahead.
#[derive(Debug)]
pub(crate) struct TimeIfAhead(pub(crate) Option<u64>);

/// A node's health report, encoded as JSON so that fields can be added.
#[derive(Debug)]
pub(crate) struct HealthJson(pub(crate) String);

/// A node's diagnostics, encoded as JSON.
#[derive(Debug)]
pub(crate) struct JsonReply(pub(crate) String);

/// The methods of an fsm as JSON, and its timers.
#[derive(Debug)]
pub(crate) struct Described {
    pub(crate) schema: String,
    pub(crate) tables: TableStatus,
}

/// A node's certificate and trusted CAs, in PEM. Excludes private keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The CA certificates, oldest first.
    pub(crate) trusted: Vec<String>,
    pub(crate) certificate: String,
    /// The CAs whose private keys the node has.
    pub(crate) signs_for: Vec<String>,
}

/// The wire form of any reply. New variants are added at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CallReply {
    /// Applied at `index`.
    Applied {
        index: Index,
        term: u64,
        #[serde(with = "serde_bytes")]
        reply: Vec<u8>,
        replayed: bool,
    },
    /// Answered by a state that had applied `index`.
    Queried {
        index: Index,
        #[serde(with = "serde_bytes")]
        reply: Vec<u8>,
    },
    /// A read point, or where a host entry was applied.
    At { index: Index },
    /// A group.
    Group { group: u64 },
    /// The current leader.
    Leader { node: u64 },
    /// A member was changed; the tolerance of failures before and after.
    Member {
        index: Index,
        before: u64,
        after: u64,
    },
    /// A new node was admitted.
    Admitted(Admission),
    /// The key of the cluster's authority.
    AuthorityKey(Redacted),
    /// Success without a value.
    Done,
    /// Whether the node declines leadership.
    Draining { on: bool },
    /// A certificate, in PEM.
    Certificate { pem: String },
    /// A node's certificate and trusted CAs.
    Identity(Identity),
    /// A plugin's staging progress on a node, and the time spent waiting or compiling.
    Staging { stage: Stage, seconds: u64 },
    /// An upgrade succeeded by replaying recent commands, because the old plugin's state could not be saved.
    Repeated {
        index: u64,
        unsaved: Box<Explanation>,
    },
    /// The outcomes of a prefix of a run's commands.
    Run { each: Vec<RunReply>, withheld: bool },
    /// The replicas' outcome chain reports.
    Testimonies(Vec<(GroupId, ChainReport)>),
    /// A node's clock report.
    Clock(TimeResponse),
    /// A node was told to accept a clock jump.
    Accepted { was_held: bool },
    /// The time of a group, if it was far ahead.
    Ahead { time: Option<u64> },
    /// A node's health report or diagnostics.
    Health { json: String },
    /// Events of an fsm.
    Events(Page),
    /// The methods and timers of an fsm.
    Described { schema: String, tables: TableStatus },
    /// The result for each new fsm.
    Created(Vec<Result<GroupId, Failure>>),
    /// The receiver's response to a message delivery.
    Parcel(LinkResponse),
}

/// The outcome of one command in a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RunReply {
    Ok {
        index: Index,
        #[serde(with = "serde_bytes")]
        reply: Vec<u8>,
        replayed: bool,
    },
    Refused {
        index: Index,
        #[serde(with = "serde_bytes")]
        reply: Vec<u8>,
    },
    /// A failure and its explanation, which the failure's own encoding omits.
    Failed(Box<Failure>, Option<Box<Explanation>>),
    Forgotten {
        below: u64,
    },
}

impl RunReply {
    /// Converts a driver answer. `entry` is the log index of the run.
    fn of(answer: Answer, entry: Index) -> Self {
        match answer {
            Answer::Applied {
                position,
                outcome: Outcome::Ok(reply),
                replayed,
                ..
            } => Self::Ok {
                index: position.index,
                reply,
                replayed,
            },
            Answer::Applied {
                position,
                outcome: Outcome::Refused(reply),
                ..
            } => Self::Refused {
                index: position.index,
                reply,
            },
            Answer::Forgotten { below } => Self::Forgotten { below },
            other => {
                let mut failure = from_answer(other)
                    .err()
                    .unwrap_or_else(|| FailureKind::Nonsense.into());
                // The index tells the client that the command was processed.
                failure.index.get_or_insert(entry);
                let detail = failure.detail.take();
                Self::Failed(Box::new(failure), detail)
            }
        }
    }
}

/// Turns an answer of the driver into the answer to a call.
pub(crate) fn from_answer(answer: Answer) -> Result<CallReply, Failure> {
    match answer {
        Answer::Applied {
            position: LogId { term, index },
            outcome,
            replayed,
            detail,
        } => {
            let why = match outcome {
                Outcome::Ok(reply) => {
                    return Ok(CallReply::Applied {
                        index,
                        term,
                        reply,
                        replayed,
                    });
                }
                Outcome::Done => {
                    return Ok(match detail {
                        Some(unsaved) => CallReply::Repeated { index, unsaved },
                        None => CallReply::At { index },
                    });
                }
                Outcome::Refused(reply) => FailureKind::Refused { reply },
                Outcome::Failed(class) => FailureKind::Failed { class },
                Outcome::Skipped => FailureKind::Skipped,
                Outcome::NotYet(topic) => FailureKind::NotYet {
                    topic: String::from_utf8_lossy(&topic).into_owned(),
                },
                Outcome::BadCall(words) => FailureKind::BadCall {
                    words: String::from_utf8_lossy(&words).into_owned(),
                },
                Outcome::HostEntryFailed {
                    step,
                    class,
                    message,
                } => FailureKind::HostEntry {
                    step,
                    class,
                    message,
                },
            };
            Err(Failure {
                index: Some(index),
                replayed,
                detail,
                ..why.into()
            })
        }
        Answer::Run {
            index,
            answers,
            withheld,
        } => Ok(CallReply::Run {
            each: answers
                .into_iter()
                .map(|answer| RunReply::of(answer, index))
                .collect(),
            withheld,
        }),
        Answer::Forgotten { .. } => Err(Failure {
            replayed: true,
            ..FailureKind::Forgotten.into()
        }),
        Answer::ReadAt { index } | Answer::Changed { index } => Ok(CallReply::At { index }),
        Answer::Transferred { leader } => Ok(CallReply::Leader {
            node: leader.node.0,
        }),
        Answer::NotApplied(NotApplied::NotLeader { leader }) => Err(Failure {
            leader: leader.map(|replica| replica.node.0),
            ..FailureKind::NotLeader.into()
        }),
        Answer::NotApplied(why) => Err(not_applied(why).into()),
        Answer::Unknown { reason } => Err(FailureKind::Unknown(reason).into()),
    }
}

fn not_applied(why: NotApplied) -> FailureKind {
    match why {
        NotApplied::NotLeader { .. } => FailureKind::NotLeader,
        NotApplied::Busy => FailureKind::Busy,
        NotApplied::Uncommitted => FailureKind::Uncommitted,
        NotApplied::Transferring => FailureKind::Transferring,
        NotApplied::Change(refusal) => FailureKind::Other {
            code: Code::Conflict,
            words: refusal.to_string(),
        },
        NotApplied::NoTarget => FailureKind::NoTarget,
        NotApplied::TransferTimedOut => FailureKind::NotTakenOver,
        NotApplied::Suspended { reason } => FailureKind::Suspended { cause: reason },
        NotApplied::Paused => FailureKind::Paused,
        NotApplied::DiskFull => FailureKind::DiskFull,
        NotApplied::Starved { reason } => FailureKind::Starved { cause: reason },
        NotApplied::Overwritten => FailureKind::Overwritten,
        NotApplied::NoGroup => FailureKind::NotHosted,
        NotApplied::OutOfOrder => FailureKind::OutOfOrder,
        NotApplied::SessionEnded => FailureKind::SessionEnded,
        NotApplied::KeyReused => FailureKind::KeyReused,
        NotApplied::KeysFull { limit } => FailureKind::Other {
            code: Code::Quota,
            words: format!(
                "the fsm's idempotency keys exceed its limit `key_bytes` of {limit}, so it takes no new key until \
                 old ones expire: raise `key_bytes` or lower `key_ms` with `coracle fsm limits`"
            ),
        },
        // A freeze ends by itself, so the router retries.
        NotApplied::Unavailable { reason } if reason == FROZEN => FailureKind::Other {
            code: Code::Unavailable,
            words: reason,
        },
        NotApplied::Unavailable { reason } => FailureKind::Ended { cause: reason },
        NotApplied::TooLarge { bytes, limit } => FailureKind::TooLarge { bytes, limit },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reply_to_another_request_leaves_the_outcome_unknown() {
        let wire = GroupId(7).into_wire();
        assert_eq!(GroupId::from_wire(wire.clone()), Ok(GroupId(7)));
        assert_eq!(NodeId::from_wire(wire), Err(FailureKind::Nonsense.into()));
    }
}
