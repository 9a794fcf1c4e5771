//! Tracks the clients that wait for a linearizable read index.

use std::collections::BTreeMap;

use coracle_proto::{Index, ReadId, RefuseReason};

use super::replica::Replica;
use super::{Turn, not_applied};
use crate::task::{NotApplied, Task, WaiterId};

/// The read requests that the Raft core has not answered yet.
#[derive(Debug, Default)]
pub(super) struct Reads {
    waiting: BTreeMap<ReadId, WaiterId>,
}

impl Reads {
    /// Registers a waiter, and returns the id to pass to the core.
    pub(super) fn register(&mut self, turn: &mut Turn<'_>, waiter: WaiterId) -> ReadId {
        let id = ReadId(turn.shared.next_id());
        debug_assert!(!self.waiting.contains_key(&id), "read ids are never reused");
        self.waiting.insert(id, waiter);
        id
    }

    pub(super) fn refuse_all(&mut self, turn: &mut Turn<'_>, refusal: &NotApplied) {
        for waiter in std::mem::take(&mut self.waiting).into_values() {
            turn.refuse(waiter, refusal.clone());
        }
    }

    pub(super) fn on_ready(
        &mut self,
        replica: &Replica,
        turn: &mut Turn<'_>,
        id: ReadId,
        index: Index,
    ) {
        if let Some(waiter) = self.waiting.remove(&id) {
            replica.send_task(turn, Task::Read { waiter, index });
        }
    }

    pub(super) fn on_refused(&mut self, turn: &mut Turn<'_>, id: ReadId, reason: RefuseReason) {
        if let Some(waiter) = self.waiting.remove(&id) {
            turn.refuse(waiter, not_applied(reason));
        }
    }
}
