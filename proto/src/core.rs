//! State shared by all roles: hard state, log, commit index, pending writes and outbox.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. The *core* is this crate's Raft state
//! machine, and the *driver* is the caller that performs its I/O.

use std::collections::BTreeSet;

use crate::clock::Clock;
use crate::log::Log;
use crate::violation::{Violation, violation};
use crate::writes::Writes;
use crate::{
    Config, Configuration, Effect, Effects, Entry, Envelope, HardState, Index, LogId, Message,
    NodeId, PersistId, ReplicaId, SnapshotMeta, Term, Zones,
};

/// The output of the current step. Empty between steps.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Outbox {
    /// Term or vote changed.
    pub(crate) hard_state: bool,
    pub(crate) entries: Vec<Entry>,
    pub(crate) install: Option<SnapshotMeta>,
    /// Messages, each with the index up to which the log has to be durable first.
    sends: Vec<(Index, Envelope)>,
    /// Effects that do not wait for a write.
    pub(crate) events: Effects,
}

impl Outbox {
    /// Returns only the results of proposals, reads and transfers, which are reported even if the core halts.
    pub(crate) fn into_terminal(self) -> impl Iterator<Item = Effect> {
        self.events.into_iter().filter(|effect| {
            matches!(
                effect,
                Effect::Accepted { .. }
                    | Effect::Refused { .. }
                    | Effect::ReadReady { .. }
                    | Effect::ReadRefused { .. }
                    | Effect::TransferEnded { .. }
            )
        })
    }
}

/// The state shared by all roles.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Core {
    pub(crate) config: Config,
    pub(crate) hard_state: HardState,
    pub(crate) log: Log,
    pub(crate) commit: Index,
    /// The last index reported in [`Effect::Commit`], or covered by the snapshot.
    pub(crate) announced: Index,
    /// An upper bound on the highest term of a log known to include this replica as a member. Used only while the local
    /// log does not include it, see `incarnation`.
    pub(crate) known_in: Term,
    /// The driver has stored `known_in`, so a higher value must invalidate that record before any reply is sent.
    pub(crate) is_known_in_stored: bool,
    /// The index of the last configuration reported in [`Effect::ConfigurationCommitted`].
    pub(crate) announced_configuration: Index,
    pub(crate) writes: Writes,
    /// The id of the latest read index request. The counter starts at a random value.
    pub(crate) read_request_id: u64,
    /// Nodes that the transport reported down and that were not heard since.
    pub(crate) down: BTreeSet<NodeId>,
    pub(crate) zones: Zones,
    pub(crate) clock: Clock,
    pub(crate) out: Outbox,
}

impl Core {
    pub(crate) fn id(&self) -> ReplicaId {
        self.config.id
    }

    pub(crate) fn term(&self) -> Term {
        self.hard_state.term
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        let HardState { term, vote } = self.hard_state;
        debug_assert!(hard_state.term >= term, "the term must not decrease");
        debug_assert!(
            hard_state.term > term || vote.is_none() || hard_state.vote == vote,
            "a vote must not change within a term"
        );
        self.out.hard_state |= self.hard_state != hard_state;
        self.hard_state = hard_state;
    }

    /// Whether this replica may campaign: it is a voter of the configuration in force, or of an older
    /// one that may be the last committed one. An uncommitted change may have taken its vote, and its
    /// log may be the only one with every committed entry (thesis §4.2.2). A witness never campaigns,
    /// because its log lacks the payloads.
    pub(crate) fn is_promotable(&self) -> bool {
        let id = self.id();
        let electable = |c: &Configuration| c.is_voter(id) && !c.is_witness(id);
        let committed = self.configuration_committed();
        let mut above = self.log.configurations(committed.index, Index::MAX);
        electable(committed) || above.any(electable)
    }

    /// Sends a message in the current term, once that term is durable.
    pub(crate) fn send(&mut self, to: ReplicaId, message: Message) {
        self.send_durable(to, message, 0);
    }

    /// Sends a message once the log up to `index` is durable as well.
    pub(crate) fn send_durable(&mut self, to: ReplicaId, message: Message, index: Index) {
        self.enqueue(to, self.term(), message, index);
    }

    /// Sends a message with an explicit term. Pre-votes use a term that has not started yet.
    pub(crate) fn send_with_term(&mut self, to: ReplicaId, term: Term, message: Message) {
        self.enqueue(to, term, message, 0);
    }

    fn enqueue(&mut self, to: ReplicaId, term: Term, message: Message, index: Index) {
        let envelope = Envelope {
            group: self.config.group,
            from: self.id(),
            to,
            term,
            message,
        };
        self.out.sends.push((index, envelope));
    }

    /// Appends one entry to the log and to the write of this step.
    pub(crate) fn append(&mut self, entry: Entry) -> Result<(), Violation> {
        debug_assert_eq!(
            entry.index,
            self.log.last().index + 1,
            "the log must have no gaps"
        );
        debug_assert!(
            entry.term >= self.log.last().term,
            "terms must not decrease along the log"
        );
        self.log.append(entry.clone())?;
        self.out.entries.push(entry);
        Ok(())
    }

    /// Drops `from` and everything after it, to be overwritten in this step.
    pub(crate) fn truncate(&mut self, from: Index) {
        debug_assert!(
            from > self.commit,
            "committed entries must not be overwritten"
        );
        self.known_in = self.known_in.max(self.term());
        self.log.truncate(from);
        self.writes.truncate(from);
    }

    /// Marks all writes up to `id` as durable, and sends the messages that waited for them.
    pub(crate) fn on_persisted(&mut self, id: PersistId) -> Result<(), Violation> {
        for write in self.writes.complete(id)? {
            self.log.persisted(write.durable);
            for envelope in write.sends {
                // Drop messages from an earlier term, which are stale.
                if envelope.term >= self.hard_state.term {
                    self.out.events.push(Effect::Send(envelope));
                }
            }
        }
        Ok(())
    }

    /// Records that the entries up to `floor` were compacted into `snapshot`.
    pub(crate) fn on_compacted(
        &mut self,
        floor: LogId,
        snapshot: &SnapshotMeta,
    ) -> Result<(), Violation> {
        self.log.snapshot_taken(snapshot.last);
        // Ignore the request if a snapshot installed in the meantime has already raised the floor.
        if floor.index <= self.log.floor().index {
            return Ok(());
        }
        if floor.index > self.announced || !self.log.holds(floor) {
            let announced = self.announced;
            return violation!(
                "the log was compacted to {floor}, which is not among the entries reported as \
                 committed (up to {announced})"
            );
        }
        self.log.compact(floor);
        Ok(())
    }

    /// Reports the highest index that is both committed and locally durable, if it has advanced.
    pub(crate) fn announce_commit(&mut self) {
        let index = self.commit.min(self.log.durable());
        if index > self.announced {
            self.announced = index;
            self.out.events.push(Effect::Commit { index });
        }
    }

    /// Converts the outbox into effects: the write, then the messages that need not wait for it, then other events.
    pub(crate) fn flush(&mut self, effects: &mut Effects) {
        let out = std::mem::take(&mut self.out);
        debug_assert!(
            out.install.is_none() || out.entries.is_empty(),
            "a step must not both install a snapshot and append entries"
        );
        let hard_state = out.hard_state.then_some(self.hard_state);
        if hard_state.is_some() || !out.entries.is_empty() || out.install.is_some() {
            let last = self.log.last().index;
            let id = self.writes.issue(self.term(), last, hard_state.is_some());
            effects.push(match out.install {
                Some(meta) => Effect::InstallSnapshot {
                    id,
                    hard_state,
                    meta,
                },
                None => Effect::Persist {
                    id,
                    hard_state,
                    entries: out.entries,
                },
            });
        }
        let durable = self.log.durable();
        for (index, envelope) in out.sends {
            if let Some(envelope) = self.writes.hold(envelope, index, durable) {
                effects.push(Effect::Send(envelope));
            }
        }
        effects.extend(out.events);
    }
}
