//! Tracks whether a group accepts commands.
//!
//! A *worker* applies one group's committed entries to its state machine.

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

/// The conditions that currently keep a replica from accepting commands.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) availability: Availability,
    /// Why the availability is not `Open`.
    pub(super) reason: String,
    /// The reason for refusing commands after failed checkpoints let the log reach its limit. Only a successful
    /// checkpoint clears this, regardless of the worker's state.
    pub(super) suspended: Option<String>,
    /// Whether the replica can continue only with another node's snapshot. The repair is usually quick, so commands
    /// are not refused.
    pub(super) is_waiting_for_snapshot: bool,
}

impl Health {
    pub(super) fn degrade(&mut self, to: Availability, reason: String) {
        if to >= self.availability {
            (self.availability, self.reason) = (to, reason);
        }
    }

    /// Clears the condition `from`, if it is the current one.
    pub(super) fn recover(&mut self, from: Availability) {
        debug_assert_ne!(
            from,
            Availability::Stopped,
            "a stopped replica never recovers"
        );
        if self.availability == from {
            self.availability = Availability::Open;
        }
    }

    /// Returns true if the local state machine is stalled for a reason that may not affect other replicas.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_waiting_for_snapshot
            || matches!(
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
}
