//! Identifiers of nodes, groups, replicas and log positions.

use std::fmt;

/// A term of the Raft thesis, §3.3. Zero means "before the first election".
pub type Term = u64;

/// A position in the log, 1-based; zero means "before the first entry".
pub type Index = u64;

/// Identifies a node of the cluster. Never reused and never zero.
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

/// One Raft group. Group 0 is the system group; any other id is the index of its creating entry
/// in group 0, so an id is never reused.
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The system group, which every node runs in full.
    pub const SYSTEM: Self = Self(0);
}

/// Identifies a group member by its node and the index of the configuration entry that added it (0 for initial
/// members).
///
/// The node id alone is not enough. Suppose that node 3 acknowledges entries 1 to 20, is removed, loses its disk and is
/// added again by entry 30. A delayed "matched up to 20" would make the leader count a copy that no longer exists.
/// Because n3.0 and n3.30 are different replicas, the replies and votes of n3.0 are ignored.
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// Index of the configuration entry that added it.
    pub born: Index,
}

/// Identity of an entry: two logs holding the same `LogId` agree on everything up to it
/// (Log Matching, thesis §3.5).
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// The term of the entry. Declared first, so that the derived order is Raft's "at least as up to date".
    pub term: Term,
    /// Index of the entry.
    pub index: Index,
}

/// A caller-chosen proposal id, returned in exactly one terminal effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalId(pub u64);

/// A caller-chosen read id, returned in exactly one terminal effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// A caller-chosen leadership transfer id, returned in exactly one terminal effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransferId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.node, self.born)
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.term, self.index)
    }
}
