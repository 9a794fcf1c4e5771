//! Leader leases (thesis §6.4.1). While a lease is valid, no other leader can be elected, so the leader serves reads
//! without contacting its peers.
//!
//! A heartbeat may request a *promise*: the follower that replies votes for no other candidate for an election timeout
//! T. The follower measures T from receipt. The leader measures it from the earlier send time, and subtracts the
//! maximum clock drift:
//!
//! ```text
//! leader    sends ------------------------- lease ends (T - drift)
//! follower        receives ----------------------------- free to vote (T)
//! ```
//!
//! Promises from a quorum form a lease, because every election quorum then includes a replica that withholds its vote.
//! A leadership transfer overrides promises, so a leader that has sent `TimeoutNow` has no lease for the rest of its
//! term.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::core::Core;
use crate::leader::Leader;
use crate::quorum::committed_index;
use crate::{Config, Configuration, Instant, LeaseView, ReplicaId};

/// The maximum number of rounds whose start time is kept. Replies to older rounds do not extend the lease.
const MAX_ROUNDS: usize = 64;

/// The lease state of a leader. It is entirely time-dependent, and therefore part of `Clock`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lease {
    /// The rounds that asked for promises and when they began, oldest first.
    rounds: VecDeque<(u64, Instant)>,
    /// The earliest time at which each peer's promise may expire.
    promises: BTreeMap<ReplicaId, Instant>,
}

impl Lease {
    fn begin(&mut self, round: u64, now: Instant) {
        if self.rounds.len() == MAX_ROUNDS {
            self.rounds.pop_front();
        }
        self.rounds.push_back((round, now));
    }

    fn promise(&mut self, from: ReplicaId, round: u64, hold: Duration) {
        let Ok(at) = self
            .rounds
            .binary_search_by_key(&round, |(round, _)| *round)
        else {
            return;
        };
        let until = self.rounds[at].1 + hold;
        let known = self.promises.entry(from).or_default();
        *known = until.max(*known);
    }

    /// Returns the rounds and promises that have not expired at `now`.
    pub(crate) fn view(&self, config: &Config, now: Instant) -> LeaseView {
        let ages = self.rounds.iter();
        let ages = ages.map(|(round, began)| (*round, now.since(*began)));
        let left = self.promises.iter();
        let left = left.map(|(id, until)| (*id, until.since(now)));
        LeaseView {
            rounds: ages
                .filter(|(_, age)| *age < config.election_timeout)
                .collect(),
            promises: left.filter(|(_, left)| !left.is_zero()).collect(),
        }
    }

    /// Returns the time until which a quorum, counting `own`, is bound by promises.
    fn until(&self, configuration: &Configuration, own: ReplicaId) -> Instant {
        let until = |id: &ReplicaId| match *id == own {
            true => Some(u64::MAX),
            false => self.promises.get(id).map(|until| until.0),
        };
        Instant(committed_index(configuration, until))
    }
}

impl Leader {
    /// Returns whether the lease is valid, which guarantees that no other leader has been elected.
    pub(crate) fn has_lease(&self, core: &Core) -> bool {
        let clock = &core.clock;
        let lease_revoked = self.is_transferring() || self.lease_revoked;
        core.config.check_quorum
            && !lease_revoked
            && self.has_committed_in_term(core)
            && clock.lease.until(core.log.configuration(), core.id())
                > clock.now + core.config.clock_drift
    }

    /// Records the start time of `round`, from which its promises are measured.
    pub(crate) fn begin_lease_round(&self, core: &mut Core, round: u64) {
        let (now, lease) = (core.clock.now, &mut core.clock.lease);
        lease.promises.retain(|id, _| self.peers.contains_key(id));
        lease.begin(round, now);
    }

    pub(crate) fn on_promise(
        &mut self,
        core: &mut Core,
        from: ReplicaId,
        round: u64,
        hold: Duration,
    ) {
        if self.peers.contains_key(&from) && !hold.is_zero() {
            core.clock.lease.promise(from, round, hold);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::fixtures::{
        config, elect, from, heartbeat_reply, initial, lease_read, matched, persisted, promise,
        propose, read, replica, step, step_at, transfer, vote_reply,
    };
    use crate::{Config, Initial, Input, Instant, Raft, TimeoutKind, VoteKind};

    fn timeout(kind: TimeoutKind) -> Input {
        Input::Timeout { kind, jitter: 0 }
    }

    /// The leader of term 2 with check-quorum, whose no-op at 2 is committed.
    fn serving_in(initial: Initial) -> Raft {
        let checked = Config {
            check_quorum: true,
            ..config(1)
        };
        let mut raft = elect(Raft::new(checked, initial, Instant(0), 0));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        raft
    }

    /// As above, with a lease of T = 1000 ms from time 0, less the drift of 100 ms.
    fn leased() -> Raft {
        let mut raft = serving_in(initial(&[1]));
        step(&mut raft, lease_read(1));
        step_at(&mut raft, 300, from(2, 2, promise(1, 1000)));
        raft
    }

    fn is_granted(raft: &mut Raft, millis: u64) -> bool {
        step_at(raft, millis, lease_read(9)) == ["read-ready r9 index=2"]
    }

    #[test]
    fn without_a_lease_a_lease_read_is_confirmed_by_a_round_that_makes_one() {
        let mut raft = serving_in(initial(&[1]));
        assert_eq!(
            step(&mut raft, lease_read(1)),
            [
                "send n1.0->n2.0 t2 heartbeat commit=2 round=1 lease",
                "send n1.0->n3.0 t2 heartbeat commit=0 round=1 lease"
            ]
        );
        assert_eq!(
            step(&mut raft, from(2, 2, promise(1, 1000))),
            ["read-ready r1 index=2"]
        );
        assert!(is_granted(&mut raft, 1));
    }

    #[test]
    fn a_lease_is_counted_from_when_its_round_was_sent_less_the_drift() {
        assert!(is_granted(&mut leased(), 899));
        assert!(!is_granted(&mut leased(), 900));
    }

    #[test]
    fn a_lease_is_as_long_as_what_was_promised() {
        let mut raft = serving_in(initial(&[1]));
        step(&mut raft, lease_read(1));
        step(&mut raft, from(2, 2, promise(1, 500)));
        assert!(is_granted(&mut raft.clone(), 399));
        assert!(!is_granted(&mut raft, 400));

        let mut raft = serving_in(initial(&[1]));
        step(&mut raft, lease_read(1));
        step(&mut raft, from(2, 2, heartbeat_reply(1)));
        assert!(!is_granted(&mut raft, 1), "an echo is no promise");
    }

    #[test]
    fn a_lease_in_use_is_renewed_by_heartbeats_and_one_that_is_not_is_let_go() {
        let mut raft = leased();
        step_at(&mut raft, 500, lease_read(2));
        let effects = step_at(&mut raft, 600, timeout(TimeoutKind::Heartbeat));
        assert_eq!(
            effects[0],
            "send n1.0->n2.0 t2 heartbeat commit=2 round=2 lease"
        );
        step_at(&mut raft, 610, from(2, 2, promise(2, 1000)));
        assert!(is_granted(&mut raft.clone(), 1499));
        let effects = step_at(&mut raft, 700, timeout(TimeoutKind::Heartbeat));
        assert_eq!(effects[0], "send n1.0->n2.0 t2 heartbeat commit=2 round=2");
    }

    #[test]
    fn both_halves_of_a_joint_configuration_have_to_promise() {
        let mut joint = initial(&[1]);
        joint.configurations[0].outgoing = [1, 4, 5].map(replica).into();
        let checked = Config {
            check_quorum: true,
            ..config(1)
        };
        let mut raft = elect(Raft::new(checked, joint, Instant(0), 0));
        step(&mut raft, from(4, 2, vote_reply(VoteKind::Real, true)));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        step(&mut raft, from(4, 2, matched(2)));
        step(&mut raft, lease_read(1));
        step(&mut raft, from(2, 2, promise(1, 1000)));
        step(&mut raft, from(3, 2, promise(1, 1000)));
        assert!(!is_granted(&mut raft.clone(), 1));
        step(&mut raft, from(5, 2, promise(1, 1000)));
        assert!(is_granted(&mut raft, 1));
    }

    #[test]
    fn a_learner_promises_nothing_that_counts() {
        let mut learning = initial(&[1]);
        learning.configurations[0].learners = [replica(4)].into();
        let mut raft = serving_in(learning);
        step(&mut raft, lease_read(1));
        step(&mut raft, from(4, 2, promise(1, 1000)));
        assert!(!is_granted(&mut raft, 1));
    }

    #[test]
    fn there_is_no_lease_before_the_first_commit_of_the_term_nor_without_check_quorum() {
        let checked = Config {
            check_quorum: true,
            ..config(1)
        };
        let mut raft = elect(Raft::new(checked, initial(&[1]), Instant(0), 0));
        step(&mut raft, lease_read(1));
        for _ in 0..2 {
            step(&mut raft, timeout(TimeoutKind::Heartbeat));
        }
        step(&mut raft, from(2, 2, promise(1, 1000)));
        assert!(!is_granted(&mut raft, 1));

        let mut raft = elect(Raft::new(config(1), initial(&[1]), Instant(0), 0));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        step(&mut raft, lease_read(1));
        step(&mut raft, from(2, 2, promise(1, 1000)));
        assert!(!is_granted(&mut raft, 1));
    }

    #[test]
    fn a_transfer_drops_the_lease_and_one_that_may_still_succeed_keeps_it_dropped() {
        // The target is behind: nobody is told to campaign.
        let mut raft = leased();
        step_at(&mut raft, 301, transfer(1, Some(3)));
        assert!(!is_granted(&mut raft.clone(), 310));
        step_at(&mut raft, 320, timeout(TimeoutKind::Transfer));
        assert!(is_granted(&mut raft, 330), "nobody can have been elected");

        // The target was told, and may obey at any later time.
        let mut raft = leased();
        step_at(&mut raft, 301, transfer(1, Some(2)));
        step_at(&mut raft, 320, timeout(TimeoutKind::Transfer));
        assert!(!is_granted(&mut raft, 330));
        step_at(&mut raft, 331, from(2, 2, promise(2, 1000)));
        assert!(!is_granted(&mut raft, 332), "not in this term");
    }

    #[test]
    fn a_lease_does_not_outlive_leadership() {
        let mut raft = leased();
        step_at(&mut raft, 400, from(3, 5, heartbeat_reply(0)));
        step_at(&mut raft, 400, persisted(5, 3));
        let mut raft = {
            step_at(&mut raft, 400, timeout(TimeoutKind::Election));
            step_at(&mut raft, 400, persisted(6, 4));
            step_at(&mut raft, 400, from(2, 6, vote_reply(VoteKind::Real, true)));
            step_at(&mut raft, 400, persisted(6, 5));
            step_at(&mut raft, 400, from(2, 6, matched(3)));
            raft
        };
        assert_eq!(raft.status().commit, 3);
        let effects = step_at(&mut raft, 401, lease_read(9));
        assert_eq!(effects.len(), 2, "a round has to be asked: {effects:?}");
    }

    #[test]
    fn a_read_by_index_is_never_granted_by_a_lease() {
        let mut raft = leased();
        let effects = step_at(&mut raft, 400, read(2));
        assert_eq!(effects.len(), 2, "{effects:?}");
        step_at(&mut raft, 400, propose("x"));
    }
}
