//! The core of one group: dispatch of inputs to the role that handles them.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A *promise* is a follower's
//! commitment not to vote for a while, on which the leader's read lease depends. The *core* is this crate's Raft state
//! machine, and the *driver* is the caller that performs its I/O.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::clock::Clock;
use crate::core::{Core, Outbox};
use crate::log::Log;
use crate::read_index::Reader;
use crate::role::{Follower, State};
use crate::transfer::Transfer;
use crate::violation::{Violation, violation};
use crate::writes::Writes;
use crate::{
    Config, Configuration, Effect, Effects, Entry, HardState, Index, Initial, Input, Instant,
    LogId, NodeId, PersistId, ProposalId, ReadId, ReadMode, RefuseReason, ReplicaId, Role, Status,
    Term, TimeView, TransferOutcome, Zones,
};

/// The Raft state machine of one replica of one group.
///
/// - *Input*: [`step`](Self::step) is the only way in; it may be called at any time.
/// - *Output*: effects, in the order in which they are to be begun. None has to wait for another,
///   but writes of one group become durable in the order of their ids.
/// - *Time*: [`deadline`](Self::deadline) says when to call `step` with a timeout at the latest.
/// - *State*: the other methods only look at it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Raft {
    pub(crate) core: Core,
    pub(crate) state: State,
    /// A leadership transfer that this replica started before stepping down, kept until the new leader is known.
    pub(crate) handover: Option<Transfer>,
    /// An inconsistency in the initial state, reported by the first step.
    broken: Option<Violation>,
    pub(crate) halted: bool,
}

impl Raft {
    /// Creates a follower from its durable state. `jitter` is a fresh random number. If `initial` is inconsistent, the
    /// first step emits [`Effect::Fatal`].
    pub fn new(config: Config, initial: Initial, now: Instant, jitter: u64) -> Self {
        let hard_state = initial.hard_state;
        let snapshot = initial.snapshot.as_ref().map(|meta| meta.last);
        let applied = snapshot.unwrap_or_default().max(initial.floor).index;
        let log = Log::new(initial, config.cache_bytes).and_then(|log| match log.last().index {
            last if last < applied => {
                violation!("the log ends at {last}, below the snapshot index {applied}")
            }
            _ => Ok(log),
        });
        let (log, broken) = match log {
            Ok(log) => (log, None),
            Err(violation) => (Log::empty(), Some(violation)),
        };
        // Lease promises are not persisted, so assume that one was made before the restart.
        let bound = config.check_quorum && hard_state.term > 0;
        let clock = Clock::new(&config, now, jitter, bound);
        Self {
            core: Core {
                config,
                hard_state,
                log,
                commit: applied,
                announced: applied,
                known_in: hard_state.term,
                is_known_in_stored: false,
                announced_configuration: 0,
                writes: Writes::default(),
                read_request_id: jitter,
                down: BTreeSet::new(),
                zones: Zones::default(),
                clock,
                out: Outbox::default(),
            },
            state: State::follower(None),
            handover: None,
            broken,
            halted: false,
        }
    }

    /// Sets the zones that commits wait for, starting with the first step.
    #[must_use]
    pub fn in_zones(mut self, zones: Zones) -> Self {
        self.core.zones = zones;
        self
    }

    /// Processes one input and appends the resulting effects to `effects`, in order.
    pub fn step(&mut self, now: Instant, input: Input, effects: &mut Effects) {
        if self.halted {
            refuse(input, None, effects);
            return;
        }
        self.core.clock.now = now;
        let previous_commit = self.core.commit;
        let before = (self.core.term(), self.leader(), self.state.role());
        let outcome = match self.broken.take() {
            Some(broken) => {
                refuse(input, None, &mut self.core.out.events);
                Err(broken)
            }
            None => self.dispatch(input),
        };
        let outcome = outcome.and_then(|()| self.advance_membership());
        self.advance_transfer();
        self.core.announce_commit();
        self.core.announce_configurations();
        if before != (self.core.term(), self.leader(), self.state.role()) {
            let (term, leader) = (self.core.term(), self.leader());
            let changed = Effect::LeaderChanged { term, leader };
            self.core.out.events.push(changed);
        }
        match outcome {
            Ok(()) => {
                self.assert_invariants(previous_commit);
                self.core.flush(effects);
            }
            Err(Violation(reason)) => self.halt(reason, effects),
        }
    }

    /// Returns the replica's status, for diagnostics and tests.
    pub fn status(&self) -> Status {
        let leader = match &self.state {
            State::Leader(leader) => Some(leader),
            _ => None,
        };
        let log = &self.core.log;
        Status {
            id: self.core.id(),
            role: self.state.role(),
            hard_state: self.core.hard_state,
            leader: self.leader(),
            commit: self.core.commit,
            last: log.last(),
            floor: log.floor(),
            configuration: log.configuration().clone(),
            configuration_committed: log.configuration().index <= self.core.commit,
            transferee: leader.and_then(|leader| Some(leader.transfer.as_ref()?.to)),
            uncommitted_bytes: leader.map_or(0, |leader| leader.uncommitted.bytes()),
            quiet: match &self.state {
                State::Follower(follower) => follower.quiet,
                State::Leader(leader) => leader.quiet,
                State::PreCandidate(_) | State::Candidate(_) => false,
            },
            peers: leader.map_or_else(Vec::new, |leader| leader.peer_status()),
        }
    }

    /// Returns the current role. Cheaper than [`status`](Self::status).
    pub fn role(&self) -> Role {
        self.state.role()
    }

    /// Term and vote, durable or not; cheaper than [`status`](Self::status).
    pub fn hard_state(&self) -> HardState {
        self.core.hard_state
    }

    /// The commit index; cheaper than [`status`](Self::status).
    pub fn commit(&self) -> Index {
        self.core.commit
    }

    /// The configuration in force: the last in the log, committed or not.
    pub fn configuration(&self) -> &Configuration {
        self.core.log.configuration()
    }

    /// Returns the time-dependent state, relative to `now`.
    pub fn time_view(&self, now: Instant) -> TimeView {
        self.core.clock.view(&self.core.config, now)
    }

    /// The known leader of the term.
    pub fn leader(&self) -> Option<ReplicaId> {
        match &self.state {
            State::Follower(follower) => follower.leader,
            State::Leader(_) => Some(self.core.id()),
            State::PreCandidate(_) | State::Candidate(_) => None,
        }
    }

    /// The cached entries `from..=through`, at most `max_bytes` of payload but at least one;
    /// `None` if `from` is not in the cache (read the log instead).
    pub fn cached(&self, from: Index, through: Index, max_bytes: usize) -> Option<Vec<Entry>> {
        self.core.log.cached(from, through, max_bytes, usize::MAX)
    }

    /// Term of the entry at `index`; `None` below the floor or above the last.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.core.log.term_at(index)
    }

    /// The configuration in force at `index` (at or above the floor).
    pub fn configuration_at(&self, index: Index) -> Option<&Configuration> {
        self.core.log.configuration_at(index)
    }

    /// Returns whether a snapshot ending at `last` would be installed. Call this before receiving its data.
    pub fn wants_snapshot(&self, term: Term, last: LogId) -> bool {
        !self.halted && self.core.wants_snapshot(term, last)
    }

    /// Returns the nodes that this replica needs to reach: the leader, and the members of the current and committed
    /// configurations.
    pub fn contacts(&self) -> Vec<NodeId> {
        let log = &self.core.log;
        let mut members = log.configuration().members();
        if let Some(committed) = log.configuration_at(self.core.commit) {
            members.extend(committed.members());
        }
        members.extend(self.leader());
        let own = self.core.id().node;
        let mut nodes: Vec<_> = members.iter().map(|id| id.node).collect();
        nodes.retain(|node| *node != own);
        nodes.dedup();
        nodes
    }

    /// Becomes a follower in the current term.
    pub(crate) fn become_follower(&mut self, leader: Option<ReplicaId>) {
        let led = matches!(self.state, State::Leader(_));
        self.enter(State::follower(leader), leader);
        if led {
            self.core.clock.restart_election();
        }
    }

    /// Changes the role. Pending reads are refused, with `leader` as a hint.
    pub(crate) fn enter(&mut self, state: State, leader: Option<ReplicaId>) {
        match std::mem::replace(&mut self.state, state) {
            State::Leader(mut old) => {
                self.handover = old.transfer.take().or(self.handover.take());
                self.core.clock.restart_transfer(&self.core.config);
                old.resign(&mut self.core, leader);
            }
            State::Follower(mut old) => old.reads.refuse_all(&mut self.core, leader),
            State::PreCandidate(_) | State::Candidate(_) => {}
        }
    }

    fn dispatch(&mut self, input: Input) -> Result<(), Violation> {
        match input {
            Input::Received(envelope) => self.on_received(envelope),
            Input::Persisted { id } => self.on_persisted(id),
            Input::Timeout { kind, jitter } => self.on_timeout(kind, jitter),
            Input::Campaign { jitter } => match self.state {
                State::Leader(_) => Ok(()),
                _ => self.campaign(jitter),
            },
            Input::Propose { id, payload } => self.on_propose(id, payload),
            Input::ChangeConfiguration { id, change } => self.on_change_configuration(id, change),
            Input::Read { id, mode } => {
                self.on_read(id, mode);
                Ok(())
            }
            Input::Transfer { id, to } => {
                self.on_transfer(id, to);
                Ok(())
            }
            Input::ForgetLeader => {
                self.forget_leader();
                Ok(())
            }
            Input::SetPriority(priority) => {
                self.core.config.priority = priority;
                self.core.clock.reconfigure(&self.core.config);
                Ok(())
            }
            Input::SetZones(zones) => {
                self.core.zones = zones;
                if let State::Leader(leader) = &mut self.state {
                    leader.advance_commit(&mut self.core);
                }
                Ok(())
            }
            Input::LogRead { to, entries } => {
                if let State::Leader(leader) = &mut self.state {
                    leader.on_log_read(&mut self.core, to, entries);
                }
                Ok(())
            }
            Input::SnapshotSent { to, .. } => {
                if let State::Leader(leader) = &mut self.state {
                    leader.on_snapshot_sent(to);
                }
                Ok(())
            }
            Input::Compacted { floor, snapshot } => self.core.on_compacted(floor, &snapshot),
            Input::PeerDown(node) => {
                self.on_peer_down(node);
                Ok(())
            }
            Input::PeerUp(node) => {
                self.on_peer_up(node);
                Ok(())
            }
            Input::Configure(config) => {
                self.configure(config);
                Ok(())
            }
        }
    }

    fn on_persisted(&mut self, id: PersistId) -> Result<(), Violation> {
        self.core.on_persisted(id)?;
        match &mut self.state {
            State::Leader(leader) => {
                leader.replicate_to_witnesses(&mut self.core);
                leader.advance_commit(&mut self.core);
                Ok(())
            }
            _ => self.on_vote_durable(),
        }
    }

    fn on_propose(&mut self, id: ProposalId, payload: Bytes) -> Result<(), Violation> {
        self.wake();
        if let State::Leader(leader) = &mut self.state {
            return leader.propose(&mut self.core, id, payload);
        }
        let leader = self.leader();
        let input = Input::Propose { id, payload };
        refuse(input, leader, &mut self.core.out.events);
        Ok(())
    }

    fn on_read(&mut self, id: ReadId, mode: ReadMode) {
        self.wake();
        if let State::Leader(leader) = &mut self.state {
            leader.read(&mut self.core, Reader::Local(id), mode);
            return;
        }
        if self.read_remotely(id, mode) {
            return;
        }
        let leader = self.leader();
        refuse(Input::Read { id, mode }, leader, &mut self.core.out.events);
    }

    /// Applies new settings. Existing deadlines are kept, except for a leader's next heartbeat.
    fn configure(&mut self, config: Config) {
        self.wake();
        let core = &mut self.core;
        let (group, id) = (core.config.group, core.config.id);
        core.config = Config {
            group,
            id,
            ..config
        };
        core.clock.reconfigure(&core.config);
        if let State::Leader(_) = self.state {
            core.clock.restart_heartbeat(&core.config);
        }
    }

    /// Forgets a leader that an external failure detector reports dead. Any lease promise is kept, because the leader
    /// may still be serving reads.
    fn forget_leader(&mut self) {
        if let State::Follower(Follower {
            leader: Some(_), ..
        }) = &self.state
        {
            self.wake();
            self.become_follower(None);
        }
    }

    /// Stops the core permanently. Discards the step's writes and messages, which are based on inconsistent state.
    fn halt(&mut self, reason: String, effects: &mut Effects) {
        self.become_follower(None);
        self.abandon_handover();
        self.halted = true;
        effects.extend(std::mem::take(&mut self.core.out).into_terminal());
        effects.push(Effect::Fatal { reason });
    }
}

/// Refuses a request with `NotLeader`, so that it still gets exactly one terminal effect. Ignores other inputs.
pub(crate) fn refuse(input: Input, leader: Option<ReplicaId>, effects: &mut Effects) {
    let reason = RefuseReason::NotLeader { leader };
    match input {
        Input::Propose { id, payload } => effects.push(Effect::Refused {
            id,
            reason,
            payload,
        }),
        Input::ChangeConfiguration { id, .. } => effects.push(Effect::Refused {
            id,
            reason,
            payload: Bytes::new(),
        }),
        Input::Read { id, .. } => effects.push(Effect::ReadRefused { id, reason }),
        Input::Transfer { id, .. } => effects.push(Effect::TransferEnded {
            id,
            outcome: TransferOutcome::NotLeader { leader },
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::{
        config, elect, follower, from, heartbeat, heartbeat_reply, id, initial, leader, matched,
        persisted, propose, replica, step, step_at, vote,
    };
    use crate::{HardState, SnapshotMeta, TimeoutKind, VoteKind};

    const NOTHING: [&str; 0] = [];

    fn timeout(kind: TimeoutKind) -> Input {
        Input::Timeout { kind, jitter: 0 }
    }

    #[test]
    fn a_leader_that_hears_no_quorum_for_a_timeout_steps_down() {
        let checked = Config {
            check_quorum: true,
            ..config(1)
        };
        let mut raft = elect(Raft::new(checked, initial(&[1]), Instant(0), 0));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        assert_eq!(step(&mut raft, timeout(TimeoutKind::Election)), NOTHING);
        assert_eq!(
            step(&mut raft, timeout(TimeoutKind::Election)),
            ["leader t2 none"]
        );
        assert_eq!(raft.role(), Role::Follower);
    }

    #[test]
    fn a_leader_whose_disk_hangs_for_a_timeout_steps_down_though_its_peers_answer() {
        let checked = Config {
            check_quorum: true,
            ..config(1)
        };
        let mut raft = elect(Raft::new(checked, initial(&[1]), Instant(0), 0));
        step(&mut raft, from(2, 2, heartbeat_reply(0)));
        assert_eq!(step(&mut raft, timeout(TimeoutKind::Election)), NOTHING);
        step(&mut raft, from(2, 2, heartbeat_reply(0)));
        assert_eq!(
            step(&mut raft, timeout(TimeoutKind::Election)),
            ["leader t2 none"]
        );
    }

    #[test]
    fn heartbeats_carry_at_most_what_is_known_to_match() {
        let mut raft = leader(&[1]);
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(3, 2, matched(2)));
        assert_eq!(
            step_at(&mut raft, 100, timeout(TimeoutKind::Heartbeat)),
            [
                "send n1.0->n2.0 t2 heartbeat commit=0 round=0",
                "send n1.0->n3.0 t2 heartbeat commit=2 round=0"
            ]
        );
        let next = Instant(200_000_000);
        assert_eq!(raft.deadline(), Some((next, TimeoutKind::Heartbeat)));
    }

    #[test]
    fn a_restart_begins_as_a_follower_at_the_snapshot_with_the_vote_kept() {
        let meta = SnapshotMeta {
            last: id(1, 2),
            configuration: Configuration::initial([1, 2, 3].map(NodeId)),
        };
        let restarted = Initial {
            hard_state: HardState {
                term: 4,
                vote: Some(replica(1)),
            },
            snapshot: Some(meta),
            ..initial(&[1, 1, 2])
        };
        let mut raft = Raft::new(config(1), restarted, Instant(0), 0);
        let status = raft.status();
        assert_eq!(
            (status.role, status.leader, status.commit),
            (Role::Follower, None, 2)
        );
        assert_eq!(
            step(&mut raft, from(2, 4, vote(VoteKind::Real, id(2, 3)))),
            ["send n1.0->n2.0 t4 vote refused"]
        );
    }

    #[test]
    fn a_log_that_cannot_be_is_told_at_the_first_step() {
        let violation = Initial {
            last: 9,
            ..initial(&[])
        };
        let mut raft = Raft::new(config(1), violation, Instant(0), 0);
        assert_eq!(
            step(&mut raft, propose("x")),
            [
                "refused p1: no leader is known",
                "fatal: the stored term boundaries are inconsistent with a log from 0/0 to index 9"
            ]
        );
        assert_eq!(
            step(
                &mut raft,
                Input::Read {
                    id: ReadId(1),
                    mode: ReadMode::Index
                }
            ),
            ["read-refused r1: no leader is known"]
        );
    }

    #[test]
    fn the_own_drivers_impossible_claims_stop_the_group() {
        let snapshot = SnapshotMeta {
            last: id(1, 1),
            configuration: Configuration::default(),
        };
        let floor = id(1, 1);
        let claims = [persisted(1, 1), Input::Compacted { floor, snapshot }];
        for claim in claims {
            let effects = step(&mut follower(&[1]), claim);
            assert!(effects[0].starts_with("fatal: "), "{effects:?}");
        }
    }

    #[test]
    fn time_is_no_part_of_the_state() {
        let (mut early, mut late) = (follower(&[1]), follower(&[1]));
        step_at(&mut early, 1, from(2, 1, heartbeat(0, 0)));
        step_at(&mut late, 900, from(2, 1, heartbeat(0, 0)));
        assert_eq!(early, late);
        assert_ne!(early.deadline(), late.deadline());
    }

    #[test]
    fn contacts_are_the_members_and_the_leader() {
        let mut raft = follower(&[1]);
        assert_eq!(raft.contacts(), [NodeId(2), NodeId(3)]);
        step(&mut raft, from(9, 1, heartbeat(0, 0)));
        assert_eq!(raft.contacts(), [NodeId(2), NodeId(3), NodeId(9)]);
    }
}
