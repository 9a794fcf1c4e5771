//! Divergence: replicas have applied the same entries, and their outcome chains differ. Only a fault of a host can cause it.
//!
//! The leader of a group asks every replica for the head of its chain at one index ([`Comparisons`]), and makes a
//! [`Ruling`] for each that has to stop or may go on ([`judge()`]). For example, with three voters:
//!
//! ```text
//! n1  n2  n3
//! a   a   b     n3 is outvoted: it is quarantined until it has a newer snapshot of another replica
//! a   b   -     nobody knows: n1 and n2 are quarantined until n3 has answered
//! a   b   c     all are quarantined until an operator trusts one of them
//! ```
//!
//! None of this is in the log, and messages may be lost or late. So a ruling names the head that it is about, a replica
//! with another head ignores it, and the next comparison makes up for what is missing.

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

/// What a replica answers when it is asked about an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Testimony {
    /// The head of its chain there, if it knows that.
    pub head: Option<Digest>,
    /// The last entry that it has applied.
    pub applied: Index,
    /// The last entry that it could apply.
    pub committed: Index,
    /// The last entry that it knows to be skipped, or 0. Chains with and without an entry rightly differ.
    pub skipped: Index,
    /// Its quarantine, if it is in one.
    pub quarantine: Option<Quarantine>,
}

/// The answers of the replicas that could be asked.
pub type Testimonies = BTreeMap<NodeId, Testimony>;

/// What follows from a comparison for one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ruling {
    /// Where the chains were compared.
    pub index: Index,
    /// The head that the replica has shown.
    pub own: Option<Digest>,
    /// How that stands to the others.
    pub finding: Finding,
}

/// How a replica's chain stands to those of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// It is the one that counts, unless it was outvoted since it was asked: two operators may choose at once.
    Right,
    /// Another one counts, which has this head if that is known.
    Outvoted(Option<Digest>),
    /// The chains differ, and none has a majority.
    Undecided,
    /// An operator has it count, although it was outvoted.
    Reinstated,
}

/// A replica in quarantine keeps the log and votes. It applies nothing, answers nothing, gives no snapshot and hands
/// leadership over. The host keeps this across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    /// What has put it there.
    pub ruling: Ruling,
    /// The last entry that it had applied. A snapshot of a later one is not its own, and ends the quarantine.
    pub through: Index,
    /// As in its [`Testimony`].
    pub skipped: Index,
}

impl Quarantine {
    /// Whether the replica's state is given up. If not, it may be the only right one.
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
                "this replica has diverged from the others by entry {index}, and waits for their snapshot; if \
                 none of them is left, see `coracle fsm trust --help`"
            ),
            false => write!(
                f,
                "the replicas have diverged by entry {index}, and no majority of them agrees: start the nodes that \
                 are down, and if that does not help, choose one with `coracle fsm trust`"
            ),
        }
    }
}
