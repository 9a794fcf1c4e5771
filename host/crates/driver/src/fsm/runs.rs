//! Decides where a run of commands stops early, and groups an entry's results into one answer per run.
//!
//! A *run* is a series of consecutive commands that one client session submitted together. A *verdict* is a command's
//! outcome, or the reason why it was not executed. An *ordinal* is a command's position in its log entry.
//!
//! A session's commands must take effect in order, so once a run stops, its remaining commands are *cut off*: they are
//! rejected as out of order. A run passes through three stages:
//!
//! 1. While commands are selected and executed, `Cutoff` tells the caller which ones to skip.
//! 2. Afterwards, `reject_after_cutoff` overrides the verdicts that were assigned before the stop was known.
//! 3. `EntryResult::answers` builds the response. It may omit replies to limit the size, but changes no verdict.

use std::ops::Range;

use coracle_contract::Explanation;
use coracle_proto::LogId;

use super::options::RUN_REPLY_BYTES;
use super::verdict::{Explanations, Verdict};
use crate::payload::{Batch, RunHeader};
use crate::task::Answer;

/// Finds the commands to skip because their run has stopped, or its replies have reached `RUN_REPLY_BYTES`.
#[derive(Debug, Default)]
pub(super) struct Cutoff {
    /// The ordinal just past the current run's last command. A different value means that a new run has begun.
    end: usize,
    /// The total size of the current run's replies so far.
    bytes: usize,
    is_stopped: bool,
}

impl Cutoff {
    /// Returns true if the command at `ordinal` is cut off and must not be executed.
    pub(super) fn excludes(&self, ordinal: usize) -> bool {
        self.is_stopped && ordinal < self.end
    }

    /// Records the verdict of the run's next command.
    pub(super) fn note(&mut self, run: &RunHeader, verdict: &Verdict) {
        if run.ordinals.end != self.end {
            (self.end, self.bytes) = (run.ordinals.end, 0);
        }
        self.bytes += verdict.len();
        self.is_stopped = self.bytes >= RUN_REPLY_BYTES || stops_run(run, verdict);
    }
}

/// Returns true if no later command of `run` may be executed. Either this command left a gap in the session's sequence
/// numbers, or it did not succeed and the session is strict (stops at its first unsuccessful command).
fn stops_run(run: &RunHeader, verdict: &Verdict) -> bool {
    !verdict.consumed_sequence_number() || (run.sequence.strict && !verdict.is_success())
}

/// In each run, marks the commands after the one that stopped the run as out of order.
///
/// Those commands were not executed, but checks made before execution may have given them another verdict, such as
/// `TooLarge`.
pub(super) fn reject_after_cutoff(batch: &Batch, verdicts: &mut [Verdict]) {
    for run in batch.runs() {
        let run_verdicts = &mut verdicts[run.ordinals.clone()];
        if let Some(last) = run_verdicts
            .iter()
            .position(|verdict| stops_run(run, verdict))
        {
            run_verdicts[last + 1..].fill(Verdict::OutOfOrder);
        }
    }
}

/// The result of a log entry, for the requests on this node that wait for it.
#[derive(Debug, Default)]
pub(super) struct EntryResult {
    pub(super) verdicts: Vec<Verdict>,
    pub(super) explanations: Explanations,
    /// The ordinals of each run in the entry.
    pub(super) runs: Vec<Range<usize>>,
}

impl EntryResult {
    /// Returns the result of an entry without client commands, such as a checkpoint or an upgrade.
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

    /// Yields one answer per run, and one per command that belongs to no run.
    pub(super) fn answers(&self, position: LogId) -> impl Iterator<Item = Answer> {
        let (mut runs, mut next) = (self.runs.iter().peekable(), 0);
        std::iter::from_fn(move || {
            let (ordinal, first) = (next, self.verdicts.get(next)?);
            let run = runs.next_if(|run| run.start == ordinal);
            next = run.map_or(ordinal + 1, |run| run.end);
            Some(match run {
                Some(run) if first.consumed_sequence_number() => {
                    self.answer_run(position, run.clone())
                }
                _ => first.answer(position, self.explanations.get(&ordinal)),
            })
        })
    }

    fn answer_run(&self, position: LogId, ordinals: Range<usize>) -> Answer {
        let (mut answers, mut bytes) = (Vec::with_capacity(ordinals.len()), 0);
        for ordinal in ordinals {
            let verdict = &self.verdicts[ordinal];
            bytes += verdict.len();
            // A response can be this large only if the fsm's limits allow larger replies than the defaults. The omitted
            // replies stay in the session table, and the client gets them by resending those commands.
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
