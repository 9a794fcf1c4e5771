//! Suppresses a guest's log output for replayed commands, so that only the first call shows it.
//!
//! A command's *ordinal* is its position in its log entry.

use coracle_proto::Index;

/// The log index and ordinal before which all commands have already run once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OutputMark(Index, usize);

impl OutputMark {
    /// Returns the mark after the whole entry at `index`.
    pub(super) fn through(index: Index) -> Self {
        Self(index, usize::MAX)
    }

    /// Returns true if a call that begins with this command repeats an earlier one.
    pub(super) fn repeats(self, index: Index, ordinal: usize) -> bool {
        Self(index, ordinal) < self
    }

    /// Records that a call has completed the commands below `end`.
    pub(super) fn returned(&mut self, index: Index, end: usize) {
        *self = Self(index, end).max(*self);
    }

    /// Records the failure of a call that began at `first`. If the call had several commands, its progress is unknown
    /// until one of them fails alone.
    pub(super) fn failed(&mut self, index: Index, first: usize, is_alone: bool) {
        let is_unknown = *self == Self(index, UNKNOWN);
        *self = match is_alone {
            true if is_unknown => Self(index, first + 1),
            true => Self(index, first + 1).max(*self),
            false => Self(index, UNKNOWN).max(*self),
        };
    }
}

/// The ordinal for unknown progress. It sorts after all real ordinals and before the end of the entry.
const UNKNOWN: usize = usize::MAX - 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behind_a_call_that_failed_only_the_commands_up_to_the_culprit_are_repeated() {
        let mut mark = OutputMark::through(4);
        assert!(mark.repeats(4, 9) && !mark.repeats(5, 0));
        mark.failed(5, 0, false);
        mark.returned(5, 1);
        assert!(mark.repeats(5, 1));
        mark.failed(5, 1, true);
        assert!(mark.repeats(5, 1) && !mark.repeats(5, 2));
    }

    #[test]
    fn what_an_earlier_run_has_called_stays_marked_whatever_fails() {
        let mut mark = OutputMark::through(5);
        mark.failed(5, 0, false);
        mark.failed(5, 1, true);
        assert!(mark.repeats(5, 2));
    }
}
