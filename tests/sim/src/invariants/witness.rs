//! Checks that witnesses only vote and count towards quorums.
//!
//! A witness never leads and is never told to campaign. It also never has an entry that no full voter has on disk,
//! because it could then block every election.

use std::collections::BTreeMap;

use coracle_proto::{Configuration, Envelope, Index, LogId, Message, NodeId, ReplicaId};

use super::membership::Membership;
use super::shadow::{Image, Shadow};
use super::{Check, violated};

const NAME: &str = "witness";

/// The state of the witness checker.
#[derive(Debug, Default)]
pub(super) struct Witness {
    /// Whether the group has ever had a witness. Until then there is nothing to check.
    any: bool,
    /// The last configuration that each node has reported as committed since it started.
    known: BTreeMap<NodeId, Index>,
}

impl Witness {
    /// Records a configuration that a node writes.
    pub(super) fn written(&mut self, configuration: &Configuration) {
        self.any |= !configuration.witnesses.is_empty();
    }

    /// Records that a node reports the configuration at `index` as committed.
    pub(super) fn committed(&mut self, at: NodeId, index: Index) {
        let known = self.known.entry(at).or_default();
        *known = index.max(*known);
    }

    /// Discards the volatile state of a node that has stopped.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.known.remove(&at);
    }

    /// Checks that a leader is not a witness.
    pub(super) fn leads(&self, leader: ReplicaId, log: &Image, membership: &Membership) -> Check {
        if !self.any || self.may_lead(leader.node, leader, log, membership) {
            return Ok(());
        }
        violated(NAME, format!("{leader} leads, which is no full voter"))
    }

    /// Observes an outgoing message.
    pub(super) fn sent(
        &self,
        envelope: &Envelope,
        membership: &Membership,
        shadows: &BTreeMap<NodeId, Shadow>,
    ) -> Check {
        let Envelope { from, to, .. } = envelope;
        let Some(sender) = shadows.get(&from.node).filter(|_| self.any) else {
            return Ok(());
        };
        let log = &sender.asked;
        match &envelope.message {
            Message::TimeoutNow if !self.may_lead(from.node, *to, log, membership) => violated(
                NAME,
                format!("{from} hands over to {to}, which is no full voter"),
            ),
            Message::Append { entries, .. } => {
                let Some(last) = entries.last() else {
                    return Ok(());
                };
                self.fed(envelope, last.id(), membership, shadows, log)
            }
            _ => Ok(()),
        }
    }

    fn fed(
        &self,
        envelope: &Envelope,
        last: LogId,
        membership: &Membership,
        shadows: &BTreeMap<NodeId, Shadow>,
        log: &Image,
    ) -> Check {
        let Envelope { from, to, term, .. } = envelope;
        let in_force = self.in_force(from.node, log, membership);
        // A voter that has not received its configuration may consider itself a learner.
        let holds = |id: &ReplicaId, configuration: &Configuration| {
            let durable = shadows.get(&id.node).map(|shadow| &shadow.durable);
            // A replica in a later term may have truncated entries that it once acknowledged.
            durable.is_some_and(|durable| {
                let has_both = durable.holds(last) && durable.last().index >= configuration.index;
                durable.born == id.born && (has_both || durable.hard_state.term > *term)
            })
        };
        let covered = |configuration: &Configuration| {
            let mut halves = [&configuration.voters, &configuration.outgoing].into_iter();
            halves.all(|half| {
                let mut full = half.difference(&configuration.witnesses).peekable();
                full.peek().is_none() || full.any(|id| holds(id, configuration))
            })
        };
        // A witness that is being removed counts too, since the removal may be undone.
        let is_witness = in_force
            .iter()
            .any(|configuration| configuration.is_witness(*to));
        if !is_witness || in_force.iter().any(covered) {
            return Ok(());
        }
        violated(
            NAME,
            format!("{from} sends {last} to the witness {to} before any full voter has it"),
        )
    }

    /// Whether this replica is a full voter, as far as `at` can know.
    fn may_lead(
        &self,
        at: NodeId,
        replica: ReplicaId,
        log: &Image,
        membership: &Membership,
    ) -> bool {
        let in_force = self.in_force(at, log, membership);
        let full = |configuration: &Configuration| {
            configuration.is_voter(replica) && !configuration.is_witness(replica)
        };
        in_force.is_empty() || in_force.iter().any(full)
    }

    /// Returns the configurations that a node may be using: the last one it knows to be committed, and all later ones.
    fn in_force(&self, at: NodeId, log: &Image, membership: &Membership) -> Vec<Configuration> {
        let known = self.known.get(&at).copied().unwrap_or(0);
        let committed = known.max(log.floor.index);
        let above = log
            .configurations()
            .filter(|configuration| configuration.index > committed);
        membership
            .at(committed)
            .cloned()
            .into_iter()
            .chain(above.cloned())
            .collect()
    }
}
