//! A leader can delay commands, timers and automatic checkpoints while a rollback replays the end of the log.
//!
//! The pause is not replicated, and safety does not depend on it: the rollback fails if any entry has overtaken it.

use std::time::Duration;

use coracle_proto::Instant;

use super::{Group, Turn};
use crate::task::{Answer, NotApplied, WaiterId};

/// A pause ends after this time unless it is renewed, so a requester that crashes cannot block the fsm.
const PAUSE_LEASE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(super) struct WritePause {
    id: u64,
    pub(super) until: Instant,
}

impl Group {
    /// Begins, renews or ends the pause `id`, and answers with the last index of the log.
    pub(in super::super) fn pause_writes(
        &mut self,
        turn: &mut Turn<'_>,
        id: u64,
        is_paused: bool,
        waiter: WaiterId,
    ) {
        if !self.leads() {
            return turn.refuse(
                waiter,
                NotApplied::NotLeader {
                    leader: self.leader,
                },
            );
        }
        if self.write_pause.is_some_and(|pause| pause.id != id) {
            return turn.refuse(waiter, NotApplied::Busy);
        }
        let until = turn.now + PAUSE_LEASE;
        self.write_pause = is_paused.then_some(WritePause { id, until });
        let index = self.indexes.last();
        turn.answer(waiter, Answer::Changed { index });
    }
}
