//! The specification's state for one group: its replicas and the facts established so far.
//!
//! The facts only accumulate: vote requests, votes, the leaders' logs, and how far followers have accepted them. A
//! message merely carries a fact, and may arrive late, repeatedly or never. One state therefore represents every
//! network state that is consistent with the events so far.

use std::collections::BTreeMap;

use crate::event::{Configuration, Entry, HardState};
use crate::log::Log;
use crate::pre_vote::PreVotes;
use crate::reads::Reads;
use crate::refusal::{Verdict, contradiction, missing};
use crate::replica::{Delta, Image, Replica};
use crate::{Index, LogId, ReplicaId, Term};

/// The specification's view of one group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Spec {
    pub(crate) replicas: BTreeMap<ReplicaId, Replica>,
    /// The initial configuration.
    pub(crate) base: Option<Configuration>,
    /// The durable candidacies (RequestVote), each with the candidate's last entry.
    pub(crate) campaigns: BTreeMap<(Term, ReplicaId), LogId>,
    /// The candidacies as they will be once they are durable.
    pub(crate) candidates: BTreeMap<(Term, ReplicaId), LogId>,
    /// The durable vote of each replica in each term.
    pub(crate) votes: BTreeMap<(Term, ReplicaId), ReplicaId>,
    /// The leader of each term and its append-only log.
    pub(crate) leaders: BTreeMap<Term, Leader>,
    /// The highest index that each replica durably accepted from a term while it was in that term.
    pub(crate) accepted: BTreeMap<(Term, ReplicaId), Index>,
    /// The entries known to be committed, starting at index 1.
    pub(crate) committed: Log,
    pub(crate) pre_votes: PreVotes,
    pub(crate) reads: Reads,
}

/// The leader of a term.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    pub(crate) id: ReplicaId,
    pub(crate) base: Configuration,
    pub(crate) log: Log,
    /// The index up to which the leader's log is known to contain all committed entries.
    pub(crate) complete: Index,
}

impl Spec {
    /// Returns the replica, if it exists and its node has found it.
    pub(crate) fn replica(&self, id: ReplicaId) -> Result<&Replica, crate::Refusal> {
        match self.replicas.get(&id) {
            Some(replica) if replica.down => {
                contradiction(format!("{id} was not found when its node started"))
            }
            Some(replica) if replica.asked.hosted => Ok(replica),
            _ => contradiction(format!("{id} does not exist")),
        }
    }

    pub(crate) fn replica_mut(&mut self, id: ReplicaId) -> &mut Replica {
        self.replicas.entry(id).or_default()
    }

    /// Returns the replica of this node that exists.
    pub fn hosted(&self, node: u64) -> Option<ReplicaId> {
        let mut replicas = self.replicas.iter();
        let exists = |replica: &Replica| replica.asked.hosted && !replica.down;
        let here = replicas.find(|(id, replica)| id.node == node && exists(replica));
        here.map(|(id, _)| *id)
    }

    /// Creates a replica. It replaces any older replica on the node, and inherits that replica's vote.
    pub fn host(&mut self, id: ReplicaId, write: &str, base: &Configuration) -> Verdict {
        if self.replicas.get(&id).is_some_and(Replica::must_exist) {
            return contradiction(format!("{id} exists already"));
        }
        if id.born == 0 {
            let known = self.base.get_or_insert_with(|| base.clone());
            if known != base {
                return contradiction(format!("{id} begins with another configuration"));
            }
        }
        let older = self.hosted(id.node);
        let hard_state = older.map_or_else(HardState::default, |older| {
            self.replicas[&older].asked.hard_state
        });
        if let Some(older) = older {
            self.replica_mut(older).ask(None, Delta::Remove);
        }
        let replica = self.replica_mut(id);
        *replica = Replica::default();
        replica.ask(Some(write), Delta::Host(base.clone(), hard_state));
        Ok(())
    }

    /// Removes a replica.
    pub fn remove(&mut self, id: ReplicaId, write: &str) -> Verdict {
        self.replica(id)?;
        self.replica_mut(id).ask(Some(write), Delta::Remove);
        Ok(())
    }

    /// Marks this write and all earlier ones as durable, so that other replicas may rely on them.
    pub fn durable(&mut self, id: ReplicaId, write: &str) -> Verdict {
        let Some(replica) = self.replicas.get(&id) else {
            return contradiction(format!("{id} does not exist"));
        };
        let mut pending = replica.pending.iter();
        let Some(at) = pending.position(|pending| pending.id.as_deref() == Some(write)) else {
            return contradiction(format!("{id} was never asked to write {write}"));
        };
        self.persist(id, at + 1);
        Ok(())
    }

    /// Makes the oldest `writes` pending writes durable.
    pub(crate) fn persist(&mut self, id: ReplicaId, writes: usize) {
        for _ in 0..writes {
            let replica = self.replica_mut(id);
            let Some(pending) = replica.pending.pop_front() else {
                return;
            };
            replica.durable.change(&pending.delta);
            self.publish(id, &pending.delta);
        }
    }

    /// Records the facts that other replicas may learn from a durable write.
    fn publish(&mut self, id: ReplicaId, delta: &Delta) {
        let hard_state = match delta {
            Delta::Append(hard_state, _) | Delta::Install(hard_state, _) => *hard_state,
            Delta::Host(_, hard_state) => Some(*hard_state),
            Delta::Compact(_) | Delta::Remove => None,
        };
        let durable = &self.replicas[&id].durable;
        let term = durable.hard_state.term;
        let through = match delta {
            Delta::Append(_, entries) => entries.last().filter(|last| last.term == term),
            _ => None,
        };
        if let Some(last) = through {
            let known = self.accepted.entry((term, id)).or_default();
            *known = last.index.max(*known);
        }
        let Some(HardState {
            vote: Some(candidate),
            ..
        }) = hard_state
        else {
            return;
        };
        self.votes.insert((term, id), candidate);
        if let Some(last) = self.candidates.remove(&(term, id)) {
            self.campaigns.insert((term, id), last);
        }
    }

    /// Checks that a vote is durable when it is sent.
    pub fn grants(&self, id: ReplicaId, term: Term, to: ReplicaId) -> Verdict {
        self.replica(id)?;
        match self.votes.get(&(term, id)) {
            Some(candidate) if *candidate == to => Ok(()),
            _ => contradiction(format!(
                "{id} grants {to} a vote in {term} that is not durable"
            )),
        }
    }

    /// Checks that acknowledged entries are durable and match the leader's log.
    pub fn acknowledges(&self, id: ReplicaId, term: Term, index: Index) -> Verdict {
        let durable = &self.replica(id)?.durable;
        if durable.hard_state.term < term || durable.last().index < index {
            let last = durable.last();
            return contradiction(format!(
                "{id} acknowledges {index} in term {term}, but durable is {last} in term {}",
                durable.hard_state.term
            ));
        }
        let Some(leader) = self.leaders.get(&term) else {
            return missing(format!("nobody leads term {term}"));
        };
        // The response to a leader with a shorter log reports the commit index.
        let theirs = leader
            .log
            .entry(index)
            .or_else(|| self.committed.entry(index));
        match (theirs, durable.log.entry(index)) {
            (Some(theirs), Some(own)) if !theirs.is(own) => contradiction(format!(
                "{id} acknowledges {}, but the leader of term {term} has {}",
                own.id(),
                theirs.id()
            )),
            (None, Some(own)) => missing(format!("the leader of term {term} appends {}", own.id())),
            _ => Ok(()),
        }
    }

    /// Validates a compaction. A snapshot covers only applied entries, so they must be committed.
    pub fn compact(&mut self, id: ReplicaId, write: &str, last: LogId) -> Verdict {
        let replica = self.replica(id)?;
        // The snapshot may also have been fetched from a replica that applied those entries.
        if last.index > replica.commit && !self.is_committed(last.index) {
            let commit = replica.commit;
            return missing(format!(
                "{id} forgets its log up to {last}, but took only {commit} for committed"
            ));
        }
        if replica.asked.log.term_at(last.index) != Some(last.term) {
            return contradiction(format!("{id} forgets its log up to {last}, which it lacks"));
        }
        self.replica_mut(id)
            .ask(Some(write), Delta::Compact(last.index));
        Ok(())
    }

    /// Records a node restart, which may lose pending writes.
    pub fn boot(&mut self, node: u64) {
        for (id, replica) in &mut self.replicas {
            replica.down |= id.node == node;
        }
        let led = self.leaders.iter();
        let led = led.filter(|(_, leader)| leader.id.node == node);
        self.pre_votes.boot(node, led.map(|(term, _)| *term));
        self.reads.boot(node);
    }

    /// Validates a recovered replica. It must have all durable writes, plus any prefix of the pending writes.
    pub fn start(
        &mut self,
        id: ReplicaId,
        hard_state: HardState,
        floor: Index,
        last: LogId,
    ) -> Verdict {
        let Some(replica) = self.replicas.get(&id) else {
            return contradiction(format!("{id} is found, but was never written"));
        };
        let fits = |image: &Image| {
            image.hosted
                && image.hard_state == hard_state
                && image.floor == floor
                && image.last() == last
        };
        let mut image = replica.durable.clone();
        let mut survived = None;
        for (count, pending) in std::iter::once(None)
            .chain(replica.pending.iter().map(Some))
            .enumerate()
        {
            if let Some(pending) = pending {
                image.change(&pending.delta);
            }
            if fits(&image) {
                survived = Some(count);
            }
        }
        let Some(survived) = survived else {
            let durable = &replica.durable;
            return contradiction(format!(
                "{id} finds term {}, floor {floor} and last {last}, but durable was term {}, \
                 floor {} and last {}",
                hard_state.term,
                durable.hard_state.term,
                durable.floor,
                durable.last()
            ));
        };
        self.persist(id, survived);
        let replica = self.replica_mut(id);
        replica.pending.clear();
        replica.asked = replica.durable.clone();
        replica.commit = floor;
        replica.down = false;
        Ok(())
    }

    /// Returns the replica on `node` that issued this write.
    pub(crate) fn writer(&self, node: u64, write: &str) -> Option<ReplicaId> {
        let mut replicas = self.replicas.iter();
        let asked = |replica: &Replica| {
            let mut pending = replica.pending.iter();
            pending.any(|pending| pending.id.as_deref() == Some(write))
        };
        let writer = replicas.find(|(id, replica)| id.node == node && asked(replica));
        writer.map(|(id, _)| *id)
    }

    /// Returns the term and vote of a replica, durable or not.
    pub fn hard_state(&self, id: ReplicaId) -> HardState {
        let replica = self.replicas.get(&id);
        replica.map_or_else(HardState::default, |replica| replica.asked.hard_state)
    }

    /// Returns the last entry of a replica, durable or not.
    pub fn last(&self, id: ReplicaId) -> LogId {
        let replica = self.replicas.get(&id);
        replica.map_or_else(LogId::default, |replica| replica.asked.last())
    }

    /// An entry of a replica, durable or not.
    pub fn entry(&self, id: ReplicaId, index: Index) -> Option<&Entry> {
        self.replicas.get(&id)?.asked.log.entry(index)
    }

    /// Returns the index up to which a replica has compacted its log.
    pub fn floor(&self, id: ReplicaId) -> Index {
        self.replicas
            .get(&id)
            .map_or(0, |replica| replica.asked.floor)
    }

    /// Returns how many entries are known to be committed.
    pub fn committed(&self) -> Index {
        self.committed.len()
    }

    /// Returns the number of terms that had a leader.
    pub fn led(&self) -> usize {
        self.leaders.len()
    }
}
