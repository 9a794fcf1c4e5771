//! What a worker has to say, and who waits for which entry. An expectation and its entry may come in either order.

use std::collections::{BTreeMap, VecDeque};

use coracle_contract::Explanation;
use coracle_proto::{Index, LogId, Term};

use super::options::{MAX_WAITING, RECENT_BYTES, RECENT_ENTRIES};
use super::runs::EntryResult;
use super::verdict::Verdict;
use crate::task::{Answer, Doubt, NotApplied, Progress, Report, WaiterId};

/// The waiters of one group, and the reports that the host has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    reports: Vec<Report>,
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
    result: EntryResult,
    bytes: usize,
}

impl Outbox {
    pub(super) fn report(&mut self, report: Report) {
        self.reports.push(report);
    }

    pub(super) fn progress(&mut self, progress: Progress) {
        self.report(Report::Progress(progress));
    }

    /// The reports since it was last asked, in their order.
    pub(super) fn take(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }

    /// Gives each of these the same answer.
    pub(super) fn answer_all(
        &mut self,
        waiters: impl IntoIterator<Item = WaiterId>,
        answer: &Answer,
    ) {
        for waiter in waiters {
            let answer = answer.clone();
            self.report(Report::Answer { waiter, answer });
        }
    }

    /// Ends waiters of whose entry nobody knows.
    pub(super) fn unknown(&mut self, waiters: Vec<Option<WaiterId>>, reason: Doubt) {
        self.answer_all(waiters.into_iter().flatten(), &Answer::Unknown { reason });
    }

    /// Ends a read at a replica that applies no more.
    pub(super) fn refuse_read(&mut self, waiter: WaiterId, refusal: &str) {
        let reason = refusal.into();
        let answer = Answer::NotApplied(NotApplied::Unavailable { reason });
        self.report(Report::Answer { waiter, answer });
    }

    /// Takes back the answers which say that the entry at `at` was applied, and adds their waiters to `held`.
    pub(super) fn withhold(&mut self, at: LogId, held: &mut Vec<WaiterId>) {
        self.reports.retain(|report| match report {
            Report::Answer {
                waiter,
                answer: Answer::Applied { position, .. },
            } if *position == at => {
                held.push(*waiter);
                false
            }
            _ => true,
        });
    }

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
    ) {
        if position.index > applied {
            if self.waiting.len() >= MAX_WAITING {
                return self.unknown(waiters, Doubt::TooMany);
            }
            let slot = self.waiting.entry((position.index, position.term));
            return slot.or_default().extend(waiters);
        }
        let found = self
            .recent
            .iter()
            .find(|recent| recent.position.index == position.index);
        match found {
            Some(it) => settle(
                it.position,
                &it.result,
                position.term,
                waiters,
                &mut self.reports,
            ),
            None => self.unknown(waiters, Doubt::NotKept),
        }
    }

    /// An entry was applied.
    pub(super) fn applied(&mut self, position: LogId, result: EntryResult) {
        let mut asked = false;
        while let Some(first) = self.waiting.first_entry() {
            let (index, term) = *first.key();
            if index > position.index {
                break;
            }
            asked |= (index, term) == (position.index, position.term);
            settle(position, &result, term, first.remove(), &mut self.reports);
        }
        if !asked {
            self.keep(position, result);
        }
    }

    /// A read point was granted.
    pub(super) fn read(&mut self, waiter: WaiterId, index: Index, applied: Index) {
        let answer = if index <= applied {
            Answer::ReadAt { index }
        } else if self.waiting_reads >= MAX_WAITING {
            Answer::NotApplied(NotApplied::Busy)
        } else {
            self.waiting_reads += 1;
            return self.reads.entry(index).or_default().push(waiter);
        };
        self.reports.push(Report::Answer { waiter, answer });
    }

    /// Answers the reads whose point is reached.
    pub(super) fn reached(&mut self, applied: Index) {
        while let Some(first) = self.reads.first_entry() {
            let index = *first.key();
            if index > applied {
                break;
            }
            for waiter in first.remove() {
                self.waiting_reads -= 1;
                let answer = Answer::ReadAt { index };
                self.reports.push(Report::Answer { waiter, answer });
            }
        }
    }

    /// A snapshot replaced everything up to `last`.
    pub(super) fn covered(&mut self, last: Index) {
        self.recent.clear();
        self.recent_bytes = 0;
        while let Some(first) = self.waiting.first_entry() {
            if first.key().0 > last {
                break;
            }
            let waiters = first.remove();
            self.unknown(waiters, Doubt::Covered);
        }
    }

    /// This replica applies no more. `why`: for those whose command was appended; `refusal`: for
    /// reads.
    pub(super) fn end(&mut self, why: Doubt, refusal: &str) {
        for (_, waiters) in std::mem::take(&mut self.waiting) {
            self.unknown(waiters, why);
        }
        for (_, waiters) in std::mem::take(&mut self.reads) {
            for waiter in waiters {
                self.refuse_read(waiter, refusal);
            }
        }
        self.waiting_reads = 0;
    }

    fn keep(&mut self, position: LogId, result: EntryResult) {
        let said: usize = result.explained.values().map(Explanation::len).sum();
        let bytes = result.verdicts.iter().map(Verdict::len).sum::<usize>() + said;
        self.recent_bytes += bytes;
        self.recent.push_back(Recent {
            position,
            result,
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

/// Ends the waiters of `term` at an applied position.
fn settle(
    position: LogId,
    result: &EntryResult,
    term: Term,
    waiters: Vec<Option<WaiterId>>,
    reports: &mut Vec<Report>,
) {
    let mut answers = result.answers(position);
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
