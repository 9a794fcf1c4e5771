//! The rules for linearizable reads (thesis 6.4).
//!
//! A leader that has committed an entry in its term may grant its commit index as a read index. It needs either a
//! lease, or a quorum's acknowledgement of a heartbeat round that began after the request. Followers ask their leader.
//!
//! Traces have no clock, so a lease is only checked for two conditions: a quorum has made a promise in this term, and
//! the leader has not started a leadership transfer.

use std::collections::{BTreeMap, BTreeSet};

use crate::refusal::{Verdict, contradiction, missing};
use crate::spec::{Leader, Spec};
use crate::{Index, ReplicaId, Term};

/// A read index request, identified by its sender and the sender's request number.
type Question = (ReplicaId, u64);

/// The facts about reads so far.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Reads {
    /// The highest commit index that any replica has reported.
    most: Index,
    /// The last round of each leader.
    rounds: BTreeMap<Term, u64>,
    echoes: BTreeMap<(Term, ReplicaId), Echo>,
    /// Reads of clients that were not granted so far, by replica and waiter.
    open: BTreeMap<(ReplicaId, u64), Read>,
    /// How many reads of clients came to each replica.
    came: BTreeMap<ReplicaId, u64>,
    /// The requests sent, each with the number of client reads that had arrived when it was first sent.
    asked: BTreeMap<Question, u64>,
    /// The requests received, by recipient.
    heard: BTreeMap<(ReplicaId, Question), Since>,
    /// The read indexes returned for each request.
    told: BTreeMap<Question, BTreeSet<Index>>,
}

/// A client's read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Read {
    /// The minimum index that the read must see.
    least: Index,
    /// The read's sequence number on its replica.
    nth: u64,
    since: Since,
}

/// A replica's state when a read or request arrived. Only later rounds can confirm the read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Since {
    term: Term,
    /// The last round that its replica had begun in this term.
    round: u64,
    /// Whether a lease read is acceptable.
    lease: bool,
    /// Whether a leadership transfer had already started.
    let_go: bool,
}

/// A replica's heartbeat acknowledgements to the leader of a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Echo {
    round: u64,
    promised: bool,
}

impl Reads {
    /// Discards the pending reads of a restarted node.
    pub(crate) fn boot(&mut self, node: u64) {
        self.open.retain(|(id, _), _| id.node != node);
        self.asked.retain(|(id, _), _| id.node != node);
        self.heard.retain(|(id, _), _| id.node != node);
    }

    pub(crate) fn commits(&mut self, index: Index) {
        self.most = self.most.max(index);
    }
}

impl Spec {
    /// Records a client's read. It must see the highest commit index of any replica if events are globally ordered, and
    /// otherwise that of this replica.
    pub fn reads(&mut self, id: ReplicaId, waiter: u64, lease: bool, ordered: bool) -> Verdict {
        let commit = self.replica(id)?.commit;
        let least = match ordered {
            true => commit.max(self.reads.most),
            false => commit,
        };
        let since = self.since(id, lease);
        let nth = self.reads.came.entry(id).or_default();
        *nth += 1;
        let nth = *nth;
        let read = Read { least, nth, since };
        self.reads.open.insert((id, waiter), read);
        Ok(())
    }

    fn since(&self, id: ReplicaId, lease: bool) -> Since {
        let term = self.hard_state(id).term;
        Since {
            term,
            round: self.reads.rounds.get(&term).copied().unwrap_or(0),
            lease,
            let_go: self.has_let_go(term),
        }
    }

    /// Validates the read index given to a client. A leader confirms the index itself, and a follower gets it from the
    /// leader.
    pub fn read_point(&mut self, id: ReplicaId, waiter: u64, index: Index) -> Verdict {
        let Some(read) = self.reads.open.get(&(id, waiter)).copied() else {
            return contradiction(format!("{id} grants read {waiter}, which nobody asked for"));
        };
        let least = read.least;
        if index < least {
            return contradiction(format!(
                "{id} grants a read at {index}, but {least} was committed when it was asked for"
            ));
        }
        self.may_grant(id, read, index)?;
        self.reads.open.remove(&(id, waiter));
        Ok(())
    }

    /// Returns the responses to the requests that were sent after the read arrived.
    fn told(&self, id: ReplicaId, nth: u64) -> impl Iterator<Item = Option<&BTreeSet<Index>>> {
        let asked = self.reads.asked.range((id, 0)..=(id, u64::MAX));
        let after = asked.filter(move |(_, came)| **came >= nth);
        after.map(|(question, _)| self.reads.told.get(question))
    }

    /// Checks that a leader grants its commit index, and a follower an index that it received.
    fn may_grant(&self, id: ReplicaId, read: Read, index: Index) -> Verdict {
        let (since, told) = (read.since, |indexes: &BTreeSet<Index>| {
            indexes.contains(&index)
        });
        if self.told(id, read.nth).flatten().any(told) {
            return Ok(());
        }
        let mut refused = match self.told(id, read.nth).next() {
            Some(_) => missing(format!("a leader tells {id} to read at {index}")),
            None => contradiction(format!("{id} grants a read, and neither leads nor asked")),
        };
        for (term, leader) in self.leaders.range(since.term..).rev() {
            if leader.id != id {
                continue;
            }
            refused = self.may_grant_in(*term, leader, since, index);
            if refused.is_ok() {
                break;
            }
        }
        refused
    }

    fn may_grant_in(&self, term: Term, leader: &Leader, since: Since, index: Index) -> Verdict {
        let id = leader.id;
        let own = leader.log.first_of(term, 1);
        if own.is_none_or(|own| index < own) {
            return contradiction(format!(
                "{id} grants a read at {index}, before an entry of its term {term} is committed"
            ));
        }
        if !self.is_committed(index) {
            return missing(format!("a quorum has entry {index} of a leader"));
        }
        let same = term == since.term;
        let after = if same { since.round } else { 0 };
        let let_go = same && since.let_go;
        let echo = |voter| self.reads.echoes.get(&(term, voter));
        let echoed = |voter| voter == id || echo(voter).is_some_and(|echo| echo.round > after);
        let promised = |voter| voter == id || echo(voter).is_some_and(|echo| echo.promised);
        let mut confirmed = leader.log.configurations_since(index, &leader.base);
        if confirmed.any(|configuration| {
            configuration.is_quorum(echoed)
                || since.lease && !let_go && configuration.is_quorum(promised)
        }) {
            return Ok(());
        }
        missing(format!(
            "a quorum echoes a round of {id} in term {term} that began after round {after}"
        ))
    }

    /// Validates the start of a heartbeat round.
    pub fn round(&mut self, id: ReplicaId, term: Term, round: u64) -> Verdict {
        match self.leaders.get(&term) {
            Some(leader) if leader.id == id => {
                let last = self.reads.rounds.entry(term).or_default();
                *last = round.max(*last);
                Ok(())
            }
            _ => contradiction(format!(
                "{id} does not lead {term}, and begins a round in it"
            )),
        }
    }

    /// Validates a heartbeat acknowledgement. The round must have begun, and the replica must be in the round's term.
    pub fn echoes(
        &mut self,
        id: ReplicaId,
        term: Term,
        (to, round): (ReplicaId, u64),
        promised: bool,
    ) -> Verdict {
        let own = self.replica(id)?.durable.hard_state.term;
        if own < term {
            return contradiction(format!(
                "{id} echoes a round of term {term}, but durable is {own}"
            ));
        }
        let leads = |leader: &Leader| leader.id == to;
        let began = self
            .reads
            .rounds
            .get(&term)
            .is_some_and(|last| *last >= round);
        if !began || !self.leaders.get(&term).is_some_and(leads) {
            return missing(format!("{to} begins round {round} in term {term}"));
        }
        let echo = self.reads.echoes.entry((term, id)).or_default();
        echo.round = round.max(echo.round);
        echo.promised |= promised;
        Ok(())
    }

    /// Records an outgoing read index request, which may be a retry.
    pub fn asks(&mut self, id: ReplicaId, to: ReplicaId, round: u64) -> Verdict {
        if to == id {
            return contradiction(format!("{id} asks itself for a read point"));
        }
        let came = self.reads.came.get(&id).copied().unwrap_or(0);
        self.reads.asked.entry((id, round)).or_insert(came);
        Ok(())
    }

    /// Records an incoming read index request. If it arrives several times, the response may be to any copy.
    pub fn hears_question(&mut self, id: ReplicaId, question: Question, lease: bool) -> Verdict {
        let since = self.since(id, lease);
        self.reads.heard.entry((id, question)).or_insert(since);
        Ok(())
    }

    /// Validates the response to a read index request.
    pub fn tells(
        &mut self,
        id: ReplicaId,
        term: Term,
        question: Question,
        index: Index,
    ) -> Verdict {
        let Some(since) = self.reads.heard.get(&(id, question)).copied() else {
            let (by, round) = question;
            return contradiction(format!(
                "{id} answers question {round} of {by}, which it did not hear"
            ));
        };
        match self.leaders.get(&term) {
            Some(leader) if leader.id == id => {
                self.may_grant_in(term, leader, since, index)?;
            }
            _ => {
                return contradiction(format!(
                    "{id} grants a read in term {term}, which it does not lead"
                ));
            }
        }
        self.reads.told.entry(question).or_default().insert(index);
        Ok(())
    }
}
