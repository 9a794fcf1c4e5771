//! The invariants that must hold at every step of every run, one per file.
//!
//! They observe the nodes' outputs (writes, messages and tasks) and what became durable, and do not trust the nodes'
//! internal state. "Thesis" refers to Ongaro's dissertation on Raft.

pub mod access;
mod acknowledged;
#[cfg(test)]
mod answer_tests;
mod answers;
mod check_quorum;
mod commit_quorum;
mod directory;
#[cfg(test)]
mod directory_tests;
mod election_safety;
mod exactly_once;
mod freeze;
mod fresh_reads;
mod group;
mod leader_completeness;
mod log_matching;
mod membership;
pub(crate) mod methods;
pub(crate) mod moves;
mod outcome_chain;
mod own_word;
mod persist_before_send;
mod pre_vote;
mod recovery;
mod refusal;
mod removal;
#[cfg(test)]
mod role_tests;
mod shadow;
mod state_machine_safety;
mod steps;
mod stickiness;
mod terms;
#[cfg(test)]
mod tests;
mod vote_once;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::Digest;
use coracle_driver::directory::DirectoryState;
use coracle_driver::payload::{self, Body};
use coracle_driver::task::{Command, Outcome, WaiterId};
use coracle_driver::{Event, RecoveredGroup, Write, WriteKind};
use coracle_history::Logged;
use coracle_proto::{
    Configuration, Entry, Envelope, GroupId, Index, Instant, NodeId, ReplicaId, Status, Term,
};

use acknowledged::Acknowledged;
use check_quorum::CheckQuorum;
use directory::Directory;
use group::{GroupInvariants, counts};
use membership::Membership;
use pre_vote::PreVote;
pub use refusal::{Harm, Refusal};
use shadow::Shadow;
use state_machine_safety::StateMachineSafety;
use stickiness::Stickiness;

use crate::settings::Settings;

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description that includes the offending values.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// The result of checking an invariant.
pub type Check = Result<(), Violation>;

/// A violation of this invariant.
pub fn violated(invariant: &'static str, detail: impl Into<String>) -> Check {
    Err(Violation {
        invariant,
        detail: detail.into(),
    })
}

/// The invariants of all groups of one run.
#[derive(Debug, Default)]
pub struct Invariants {
    /// The number of initial nodes, whose ids start at 1.
    founders: u64,
    /// The highest possible node id.
    nodes: u64,
    election_timeout: Duration,
    pre_vote: bool,
    groups: BTreeMap<GroupId, GroupInvariants>,
    /// The model of the cluster directory (group 0).
    directory: Directory,
    /// The state in each exported snapshot.
    images: BTreeMap<Digest, exactly_once::State>,
}

impl Invariants {
    /// Creates the invariants for a cluster of `nodes` voters and `spares` nodes that may be added.
    pub fn new(nodes: u64, spares: u64, settings: &Settings) -> Self {
        let mut invariants = Self {
            founders: nodes,
            nodes: nodes + spares,
            election_timeout: Duration::from_millis(settings.election_timeout),
            pre_vote: settings.pre_vote,
            ..Self::default()
        };
        invariants.begin(GroupId::SYSTEM, (1..=nodes).map(NodeId), 0);
        invariants
    }

    /// Registers a group with these voters, whose log starts after `base`.
    pub fn begin(
        &mut self,
        group: GroupId,
        founders: impl IntoIterator<Item = NodeId>,
        base: Index,
    ) {
        let shadows = (1..=self.nodes).map(|node| (NodeId(node), Shadow::default()));
        let invariants = GroupInvariants {
            membership: Membership::new(Configuration::initial(founders)),
            shadows: shadows.collect(),
            state_machine_safety: StateMachineSafety::above(base),
            stickiness: Stickiness::new(self.election_timeout),
            check_quorum: CheckQuorum::new(self.election_timeout),
            pre_vote: self.pre_vote.then(PreVote::default),
            ..GroupInvariants::default()
        };
        self.groups.insert(group, invariants);
    }

    /// Returns all groups, including removed ones.
    pub fn groups(&self) -> Vec<GroupId> {
        self.groups.keys().copied().collect()
    }

    /// Returns the committed state of the cluster directory.
    pub fn directory(&self) -> &Arc<DirectoryState> {
        self.directory.state()
    }

    /// Returns the groups of the active fsms.
    pub fn fsms(&self) -> Vec<GroupId> {
        let fsms = self.directory().fsms.values().filter(|fsm| !fsm.retiring);
        fsms.map(|fsm| fsm.group).collect()
    }

    /// Returns the cluster's nodes, including those that are leaving.
    pub fn nodes(&self) -> Vec<NodeId> {
        let known = &self.directory().members.nodes;
        match known.is_empty() {
            true => (1..=self.founders).map(NodeId).collect(),
            false => known.keys().copied().collect(),
        }
    }

    /// Checks a node that stops permanently because it believes that it was removed.
    pub fn left(&self, at: NodeId) -> Check {
        let nodes = &self.directory().members.nodes;
        if nodes.is_empty() || nodes.contains_key(&at) {
            return violated(
                "removal",
                format!("{at} leaves, but is a node of the cluster"),
            );
        }
        // A leader that had not seen the removal may have added the node as a learner or witness. A learner is never
        // needed, and a witness only if the other members are not a majority.
        let counts = |group: &GroupId| {
            let Configuration {
                voters,
                outgoing,
                witnesses,
                ..
            } = self.configuration(*group);
            let needed = |voters: &BTreeSet<ReplicaId>| {
                let own = voters.iter().find(|id| id.node == at);
                own.is_some_and(|own| !witnesses.contains(own) || voters.len() <= 2)
            };
            needed(&voters) || needed(&outgoing)
        };
        match self.fsms().into_iter().find(counts) {
            Some(group) => violated("removal", format!("{at} leaves, but {group} counts on it")),
            None => Ok(()),
        }
    }

    /// Returns whether a group belongs to an active fsm.
    pub fn is_wanted(&self, group: GroupId) -> bool {
        let mut fsms = self.directory().fsms.values();
        fsms.any(|fsm| fsm.group == group && !fsm.retiring)
    }

    fn of(&mut self, group: GroupId) -> Option<&mut GroupInvariants> {
        self.groups.get_mut(&group)
    }

    /// Records the start of a node's turn, with its clock and its input events.
    pub fn takes(&mut self, at: NodeId, now: Instant, events: &[Event]) {
        for (id, group) in &mut self.groups {
            group.takes(*id, at, now, events);
        }
    }

    /// Checks a node's turn after its writes and leaders were recorded, but before its messages are.
    pub fn turned(&mut self, at: NodeId) -> Check {
        let mut groups = self.groups.values_mut();
        groups.try_for_each(|group| group.turned(at))
    }

    /// Checks the leader that a node reports.
    pub fn leader(
        &mut self,
        group: GroupId,
        at: NodeId,
        now: Instant,
        term: Term,
        leader: Option<ReplicaId>,
    ) -> Check {
        let Some(group) = self.of(group) else {
            return Ok(());
        };
        group.check_quorum.leads(at, now, term, leader);
        let Some(leader) = leader else { return Ok(()) };
        group.election_safety.leads(term, leader)?;
        match (leader.node == at, group.shadows.get(&at)) {
            (true, Some(shadow)) => {
                let log = shadow.asked_of(leader.born);
                group.witness.leads(leader, log, &group.membership)?;
                group.leader_completeness.elected(term, at, log)
            }
            _ => Ok(()),
        }
    }

    /// Checks a write that a node submits.
    pub fn written(&mut self, at: NodeId, write: &Write) -> Check {
        let directory = Arc::clone(self.directory());
        let Some(group) = self.of(write.group) else {
            let group = write.group;
            return violated(
                "directory",
                format!("{at} has {group}, which was never created"),
            );
        };
        let is_there = write.group == GroupId::SYSTEM || directory.fsm_of(write.group).is_some();
        if write.kind == WriteKind::Remove && is_there {
            removal::removed(at, write.group, &group.membership, &group.shadows)?;
        }
        let Some(shadow) = group.shadows.get_mut(&at) else {
            return Ok(());
        };
        let before = shadow.asked.hard_state.term;
        shadow.asked(&write.kind);
        if let WriteKind::Host { .. } = write.kind {
            shadow.hosting = write.id;
        }
        if write.kind == WriteKind::Remove {
            group.removing.insert(at);
        } else {
            terms::written(at, before, shadow.asked.hard_state.term)?;
        }
        group.candidacy(at, before)?;
        let Some(shadow) = group.shadows.get(&at) else {
            return Ok(());
        };
        if let WriteKind::Append { entries, .. } = &write.kind {
            for configuration in entries.iter().filter_map(shadow::configuration) {
                group.witness.written(&configuration);
                group.changing.insert(at);
                group.added(at, shadow, configuration.index)?;
            }
        }
        // Messages sent in this turn may still come from the previous replica.
        if let WriteKind::Host { .. } = write.kind {
            group.changing.insert(at);
        }
        group.own_word.written(at);
        if matches!(write.kind, WriteKind::Remove | WriteKind::Host { .. }) {
            group.state_machine_safety.crashed(at);
            group.check_quorum.crashed(at);
        }
        group.log_matching.written(at, shadow, &write.kind)
    }

    /// Records that a node's oldest pending writes are durable.
    pub fn durable(&mut self, at: NodeId, writes: &[Write]) {
        for write in writes {
            let group = self.groups.get_mut(&write.group);
            if let Some(shadow) = group.and_then(|group| group.shadows.get_mut(&at)) {
                shadow.durable(&write.kind);
            }
        }
    }

    /// Returns the last index of a node's log, including pending writes.
    pub fn last_index(&self, group: GroupId, at: NodeId) -> Index {
        let group = self.groups.get(&group);
        let shadow = group.and_then(|group| group.shadows.get(&at));
        shadow.map_or(0, |shadow| shadow.asked.last().index)
    }

    /// Records that a node stopped. `writes` may or may not be durable.
    pub fn crashed(&mut self, at: NodeId, writes: &[Write]) {
        for (id, group) in &mut self.groups {
            if let Some(shadow) = group.shadows.get_mut(&at) {
                let own = writes.iter().filter(|write| write.group == *id);
                shadow.crashed(own.map(|write| write.kind.clone()).collect());
            }
            group.crashed(at);
        }
    }

    /// Checks the state that a restarted node recovered for a group.
    pub fn recovered(
        &mut self,
        group: GroupId,
        at: NodeId,
        found: Option<&RecoveredGroup>,
    ) -> Check {
        match self.of(group).and_then(|group| group.shadows.get_mut(&at)) {
            Some(shadow) => recovery::recovered(at, shadow, found),
            None => Ok(()),
        }
    }

    /// Checks that the injected disk faults explain why a node stopped or failed to start.
    pub fn stopped(&self, at: NodeId, harms: &BTreeSet<Harm>, refusal: &Refusal) -> Check {
        refusal::refused(at, harms, refusal)
    }

    /// Checks an outgoing message.
    pub fn sent(&mut self, envelope: &Envelope) -> Check {
        let Some(group) = self.of(envelope.group) else {
            return Ok(());
        };
        if let Some(shadow) = group.shadows.get(&envelope.from.node) {
            membership::sent(envelope, shadow)?;
            persist_before_send::sent(envelope, shadow)?;
        }
        group.check_quorum.sent(envelope);
        group.stickiness.sent(envelope)?;
        group.answers.sent(envelope)?;
        let counts = counts(&group.shadows, &group.membership, envelope.from.node);
        let sure = !group.changing.contains(&envelope.from.node);
        group
            .fresh_reads
            .sent(envelope, || counts().filter(|_| sure))?;
        group
            .witness
            .sent(envelope, &group.membership, &group.shadows)?;
        group.vote_once.sent(envelope)
    }

    /// Checks a node's claim that the log is committed and locally durable up to `through`.
    pub fn committed(&mut self, group: GroupId, at: NodeId, term: Term, through: Index) -> Check {
        let Some(invariants) = self.groups.get_mut(&group) else {
            return Ok(());
        };
        let news = invariants.committed(at, term, through)?;
        if group != GroupId::SYSTEM {
            return invariants.mean(&news, &self.images);
        }
        let before = Arc::clone(self.directory());
        news.iter()
            .try_for_each(|entry| self.directory.committed(entry))?;
        let directory = Arc::clone(self.directory());
        for fsm in directory.fsms.values() {
            if !self.groups.contains_key(&fsm.group) {
                self.begin(
                    fsm.group,
                    fsm.nodes.iter().copied(),
                    directory.base_of(fsm.group),
                );
            }
        }
        let gone = before.fsms.values();
        let mut gone = gone.filter(|fsm| directory.fsm_of(fsm.group).is_none());
        gone.try_for_each(|fsm| self.forgotten(fsm.group))
    }

    /// Checks the removal of an fsm from the directory, after which its replicas are deleted.
    pub fn forgotten(&self, group: GroupId) -> Check {
        let known = self.groups.get(&group);
        match known.is_some_and(|group| group.exactly_once.is_retired()) {
            true => Ok(()),
            false => violated(
                "removal",
                format!("{group} is forgotten, and its log does not say that it is over"),
            ),
        }
    }

    /// Checks the response to a directory command.
    pub fn directed(&self, index: Index, outcome: &Outcome) -> Check {
        self.directory.answered(index, outcome)
    }

    /// Checks the directory state of a node that has applied the log through `applied`.
    pub fn shown(&self, applied: Index, state: &DirectoryState) -> Check {
        self.directory.shown(applied, state)
    }

    /// Records an exported snapshot of this group at `last`.
    pub fn exported(&mut self, group: GroupId, image: Digest, last: Index) {
        if let Some(group) = self.groups.get(&group) {
            self.images.insert(image, group.exactly_once.at(last));
        }
    }

    /// Returns whether the state of a group was ever replaced by a user's snapshot.
    pub fn is_restored(&self, group: GroupId) -> bool {
        let group = self.groups.get(&group);
        group.is_some_and(|group| group.exactly_once.is_restored())
    }

    /// Checks a configuration that a node reports as committed.
    pub fn configured(
        &mut self,
        group: GroupId,
        at: NodeId,
        configuration: &Configuration,
    ) -> Check {
        if let Some(known) = self.groups.get(&group) {
            let (goals, before) = (&mut self.directory.goals, known.membership.last());
            goals.configured(group, &before, configuration, &known.shadows)?;
        }
        match self.of(group) {
            Some(group) => {
                group.witness.committed(at, configuration.index);
                group.membership.committed(at, configuration)
            }
            None => Ok(()),
        }
    }

    /// Records a membership change that bypasses the directory. The rules for moves then no longer apply to the group.
    pub(crate) fn changed_by_hand(&mut self, group: GroupId) {
        self.directory.goals.forget(group);
    }

    /// Checks a response that reports a membership change at `index`.
    pub fn changed(&mut self, group: GroupId, index: Index) -> Check {
        match self.of(group) {
            Some(group) => group.membership.changed(index),
            None => Ok(()),
        }
    }

    /// Returns the last configuration of a group that is known to be committed.
    pub fn configuration(&self, group: GroupId) -> Configuration {
        let group = self.groups.get(&group);
        group.map_or_else(Configuration::default, |group| group.membership.last())
    }

    /// Checks a snapshot that a node installs.
    pub fn installed(&mut self, group: GroupId, at: NodeId, last: Index) -> Check {
        match self.of(group) {
            Some(group) => group.state_machine_safety.installed(at, last),
            None => Ok(()),
        }
    }

    /// Checks a node's outcome chain at `index`.
    pub fn applied(&mut self, group: GroupId, at: NodeId, index: Index, chain: Digest) -> Check {
        let is_system = group == GroupId::SYSTEM;
        match self.of(group) {
            Some(group) if group.state_machine_safety.is_disputed(index) => Ok(()),
            Some(group) => {
                group.state_machine_safety.applied(at, index, chain)?;
                if is_system {
                    return Ok(());
                }
                let meaning = &group.exactly_once;
                group.outcome_chain.applied(at, index, chain, meaning)
            }
            None => Ok(()),
        }
    }

    /// Checks a read granted at `index` by a node that has applied the log through `applied`.
    pub fn granted(&self, at: NodeId, index: Index, applied: Index) -> Check {
        Acknowledged::granted(at, index, applied)
    }

    /// Checks a read index that a node gives to its client.
    pub fn read_ready(&mut self, group: GroupId, at: NodeId, waiter: WaiterId) -> Check {
        match self.of(group) {
            Some(group) => group.read_ready(at, waiter),
            None => Ok(()),
        }
    }

    /// Returns whether a node's status should be checked after its turn.
    pub fn asks(&mut self, group: GroupId, at: NodeId) -> bool {
        self.of(group)
            .is_some_and(|group| group.own_word.is_due(at))
    }

    /// Checks the status that a node reports.
    pub fn said(&self, group: GroupId, status: &Status) -> Check {
        match self.groups.get(&group) {
            Some(group) => group.own_word.said(status, &group.shadows),
            None => Ok(()),
        }
    }

    /// Returns the highest index acknowledged to any client of this group.
    pub fn acknowledged_index(&self, group: GroupId) -> Index {
        let group = self.groups.get(&group);
        group.map_or(0, |group| group.acknowledged.highest())
    }

    /// Checks the response to an applied command. `floor` is the value of
    /// [`acknowledged_index`](Self::acknowledged_index) when the command was first sent.
    pub fn acknowledged(
        &mut self,
        group: GroupId,
        command: &Command,
        floor: Index,
        index: Index,
        outcome: &Outcome,
    ) -> Check {
        let Some(group) = self.of(group) else {
            return Ok(());
        };
        group.exactly_once.acknowledged(command, index, outcome)?;
        group.acknowledged.command(floor, index)
    }

    /// Checks a read that was served at `index`.
    pub fn read(&mut self, group: GroupId, floor: Index, index: Index) -> Check {
        match self.of(group) {
            Some(group) => group.acknowledged.read(floor, index),
            None => Ok(()),
        }
    }

    /// Checks a command whose only attempt was reported as not applied.
    pub fn refused(&mut self, group: GroupId, command: &Command) -> Check {
        match self.of(group) {
            Some(group) => group.exactly_once.refused(command),
            None => Ok(()),
        }
    }

    /// Returns the committed commands of all groups.
    pub fn log(&self) -> Vec<Logged> {
        let groups = self.groups.iter();
        let logs = groups.map(|(id, group)| group.exactly_once.log(*id));
        logs.flatten().collect()
    }

    /// Returns whether the entry at `index` holds one command.
    pub fn is_alone(&self, group: GroupId, index: Index) -> bool {
        let entries = self.groups.get(&group).map(|group| {
            let safety = &group.state_machine_safety;
            safety.entries(index.min(safety.last()))
        });
        let entry = entries.and_then(<[Entry]>::last);
        let payload = entry.and_then(|entry| payload::decode(&entry.payload).ok());
        payload.is_some_and(
            |payload| matches!(payload.body, Body::Commands(batch) if batch.len() == 1),
        )
    }

    /// Returns how many entries of a group are known to be committed.
    pub fn history_length(&self, group: GroupId) -> Index {
        let group = self.groups.get(&group);
        group.map_or(0, |group| group.state_machine_safety.count())
    }

    /// Up to which index the entries of a group are known to be committed.
    pub fn committed_entries(&self, group: GroupId) -> Index {
        let group = self.groups.get(&group);
        group.map_or(0, |group| group.state_machine_safety.last())
    }
}
