//! Commit notices wait a moment for an entry on which they can ride.
//!
//! The core tells each follower of a commit at once, by an append without entries, and the follower answers it. That
//! doubles the messages of a command, and no client waits for any of them. The next entry carries the commit index anyway.
//! To the core a notice that is held back or dropped is a late or a lost message.

use coracle_proto::{AppendOutcome, Envelope, Input, Instant, Message};

use super::Turn;

/// The notices of a leader that wait, one for each follower at most.
#[derive(Debug, Default)]
pub(super) struct Notices {
    held: Vec<Envelope>,
    until: Option<Instant>,
}

impl Notices {
    /// Whether the empty appends that follow from this input are notices. Others look for the end of a follower's log.
    pub(super) fn follow_from(input: &Input) -> bool {
        match input {
            Input::Received(envelope) => matches!(
                envelope.message,
                Message::AppendReply(AppendOutcome::Matched { .. })
            ),
            input => matches!(input, Input::Persisted { .. }),
        }
    }

    /// When they go in any case.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.until
    }

    /// Sends a message, unless it is a notice that may wait.
    pub(super) fn send(&mut self, turn: &mut Turn<'_>, envelope: Envelope, may_wait: bool) {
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

    /// Sends those that wait.
    pub(super) fn release(&mut self, turn: &mut Turn<'_>) {
        self.until = None;
        turn.out.sends.append(&mut self.held);
    }
}
