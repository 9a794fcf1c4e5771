//! Pending disk writes, and the messages that wait for them.

use std::collections::VecDeque;

use crate::violation::{Violation, violation};
use crate::{Envelope, Index, PersistId, Term};

/// The maximum number of pending writes. At the limit, appends are dropped (the leader resends them) and proposals are
/// refused as busy.
pub(crate) const MAX_PENDING_WRITES: usize = 4096;

/// A write that is not yet durable.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct PendingWrite {
    pub(crate) id: PersistId,
    /// The last index that this write makes durable. Truncating the log lowers it.
    pub(crate) durable: Index,
    /// The messages to send when the write completes.
    pub(crate) sends: Vec<Envelope>,
}

/// The queue of pending writes, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Writes {
    sequence: u64,
    queue: VecDeque<PendingWrite>,
    /// The newest write that carries a hard state, while it is not durable.
    hard_state: Option<PersistId>,
}

impl Writes {
    /// Registers a write and returns its id. `durable` is the last log index as of this write.
    pub(crate) fn issue(&mut self, term: Term, durable: Index, hard_state: bool) -> PersistId {
        self.sequence += 1;
        let id = PersistId {
            term,
            sequence: self.sequence,
        };
        if hard_state {
            self.hard_state = Some(id);
        }
        self.queue.push_back(PendingWrite {
            id,
            durable,
            sends: Vec::new(),
        });
        id
    }

    /// Removes and returns all writes up to `id`. Duplicate completions are harmless.
    pub(crate) fn complete(&mut self, id: PersistId) -> Result<Vec<PendingWrite>, Violation> {
        if id.sequence > self.sequence {
            return violation!("write {id} was reported as durable but never requested");
        }
        let done = self.queue.partition_point(|write| write.id <= id);
        if self.hard_state.is_some_and(|pending| pending <= id) {
            self.hard_state = None;
        }
        Ok(self.queue.drain(..done).collect())
    }

    /// Records that the entries starting at `from` are overwritten, so pending writes no longer make them durable.
    pub(crate) fn truncate(&mut self, from: Index) {
        for write in &mut self.queue {
            write.durable = write.durable.min(from.saturating_sub(1));
        }
    }

    /// Holds `envelope` until the newest hard state and the log up to `index` are durable. Returns the envelope if they
    /// already are.
    pub(crate) fn hold(
        &mut self,
        envelope: Envelope,
        index: Index,
        durable: Index,
    ) -> Option<Envelope> {
        let log_waits = index > durable;
        if !log_waits && self.hard_state.is_none() {
            return Some(envelope);
        }
        let hard_state = self.hard_state;
        let fits = |write: &PendingWrite| {
            hard_state.is_none_or(|id| write.id >= id) && (!log_waits || write.durable >= index)
        };
        // If no write qualifies, the entries were overwritten. The message is then no longer true, so drop it.
        if let Some(write) = self.queue.iter_mut().find(|write| fits(write)) {
            write.sends.push(envelope);
        }
        None
    }

    pub(crate) fn hard_state_is_durable(&self) -> bool {
        self.hard_state.is_none()
    }

    pub(crate) fn oldest(&self) -> Option<PersistId> {
        self.queue.front().map(|write| write.id)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.queue.len() >= MAX_PENDING_WRITES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupId;
    use crate::tests::fixtures::{heartbeat_reply, replica};

    fn envelope() -> Envelope {
        Envelope {
            group: GroupId(7),
            from: replica(1),
            to: replica(2),
            term: 1,
            message: heartbeat_reply(0),
        }
    }

    fn released(writes: &mut Writes, id: PersistId) -> usize {
        let done = writes.complete(id).expect("issued");
        done.iter().map(|write| write.sends.len()).sum()
    }

    #[test]
    fn a_message_waits_for_the_first_write_that_makes_it_true() {
        let mut writes = Writes::default();
        let first = writes.issue(1, 5, false);
        let second = writes.issue(1, 9, false);
        assert_eq!(writes.hold(envelope(), 3, 3), Some(envelope()));
        assert_eq!(writes.hold(envelope(), 5, 3), None);
        assert_eq!(writes.hold(envelope(), 6, 3), None);
        assert_eq!(released(&mut writes, first), 1);
        assert_eq!(released(&mut writes, second), 1);
    }

    #[test]
    fn everything_waits_for_the_hard_state() {
        let mut writes = Writes::default();
        writes.issue(1, 5, false);
        let vote = writes.issue(2, 5, true);
        let later = writes.issue(2, 6, false);
        assert_eq!(writes.hold(envelope(), 5, 3), None);
        assert_eq!(writes.hold(envelope(), 0, 3), None);
        assert_eq!(released(&mut writes, vote), 2);
        assert!(writes.hard_state_is_durable());
        assert_eq!(writes.oldest(), Some(later));
    }

    #[test]
    fn a_truncated_claim_is_never_said() {
        let mut writes = Writes::default();
        let id = writes.issue(1, 5, false);
        writes.truncate(4);
        assert_eq!(writes.hold(envelope(), 5, 3), None);
        assert_eq!(released(&mut writes, id), 0);
    }

    #[test]
    fn completions_are_taken_once_and_only_of_what_was_asked() {
        let mut writes = Writes::default();
        let first = writes.issue(1, 1, false);
        let second = writes.issue(1, 2, false);
        assert_eq!(writes.complete(second).expect("issued").len(), 2);
        assert_eq!(writes.complete(first).expect("issued").len(), 0);
        let unknown = PersistId {
            term: 1,
            sequence: 3,
        };
        assert!(writes.complete(unknown).is_err());
    }
}
