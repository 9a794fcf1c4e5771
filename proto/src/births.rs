//! The index at which a change may add replicas, so that a replica's name says whether it is a witness.
//!
//! A replica is named after the entry that adds it. If that entry is overwritten, the next leader may add the same node
//! at the same index, and the replica that exists already goes on under that name:
//!
//! ```text
//! term 1  n1 adds the learner n4 by entry 9, which reaches only n4     n4.9 runs the state machine
//! term 2  n2 adds the witness n4 by its own entry 9                    n4.9 gets entries without payloads
//! ```
//!
//! The other way round, a log without payloads would count as a full one. So witnesses are born only at every
//! sixteenth index, and other replicas never there. The leader fills the gap with no-ops.
//!
//! A replica is *born* at the index of the configuration entry that added it, which distinguishes it from other
//! replicas of the group on that node. A *witness* is a replica that votes, but stores no commands and runs no state
//! machine.

use crate::{Change, ChangeRefusal, Configuration, Index};

/// Witnesses are added only at multiples of this index. The stride is large so that other replicas, which are more
/// common, seldom need a no-op.
const WITNESS_STRIDE: Index = 16;

/// Returns the first index from `next` on at which an entry may make these changes to `now`.
pub(crate) fn index_for(
    next: Index,
    now: &Configuration,
    changes: &[Change],
) -> Result<Index, ChangeRefusal> {
    let new = changes
        .iter()
        .filter(|change| now.replica_of(change.node()).is_none());
    let (mut witness, mut full) = (false, false);
    for change in new {
        witness |= matches!(change, Change::Witness(_));
        full |= matches!(change, Change::Voter(_) | Change::Learner(_));
    }
    match (witness, full) {
        (true, true) => Err(ChangeRefusal::MixedKinds),
        (true, false) => Ok(next.next_multiple_of(WITNESS_STRIDE)),
        (false, true) if next.is_multiple_of(WITNESS_STRIDE) => Ok(next + 1),
        (false, _) => Ok(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::{change, config, elect, from, initial, matched, persisted, step};
    use crate::{Config, Instant, NodeId, Raft};
    use Change::{Learner, Remove, Voter, Witness};

    const NEW: NodeId = NodeId(4);

    fn index(next: Index, changes: &[Change]) -> Result<Index, ChangeRefusal> {
        index_for(
            next,
            &Configuration::initial([1, 2, 3].map(NodeId)),
            changes,
        )
    }

    #[test]
    fn no_index_can_bear_both_a_witness_and_a_full_replica() {
        let all = |change: Change| (1..100).map(move |next| index(next, &[change]));
        for full in all(Learner(NEW)).chain(all(Voter(NEW))) {
            assert!(all(Witness(NEW)).all(|witness| witness != full), "{full:?}");
        }
        let both = [Witness(NEW), Learner(NodeId(5))];
        assert_eq!(index(7, &both), Err(ChangeRefusal::MixedKinds));
    }

    #[test]
    fn a_change_that_adds_nobody_takes_the_next_index() {
        for changes in [&[][..], &[Remove(NEW)], &[Learner(NodeId(3))]] {
            assert_eq!([15, 16].map(|next| index(next, changes)), [Ok(15), Ok(16)]);
        }
    }

    #[test]
    fn a_leader_fills_the_gap_before_a_witness() {
        let config = Config {
            witnesses_born_apart: true,
            ..config(1)
        };
        let mut raft = elect(Raft::new(config, initial(&[1]), Instant(0), 0));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        step(&mut raft, change(&[Witness(NEW)]));
        let status = raft.status();
        let born = status
            .configuration
            .replica_of(NEW)
            .map(|replica| replica.born);
        assert_eq!((born, status.last.index), (Some(16), 16));
    }
}
