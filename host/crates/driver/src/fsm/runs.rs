//! Cuts off and answers the runs of an entry. A *run* is a series of consecutive commands of one session.
//!
//! A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade. A *verdict* is
//! the replicated result of a command: its outcome, or the reason why it did not run.

use std::ops::Range;

use coracle_contract::Explanation;
use coracle_proto::LogId;

use super::options::RUN_REPLY_BYTES;
use super::verdict::{Explanations, Verdict};
use crate::payload::{Batch, RunHeader};
use crate::task::Answer;

/// Tracks a batch's verdicts in order, to find the commands that are cut off from their run.
#[derive(Debug, Default)]
pub(super) struct Cutoff {
    /// The end of the run whose replies are counted.
    end: usize,
    bytes: usize,
    is_cut: bool,
}

impl Cutoff {
    pub(super) fn excludes(&self, ordinal: usize) -> bool {
        self.is_cut && ordinal < self.end
    }

    /// Records the verdict of the run's next command.
    pub(super) fn note(&mut self, run: &RunHeader, verdict: &Verdict) {
        if run.ordinals.end != self.end {
            (self.end, self.bytes) = (run.ordinals.end, 0);
        }
        self.bytes += verdict.len();
        self.is_cut = self.bytes >= RUN_REPLY_BYTES || ends_run(run, verdict);
    }
}

fn ends_run(run: &RunHeader, verdict: &Verdict) -> bool {
    !verdict.consumed_sequence_number() || (run.sequence.strict && !verdict.is_success())
}

/// Marks all commands after a run's end as out of order. They did not run, but may have a verdict from the plan.
pub(super) fn reject_after_cutoff(batch: &Batch, verdicts: &mut [Verdict]) {
    for run in batch.runs() {
        let run_verdicts = &mut verdicts[run.ordinals.clone()];
        if let Some(last) = run_verdicts
            .iter()
            .position(|verdict| ends_run(run, verdict))
        {
            run_verdicts[last + 1..].fill(Verdict::OutOfOrder);
        }
    }
}

/// The result of an entry, for its waiters on this node.
#[derive(Debug, Default)]
pub(super) struct EntryResult {
    pub(super) verdicts: Vec<Verdict>,
    pub(super) explanations: Explanations,
    pub(super) runs: Vec<Range<usize>>,
}

impl EntryResult {
    /// The result of a host entry.
    pub(super) fn single(verdict: Verdict, explanation: Option<Explanation>) -> Self {
        Self {
            verdicts: vec![verdict],
            explanations: explanation
                .into_iter()
                .map(|explanation| (0, explanation))
                .collect(),
            runs: Vec::new(),
        }
    }

    /// One answer for each run, and for each command outside of one.
    pub(super) fn answers(&self, position: LogId) -> impl Iterator<Item = Answer> {
        let (mut runs, mut next) = (self.runs.iter().peekable(), 0);
        std::iter::from_fn(move || {
            let (ordinal, first) = (next, self.verdicts.get(next)?);
            let run = runs.next_if(|run| run.start == ordinal);
            next = run.map_or(ordinal + 1, |run| run.end);
            Some(match run {
                Some(run) if first.consumed_sequence_number() => self.of_run(position, run.clone()),
                _ => first.answer(position, self.explanations.get(&ordinal)),
            })
        })
    }

    fn of_run(&self, position: LogId, ordinals: Range<usize>) -> Answer {
        let (mut answers, mut bytes) = (Vec::with_capacity(ordinals.len()), 0);
        for ordinal in ordinals {
            let verdict = &self.verdicts[ordinal];
            bytes += verdict.len();
            // Only an fsm with raised limits reaches this size. The session keeps the rest for the retry.
            let is_full = bytes > 2 * RUN_REPLY_BYTES && !answers.is_empty();
            if is_full || !verdict.consumed_sequence_number() {
                let withheld = verdict.consumed_sequence_number();
                return Answer::Run {
                    index: position.index,
                    answers,
                    withheld,
                };
            }
            answers.push(verdict.answer(position, self.explanations.get(&ordinal)));
        }
        Answer::Run {
            index: position.index,
            answers,
            withheld: false,
        }
    }
}
