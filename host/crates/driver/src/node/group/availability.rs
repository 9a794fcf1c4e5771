//! Tracks whether a group accepts commands.

use super::Group;
use crate::task::NotApplied;

/// The condition that keeps a replica from accepting commands, in order of severity. The most severe one applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Availability {
    /// The replica accepts commands.
    #[default]
    Open,
    /// Too much of the log is not committed. Commands wait, and are refused once the queue is full.
    Uncommitted,
    /// The worker has no disk space for a checkpoint.
    NoRoom,
    /// The worker has no memory for its instance.
    Starved,
    /// A fault of this host halted the worker.
    Halted,
    /// The chain of the worker differs from that of another replica.
    Quarantined,
    /// The replica has stopped, because the state, the disk or a peer violated an invariant.
    Stopped,
}

impl Group {
    pub(super) fn degrade(&mut self, to: Availability, reason: String) {
        if to >= self.availability {
            (self.availability, self.reason) = (to, reason);
        }
    }

    /// Clears the condition `from`, if it is the current one.
    pub(super) fn recover(&mut self, from: Availability) {
        if self.availability == from {
            self.availability = Availability::Open;
        }
    }

    /// Returns true if the local state machine is stalled for a reason that may not affect other replicas.
    pub(super) fn is_stalled(&self) -> bool {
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

    /// Returns the reason why the replica refuses both commands and reads, regardless of leadership.
    pub(super) fn unavailable(&self) -> Option<NotApplied> {
        self.refusal()
            .filter(|_| self.availability >= Availability::Halted)
    }

    /// Returns the reason why a leader refuses commands, if any.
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
