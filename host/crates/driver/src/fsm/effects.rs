//! What comes of calls into the guest, as values. A call changes nothing of the host by itself: its [`Output`] counts only
//! if it is added to the [`Effects`] of its entry, and a call that is repeated drops it.

use coracle_contract::{Explanation, FailureClass, Reply};

use super::verdict::{Explained, Verdict};
use crate::task::Outcome;

/// What came of one call that succeeded.
#[derive(Debug)]
#[must_use = "only a call that is repeated drops its output"]
pub(super) struct Output {
    /// One for each command of the call.
    pub(super) replies: Vec<Reply>,
}

/// What came of a call that failed.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) class: FailureClass,
    pub(super) detail: Explanation,
    /// As far as the engine had counted it.
    pub(super) fuel: u64,
}

/// What came of all calls for one batch.
#[derive(Debug)]
pub(super) struct Effects {
    /// One for each command of the batch; `None`: it was in no call.
    pub(super) verdicts: Vec<Option<Verdict>>,
    pub(super) explained: Explained,
    /// Each command had a call of its own, although the guest takes several at once.
    pub(super) one_by_one: bool,
    pub(super) fuel_of_failed: u64,
}

impl Effects {
    /// The effects of a batch of so many commands before its first call.
    pub(super) fn new(commands: usize) -> Self {
        Self {
            verdicts: vec![None; commands],
            explained: Explained::new(),
            one_by_one: false,
            fuel_of_failed: 0,
        }
    }

    /// The effects of a batch that is skipped.
    pub(super) fn skipped(commands: usize) -> Self {
        let mut effects = Self::new(commands);
        effects.verdicts.fill(Some(Verdict::SKIPPED));
        effects
    }

    /// Adds the output of the call for these commands.
    pub(super) fn add(&mut self, ordinals: &[usize], output: Output) {
        for (&ordinal, reply) in ordinals.iter().zip(output.replies) {
            self.verdicts[ordinal] = Some(Verdict::Applied(reply.into()));
        }
    }

    /// Adds a command that has failed in a call of its own.
    pub(super) fn add_failure(&mut self, ordinal: usize, failure: Failure) {
        self.verdicts[ordinal] = Some(Verdict::Applied(Outcome::Failed(failure.class)));
        self.explained.insert(ordinal, failure.detail);
        self.fuel_of_failed += failure.fuel;
    }
}
