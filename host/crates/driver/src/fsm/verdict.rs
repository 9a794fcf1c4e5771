//! What became of a command at apply, and what a rebuild must leave out.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Draws, Explanation, Origin, answered_link, write_commands};
use coracle_proto::{Index, LogId};
use serde::{Deserialize, Serialize};

use crate::operations::FROZEN;
use crate::payload::Batch;
use crate::task::{Answer, NotApplied, Outcome};

/// The bytes before the command in a frame that has only one.
const SINGLE_FRAME_HEAD: usize = 8;

/// What became of one command or host entry: a function of the log. Snapshots hold it: new variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    /// It was executed.
    Applied(Outcome),
    /// It is a retry: this is the outcome of the first time.
    Replayed { position: LogId, outcome: Outcome },
    /// Its key was used with another body.
    KeyReused,
    /// Too many commands failed since the last checkpoint.
    Suspended,
    /// It is larger than the fsm's limit.
    TooLarge { bytes: u64, limit: u64 },
    /// There is no state machine: not created, failed to start.
    NotRunning,
    /// The fsm is retired.
    Retired,
    /// It is not its turn in its session.
    OutOfOrder,
    /// Its session has ended.
    SessionEnded,
    /// It is a retry, and the outcomes of its session below this number are no longer kept.
    Forgotten { below: u64 },
    /// An operation has frozen the fsm.
    Frozen,
}

impl Verdict {
    /// The verdict of a host entry that did what it says.
    pub(super) const DONE: Self = Self::Applied(Outcome::Done);

    /// The verdict of what was skipped.
    pub(super) const SKIPPED: Self = Self::Applied(Outcome::Skipped);

    /// Whether a command of a session is done with, now or earlier.
    pub(super) fn had_its_turn(&self) -> bool {
        !matches!(
            self,
            Self::OutOfOrder
                | Self::SessionEnded
                | Self::Suspended
                | Self::NotRunning
                | Self::Retired
                | Self::Frozen
        )
    }

    /// Whether a strict session goes on after it.
    pub(super) fn is_success(&self) -> bool {
        match self {
            Self::Applied(outcome) | Self::Replayed { outcome, .. } => {
                matches!(outcome, Outcome::Ok(_))
            }
            other => matches!(other, Self::Forgotten { .. }),
        }
    }

    /// The answer to a command that a client was told is applied, the first time.
    pub(super) fn acknowledged(&self) -> Option<&Outcome> {
        match self {
            Self::Applied(outcome @ (Outcome::Ok(_) | Outcome::Refused(_))) => Some(outcome),
            _ => None,
        }
    }

    /// What a retry gets of a command that had this verdict at `position`.
    pub(super) fn repeated(&self, position: LogId) -> Self {
        match self {
            Self::Applied(outcome) => Self::Replayed {
                position,
                outcome: outcome.clone(),
            },
            other => other.clone(),
        }
    }

    /// Its outcome, if it was executed now or earlier.
    pub(super) fn outcome(&self) -> Option<&Outcome> {
        match self {
            Self::Applied(outcome) | Self::Replayed { outcome, .. } => Some(outcome),
            _ => None,
        }
    }

    /// Bytes of outcome it holds.
    pub(super) fn len(&self) -> usize {
        self.outcome().map_or(0, Outcome::size)
    }

    /// The client's answer, for an entry at `position`.
    pub(super) fn answer(&self, position: LogId, detail: Option<&Explanation>) -> Answer {
        let unavailable = |reason: &str| {
            Answer::NotApplied(NotApplied::Unavailable {
                reason: reason.into(),
            })
        };
        match self {
            Self::Applied(outcome) => Answer::Applied {
                position,
                outcome: outcome.clone(),
                replayed: false,
                detail: detail.cloned().map(Box::new),
            },
            Self::Replayed { position, outcome } => Answer::Applied {
                position: *position,
                outcome: outcome.clone(),
                replayed: true,
                detail: None,
            },
            Self::KeyReused => Answer::NotApplied(NotApplied::KeyReused),
            Self::TooLarge { bytes, limit } => Answer::NotApplied(NotApplied::TooLarge {
                bytes: *bytes,
                limit: *limit,
            }),
            Self::Suspended => Answer::NotApplied(NotApplied::Suspended {
                reason: "too many commands failed just before".into(),
            }),
            Self::OutOfOrder => Answer::NotApplied(NotApplied::OutOfOrder),
            Self::SessionEnded => Answer::NotApplied(NotApplied::SessionEnded),
            Self::Forgotten { below } => Answer::Forgotten { below: *below },
            Self::NotRunning => unavailable("the state machine is not running"),
            Self::Frozen => unavailable(FROZEN),
            Self::Retired => unavailable("the fsm is retired"),
        }
    }
}

/// What there is to say of the commands of one entry that failed, by their place in it. It is for those who wait for
/// the entry on this node, and never part of a verdict.
pub(super) type Explained = BTreeMap<usize, Explanation>;

/// The calls that were kept for one entry, which a rebuild repeats. The default is one call with the whole frame.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct CallRecord {
    /// Ordinals that were cut or failed, ascending.
    pub(super) left_out: Vec<usize>,
    /// The others were applied each in a call of its own.
    pub(super) one_by_one: bool,
    /// The ordinals at which a further call into a machine with methods began, ascending.
    pub(super) breaks: Vec<usize>,
    /// Calls that the log does not have: those of timers, or those that a replay has made in the place of a batch's.
    pub(super) fired: Option<Arc<[Call]>>,
}

impl CallRecord {
    /// The ordinals of each call that was kept, of a batch of so many commands. `is_single`: the guest takes one at a time.
    pub(super) fn calls(&self, commands: usize, is_single: bool) -> Vec<Vec<usize>> {
        let kept = (0..commands).filter(|it| self.left_out.binary_search(it).is_err());
        let kept: Vec<_> = kept.collect();
        let are_together = !is_single && !self.one_by_one;
        let calls =
            kept.chunk_by(|_, next| are_together && self.breaks.binary_search(next).is_err());
        calls.map(<[usize]>::to_vec).collect()
    }
}

/// One call into a machine with methods, or into any machine of a replay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) frame: Bytes,
    pub(super) origin: Origin,
    /// In a replay: the random bytes that its commands have had.
    pub(super) draws: Option<Draws>,
}

impl Call {
    /// That for these commands of a batch, at least one, in ascending order.
    pub(super) fn of_clients(batch: &Batch, ordinals: &[usize]) -> Self {
        let stream = ordinals.first().map_or(0, |first| *first as u32);
        Self {
            frame: match ordinals.len() == batch.len() {
                true => batch.frame().clone(),
                false => batch.frame_of(ordinals).into(),
            },
            origin: Origin::of_clients(stream, ordinals.iter().map(|it| batch.caller(*it))),
            draws: None,
        }
    }

    pub(super) fn of_timer(stream: u32, due: u64, command: &[u8]) -> Self {
        let mut frame = Vec::with_capacity(SINGLE_FRAME_HEAD + command.len());
        write_commands(&mut frame, std::iter::once(command));
        Self {
            frame: frame.into(),
            origin: Origin::of_timer(stream, due),
            draws: None,
        }
    }

    /// Returns true if the call brings the answer to a message.
    pub(super) fn is_answer(&self) -> bool {
        let timer = self.origin.due.and(self.frame.get(SINGLE_FRAME_HEAD..));
        timer.and_then(answered_link).is_some()
    }

    /// Gives the call these random bytes.
    pub(super) fn drawing(self, draws: Draws) -> Self {
        let draws = Some(draws);
        Self { draws, ..self }
    }
}

/// The call records since the last checkpoint, for the entries whose record is not the default.
pub(super) type CallRecords = BTreeMap<Index, CallRecord>;
