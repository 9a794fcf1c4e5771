//! Whether a group takes commands.

use super::Group;
use crate::task::NotApplied;

/// What keeps a replica from taking commands, from nothing to the worst. The worst is what counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Availability {
    /// Nothing.
    #[default]
    Open,
    /// Too much of the log is not committed. Commands wait, and are refused once the queue is full.
    Uncommitted,
    /// The worker has no room for a checkpoint.
    NoRoom,
    /// The worker has no memory for its instance.
    Starved,
    /// A fault of this host halted the worker.
    Halted,
    /// The chain of the worker differs from that of another replica.
    Quarantined,
    /// The state, the disk or a peer did the impossible: the replica does nothing any more.
    Stopped,
}

impl Group {
    pub(super) fn worsen(&mut self, to: Availability, reason: String) {
        if to >= self.availability {
            (self.availability, self.reason) = (to, reason);
        }
    }

    /// Nothing changes if something else is wrong.
    pub(super) fn recover(&mut self, from: Availability) {
        if self.availability == from {
            self.availability = Availability::Open;
        }
    }

    /// Whether its own state machine stands still, and that of another replica may not.
    pub(super) fn stands_still(&self) -> bool {
        matches!(
            self.availability,
            Availability::NoRoom
                | Availability::Starved
                | Availability::Halted
                | Availability::Quarantined
        )
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.availability == Availability::Stopped
    }

    /// Why the replica neither takes nor reads anything, whoever leads.
    pub(super) fn unavailable(&self) -> Option<NotApplied> {
        self.refusal()
            .filter(|_| self.availability >= Availability::Halted)
    }

    /// Why a leader takes no commands.
    pub(super) fn refusal(&self) -> Option<NotApplied> {
        let reason = || self.reason.clone();
        match self.availability {
            Availability::Open | Availability::Uncommitted => {
                let reason = self.suspended.clone();
                reason.map(|reason| NotApplied::Suspended { reason })
            }
            Availability::NoRoom => Some(NotApplied::DiskFull),
            Availability::Starved => Some(NotApplied::Starved { reason: reason() }),
            Availability::Quarantined if !self.leads() => Some(NotApplied::NotLeader {
                leader: self.leader,
            }),
            Availability::Halted | Availability::Quarantined | Availability::Stopped => {
                Some(NotApplied::Unavailable { reason: reason() })
            }
        }
    }
}
