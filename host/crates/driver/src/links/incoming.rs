//! The receiver's end of a link: its position, and the outcomes that the sender has not settled.
//!
//! Unlike a client's session, this state is never evicted.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation*
//! increases each time it is set up again, so that stale traffic can be ignored. A message is *settled* once the sender
//! has logged its result, the *receipt*.

use std::collections::VecDeque;
use std::sync::Arc;

use coracle_contract::MAX_ANSWER_BYTES;
use serde::{Deserialize, Serialize};

use super::entry::{Accept, DeliveryHeader, Span};
use super::outgoing::DELIVERY_WINDOW;
use crate::task::Outcome;

/// The bytes charged per retained outcome in addition to its data. Changing this changes replicated behaviour.
const KEPT_OVERHEAD: u64 = 96;

/// The receiver's state of a link. Snapshots store the outcomes in separate records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incoming {
    pub generation: u64,
    /// Whether deliveries are rejected until a later generation is accepted.
    pub is_held: bool,
    /// The number of the first message whose outcome is kept.
    pub acknowledged: u64,
    /// The running digest before the message `acknowledged`.
    before: u64,
    /// Whether this generation began without lost or duplicated messages. A repeated `Accept` gets the same answer.
    was_exact: bool,
    /// The first message of this generation whose entry was skipped. A lost replica may have answered `ok` to it.
    skipped: Option<u64>,
    /// The outcomes from `acknowledged` on, each with the running digest after its message.
    #[serde(skip)]
    kept: VecDeque<(u64, Arc<Outcome>)>,
    #[serde(skip)]
    bytes: u64,
}

/// The messages of a delivery that the machine should apply.
#[derive(Debug)]
pub(crate) struct Admission {
    /// The stored outcomes of the leading messages, which are duplicates.
    pub(crate) repeated: Vec<Outcome>,
    /// The maximum number of new messages to apply after the duplicates.
    pub(crate) room: usize,
}

/// The error for a delivery from another generation or history, or on a paused link.
#[derive(Debug)]
pub(crate) struct Rejection;

impl Incoming {
    /// Returns the number of the next message to apply.
    pub fn applied(&self) -> u64 {
        self.acknowledged.saturating_add(self.kept.len() as u64)
    }

    /// Returns the memory used by the retained outcomes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns true if the link can resume from the sender's [window](super::Outgoing::window) without losing or
    /// duplicating a message.
    ///
    /// This requires `acknowledged <= settled <= applied <= sent`, with the same messages at both ends.
    pub fn continues(&self, window: &Span) -> bool {
        self.skipped.is_none_or(|skipped| window.first <= skipped)
            && self
                .common(window)
                .is_some_and(|common| common.end == self.kept.len())
    }

    /// Returns the range of retained outcomes that match a prefix of `span`, or `None` if its start is unknown.
    fn common(&self, span: &Span) -> Option<std::ops::Range<usize>> {
        let start = usize::try_from(span.first.checked_sub(self.acknowledged)?).ok()?;
        let before = match start {
            0 => self.before,
            _ => self.kept.get(start - 1)?.0,
        };
        let pairs = self.kept.range(start..).zip(&span.digests);
        let count = pairs
            .take_while(|(kept, digest)| kept.0 == **digest)
            .count();
        (before == span.before).then_some(start..start + count)
    }

    /// Returns the receiver's state in the accepted generation, and true if no message is lost or duplicated.
    pub(super) fn accept(old: Option<&Self>, accept: &Accept) -> Result<(Self, bool), Rejection> {
        let mut new = old.cloned().unwrap_or_default();
        if accept.generation <= new.generation {
            let is_exact = new.was_exact;
            return new
                .accepts(accept.generation)
                .then_some((new, is_exact))
                .ok_or(Rejection);
        }
        let is_exact = old.is_some_and(|old| old.continues(&accept.span));
        if !is_exact && !accept.is_forced {
            return Err(Rejection);
        }
        let common = new.common(&accept.span).unwrap_or_default();
        let kept: VecDeque<_> = new.kept.drain(common).collect();
        let new = Self {
            generation: accept.generation,
            is_held: false,
            acknowledged: accept.span.first,
            before: accept.span.before,
            was_exact: is_exact,
            skipped: None,
            bytes: kept.iter().map(|entry| size(&entry.1)).sum(),
            kept,
        };
        Ok((new, is_exact))
    }

    pub(super) fn accepts(&self, generation: u64) -> bool {
        !self.is_held && self.generation == generation
    }

    /// Decides which messages of a delivery to apply.
    ///
    /// `is_over_limit` means that the fsm retains too many outcomes. A fully acknowledged link may then still deliver
    /// one message.
    pub(super) fn admit(
        &self,
        header: &DeliveryHeader,
        is_over_limit: bool,
    ) -> Result<Admission, Rejection> {
        let common = self.common(&header.span).ok_or(Rejection)?;
        let differs = common.end < self.kept.len() && common.len() < header.span.digests.len();
        if differs || !self.accepts(header.generation) {
            return Err(Rejection);
        }
        let unsettled = self.applied().saturating_sub(header.acknowledged);
        let window = if is_over_limit {
            1
        } else {
            DELIVERY_WINDOW as u64
        };
        Ok(Admission {
            repeated: self
                .kept
                .range(common)
                .map(|entry| (*entry.1).clone())
                .collect(),
            room: window.saturating_sub(unsettled) as usize,
        })
    }

    /// Forgets the outcomes below a number.
    pub(super) fn acknowledge(&mut self, below: u64) {
        while self.acknowledged < below
            && let Some((digest, outcome)) = self.kept.pop_front()
        {
            self.bytes -= size(&outcome);
            debug_assert_eq!(
                self.kept.is_empty(),
                self.bytes == 0,
                "the byte count must match the retained outcomes"
            );
            (self.acknowledged, self.before) = (self.acknowledged + 1, digest);
        }
    }

    /// Records that the next message has no effect, because its entry is skipped.
    pub(super) fn record_skip(&mut self) {
        self.skipped = self.skipped.or(Some(self.applied()));
    }

    /// Stores the outcome of the next message.
    pub(super) fn push(&mut self, digest: u64, mut outcome: Outcome) {
        if let Outcome::Ok(bytes) | Outcome::Refused(bytes) | Outcome::BadCall(bytes) = &mut outcome
        {
            // One byte over the limit marks the outcome as truncated.
            bytes.truncate(MAX_ANSWER_BYTES + 1);
            bytes.shrink_to_fit();
        }
        self.bytes += size(&outcome);
        self.kept.push_back((digest, Arc::new(outcome)));
    }

    pub(super) fn kept(&self) -> impl ExactSizeIterator<Item = (u64, &Outcome)> {
        self.kept
            .iter()
            .map(|(digest, outcome)| (*digest, &**outcome))
    }
}

fn size(outcome: &Outcome) -> u64 {
    KEPT_OVERHEAD + outcome.size() as u64
}
