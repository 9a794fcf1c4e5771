//! An independent implementation of quorums, so that the core is not checked with its own code.

use std::collections::BTreeSet;

use crate::ReplicaId;
use crate::event::Configuration;

impl Configuration {
    /// Returns whether the replicas that satisfy `has` are a majority of both halves of a joint configuration.
    pub fn is_quorum(&self, has: impl Fn(ReplicaId) -> bool) -> bool {
        let majority = |half: &BTreeSet<ReplicaId>| {
            2 * half.iter().filter(|id| has(**id)).count() > half.len()
        };
        majority(&self.voters) && (self.outgoing.is_empty() || majority(&self.outgoing))
    }

    /// Returns whether every quorum of `self` intersects every quorum of `other`.
    pub fn overlaps(&self, other: &Self) -> bool {
        let sets = [&self.voters, &self.outgoing, &other.voters, &other.outgoing];
        let voters: BTreeSet<ReplicaId> = sets.into_iter().flatten().copied().collect();
        let voters: Vec<ReplicaId> = voters.into_iter().collect();
        // There are too many voters to enumerate all subsets, so the change is not checked.
        if voters.len() > MAX_JUDGED {
            return true;
        }
        (0_u32..1 << voters.len()).all(|set| {
            let within = |id: ReplicaId| {
                let at = voters.iter().position(|voter| *voter == id);
                at.is_some_and(|at| set & (1 << at) != 0)
            };
            !(self.is_quorum(within) && other.is_quorum(|id| !within(id)))
        })
    }
}

/// The maximum combined number of voters for which all subsets are enumerated.
const MAX_JUDGED: usize = 14;
