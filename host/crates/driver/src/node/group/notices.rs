//! Delays commit notices briefly, to piggyback them on the next entry.
//!
//! The core announces each commit immediately with an empty append, which the follower answers. This doubles the
//! messages per command, although no client waits for them and the next entry carries the commit index anyway. To the
//! core, a delayed or dropped notice is just a late or lost message.

use coracle_proto::{AppendOutcome, Envelope, Input, Instant, Message};

use super::Turn;

/// A leader's delayed commit notices, at most one per follower.
#[derive(Debug, Default)]
pub(super) struct CommitNotices {
    held: Vec<Envelope>,
    until: Option<Instant>,
}

impl CommitNotices {
    /// Returns true if empty appends caused by `input` are commit notices, rather than probes of a follower's log.
    pub(super) fn result_from(input: &Input) -> bool {
        match input {
            Input::Received(envelope) => matches!(
                envelope.message,
                Message::AppendReply(AppendOutcome::Matched { .. })
            ),
            input => matches!(input, Input::Persisted { .. }),
        }
    }

    /// Returns the time at which the delayed notices must be sent.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.until
    }

    /// Sends a message, unless it is a notice that may wait.
    pub(super) fn send(&mut self, turn: &mut Turn<'_>, envelope: Envelope, may_wait: bool) {
        debug_assert_eq!(
            self.until.is_some(),
            !self.held.is_empty(),
            "a deadline is set exactly while notices are delayed"
        );
        let Message::Append { entries, .. } = &envelope.message else {
            self.release(turn);
            return turn.out.sends.push(envelope);
        };
        self.held.retain(|held| held.to != envelope.to);
        if may_wait && entries.is_empty() && !turn.config.notice_time.is_zero() {
            self.until.get_or_insert(turn.now + turn.config.notice_time);
            return self.held.push(envelope);
        }
        self.until = self.until.filter(|_| !self.held.is_empty());
        turn.out.sends.push(envelope);
    }

    /// Sends all delayed notices.
    pub(super) fn release(&mut self, turn: &mut Turn<'_>) {
        self.until = None;
        turn.out.sends.append(&mut self.held);
    }
}
