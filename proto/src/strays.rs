//! Stray replicas, whose addition was overwritten before it was committed.
//!
//! No leader knows of a stray. Its node cannot simply delete it either: the addition may still be committed, and a
//! tombstone would bar later additions at lower indexes. So the stray sends an inquiry, and the leader repeats its
//! configuration at or above the stray's index. Once that entry is committed, the stray is a removed member.

use bytes::Bytes;

use crate::role::State;
use crate::violation::Violation;
use crate::{
    Change, Configuration, ConfigurationChange, EntryKind, Envelope, GroupId, Index, Message, Raft,
    ReplicaId, Term, Transition,
};

/// The maximum number of no-ops appended per inquiry. The stray repeats its inquiry if more are needed.
const MAX_PADDING: Index = 1024;

/// The maximum distance of a stray's index beyond the log. A larger gap cannot come from an uncommitted tail, so the
/// inquiry is ignored.
const MAX_GAP: Index = 1 << 20;

impl Envelope {
    /// Asks a leader to settle whether `from` is a member. Term 0 ensures that the message deposes no leader, and
    /// that earlier releases treat it as stale.
    pub fn membership_inquiry(group: GroupId, from: ReplicaId, to: ReplicaId) -> Self {
        Self {
            group,
            from,
            to,
            term: 0,
            message: Message::Wake,
        }
    }
}

pub(crate) fn is_inquiry(term: Term, message: &Message) -> bool {
    term == 0 && *message == Message::Wake
}

impl Raft {
    pub(crate) fn on_inquiry(&mut self, from: ReplicaId) -> Result<(), Violation> {
        let (State::Leader(leader), core) = (&mut self.state, &mut self.core) else {
            return Ok(());
        };
        let current = core.log.configuration();
        // If another replica of that node is a member, the stray gives way to it.
        if from.born <= current.index || current.replica_of(from.node).is_some() {
            return Ok(());
        }
        let removal = ConfigurationChange {
            expect: None,
            changes: vec![Change::Remove(from.node)],
            transition: Transition::Auto,
        };
        let gap = from.born.saturating_sub(core.log.last().index + 1);
        let Some(next) = leader
            .check_change(core, &removal)
            .ok()
            .filter(|_| gap <= MAX_GAP)
        else {
            return Ok(());
        };
        leader.wake(core);
        for _ in 0..gap.min(MAX_PADDING) {
            leader.append(core, EntryKind::Noop, Bytes::new())?;
        }
        let index = core.log.last().index + 1;
        if index >= from.born {
            leader.append_configuration(core, &Configuration { index, ..next })?;
        }
        Ok(())
    }
}
