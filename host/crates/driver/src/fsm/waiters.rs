//! Who waits for which entry. An expectation and its entry may come in either order.

use std::collections::{BTreeMap, VecDeque};

use coracle_contract::Explanation;
use coracle_proto::{Index, LogId, Term};

use super::options::{MAX_WAITING, RECENT_BYTES, RECENT_ENTRIES};
use super::runs::Became;
use super::verdict::Verdict;
use crate::task::{Answer, Doubt, NotApplied, Report, WaiterId};

/// Waiters of one group.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    waiting: BTreeMap<(Index, Term), Vec<Option<WaiterId>>>,
    reads: BTreeMap<Index, Vec<WaiterId>>,
    waiting_reads: usize,
    recent: VecDeque<Recent>,
    recent_bytes: usize,
}

/// An applied entry nobody has asked for yet.
#[derive(Debug)]
struct Recent {
    position: LogId,
    became: Became,
    bytes: usize,
}

impl Waiters {
    /// Memory of the outcomes that nobody has asked for yet.
    pub(super) fn recent_bytes(&self) -> usize {
        self.recent_bytes
    }

    /// The first entry that a command or a read waits for.
    pub(super) fn first(&self) -> Option<Index> {
        let command = self.waiting.keys().next().map(|(index, _)| index);
        command
            .into_iter()
            .chain(self.reads.keys().next())
            .min()
            .copied()
    }

    /// Somebody waits for an entry.
    pub(super) fn expect(
        &mut self,
        position: LogId,
        waiters: Vec<Option<WaiterId>>,
        applied: Index,
        reports: &mut Vec<Report>,
    ) {
        if position.index > applied {
            if self.waiting.len() >= MAX_WAITING {
                return unknown(waiters, Doubt::TooMany, reports);
            }
            let slot = self.waiting.entry((position.index, position.term));
            return slot.or_default().extend(waiters);
        }
        let found = self
            .recent
            .iter()
            .find(|recent| recent.position.index == position.index);
        match found {
            Some(recent) => settle(
                recent.position,
                &recent.became,
                position.term,
                waiters,
                reports,
            ),
            None => unknown(waiters, Doubt::NotKept, reports),
        }
    }

    /// An entry was applied.
    pub(super) fn applied(&mut self, position: LogId, became: Became, reports: &mut Vec<Report>) {
        let mut asked = false;
        while let Some(first) = self.waiting.first_entry() {
            let (index, term) = *first.key();
            if index > position.index {
                break;
            }
            asked |= (index, term) == (position.index, position.term);
            settle(position, &became, term, first.remove(), reports);
        }
        if !asked {
            self.keep(position, became);
        }
    }

    /// A read point was granted.
    pub(super) fn read(
        &mut self,
        waiter: WaiterId,
        index: Index,
        applied: Index,
        reports: &mut Vec<Report>,
    ) {
        let answer = if index <= applied {
            Answer::ReadAt { index }
        } else if self.waiting_reads >= MAX_WAITING {
            Answer::NotApplied(NotApplied::Busy)
        } else {
            self.waiting_reads += 1;
            return self.reads.entry(index).or_default().push(waiter);
        };
        reports.push(Report::Answer { waiter, answer });
    }

    /// Answers the reads whose point is reached.
    pub(super) fn reached(&mut self, applied: Index, reports: &mut Vec<Report>) {
        while let Some(first) = self.reads.first_entry() {
            let index = *first.key();
            if index > applied {
                break;
            }
            for waiter in first.remove() {
                self.waiting_reads -= 1;
                let answer = Answer::ReadAt { index };
                reports.push(Report::Answer { waiter, answer });
            }
        }
    }

    /// A snapshot replaced everything up to `last`.
    pub(super) fn covered(&mut self, last: Index, reports: &mut Vec<Report>) {
        self.recent.clear();
        self.recent_bytes = 0;
        while let Some(first) = self.waiting.first_entry() {
            if first.key().0 > last {
                break;
            }
            unknown(first.remove(), Doubt::Covered, reports);
        }
    }

    /// This replica applies no more. `why`: for those whose command was appended; `refusal`: for
    /// reads.
    pub(super) fn end(&mut self, why: Doubt, refusal: &str, reports: &mut Vec<Report>) {
        for (_, waiters) in std::mem::take(&mut self.waiting) {
            unknown(waiters, why, reports);
        }
        for (_, waiters) in std::mem::take(&mut self.reads) {
            for waiter in waiters {
                refuse_read(waiter, refusal, reports);
            }
        }
        self.waiting_reads = 0;
    }

    fn keep(&mut self, position: LogId, became: Became) {
        let said: usize = became.explained.values().map(Explanation::len).sum();
        let bytes = became.verdicts.iter().map(Verdict::len).sum::<usize>() + said;
        self.recent_bytes += bytes;
        self.recent.push_back(Recent {
            position,
            became,
            bytes,
        });
        while self.recent.len() > RECENT_ENTRIES || self.recent_bytes > RECENT_BYTES {
            let Some(oldest) = self.recent.pop_front() else {
                break;
            };
            self.recent_bytes -= oldest.bytes;
        }
    }
}

/// What a read is told at a halted worker.
pub(super) fn halted_here(reason: &str) -> String {
    format!("halted on this node: {reason}")
}

/// Ends a read at a replica that applies no more.
pub(super) fn refuse_read(waiter: WaiterId, refusal: &str, reports: &mut Vec<Report>) {
    let answer = Answer::NotApplied(NotApplied::Unavailable {
        reason: refusal.into(),
    });
    reports.push(Report::Answer { waiter, answer });
}

/// Ends waiters of which nobody knows.
pub(super) fn unknown(waiters: Vec<Option<WaiterId>>, reason: Doubt, reports: &mut Vec<Report>) {
    for waiter in waiters.into_iter().flatten() {
        let answer = Answer::Unknown { reason };
        reports.push(Report::Answer { waiter, answer });
    }
}

/// Ends the waiters of `term` at an applied position.
fn settle(
    position: LogId,
    became: &Became,
    term: Term,
    waiters: Vec<Option<WaiterId>>,
    reports: &mut Vec<Report>,
) {
    let mut answers = became.answers(position);
    for waiter in waiters {
        let answer = answers.next();
        let Some(waiter) = waiter else { continue };
        let answer = match answer {
            _ if term != position.term => Answer::NotApplied(NotApplied::Overwritten),
            Some(answer) => answer,
            None => Answer::Unknown {
                reason: Doubt::NoOutcome,
            },
        };
        reports.push(Report::Answer { waiter, answer });
    }
}
