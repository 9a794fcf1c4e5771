//! Coverage goals, which a slice must reach at least once.

use crate::search::Search;
use crate::state::State;

/// A condition that must hold in at least one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// A leader exists.
    Leader,
    /// Two replicas have led, in different terms.
    TwoLeaders,
    /// An entry is committed.
    Commit,
    /// A leader stepped down after losing contact with a quorum.
    SteppedDown,
    /// A joint configuration is in force somewhere.
    Joint,
    /// The configuration after a joint one is committed.
    JointLeft,
    /// A replica installed a snapshot.
    SnapshotInstalled,
    /// A read was granted.
    ReadGranted,
    /// A read was granted under a lease.
    ReadByLease,
    /// A transfer ended with another leader.
    TransferDone,
}

impl Goal {
    /// Returns the goal's name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "somebody leads",
            Self::TwoLeaders => "two replicas have led",
            Self::Commit => "an entry is committed",
            Self::SteppedDown => "a leader without a quorum gives up",
            Self::Joint => "a joint configuration is in force",
            Self::JointLeft => "a joint configuration is left",
            Self::SnapshotInstalled => "a snapshot is installed",
            Self::ReadGranted => "a read is granted",
            Self::ReadByLease => "a read is granted by lease",
            Self::TransferDone => "leadership is handed over",
        }
    }

    /// Returns the goal as a predicate for the model checker.
    pub(crate) fn condition(self) -> fn(&Search, &State) -> bool {
        match self {
            Self::Leader => |_, state| !state.ghost.leaders.is_empty(),
            Self::TwoLeaders => |_, state| state.ghost.leaders.len() > 1,
            Self::Commit => |_, state| !state.ghost.committed.is_empty(),
            Self::SteppedDown => |_, state| state.ghost.seen.stepped_down,
            Self::Joint => |_, state| {
                let mut replicas = state.replicas.iter();
                replicas.any(|(_, replica)| !replica.raft.configuration().outgoing.is_empty())
            },
            Self::JointLeft => |_, state| state.ghost.seen.joint_left,
            Self::SnapshotInstalled => |_, state| state.ghost.seen.installed,
            Self::ReadGranted => |_, state| state.ghost.seen.read,
            Self::ReadByLease => |_, state| state.ghost.seen.read_by_lease,
            Self::TransferDone => |_, state| state.ghost.seen.transferred,
        }
    }
}
