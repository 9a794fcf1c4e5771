//! The results of guest calls, as values.
//!
//! A call never changes the host directly. Its [`Output`] takes effect only when added to the entry's [`Effects`], and
//! is discarded when the call is replayed.
//!
//! The *host state* is the timers, events and links that the host keeps for an fsm. *Fuel* is a deterministic measure
//! of the instructions that a plugin executes.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_contract::{Draws, Effect, Ending, Explanation, FailureClass, Reply, Returned};

use super::verdict::{Call, Explanations, Verdict};
use crate::task::Outcome;

/// The result of a successful call.
#[derive(Debug)]
#[must_use = "only a replayed call may discard its output"]
pub(super) struct Output {
    /// One reply per command.
    pub(super) replies: Vec<Reply>,
    pub(super) drawn: Draws,
}

/// The result of a failed call.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) class: FailureClass,
    pub(super) detail: Explanation,
    /// The fuel that the engine had counted before the failure.
    pub(super) fuel: u64,
}

/// A change to the host state of a machine with methods.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A timer has fired. The effects of its method follow.
    Fired {
        command: Bytes,
        /// The due time, in nanoseconds since the Unix epoch.
        due: u64,
        outcome: Outcome,
    },
    /// An effect of the command or timer with this ordinal in the entry.
    Effect(usize, Effect),
    /// A timer that another timer just set is ordered as if it had been set at the earlier time `ready`.
    Overdue { command: Bytes, ready: u64 },
}

/// The command, due time and outcome of each timer that has fired, in the order of firing.
pub(super) fn fired(changes: &[Change]) -> impl Iterator<Item = (&Bytes, u64, &Outcome)> {
    changes.iter().filter_map(|change| match change {
        Change::Fired {
            command,
            due,
            outcome,
        } => Some((command, *due, outcome)),
        _ => None,
    })
}

/// The cost of an entry's calls into a machine with methods. It is identical on all replicas.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ExecutionCost {
    /// The fuel of the calls that were kept.
    pub(super) kept: u64,
    /// The fuel of the calls that were undone.
    pub(super) wasted: u64,
    /// The number of calls that were undone or failed.
    pub(super) undone: u32,
}

/// The combined results of an entry's calls.
#[derive(Debug)]
pub(super) struct Effects {
    /// One verdict per command, or `None` for a command that was not run.
    pub(super) verdicts: Vec<Option<Verdict>>,
    pub(super) explanations: Explanations,
    /// Whether the commands ran in separate calls although the guest accepts several per call.
    pub(super) one_by_one: bool,
    pub(super) fuel_of_failed: u64,
    /// The random bytes drawn by each kept call (keyed by its first command) and by each undone command.
    pub(super) draws: BTreeMap<usize, Draws>,
    /// The changes to the host state, in order. This and the following fields apply only to machines with methods.
    pub(super) changes: Vec<Change>,
    /// The commands whose calls were undone, though they have not failed; ascending.
    pub(super) undone: Vec<usize>,
    /// The first command of each call that was kept.
    pub(super) calls: Vec<usize>,
    /// The kept calls that cannot be derived from the log entry: timer calls, and the calls made by a replay.
    pub(super) fired: Vec<Call>,
    pub(super) spent: Option<ExecutionCost>,
}

impl Effects {
    pub(super) fn has_overdue(&self) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|change| matches!(change, Change::Overdue { .. }))
    }

    /// Creates empty effects for a batch of `commands` commands.
    pub(super) fn new(commands: usize) -> Self {
        Self {
            verdicts: vec![None; commands],
            explanations: Explanations::new(),
            one_by_one: false,
            fuel_of_failed: 0,
            draws: BTreeMap::new(),
            changes: Vec::new(),
            undone: Vec::new(),
            calls: Vec::new(),
            fired: Vec::new(),
            spent: None,
        }
    }

    /// The effects of a batch that is skipped.
    pub(super) fn skipped(commands: usize) -> Self {
        let mut effects = Self::new(commands);
        effects.verdicts.fill(Some(Verdict::SKIPPED));
        effects
    }

    /// Records the random bytes drawn by a call. `ordinal` is its first command, or the command that caused its undo.
    pub(super) fn record_draws(&mut self, ordinal: usize, draws: Draws) {
        match draws.is_empty() {
            true => self.draws.remove(&ordinal),
            false => self.draws.insert(ordinal, draws),
        };
    }

    /// Adds the output of the call for these commands.
    pub(super) fn add(&mut self, ordinals: &[usize], output: Output) {
        self.record_draws(ordinals[0], output.drawn);
        for (&ordinal, reply) in ordinals.iter().zip(output.replies) {
            self.verdicts[ordinal] = Some(Verdict::Applied(reply.into()));
        }
    }

    /// Adds what a machine with methods has returned for these commands, in a call that is kept.
    pub(super) fn add_returned(&mut self, ordinals: &[usize], returned: Vec<Returned>) {
        self.calls.extend(ordinals.first());
        for (&ordinal, returned) in ordinals.iter().zip(returned) {
            self.verdicts[ordinal] = Some(Verdict::Applied((&returned.ending).into()));
            let effects = returned.effects.into_iter();
            self.changes
                .extend(effects.map(|effect| Change::Effect(ordinal, effect)));
        }
    }

    /// Records the outcome of a command whose call was undone.
    pub(super) fn add_undone(&mut self, ordinal: usize, ending: &Ending) {
        self.verdicts[ordinal] = Some(Verdict::Applied(ending.into()));
        self.undone.push(ordinal);
    }

    /// Adds a command that has failed in a call of its own.
    pub(super) fn add_failure(&mut self, ordinal: usize, failure: Failure) {
        self.verdicts[ordinal] = Some(Verdict::Applied(Outcome::Failed(failure.class)));
        self.explanations.insert(ordinal, failure.detail);
        self.fuel_of_failed += failure.fuel;
    }
}
