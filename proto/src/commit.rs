//! Advances the commit index: a leader counts replicas, and a follower adopts the leader's index.

use crate::core::Core;
use crate::leader::Leader;
use crate::quorum::committed_index;
use crate::{Index, ReplicaId};

impl Leader {
    /// Commits the entries that are durable on a majority and in enough zones, and returns whether the commit index
    /// advanced. The leader's own copy counts only once it is durable. Only entries of the current term are committed
    /// by counting replicas, which also commits all earlier entries. An older entry can be lost even if a majority has
    /// it (figure 3.7 of the thesis):
    ///
    /// ```text
    /// index   1 2
    /// s1      1 2    led term 2, and leads term 4 now
    /// s2      1 2
    /// s3      1 2    has just received entry 2 from s1: it is on three of five
    /// s4      1
    /// s5      1 3    led term 3, elected by s3, s4 and itself
    /// ```
    ///
    /// If s1 died now, s5 could be elected again: s3 and s4 find its last term, 3, higher than their
    /// own. It would overwrite entry 2 everywhere. Once an entry of term 4 is on a majority, s5
    /// gets no majority any more, and entry 2 is safe below it.
    pub(crate) fn advance_commit(&mut self, core: &mut Core) -> bool {
        let own = core.id();
        let matched = |id: &ReplicaId| match self.peers.get(id) {
            Some(peer) => Some(peer.matched),
            None => (*id == own).then(|| core.log.durable()),
        };
        let index = committed_index(core.log.configuration(), matched);
        let index = index.min(core.zones.reached(core.log.configuration(), matched));
        let own_term = core.log.term_at(index) == Some(core.term());
        if index <= core.commit || !own_term {
            return false;
        }
        core.commit = index;
        self.uncommitted.release(index);
        self.start_waiting_round(core);
        self.replicate_all(core, true);
        true
    }

    /// Returns whether an entry of the current term is committed. Until then, the leader's commit index may be stale
    /// (thesis §6.4).
    pub(crate) fn has_committed_in_term(&self, core: &Core) -> bool {
        core.commit >= self.first
    }
}

impl Core {
    /// Adopts the leader's commit `index`, but only up to `matched`. Later local entries may come from another leader
    /// and may still be overwritten.
    pub(crate) fn follow_commit(&mut self, index: Index, matched: Index) {
        self.commit = self.commit.max(index.min(matched));
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::fixtures::{
        elect, follower, from, heartbeat, id, initial, leader, matched, persisted, propose,
        replica, step,
    };
    use crate::{Configuration, Input, Instant, NodeId, Raft};

    const NOTHING: [&str; 0] = [];

    #[test]
    fn a_majority_of_followers_commits_without_the_leaders_disk_but_is_applied_after_it() {
        let mut raft = leader(&[1]);
        step(&mut raft, from(2, 2, matched(2)));
        assert_eq!(
            raft.status().commit,
            0,
            "one follower is no majority of three"
        );
        step(&mut raft, from(3, 2, matched(2)));
        assert_eq!(raft.status().commit, 2);
        assert_eq!(step(&mut raft, persisted(2, 2)), ["commit 2"]);
    }

    #[test]
    fn the_leader_counts_itself_once_its_own_write_is_durable() {
        let mut raft = leader(&[1]);
        step(&mut raft, from(2, 2, matched(2)));
        assert_eq!(
            step(&mut raft, persisted(2, 2)),
            ["send n1.0->n2.0 t2 append prev=2/2 [] commit=2", "commit 2"]
        );
    }

    #[test]
    fn an_entry_of_an_older_term_is_not_committed_by_counting() {
        // Paper, figure 8: a majority holds the entry of term 1, which may still be overwritten.
        let mut raft = leader(&[1]);
        step(&mut raft, persisted(2, 2));
        assert!(
            step(&mut raft, from(2, 2, matched(1))).len() == 1,
            "only the no-op is sent"
        );
        step(&mut raft, from(3, 2, matched(1)));
        assert_eq!(raft.status().commit, 0);
        step(&mut raft, from(3, 2, matched(2)));
        assert_eq!(raft.status().commit, 2, "with the no-op, all before it");
    }

    #[test]
    fn answers_of_another_term_do_not_count() {
        let mut raft = leader(&[1]);
        step(&mut raft, persisted(2, 2));
        assert_eq!(step(&mut raft, from(2, 1, matched(2))), NOTHING);
        assert_eq!(raft.status().commit, 0);
    }

    #[test]
    fn a_match_beyond_the_leaders_log_stops_the_group() {
        let mut raft = leader(&[1]);
        assert_eq!(
            step(&mut raft, from(2, 2, matched(3))),
            ["fatal: n2.0 acknowledged entries up to 3, but the log ends at 2/2"]
        );
    }

    #[test]
    fn a_joint_configuration_commits_by_both_majorities() {
        let mut joint = initial(&[1]);
        joint.configurations[0].outgoing = [1, 4, 5].map(replica).into();
        let mut raft = Raft::new(crate::tests::fixtures::config(1), joint, Instant(0), 0);
        step(&mut raft, Input::Campaign { jitter: 0 });
        step(&mut raft, persisted(2, 1));
        for node in [2, 4] {
            let granted = crate::tests::fixtures::vote_reply(crate::VoteKind::Real, true);
            step(&mut raft, from(node, 2, granted));
        }
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        step(&mut raft, from(3, 2, matched(2)));
        assert_eq!(
            raft.status().commit,
            0,
            "the outgoing half has not answered"
        );
        step(&mut raft, from(5, 2, matched(2)));
        assert_eq!(raft.status().commit, 2);
    }

    #[test]
    fn a_leader_outside_its_configuration_does_not_count_itself() {
        let mut initial = initial(&[1, 1]);
        initial.configurations.push(Configuration {
            index: 2,
            ..Configuration::initial([2, 3].map(NodeId))
        });
        let raft = Raft::new(crate::tests::fixtures::config(1), initial, Instant(0), 0);
        let mut raft = elect(raft);
        let granted = crate::tests::fixtures::vote_reply(crate::VoteKind::Real, true);
        step(&mut raft, from(3, 2, granted));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(3)));
        assert_eq!(raft.status().commit, 0);
        step(&mut raft, from(3, 2, matched(3)));
        assert_eq!(raft.status().commit, 3);
    }

    #[test]
    fn a_heartbeat_beyond_the_log_stops_a_replica_that_lost_its_data() {
        let mut raft = follower(&[1]);
        let effects = step(&mut raft, from(2, 1, heartbeat(2, 0)));
        assert!(effects[0].starts_with("fatal: n2.0 says"), "{effects:?}");
    }

    #[test]
    fn uncommitted_bytes_are_bounded_and_given_back_by_commitment() {
        let config = crate::Config {
            max_uncommitted_bytes: 10,
            ..crate::tests::fixtures::config(1)
        };
        let raft = Raft::new(config, initial(&[1]), Instant(0), 0);
        let mut raft = elect(raft);
        let large = step(&mut raft, propose("much larger than that"));
        assert_eq!(large.last().map(String::as_str), Some("accepted p1 2/3"));
        assert_eq!(
            step(&mut raft, propose("x")),
            ["refused p1: the leader has too much uncommitted data"]
        );
        step(&mut raft, from(2, 2, matched(3)));
        step(&mut raft, from(3, 2, matched(3)));
        let after = step(&mut raft, propose("x"));
        assert_eq!(after.last().map(String::as_str), Some("accepted p1 2/4"));
        assert_eq!(raft.status().last, id(2, 4));
    }
}
