//! The verdicts of applied commands, and the call records that a rebuild needs.
//!
//! A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade. A *verdict* is
//! the replicated result of a command: its outcome, or the reason why it did not run. A command's *ordinal* is its
//! position in its log entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Draws, Explanation, Origin, answered_link, timer_call, write_commands};
use coracle_proto::{Index, LogId};
use serde::{Deserialize, Serialize};

use crate::operations::FROZEN;
use crate::payload::Batch;
use crate::task::{Answer, NotApplied, Outcome};

/// The bytes before the command in a frame that has only one.
const SINGLE_FRAME_HEAD: usize = 8;

/// The deterministic result of a command or host entry. Snapshots store it, so add new variants at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    /// The command was executed.
    Applied(Outcome),
    /// The command is a retry, and gets the original outcome.
    Replayed { position: LogId, outcome: Outcome },
    /// The idempotency key was used with a different body.
    KeyReused,
    /// Too many commands failed since the last checkpoint.
    Suspended,
    /// The command exceeds the fsm's size limit.
    TooLarge { bytes: u64, limit: u64 },
    /// There is no state machine: not created, failed to start.
    NotRunning,
    /// The fsm is retired.
    Retired,
    /// The command is not the next in its session.
    OutOfOrder,
    /// The command's session has ended.
    SessionEnded,
    /// The command is a retry, but its outcome is no longer stored. In a session, no outcome below this number is.
    Forgotten { below: u64 },
    /// An operation has frozen the fsm.
    Frozen,
    /// The command has a new idempotency key, and the archived keys exceed this limit.
    KeysFull { limit: u64 },
    /// An operator has paused the fsm.
    Paused,
}

impl Verdict {
    /// The verdict of a successful host entry.
    pub(super) const DONE: Self = Self::Applied(Outcome::Done);

    /// The verdict of a skipped command or entry.
    pub(super) const SKIPPED: Self = Self::Applied(Outcome::Skipped);

    /// Returns true if the command has consumed its sequence number, now or earlier.
    pub(super) fn consumed_sequence_number(&self) -> bool {
        !matches!(
            self,
            Self::OutOfOrder
                | Self::SessionEnded
                | Self::Suspended
                | Self::NotRunning
                | Self::Retired
                | Self::Frozen
                | Self::Paused
        )
    }

    /// Returns true if a strict session continues after this verdict.
    pub(super) fn is_success(&self) -> bool {
        match self {
            Self::Applied(outcome) | Self::Replayed { outcome, .. } => {
                matches!(outcome, Outcome::Ok(_))
            }
            other => matches!(other, Self::Forgotten { .. }),
        }
    }

    /// Returns the outcome of a first execution that succeeded or was refused.
    pub(super) fn acknowledged(&self) -> Option<&Outcome> {
        match self {
            Self::Applied(outcome @ (Outcome::Ok(_) | Outcome::Refused(_))) => Some(outcome),
            _ => None,
        }
    }

    /// Returns the verdict for a retry of a command that had this verdict at `position`.
    pub(super) fn repeated(&self, position: LogId) -> Self {
        match self {
            Self::Applied(outcome) => Self::Replayed {
                position,
                outcome: outcome.clone(),
            },
            other => other.clone(),
        }
    }

    /// Returns the outcome, if the command was executed now or earlier.
    pub(super) fn outcome(&self) -> Option<&Outcome> {
        match self {
            Self::Applied(outcome) | Self::Replayed { outcome, .. } => Some(outcome),
            _ => None,
        }
    }

    /// Returns the size of the outcome in bytes.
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
            Self::KeysFull { limit } => Answer::NotApplied(NotApplied::KeysFull { limit: *limit }),
            Self::KeyReused => Answer::NotApplied(NotApplied::KeyReused),
            Self::TooLarge { bytes, limit } => Answer::NotApplied(NotApplied::TooLarge {
                bytes: *bytes,
                limit: *limit,
            }),
            Self::Suspended => Answer::NotApplied(NotApplied::Suspended {
                reason: "too many commands failed recently".into(),
            }),
            Self::OutOfOrder => Answer::NotApplied(NotApplied::OutOfOrder),
            Self::SessionEnded => Answer::NotApplied(NotApplied::SessionEnded),
            Self::Forgotten { below } => Answer::Forgotten { below: *below },
            Self::NotRunning => unavailable("the state machine is not running"),
            Self::Frozen => unavailable(FROZEN),
            Self::Paused => Answer::NotApplied(NotApplied::Paused),
            Self::Retired => unavailable("the fsm is retired"),
        }
    }
}

/// Diagnostics for an entry's failed commands, by ordinal. They go to local waiters, and are never part of a verdict.
pub(super) type Explanations = BTreeMap<usize, Explanation>;

/// The calls that were kept for one entry, which a rebuild repeats. The default is one call with the whole frame.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct CallRecord {
    /// The ordinals of the commands that did not run, failed or were undone, in ascending order.
    pub(super) left_out: Vec<usize>,
    /// Whether each remaining command ran in its own call.
    pub(super) one_by_one: bool,
    /// The ordinals at which a further call into a machine whose refusals are undone began, ascending.
    pub(super) breaks: Vec<usize>,
    /// Whether each call into a machine without methods drew from the random stream of its first command.
    pub(super) has_streams_by_ordinal: bool,
    /// The calls that are not in the log: timer calls, or a replay's substitutes for a batch's calls.
    pub(super) fired: Option<Arc<[Call]>>,
}

impl CallRecord {
    /// Returns the ordinals of each kept call. `is_single` is true if the guest takes one command per call.
    pub(super) fn calls(&self, commands: usize, is_single: bool) -> Vec<Vec<usize>> {
        let kept = (0..commands).filter(|ordinal| self.left_out.binary_search(ordinal).is_err());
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
    /// In a replay, the random bytes that the commands originally drew.
    pub(super) draws: Option<Draws>,
}

impl Call {
    /// Builds the call for a batch's commands. `ordinals` must be non-empty and ascending.
    pub(super) fn of_clients(batch: &Batch, ordinals: &[usize]) -> Self {
        let stream = ordinals.first().map_or(0, |first| *first as u32);
        Self {
            frame: match ordinals.len() == batch.len() {
                true => batch.frame().clone(),
                false => batch.frame_of(ordinals).into(),
            },
            origin: Origin::of_clients(
                stream,
                ordinals.iter().map(|ordinal| batch.caller(*ordinal)),
            ),
            draws: None,
        }
    }

    pub(super) fn of_timer(stream: u32, due: u64, name: &[u8]) -> Self {
        let command = timer_call(name);
        let mut frame = Vec::with_capacity(SINGLE_FRAME_HEAD + command.len());
        write_commands(&mut frame, std::iter::once(command));
        Self {
            frame: frame.into(),
            origin: Origin::of_timer(stream, due),
            draws: None,
        }
    }

    /// Returns the command, if a timer makes this call.
    pub(super) fn timer(&self) -> Option<&[u8]> {
        self.origin.due.and(self.frame.get(SINGLE_FRAME_HEAD..))
    }

    /// Returns true if this is a timer call that delivers the answer to a sent message.
    pub(super) fn is_answer(&self) -> bool {
        self.timer().and_then(answered_link).is_some()
    }

    /// Gives the call these random bytes.
    pub(super) fn with_draws(self, draws: Draws) -> Self {
        let draws = Some(draws);
        Self { draws, ..self }
    }
}

/// The call records since the last checkpoint, for the entries whose record is not the default.
pub(super) type CallRecords = BTreeMap<Index, CallRecord>;
