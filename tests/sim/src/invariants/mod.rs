//! What must hold at every moment of every run, one file each. They see what the nodes ask for
//! (writes, messages, tasks) and what became durable, never the nodes' own opinion of it.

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

/// Something that must never happen has happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Which invariant.
    pub invariant: &'static str,
    /// With the values.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// Whether an invariant holds.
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
    /// The first nodes of the cluster have the ids from 1 to this.
    founders: u64,
    /// And all that there may be to this.
    nodes: u64,
    election_timeout: Duration,
    pre_vote: bool,
    groups: BTreeMap<GroupId, GroupInvariants>,
    /// What group 0 says.
    directory: Directory,
    /// What users keep of snapshots.
    images: BTreeMap<Digest, exactly_once::State>,
}

impl Invariants {
    /// Those of a cluster of `nodes` voters and `spares` that may be added, with these settings.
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

    /// A group begins with these voters, and a log right above `base`.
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

    /// All groups that there ever were.
    pub fn groups(&self) -> Vec<GroupId> {
        self.groups.keys().copied().collect()
    }

    /// What the directory says, as far as is committed.
    pub fn directory(&self) -> &Arc<DirectoryState> {
        self.directory.state()
    }

    /// The groups of the fsms that are wanted.
    pub fn fsms(&self) -> Vec<GroupId> {
        let fsms = self.directory().fsms.values().filter(|fsm| !fsm.retiring);
        fsms.map(|fsm| fsm.group).collect()
    }

    /// The nodes of the cluster, on their way out or not.
    pub fn nodes(&self) -> Vec<NodeId> {
        let known = &self.directory().members.nodes;
        match known.is_empty() {
            true => (1..=self.founders).map(NodeId).collect(),
            false => known.keys().copied().collect(),
        }
    }

    /// A node stops for good, and says that it was removed from the cluster.
    pub fn left(&self, at: NodeId) -> Check {
        let nodes = &self.directory().members.nodes;
        if nodes.is_empty() || nodes.contains_key(&at) {
            return violated(
                "removal",
                format!("{at} leaves, but is a node of the cluster"),
            );
        }
        // A learner or witness may have been added by a leader that had not heard of the removal. Nobody
        // misses a learner, and a witness only if the others are no majority.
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

    /// Whether a group is that of an fsm that is wanted.
    pub fn is_wanted(&self, group: GroupId) -> bool {
        let mut fsms = self.directory().fsms.values();
        fsms.any(|fsm| fsm.group == group && !fsm.retiring)
    }

    fn of(&mut self, group: GroupId) -> Option<&mut GroupInvariants> {
        self.groups.get_mut(&group)
    }

    /// A node begins a turn at this time of its clock, with these events.
    pub fn takes(&mut self, at: NodeId, now: Instant, events: &[Event]) {
        for (id, group) in &mut self.groups {
            group.takes(*id, at, now, events);
        }
    }

    /// What a node wanted to write and who leads is said, what it sends is not.
    pub fn turned(&mut self, at: NodeId) -> Check {
        let mut groups = self.groups.values_mut();
        groups.try_for_each(|group| group.turned(at))
    }

    /// A node says who leads.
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

    /// A node asks for a write.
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
        // What it sends in this turn may still be from the replica before.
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

    /// The oldest so many writes of a node are durable.
    pub fn durable(&mut self, at: NodeId, writes: &[Write]) {
        for write in writes {
            let group = self.groups.get_mut(&write.group);
            if let Some(shadow) = group.and_then(|group| group.shadows.get_mut(&at)) {
                shadow.durable(&write.kind);
            }
        }
    }

    /// Last index of the log that a node asked for.
    pub fn last_index(&self, group: GroupId, at: NodeId) -> Index {
        let group = self.groups.get(&group);
        let shadow = group.and_then(|group| group.shadows.get(&at));
        shadow.map_or(0, |shadow| shadow.asked.last().index)
    }

    /// A node stopped; these writes may or may not be durable.
    pub fn crashed(&mut self, at: NodeId, writes: &[Write]) {
        for (id, group) in &mut self.groups {
            if let Some(shadow) = group.shadows.get_mut(&at) {
                let own = writes.iter().filter(|write| write.group == *id);
                shadow.crashed(own.map(|write| write.kind.clone()).collect());
            }
            group.crashed(at);
        }
    }

    /// A node started again and found this, or nothing, of a group.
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

    /// A node stopped or did not start, like this, after its disk had been treated like that.
    pub fn stopped(&self, at: NodeId, harms: &BTreeSet<Harm>, refusal: &Refusal) -> Check {
        refusal::refused(at, harms, refusal)
    }

    /// A node sends a message.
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

    /// A node says that everything up to `through` is committed and durable there.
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

    /// The directory has forgotten an fsm: from now on its replicas are deleted.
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

    /// Who asked the directory for a change was told that this came of it.
    pub fn directed(&self, index: Index, outcome: &Outcome) -> Check {
        self.directory.answered(index, outcome)
    }

    /// A node that has applied everything up to `applied` acts on this directory.
    pub fn shown(&self, applied: Index, state: &DirectoryState) -> Check {
        self.directory.shown(applied, state)
    }

    /// A user has a snapshot of this group up to `last`.
    pub fn exported(&mut self, group: GroupId, image: Digest, last: Index) {
        if let Some(group) = self.groups.get(&group) {
            self.images.insert(image, group.exactly_once.at(last));
        }
    }

    /// Whether the state of a group was ever replaced by a user's snapshot.
    pub fn is_restored(&self, group: GroupId) -> bool {
        let group = self.groups.get(&group);
        group.is_some_and(|group| group.exactly_once.is_restored())
    }

    /// A node says that this configuration is committed.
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

    /// Somebody changes the members of a group past the directory, so the rules for moves no longer hold for it.
    pub(crate) fn changed_by_hand(&mut self, group: GroupId) {
        self.directory.goals.forget(group);
    }

    /// An administrator was told that the members were changed at `index`.
    pub fn changed(&mut self, group: GroupId, index: Index) -> Check {
        match self.of(group) {
            Some(group) => group.membership.changed(index),
            None => Ok(()),
        }
    }

    /// The last configuration of a group that is known to be committed.
    pub fn configuration(&self, group: GroupId) -> Configuration {
        let group = self.groups.get(&group);
        group.map_or_else(Configuration::default, |group| group.membership.last())
    }

    /// A node continues from a snapshot.
    pub fn installed(&mut self, group: GroupId, at: NodeId, last: Index) -> Check {
        match self.of(group) {
            Some(group) => group.state_machine_safety.installed(at, last),
            None => Ok(()),
        }
    }

    /// A node has applied everything up to `index`, with this outcome chain.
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

    /// A node that has applied everything up to `applied` lets somebody read as of `index`.
    pub fn granted(&self, at: NodeId, index: Index, applied: Index) -> Check {
        Acknowledged::granted(at, index, applied)
    }

    /// A node has a read point for a client that asked it.
    pub fn read_ready(&mut self, group: GroupId, at: NodeId, waiter: WaiterId) -> Check {
        match self.of(group) {
            Some(group) => group.read_ready(at, waiter),
            None => Ok(()),
        }
    }

    /// Whether a node, whose turn is over, should be asked what it says of itself.
    pub fn asks(&mut self, group: GroupId, at: NodeId) -> bool {
        self.of(group)
            .is_some_and(|group| group.own_word.is_due(at))
    }

    /// That is what it says.
    pub fn said(&self, group: GroupId, status: &Status) -> Check {
        match self.groups.get(&group) {
            Some(group) => group.own_word.said(status, &group.shadows),
            None => Ok(()),
        }
    }

    /// The highest index a client of this group has an answer for.
    pub fn acknowledged_index(&self, group: GroupId) -> Index {
        let group = self.groups.get(&group);
        group.map_or(0, |group| group.acknowledged.highest())
    }

    /// A client was told that its command was applied. `floor`: what
    /// [`acknowledged_index`](Self::acknowledged_index) was when it first asked.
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

    /// A client's read was answered as of `index`.
    pub fn read(&mut self, group: GroupId, floor: Index, index: Index) -> Check {
        match self.of(group) {
            Some(group) => group.acknowledged.read(floor, index),
            None => Ok(()),
        }
    }

    /// A client was told that its command, which no other attempt repeats, was not applied.
    pub fn refused(&mut self, group: GroupId, command: &Command) -> Check {
        match self.of(group) {
            Some(group) => group.exactly_once.refused(command),
            None => Ok(()),
        }
    }

    /// The committed commands of all groups.
    pub fn log(&self) -> Vec<Logged> {
        let groups = self.groups.iter();
        let logs = groups.map(|(id, group)| group.exactly_once.log(*id));
        logs.flatten().collect()
    }

    /// Whether the entry at `index` holds one command.
    pub fn is_alone(&self, group: GroupId, index: Index) -> bool {
        let entries = self.groups.get(&group).map(|group| {
            let safety = &group.state_machine_safety;
            safety.entries(index.min(safety.last()))
        });
        let entry = entries.and_then(<[Entry]>::last);
        let payload = entry.and_then(|entry| payload::decode(&entry.payload).ok());
        payload.is_some_and(|it| matches!(it.body, Body::Commands(batch) if batch.len() == 1))
    }

    /// How many entries of a group are known to be committed.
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
