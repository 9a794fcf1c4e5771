//! Decides when a leader proposes a checkpoint.

use coracle_proto::Index;

/// Whether a checkpoint is due, and where it was proposed.
#[derive(Debug, Default)]
pub(super) struct Checkpoint {
    due: Option<Due>,
    proposed: Option<Index>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    Soon,
    /// The checkpoint must precede the next batch of commands.
    Urgent,
}

impl Checkpoint {
    /// Records that a checkpoint is due. Ignored while a checkpoint is in flight, since that one covers the report.
    pub(super) fn report(&mut self, urgent: bool) {
        if self.proposed.is_none() {
            let due = if urgent { Due::Urgent } else { Due::Soon };
            self.due = self.due.max(Some(due));
        }
    }

    /// Returns true if a leader should propose a checkpoint.
    pub(super) fn wanted(&self) -> bool {
        self.due.is_some() && self.proposed.is_none()
    }

    /// Returns true if commands must wait until the checkpoint is proposed.
    pub(super) fn holds_commands(&self) -> bool {
        self.wanted() && self.due == Some(Due::Urgent)
    }

    /// Records that the checkpoint was appended at `index`.
    pub(super) fn proposed(&mut self, index: Index) {
        debug_assert_eq!(self.proposed, None, "only one checkpoint may be in flight");
        self.proposed = Some(index);
    }

    /// Resets the state if the applied `index` has reached the proposed checkpoint.
    pub(super) fn on_applied(&mut self, index: Index) {
        if self.proposed.is_some_and(|at| at <= index) {
            *self = Self::default();
        }
    }

    /// Records that the worker has taken a checkpoint, regardless of which leader proposed it.
    pub(super) fn taken(&mut self, index: Index) {
        if self.proposed.is_none_or(|at| at <= index) {
            *self = Self::default();
        }
    }

    /// Forgets the proposed checkpoint, which a leader change may have lost.
    pub(super) fn on_leader_changed(&mut self) {
        self.proposed = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_proposed_once_until_it_is_applied() {
        let mut checkpoint = Checkpoint::default();
        checkpoint.report(false);
        assert!(checkpoint.wanted() && !checkpoint.holds_commands());
        checkpoint.proposed(7);
        checkpoint.report(true);
        assert!(!checkpoint.wanted());
        checkpoint.on_applied(6);
        assert!(!checkpoint.wanted());
        checkpoint.on_applied(7);
        checkpoint.report(true);
        assert!(checkpoint.wanted() && checkpoint.holds_commands());
    }

    #[test]
    fn an_urgent_one_stays_urgent_and_is_proposed_again_after_leadership_was_lost() {
        let mut checkpoint = Checkpoint::default();
        checkpoint.report(true);
        checkpoint.report(false);
        checkpoint.proposed(7);
        assert!(!checkpoint.holds_commands());
        checkpoint.on_leader_changed();
        assert!(checkpoint.holds_commands());
        checkpoint.taken(6);
        assert!(!checkpoint.wanted());
    }
}
