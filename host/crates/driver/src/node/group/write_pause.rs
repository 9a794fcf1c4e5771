//! Lets a leader delay commands, timers and automatic checkpoints while a rollback replays the end of the log.
//!
//! The pause is not replicated, and safety does not depend on it: the rollback fails if any entry was appended after
//! the last one that it replayed.

use std::time::Duration;

use coracle_proto::Instant;

use super::Turn;
use super::proposals::Proposals;
use super::replica::Replica;
use crate::task::{Answer, NotApplied, WaiterId};

/// A pause ends after this time unless it is renewed, so a requester that crashes cannot block the fsm.
const PAUSE_LEASE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(super) struct WritePause {
    id: u64,
    pub(super) until: Instant,
}

impl Proposals {
    /// Ends a write pause that was not renewed in time.
    pub(super) fn expire_pause(&mut self, now: Instant) {
        self.write_pause.take_if(|pause| pause.until <= now);
    }

    /// Begins, renews or ends the pause `id`, and answers with the last index of the log.
    pub(in crate::node) fn pause_writes(
        &mut self,
        replica: &Replica,
        turn: &mut Turn<'_>,
        id: u64,
        is_paused: bool,
        waiter: WaiterId,
    ) {
        if !replica.leads() {
            return turn.refuse(
                waiter,
                NotApplied::NotLeader {
                    leader: replica.leader,
                },
            );
        }
        if self.write_pause.is_some_and(|pause| pause.id != id) {
            return turn.refuse(waiter, NotApplied::Busy);
        }
        let until = turn.now + PAUSE_LEASE;
        self.write_pause = is_paused.then_some(WritePause { id, until });
        let index = replica.indexes.last();
        turn.answer(waiter, Answer::Changed { index });
    }
}
