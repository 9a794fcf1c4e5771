//! The invariants of one group, and the events that concern several of them.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::Digest;
use coracle_driver::Event;
use coracle_driver::task::WaiterId;
use coracle_proto::{Configuration, Entry, GroupId, Index, Instant, LogId, NodeId, Term};

use super::acknowledged::Acknowledged;
use super::answers::Answers;
use super::check_quorum::CheckQuorum;
use super::commit_quorum::CommitQuorum;
use super::election_safety::ElectionSafety;
use super::exactly_once::{self, ExactlyOnce};
use super::fresh_reads::FreshReads;
use super::leader_completeness::LeaderCompleteness;
use super::log_matching::LogMatching;
use super::membership::{self, Membership};
use super::outcome_chain::OutcomeChain;
use super::own_word::ReportedStatus;
use super::pre_vote::PreVote;
use super::shadow::Shadow;
use super::state_machine_safety::StateMachineSafety;
use super::stickiness::Stickiness;
use super::vote_once::VoteOnce;
use super::witness::Witness;
use super::{Check, Violation};

/// The invariants of one group.
#[derive(Debug, Default)]
pub(super) struct GroupInvariants {
    pub(super) membership: Membership,
    pub(super) shadows: BTreeMap<NodeId, Shadow>,
    pub(super) election_safety: ElectionSafety,
    pub(super) vote_once: VoteOnce,
    pub(super) log_matching: LogMatching,
    pub(super) leader_completeness: LeaderCompleteness,
    pub(super) state_machine_safety: StateMachineSafety,
    pub(super) commit_quorum: CommitQuorum,
    pub(super) exactly_once: ExactlyOnce,
    pub(super) outcome_chain: OutcomeChain,
    pub(super) acknowledged: Acknowledged,
    pub(super) stickiness: Stickiness,
    pub(super) check_quorum: CheckQuorum,
    /// The invariant of pre-votes, if the run has them.
    pub(super) pre_vote: Option<PreVote>,
    pub(super) witness: Witness,
    pub(super) answers: Answers,
    pub(super) fresh_reads: FreshReads,
    pub(super) own_word: ReportedStatus,
    /// The nodes whose configuration changes during their turn, so that the active one is uncertain.
    pub(super) changing: BTreeSet<NodeId>,
    /// Nodes that have removed their replica in their last turn.
    pub(super) removing: BTreeSet<NodeId>,
}

impl GroupInvariants {
    /// Checks a node's commit index. Returns the entries that were not known to be committed before.
    pub(super) fn committed(
        &mut self,
        at: NodeId,
        term: Term,
        through: Index,
    ) -> Result<Vec<Entry>, Violation> {
        let Some(shadow) = self.shadows.get(&at) else {
            return Ok(Vec::new());
        };
        let news = self.state_machine_safety.committed(at, shadow, through)?;
        let news: Vec<Entry> = news.to_vec();
        if let Some(last) = news.last() {
            self.commit_quorum
                .committed(last.id(), &self.membership, &self.shadows)?;
            self.leader_completeness.committed(term, last.id());
        }
        Ok(news)
    }

    /// Applies committed entries to the reference model of an fsm.
    pub(super) fn mean(
        &mut self,
        news: &[Entry],
        images: &BTreeMap<Digest, exactly_once::State>,
    ) -> Check {
        for entry in news {
            if let Some(skipped) = self.exactly_once.skips(entry) {
                self.skip(skipped, entry.index, images)?;
            }
            let fates = self.exactly_once.committed(entry, images)?;
            self.outcome_chain.committed(entry.index, fates);
        }
        Ok(())
    }

    /// Recomputes the model after an entry was skipped, because all later outcomes may change.
    fn skip(
        &mut self,
        index: Index,
        by: Index,
        images: &BTreeMap<Digest, exactly_once::State>,
    ) -> Check {
        let mut again = self.exactly_once.without(index);
        for entry in self.state_machine_safety.entries(by - 1) {
            again.committed(entry, images)?;
        }
        self.exactly_once = again;
        self.outcome_chain.pass_over();
        self.state_machine_safety.skipped(index, by);
        Ok(())
    }

    pub(super) fn takes(&mut self, id: GroupId, at: NodeId, now: Instant, events: &[Event]) {
        let Some(shadow) = self.shadows.get_mut(&at) else {
            return;
        };
        shadow.fleeting.clear();
        self.changing.remove(&at);
        // The next replica is a new member, whose terms start over. The previous replica's messages have been checked
        // by now.
        if self.removing.remove(&at) {
            self.fresh_reads.crashed(at);
            self.own_word.crashed(at);
        }
        let log = &shadow.asked;
        self.stickiness.takes(at, now, log);
        self.check_quorum.takes(at, now);
        let term = log.hard_state.term;
        self.fresh_reads.takes(at, now, term);
        for event in events {
            self.stickiness.told(at, id, event);
            self.answers.told(event, id);
            match event {
                Event::Read {
                    group,
                    mode,
                    waiter,
                } if *group == id => self.fresh_reads.told(at, *waiter, *mode),
                Event::Persisted { group, id: write } if *group == id => {
                    shadow.hosting.take_if(|hosting| hosting == write);
                }
                _ => {}
            }
            let Event::Received(envelopes) = event else {
                continue;
            };
            for envelope in envelopes.iter().filter(|envelope| envelope.group == id) {
                self.answers.heard(envelope);
                if !log.hosted || shadow.hosting.is_some() || envelope.to.born != log.born {
                    continue;
                }
                self.stickiness.heard(envelope, log);
                self.check_quorum.heard(envelope);
                self.fresh_reads.heard(envelope);
                self.own_word.heard(envelope, term);
                if let Some(pre_vote) = &mut self.pre_vote {
                    pre_vote.heard(envelope);
                }
            }
        }
    }

    pub(super) fn turned(&mut self, at: NodeId) -> Check {
        let Some(shadow) = self.shadows.get(&at) else {
            return Ok(());
        };
        let membership = &self.membership;
        let configuration = || in_force(shadow, membership);
        self.check_quorum.turned(at, configuration)
    }

    /// Checks a read index that a node gives to its client. Only leaders are checked, because a follower gets the index
    /// from its leader.
    pub(super) fn read_ready(&mut self, at: NodeId, waiter: WaiterId) -> Check {
        let Some(shadow) = self.shadows.get(&at) else {
            return Ok(());
        };
        let leader = self.election_safety.leader(shadow.asked.hard_state.term);
        match leader.filter(|leader| leader.node == at) {
            Some(leader) if !self.changing.contains(&at) => {
                let counts = counts(&self.shadows, &self.membership, at);
                self.fresh_reads.granted(leader, waiter, counts)
            }
            _ => Ok(()),
        }
    }

    /// Checks a configuration that a node appends at `index`.
    pub(super) fn added(&self, at: NodeId, shadow: &Shadow, index: Index) -> Check {
        let log = &shadow.asked;
        let term = log.hard_state.term;
        let leader = self.election_safety.leader(term);
        let Some(leader) = leader.filter(|leader| leader.node == at) else {
            return Ok(());
        };
        let mut before = log
            .configurations()
            .rev()
            .filter(|configuration| configuration.index < index);
        let before = before
            .next()
            .or_else(|| self.membership.at(log.floor.index));
        let Some(before) = before else {
            return Ok(());
        };
        let own = log.entries.iter().find(|entry| entry.term == term);
        let own = own.map(Entry::id).filter(|_| log.floor.term < term);
        let last = log.term_at(before.index).map(|term| LogId {
            term,
            index: before.index,
        });
        let known = self.state_machine_safety.last();
        let mut needed = own
            .into_iter()
            .chain(last)
            .filter(|needed| needed.index > known);
        needed
            .try_for_each(|needed| membership::added(leader, index, needed, before, &self.shadows))
    }

    /// Checks a write that changes a node's term from `before`, possibly with a vote for itself.
    pub(super) fn candidacy(&mut self, at: NodeId, before: Term) -> Check {
        let (Some(pre_vote), Some(shadow)) = (&mut self.pre_vote, self.shadows.get(&at)) else {
            return Ok(());
        };
        let log = &shadow.asked;
        let (term, own) = (log.hard_state.term, log.hard_state.vote);
        let Some(own) = own.filter(|own| own.node == at && term > before) else {
            return Ok(());
        };
        match in_force(shadow, &self.membership) {
            Some(configuration) => {
                let free = self.stickiness.is_free(at);
                pre_vote.stands(own, term, &configuration, free)
            }
            None => Ok(()),
        }
    }

    pub(super) fn crashed(&mut self, at: NodeId) {
        self.state_machine_safety.crashed(at);
        self.stickiness.crashed(at);
        self.check_quorum.crashed(at);
        self.witness.crashed(at);
        self.answers.crashed(at);
        self.fresh_reads.crashed(at);
        self.own_word.crashed(at);
        if let Some(pre_vote) = &mut self.pre_vote {
            pre_vote.crashed(at);
        }
    }
}

/// Provides the configuration that a node uses for quorums.
pub(super) fn counts(
    shadows: &BTreeMap<NodeId, Shadow>,
    membership: &Membership,
    at: NodeId,
) -> impl FnOnce() -> Option<Configuration> {
    move || in_force(shadows.get(&at)?, membership)
}

/// Returns the last configuration in the log of a node, committed or not.
fn in_force(shadow: &Shadow, membership: &Membership) -> Option<Configuration> {
    let log = &shadow.asked;
    let committed = || membership.at(log.floor.index).cloned();
    log.configurations().next_back().cloned().or_else(committed)
}
