//! Configuration changes, and the reasons for refusing them (thesis §4).

use std::fmt;

use crate::{Index, NodeId};

/// One step of a configuration change. It names only the node, because a new replica takes its `born` index from the
/// entry that adds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Change {
    /// Adds a voter, or promotes a learner.
    Voter(NodeId),
    /// Adds a learner, or demotes a voter.
    Learner(NodeId),
    /// A witness: a voter without state machine and payloads. A member of another kind has to be
    /// removed first.
    Witness(NodeId),
    /// Removes a member. Has no effect if the node is not a member.
    Remove(NodeId),
}

impl Change {
    /// Returns the node that the change affects.
    pub fn node(&self) -> NodeId {
        match self {
            Self::Voter(node) | Self::Learner(node) | Self::Witness(node) | Self::Remove(node) => {
                *node
            }
        }
    }
}

/// How a change takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Transition {
    /// In one step if at most one voter changes, else as `Implicit`.
    #[default]
    Auto,
    /// Through a joint configuration that the leader leaves once it is committed (thesis §4.3).
    Implicit,
    /// Through a joint configuration that stays until it is asked to leave.
    Explicit,
}

/// A change of the configuration; one entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ConfigurationChange {
    /// If set, the change is refused unless the current configuration has this index.
    pub expect: Option<Index>,
    /// The steps, applied atomically. An empty list leaves the joint configuration.
    pub changes: Vec<Change>,
    pub transition: Transition,
}

/// Why a configuration is not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ChangeRefusal {
    /// The previous change is not committed yet. Only one may be in progress (thesis §4.1).
    InProgress {
        /// Index of the uncommitted configuration.
        index: Index,
    },
    /// The leader has not committed an entry of its own term yet.
    NotReady,
    /// The current configuration is not the one that the caller expected.
    Changed {
        expected: Index,
        /// The index of the configuration in force.
        actual: Index,
    },
    /// The configuration is joint already.
    Joint,
    /// There is no joint configuration to leave.
    NotJoint,
    /// No voter would be left.
    NoVoters,
    /// Witnesses alone would be a majority of the voters.
    OnlyWitnesses,
    /// More than one voter changes, which needs a joint configuration.
    NeedsJoint,
    /// A witness cannot become another kind of member, nor the other way round: remove it first.
    Witness { node: NodeId },
    /// More than [`MAX_MEMBERS`](crate::MAX_MEMBERS).
    TooMany,
    /// The voters would span fewer [`Zones`](crate::Zones) than a commit requires.
    Zones { needed: usize },
    /// One change would add both a witness and another kind of replica.
    MixedKinds,
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InProgress { index } => {
                write!(f, "the configuration of entry {index} is not committed yet")
            }
            Self::NotReady => write!(f, "the leader has not committed an entry of its term yet"),
            Self::Changed { expected, actual } => write!(
                f,
                "the current configuration was set by entry {actual}, expected entry {expected}"
            ),
            Self::Joint => write!(f, "the configuration is already joint"),
            Self::NotJoint => write!(f, "the configuration is not joint"),
            Self::NoVoters => write!(f, "no voter would be left"),
            Self::OnlyWitnesses => write!(f, "witnesses alone would be a majority"),
            Self::NeedsJoint => write!(
                f,
                "changing more than one voter requires a joint configuration"
            ),
            Self::Witness { node } => write!(
                f,
                "{node} cannot be converted to or from a witness; remove it first"
            ),
            Self::MixedKinds => {
                write!(f, "a witness must be added in a separate membership change")
            }
            Self::TooMany => write!(f, "there would be too many members"),
            Self::Zones { needed } => write!(
                f,
                "the voters would span fewer than {needed} zones, the number that a commit requires"
            ),
        }
    }
}
