//! What one node asks of another on behalf of a client, and how it can fail.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{Code, Stage};
use coracle_contract::{Digest, Explanation, Limits, read_commands, write_commands};
use coracle_driver::Sequence;
use coracle_driver::divergence::{Ruling, Testimony};
use coracle_driver::payload::MAX_GROUP_COMMANDS;
use coracle_driver::task::{Answer, NotApplied, Outcome};
use coracle_driver::timekeeper::Told;
use coracle_proto::{GroupId, Index, LogId};
use serde::{Deserialize, Serialize};

use crate::join::wire::Admission;
use crate::server::calls::failure::{Failure, Why};
use crate::server::identity::Identity;

/// Version of the encoding; a peer of another version is refused by name.
const VERSION: u8 = 1;

/// A request that one node may make of another.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Call {
    /// Apply a command at the leader of the group.
    Apply {
        group: u64,
        key: Option<[u8; 16]>,
        /// Travels as [`Call::Named`].
        #[serde(skip)]
        caller: Option<String>,
        #[serde(skip)]
        body: Bytes,
    },
    /// Answer a linearizable query at the leader of the group.
    Query {
        group: u64,
        min_index: Index,
        #[serde(skip)]
        caller: Option<String>,
        #[serde(skip)]
        body: Bytes,
    },
    /// Apply a command of the directory at the leader of group 0.
    Directory { command: Vec<u8> },
    /// Confirm the read point of a group at its leader.
    ReadPoint {
        group: u64,
        /// By the leader's lease, if it has one.
        lease: bool,
    },
    /// Create an fsm: at the leader of group 0.
    CreateFsm {
        name: String,
        plugin: Digest,
        config: BTreeMap<String, String>,
        limits: Limits,
    },
    /// Remove an fsm: at the leader of group 0.
    RemoveFsm { name: String },
    /// Upgrade: at the leader of the group.
    Upgrade {
        group: u64,
        name: String,
        plugin: Digest,
    },
    /// Take a checkpoint: at the leader of the group.
    Checkpoint { group: u64 },
    /// A directory's command about a member: at the leader of group 0, which knows who is there.
    Member { command: Vec<u8>, force: bool },
    /// A node with a ticket wants to join: at the leader of group 0.
    Join {
        proof: [u8; 32],
        fields: Vec<u8>,
        exporter: Hidden,
    },
    /// The key of the cluster's authority, for a voter that has none.
    AuthorityKey,
    /// The node that asks is at another address from now on. It says so itself.
    Moved { quic: String },
    /// Restore from an image: at the leader of the group.
    Restore {
        group: u64,
        image: Digest,
        fresh: bool,
    },
    /// Have this image durable here; fetch it from the node `from` if need be.
    StageImage { image: Digest, from: u64 },
    /// Have this plugin's bytes durable and compiled here; fetch them from the node `from` if need be.
    Stage { plugin: Digest, from: u64 },
    /// Hand the group's leadership over: at its leader.
    Transfer { group: u64, to: Option<u64> },
    /// Change settings of the node that is asked. Values are JSON.
    Configure { set: BTreeMap<String, String> },
    /// Whether the node that is asked wants no leadership: it is drained or unfit.
    Draining,
    /// Skip an entry at which the fsm stands still: at the leader of the group.
    Skip {
        group: u64,
        index: Index,
        force: bool,
    },
    /// Whether the fsm stands still at this entry on the node that is asked.
    IsStuck { group: u64, index: Index },
    /// Who gives the command or query that follows. It comes before it only where the fsm may want to know.
    Named { caller: String },
    /// The node that asks needs a new certificate for this key: at the leader of group 0.
    Certify { csr: Vec<u8> },
    /// Sign the certificate of a client: at the leader of group 0.
    CertifyClient { csr: Vec<u8> },
    /// What the node that is asked shows and trusts.
    Identity,
    /// Have another authority sign the certificates of all nodes: at the leader of group 0.
    ReplaceAuthority,
    /// Trust the one before no more: at the leader of group 0.
    FinishAuthority { force: bool },
    /// Change limits of an fsm, by name: at the leader of the group.
    SetLimits {
        group: u64,
        name: String,
        limits: BTreeMap<String, u64>,
    },
    /// How far the node that is asked is with this plugin.
    Staging { plugin: Digest },
    /// Since which index a new session exists: at the leader of the group.
    OpenSession { group: u64 },
    /// Apply commands of a session at the leader of the group.
    Run {
        group: u64,
        sequence: Sequence,
        caller: Option<String>,
        #[serde(skip)]
        bodies: Arc<[Bytes]>,
    },
    /// What the replicas of the node that is asked say of their chains at these indexes.
    Testify { at: Vec<(GroupId, Index)> },
    /// What follows from a comparison for the replica of the node that is asked.
    Rule { group: GroupId, ruling: Ruling },
    /// Take a checkpoint that has the logical form: at the leader of the group.
    Export { group: u64 },
    /// Like `CreateFsm`, with a log that begins right above `base`. Only with the feature `index-above`.
    CreateFsmAbove {
        name: String,
        plugin: Digest,
        config: BTreeMap<String, String>,
        limits: Limits,
        base: Index,
    },
    /// What the clock of the node that is asked shows. Only to one that names the feature `clocks`, like the next.
    Clock,
    /// The node that is asked is to go by its clock if it holds a jump back, or only if that was a jump back.
    AcceptClock { back_only: bool },
    /// Whether the group's time is far ahead, and with `write` bring it back: at its leader. Only with the feature `clocks`.
    Rewind { group: u64, write: bool },
    /// How the node that is asked is. Only to one that names the feature `monitor`.
    Health,
}

/// The answer to a [`Call`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CallReply {
    /// Applied at `index`.
    Applied {
        index: Index,
        term: u64,
        reply: Vec<u8>,
        replayed: bool,
    },
    /// Answered by a state that had applied `index`.
    Queried { index: Index, reply: Vec<u8> },
    /// A read point, or where a host entry was applied.
    At { index: Index },
    /// A group.
    Group { group: u64 },
    /// Who leads now.
    Leader { node: u64 },
    /// A member was changed; the tolerance of failures before and after.
    Member {
        index: Index,
        before: u64,
        after: u64,
    },
    /// A new node is let in.
    Admitted(Admission),
    /// The key of the cluster's authority.
    AuthorityKey(Hidden),
    /// Done.
    Done,
    /// Whether it is drained.
    Draining { on: bool },
    /// A certificate, in PEM.
    Certificate { pem: String },
    /// What a node shows and trusts.
    Identity(Identity),
    /// How far a node is with a plugin, and for how long it waits or compiles.
    Staging { stage: Stage, seconds: u64 },
    /// An upgrade is in force whose new plugin has repeated the latest commands, because the old one could not be saved.
    Repeated {
        index: u64,
        unsaved: Box<Explanation>,
    },
    /// What became of the first commands of a run.
    Run { each: Vec<RunReply>, withheld: bool },
    /// What replicas say of their chains.
    Testimonies(Vec<(GroupId, Testimony)>),
    /// What a node says of its time.
    Clock(Told),
    /// A node was told to go by its clock.
    Accepted { was_held: bool },
    /// The time of a group, if it was far ahead.
    Ahead { time: Option<u64> },
    /// How a node is.
    Health { json: String },
}

/// What became of one command of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RunReply {
    Ok {
        index: Index,
        reply: Vec<u8>,
        replayed: bool,
    },
    Refused {
        index: Index,
        reply: Vec<u8>,
    },
    /// A failure travels without its detail, which is therefore beside it.
    Failed(Box<Failure>, Option<Box<Explanation>>),
    Forgotten {
        below: u64,
    },
}

impl RunReply {
    /// `entry`: the index of the run.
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
                    .unwrap_or_else(|| Why::Nonsense.into());
                // By the index a client knows that the command had its turn.
                failure.index.get_or_insert(entry);
                let detail = failure.detail.take();
                Self::Failed(Box::new(failure), detail)
            }
        }
    }
}

/// Bytes that no log may show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hidden(pub(crate) Vec<u8>);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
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
                Outcome::Refused(reply) => Why::Refused { reply },
                Outcome::Failed(class) => Why::Failed { class },
                Outcome::Skipped => Why::Skipped,
                Outcome::HostEntryFailed {
                    step,
                    class,
                    message,
                } => Why::HostEntry {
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
                .map(|it| RunReply::of(it, index))
                .collect(),
            withheld,
        }),
        Answer::Forgotten { .. } => Err(Why::Nonsense.into()),
        Answer::ReadAt { index } | Answer::Changed { index } => Ok(CallReply::At { index }),
        Answer::Transferred { leader } => Ok(CallReply::Leader {
            node: leader.node.0,
        }),
        Answer::NotApplied(NotApplied::NotLeader { leader }) => Err(Failure {
            leader: leader.map(|replica| replica.node.0),
            ..Why::NotLeader.into()
        }),
        Answer::NotApplied(why) => Err(not_applied(why).into()),
        Answer::Unknown { reason } => Err(Why::Unknown(reason).into()),
    }
}

fn not_applied(why: NotApplied) -> Why {
    match why {
        NotApplied::NotLeader { .. } => Why::NotLeader,
        NotApplied::Busy => Why::Busy,
        NotApplied::Uncommitted => Why::Uncommitted,
        NotApplied::Transferring => Why::Transferring,
        NotApplied::Change(refusal) => Why::Other {
            code: Code::Conflict,
            words: refusal.to_string(),
        },
        NotApplied::NoTarget => Why::NoTarget,
        NotApplied::TransferTimedOut => Why::NotTakenOver,
        NotApplied::Suspended { reason } => Why::Suspended { cause: reason },
        NotApplied::DiskFull => Why::DiskFull,
        NotApplied::Starved { reason } => Why::Starved { cause: reason },
        NotApplied::Overwritten => Why::Overwritten,
        NotApplied::NoGroup => Why::NotHosted,
        NotApplied::OutOfOrder => Why::OutOfOrder,
        NotApplied::SessionEnded => Why::SessionEnded,
        NotApplied::KeyReused => Why::KeyReused,
        NotApplied::Unavailable { reason } => Why::Ended { cause: reason },
        NotApplied::TooLarge { bytes, limit } => Why::TooLarge { bytes, limit },
    }
}

impl Call {
    /// Whether it changes nothing.
    pub(crate) fn is_read(&self) -> bool {
        matches!(
            self,
            Self::Query { .. } | Self::ReadPoint { .. } | Self::OpenSession { .. }
        )
    }

    /// The group whose leader it is for, if it names one.
    pub(crate) fn group(&self) -> Option<GroupId> {
        match self {
            Self::Apply { group, .. }
            | Self::Run { group, .. }
            | Self::OpenSession { group }
            | Self::Query { group, .. }
            | Self::ReadPoint { group, .. }
            | Self::Transfer { group, .. }
            | Self::Upgrade { group, .. }
            | Self::SetLimits { group, .. }
            | Self::Restore { group, .. }
            | Self::Skip { group, .. }
            | Self::IsStuck { group, .. }
            | Self::Rewind { group, .. }
            | Self::Export { group }
            | Self::Checkpoint { group } => Some(GroupId(*group)),
            Self::Directory { .. }
            | Self::CreateFsm { .. }
            | Self::CreateFsmAbove { .. }
            | Self::RemoveFsm { .. }
            | Self::Member { .. }
            | Self::Join { .. }
            | Self::AuthorityKey
            | Self::Certify { .. }
            | Self::CertifyClient { .. }
            | Self::Identity
            | Self::ReplaceAuthority
            | Self::FinishAuthority { .. }
            | Self::Draining
            | Self::Clock
            | Self::AcceptClock { .. }
            | Self::Health
            | Self::Testify { .. }
            | Self::Rule { .. }
            | Self::Staging { .. }
            | Self::Moved { .. }
            | Self::Configure { .. }
            | Self::StageImage { .. }
            | Self::Named { .. }
            | Self::Stage { .. } => None,
        }
    }

    /// Whether it may be sent again when nobody knows what became of it.
    pub(crate) fn is_idempotent(&self) -> bool {
        match self {
            Self::Apply { key, .. } => key.is_some(),
            Self::Query { .. }
            | Self::ReadPoint { .. }
            | Self::Run { .. }
            | Self::OpenSession { .. }
            | Self::Export { .. }
            | Self::Checkpoint { .. }
            | Self::Configure { .. }
            | Self::StageImage { .. }
            | Self::Stage { .. }
            | Self::Member { .. }
            | Self::Join { .. }
            | Self::AuthorityKey
            | Self::Certify { .. }
            | Self::CertifyClient { .. }
            | Self::Identity
            | Self::ReplaceAuthority
            | Self::FinishAuthority { .. }
            | Self::Draining
            | Self::Clock
            | Self::AcceptClock { .. }
            | Self::Health
            | Self::Testify { .. }
            | Self::Rule { .. }
            | Self::Staging { .. }
            | Self::IsStuck { .. }
            | Self::Rewind { .. }
            | Self::Named { .. }
            | Self::Moved { .. }
            // Those that are sent on their own: registering, reporting, dropping.
            | Self::Directory { .. } => true,
            Self::CreateFsm { .. }
            | Self::CreateFsmAbove { .. }
            | Self::RemoveFsm { .. }
            | Self::Transfer { .. }
            | Self::Restore { .. }
            | Self::Skip { .. }
            | Self::SetLimits { .. }
            | Self::Upgrade { .. } => false,
        }
    }

    /// Who gives the command or query.
    pub(crate) fn caller(&self) -> Option<&String> {
        match self {
            Self::Apply { caller, .. } | Self::Query { caller, .. } => caller.as_ref(),
            _ => None,
        }
    }

    /// The same without the name, for a node that knows none.
    pub(crate) fn anonymous(mut self) -> Self {
        if let Self::Apply { caller, .. } | Self::Query { caller, .. } = &mut self {
            *caller = None;
        }
        self
    }

    /// What a client gave for the fsm goes behind the rest: whoever reads it need not copy it.
    pub(crate) fn encode(&self) -> Bytes {
        let caller = self.caller().cloned();
        let mut bytes = caller.map_or_else(Vec::new, |caller| encode(&Self::Named { caller }));
        bytes.extend(encode(self));
        if let Self::Apply { body, .. } | Self::Query { body, .. } = self {
            bytes.extend_from_slice(body);
        }
        if let Self::Run { bodies, .. } = self {
            write_commands(&mut bytes, bodies.iter().map(AsRef::as_ref));
        }
        bytes.into()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, String> {
        let (first, rest) = decode(bytes)?;
        let (name, (mut call, rest)) = match first {
            Self::Named { caller } => (Some(caller), decode(rest)?),
            call => (None, (call, rest)),
        };
        match &mut call {
            Self::Apply { body, caller, .. } | Self::Query { body, caller, .. } => {
                *body = bytes.slice_ref(rest);
                *caller = name;
            }
            _ if name.is_some() => return Err("a name before a call that has none".to_owned()),
            Self::Run { bodies, .. } => {
                let places = read_commands(rest).map_err(|error| error.to_string())?;
                if !(1..=MAX_GROUP_COMMANDS).contains(&places.len()) {
                    return Err(format!("a run of {} commands", places.len()));
                }
                *bodies = places
                    .into_iter()
                    .map(|at| bytes.slice_ref(&rest[at]))
                    .collect();
            }
            _ if rest.is_empty() => {}
            _ => return Err(format!("{} bytes follow a call", rest.len())),
        }
        Ok(call)
    }
}

/// Encodes what is answered to a peer.
pub(crate) fn encode_result(result: &Result<CallReply, Failure>) -> Bytes {
    let mut bytes = encode(result);
    // It follows the failure, so that older nodes read past it.
    if let Err(Failure {
        detail: detail @ Some(_),
        ..
    }) = result
    {
        bytes = postcard::to_extend(detail, bytes).expect("owned values always encode");
    }
    bytes.into()
}

/// Decodes what a peer answered; what cannot be read leaves the outcome unknown.
pub(crate) fn decode_result(bytes: &[u8]) -> Result<CallReply, Failure> {
    match decode(bytes) {
        Ok((Err(failure), detail)) => Err(Failure {
            detail: postcard::from_bytes(detail).unwrap_or_default(),
            ..failure
        }),
        Ok((result, _)) => result,
        Err(error) => Err(Failure::unknown(format!(
            "the answer could not be read: {error}"
        ))),
    }
}

fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let bytes = postcard::to_extend(value, vec![VERSION]);
    bytes.expect("owned values without maps of unknown length always encode")
}

/// Reads a value, and says what follows it.
fn decode<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<(T, &[u8]), String> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => {
            postcard::take_from_bytes(rest).map_err(|error| format!("malformed call: {error}"))
        }
        Some((version, _)) => Err(format!(
            "calls of version {version} are not known here (this is {VERSION})"
        )),
        None => Err("empty call".to_owned()),
    }
}

#[cfg(test)]
mod golden;

#[cfg(test)]
mod tests {
    use coracle_client::Outcome as Happened;

    use super::*;

    #[test]
    fn a_call_survives_the_way_to_a_peer() {
        for caller in [None, Some("shop/till".to_owned())] {
            let call = Call::Apply {
                group: 7,
                key: Some([3; 16]),
                caller,
                body: Bytes::from_static(b"put a 1"),
            };
            let decoded = Call::decode(&call.encode()).unwrap();
            assert_eq!(format!("{decoded:?}"), format!("{call:?}"));
        }
    }

    #[test]
    fn only_one_name_stands_before_a_call_that_can_have_one() {
        let caller = "admin".to_owned();
        let named = Call::Named { caller }.encode();
        for rest in [Bytes::new(), named.clone(), Call::Draining.encode()] {
            let bytes = [&named[..], &rest].concat();
            assert!(Call::decode(&bytes.into()).is_err(), "{rest:?}");
        }
    }

    #[test]
    fn a_call_of_another_version_is_refused_by_name() {
        let mut bytes = Call::ReadPoint {
            group: 1,
            lease: false,
        }
        .encode()
        .to_vec();
        bytes[0] = 9;
        let error = Call::decode(&bytes.into()).unwrap_err();
        assert!(error.contains("version 9"), "{error}");
    }

    #[test]
    fn an_unreadable_answer_leaves_the_outcome_unknown() {
        let failure = decode_result(b"\x01\xff\xff").unwrap_err();
        assert_eq!(failure.outcome(), Happened::Unknown);
    }
}
