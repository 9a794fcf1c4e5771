//! Divergence: replicas have applied the same entries, and their outcome chains differ. Only a fault of a host can
//! cause it.
//!
//! The leader of a group asks every replica for the head of its chain at one index ([`Comparisons`]), and makes a
//! [`ChainVerdict`] for each that must stop or may continue ([`judge()`]). For example, with three voters:
//!
//! ```text
//! n1  n2  n3
//! a   a   b     n3 is outvoted: it is quarantined until it has a newer snapshot of another replica
//! a   b   -     nobody knows: n1 and n2 are quarantined until n3 has answered
//! a   b   c     all are quarantined until an operator trusts one of them
//! ```
//!
//! None of this is in the log, and messages may be lost or late. So a verdict names the head that it is about, a
//! replica with another head ignores it, and the next comparison makes up for what is missing.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence.

mod comparisons;
mod confirmation;
mod judge;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use coracle_contract::Digest;
use coracle_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

pub use comparisons::Comparisons;
pub use confirmation::{Confirmation, confirm};
pub use judge::{NotTrusted, compared_nodes, judge, trust};

/// A replica's report of its outcome chain at a requested index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainReport {
    /// The chain head at that index, if known.
    pub head: Option<Digest>,
    /// The replica's last applied entry.
    pub applied: Index,
    /// The last entry that the replica could apply.
    pub committed: Index,
    /// The last entry known to be skipped, or 0. Chains with and without an entry are expected to differ.
    pub skipped: Index,
    /// The replica's quarantine, if any.
    pub quarantine: Option<Quarantine>,
}

/// The reports of the reachable replicas.
pub type ChainReports = BTreeMap<NodeId, ChainReport>;

/// The result of a comparison for one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainVerdict {
    /// The index at which the chains were compared.
    pub index: Index,
    /// The head that the replica reported.
    pub own: Option<Digest>,
    /// The verdict on that head.
    pub finding: Finding,
}

/// The verdict on a replica's outcome chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// The chain is authoritative, unless it was outvoted since its report: two operators may choose concurrently.
    Right,
    /// Another chain is authoritative. Holds that chain's head, if known.
    Outvoted(Option<Digest>),
    /// The chains differ, and none has a majority.
    Undecided,
    /// An operator has made the chain authoritative, although it was outvoted.
    Reinstated,
}

/// The quarantine of a replica, which the host persists across restarts.
///
/// The replica still stores the log and votes. It applies no new entries, answers no requests, sends no snapshots,
/// and transfers its leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    /// The verdict that caused the quarantine.
    pub ruling: ChainVerdict,
    /// The replica's last applied entry. A later snapshot must come from another replica, and ends the quarantine.
    pub through: Index,
    /// The last skipped entry, as in the replica's [`ChainReport`].
    pub skipped: Index,
}

impl Quarantine {
    /// Returns true if the replica's state is to be discarded. Otherwise it may be the only correct state.
    pub fn is_outvoted(&self) -> bool {
        matches!(self.ruling.finding, Finding::Outvoted(_))
    }
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.ruling.index;
        match self.is_outvoted() {
            true => write!(
                f,
                "this replica has diverged from the others by entry {index}, and is waiting for their snapshot; \
                 if no other replica remains, see `coracle fsm trust --help`"
            ),
            false => write!(
                f,
                "the replicas have diverged by entry {index}, and no majority of them agrees: start the nodes \
                 that are down, and if that does not help, choose a replica with `coracle fsm trust`"
            ),
        }
    }
}

/// The former name of `ChainReport`.
#[deprecated(note = "renamed to `ChainReport`")]
pub use ChainReport as Testimony;
/// The former name of `ChainReports`.
#[deprecated(note = "renamed to `ChainReports`")]
pub use ChainReports as Testimonies;
/// The former name of `ChainVerdict`.
#[deprecated(note = "renamed to `ChainVerdict`")]
pub use ChainVerdict as Ruling;
