//! Having an entry skipped, without the leader's own state machine getting past it meanwhile.
//!
//! What a state machine waits for may come at any moment. If the leader applied the entry while the skip is on its way,
//! it would answer clients with what is then undone, and might save the only snapshot with that effect in it. So its
//! worker holds before the entry first, and goes on when the skip is committed or never can be.

use std::collections::BTreeMap;

use coracle_proto::{Index, LogId};

use crate::payload::Body;
use crate::task::{NotApplied, Task, WaiterId};

use super::propose::Verdict;
use super::{Group, Turn};

/// The skips for which the worker holds. They are few, because people ask for them.
#[derive(Debug, Default)]
pub(super) struct Skips {
    /// The entries before which it was told to hold, until it answers.
    asked: BTreeMap<WaiterId, Index>,
    /// Where the skips were appended, until their fate is known.
    proposed: BTreeMap<WaiterId, LogId>,
}

impl Group {
    /// Has an entry skipped. It is of use while the state machine is halted, and takes next to no room.
    pub(in super::super) fn skip(&mut self, turn: &mut Turn<'_>, index: Index, waiter: WaiterId) {
        if let Some(refusal) = self.why_not_skip(index, self.applied) {
            turn.refuse(waiter, refusal);
            return;
        }
        self.skips.asked.insert(waiter, index);
        self.task(turn, Task::Hold { waiter, index });
    }

    /// The worker has taken the hold of this waiter, and had applied so much by then.
    pub(in super::super) fn held(&mut self, turn: &mut Turn<'_>, waiter: WaiterId, applied: Index) {
        // A worker of an earlier replica may report once more.
        let Some(index) = self.skips.asked.remove(&waiter) else {
            return;
        };
        if let Some(refusal) = self.why_not_skip(index, applied) {
            self.task(turn, Task::Release { waiter });
            turn.refuse(waiter, refusal);
            return;
        }
        let verdict = self.propose_at_once(turn, &Body::Skip { index });
        if let Some(Verdict::Accepted(position)) = verdict {
            self.skips.proposed.insert(waiter, position);
        } else {
            self.task(turn, Task::Release { waiter });
        }
        self.answer_once_committed(turn, verdict, waiter);
    }

    fn why_not_skip(&self, index: Index, applied: Index) -> Option<NotApplied> {
        let reason = if self.is_stopped() {
            self.reason.clone()
        } else if index <= applied {
            format!("entry {index} is applied here")
        } else if !self.leads() || !self.has_worker() {
            let leader = self.leader.filter(|it| *it != self.replica);
            return Some(NotApplied::NotLeader { leader });
        } else {
            return None;
        };
        Some(NotApplied::Unavailable { reason })
    }

    /// Lets the worker go on where it has been told of the skip, or of an entry that rules the skip out.
    pub(super) fn release_holds(&mut self, turn: &mut Turn<'_>) {
        if self.skips.proposed.is_empty() {
            return;
        }
        let (index, term) = (self.announced, self.raft.term_at(self.announced));
        let is_decided = |_: &WaiterId, skip: &mut LogId| {
            skip.index <= index || term.is_some_and(|it| it > skip.term)
        };
        let decided: Vec<_> = self.skips.proposed.extract_if(.., is_decided).collect();
        for (waiter, _) in decided {
            self.task(turn, Task::Release { waiter });
        }
    }

    /// This replica stops, or is removed. What was not proposed yet never will be.
    pub(super) fn end_skips(&mut self, turn: &mut Turn<'_>) {
        for waiter in std::mem::take(&mut self.skips.asked).into_keys() {
            turn.refuse(waiter, self.unavailable().unwrap_or(NotApplied::NoGroup));
        }
    }
}
