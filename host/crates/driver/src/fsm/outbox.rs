//! Collects a worker's reports, and matches applied entries to the requests that wait for them (*waiters*). A waiter
//! may be registered before or after its entry is applied.
//!
//! A *worker* applies one group's committed entries to its state machine.

use std::collections::{BTreeMap, VecDeque};

use coracle_contract::Explanation;
use coracle_proto::{Index, LogId, Term};

use super::options::{MAX_WAITING, RECENT_BYTES, RECENT_ENTRIES};
use super::runs::EntryResult;
use super::verdict::Verdict;
use crate::task::{Answer, NotApplied, Progress, Report, UnknownReason, WaiterId};

/// The waiters of one group, and the reports that the host has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    reports: Vec<Report>,
    waiting: BTreeMap<(Index, Term), Vec<Option<WaiterId>>>,
    reads: BTreeMap<Index, Vec<WaiterId>>,
    waiting_reads: usize,
    recent: VecDeque<CachedResult>,
    recent_bytes: usize,
}

/// The cached result of an applied entry that has no waiter yet.
#[derive(Debug)]
struct CachedResult {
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

    /// Takes the pending reports, in order.
    pub(super) fn take(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }

    /// Sends the same answer to all `waiters`.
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

    /// Tells `waiters` that the outcome of their entry is unknown.
    pub(super) fn answer_unknown(&mut self, waiters: Vec<Option<WaiterId>>, reason: UnknownReason) {
        self.answer_all(waiters.into_iter().flatten(), &Answer::Unknown { reason });
    }

    /// Rejects a read because this replica has stopped applying entries.
    pub(super) fn refuse_read(&mut self, waiter: WaiterId, refusal: &str) {
        let reason = refusal.into();
        let answer = Answer::NotApplied(NotApplied::Unavailable { reason });
        self.report(Report::Answer { waiter, answer });
    }

    /// Removes the queued `Applied` answers for the entry at `at`, and adds their waiters to `held` to be answered
    /// later.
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

    /// Returns the size of the outcomes cached for late waiters.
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

    /// Registers waiters for an entry, or answers them at once if it is already applied.
    pub(super) fn expect(
        &mut self,
        position: LogId,
        waiters: Vec<Option<WaiterId>>,
        applied: Index,
    ) {
        if position.index > applied {
            if self.waiting.len() >= MAX_WAITING {
                return self.answer_unknown(waiters, UnknownReason::TooMany);
            }
            let slot = self.waiting.entry((position.index, position.term));
            return slot.or_default().extend(waiters);
        }
        let found = self
            .recent
            .iter()
            .find(|recent| recent.position.index == position.index);
        match found {
            Some(cached) => answer_waiters(
                cached.position,
                &cached.result,
                position.term,
                waiters,
                &mut self.reports,
            ),
            None => self.answer_unknown(waiters, UnknownReason::NotKept),
        }
    }

    /// Answers the waiters of an applied entry, or caches its result if it has none.
    pub(super) fn applied(&mut self, position: LogId, result: EntryResult) {
        let mut has_waiter = false;
        while let Some(first) = self.waiting.first_entry() {
            let (index, term) = *first.key();
            if index > position.index {
                break;
            }
            has_waiter |= (index, term) == (position.index, position.term);
            answer_waiters(position, &result, term, first.remove(), &mut self.reports);
        }
        if !has_waiter {
            self.cache_result(position, result);
        }
    }

    /// Registers a read that waits until the read index `index` is applied.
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

    /// Answers the reads whose read index has been applied.
    pub(super) fn complete_reads(&mut self, applied: Index) {
        debug_assert_eq!(
            self.reads.is_empty(),
            self.waiting_reads == 0,
            "the read count must match the waiting reads"
        );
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

    /// Reports an unknown outcome to the waiters up to `last`, whose entries a snapshot has replaced.
    pub(super) fn on_snapshot_installed(&mut self, last: Index) {
        self.recent.clear();
        self.recent_bytes = 0;
        while let Some(first) = self.waiting.first_entry() {
            if first.key().0 > last {
                break;
            }
            let waiters = first.remove();
            self.answer_unknown(waiters, UnknownReason::Covered);
        }
    }

    /// Fails all waiters because this replica has stopped. Appended commands get `cause`, and reads get `refusal`.
    pub(super) fn end(&mut self, cause: UnknownReason, refusal: &str) {
        for (_, waiters) in std::mem::take(&mut self.waiting) {
            self.answer_unknown(waiters, cause);
        }
        for (_, waiters) in std::mem::take(&mut self.reads) {
            for waiter in waiters {
                self.refuse_read(waiter, refusal);
            }
        }
        self.waiting_reads = 0;
    }

    fn cache_result(&mut self, position: LogId, result: EntryResult) {
        let explanation_bytes: usize = result.explanations.values().map(Explanation::len).sum();
        let bytes = result.verdicts.iter().map(Verdict::len).sum::<usize>() + explanation_bytes;
        debug_assert!(
            !self.recent.is_empty() || self.recent_bytes == 0,
            "an empty result cache must count no bytes"
        );
        self.recent_bytes += bytes;
        self.recent.push_back(CachedResult {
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

/// Formats the error for a read on a halted worker.
pub(super) fn halted_message(reason: &str) -> String {
    format!("halted on this node: {reason}")
}

/// Answers the waiters that expected an entry of `term` at the index of `position`.
fn answer_waiters(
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
                reason: UnknownReason::NoOutcome,
            },
        };
        reports.push(Report::Answer { waiter, answer });
    }
}
