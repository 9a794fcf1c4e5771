//! Checks the messages that one entry sends against the fsm's links and their free queue space.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*).

use std::collections::BTreeMap;

use coracle_contract::{
    Effect, Ending, LINK_TOPIC_PREFIX, Returned, Schema, SendError, answered_link,
};

use super::host_state::HostState;
use crate::links::MESSAGE_OVERHEAD;

/// A callback may fill a queue to this multiple of its capacity. Part of the semantics.
///
/// Unhandled answers count against a queue's capacity. Without the reserve, a callback that sends a message could wait
/// for space that only its own completion would free.
const ANSWER_RESERVE: u64 = 2;

/// Bytes by link.
type BytesByLink = BTreeMap<String, u64>;

/// Tracks the bytes that an entry has sent so far.
#[derive(Debug)]
pub(super) struct SendTracker<'a> {
    host_state: &'a HostState,
    kept: BytesByLink,
    /// The bytes sent by the call that is not yet kept or undone.
    last: BytesByLink,
    /// See [`Body::with_priority`](crate::payload::Body::with_priority).
    pub(super) has_priority: bool,
    /// Whether the entry fires timers that other calls have overtaken. The first call that sends on a link may then use
    /// [`ANSWER_RESERVE`], because smaller messages might never leave enough space for it.
    pub(super) has_reserve: bool,
}

impl<'a> SendTracker<'a> {
    pub(super) fn new(host_state: &'a HostState) -> Self {
        Self {
            host_state,
            kept: BytesByLink::new(),
            last: BytesByLink::new(),
            has_priority: false,
            has_reserve: false,
        }
    }

    /// Truncates a call's results at the first command that finds a queue full. That command waits and is undone.
    /// A command that might add to the failed messages of a link beyond their limit is refused in the same way.
    ///
    /// An error fails the whole call. Releases without messages fail every send in the same way, so replicas on
    /// different releases agree as long as the fsm has no link. A plugin therefore needs no special import to keep
    /// those releases from loading it.
    pub(super) fn check(
        &mut self,
        returned: &mut Vec<Returned>,
        schema: Option<&Schema>,
        is_answer: bool,
    ) -> Result<(), SendError> {
        self.last.clear();
        for at in 0..returned.len() {
            let sent = self.sent_by(&returned[at].effects, schema)?;
            if let Some(link) = self.link_with_too_many_failed(&returned[at].effects) {
                let reason = format!(
                    "the failed messages of the link `{link}` have reached their limit: retry or drop them with \
                     `coracle failed`"
                );
                end_at(returned, at, Ending::Refused(reason.into()));
                return Ok(());
            }
            for (link, bytes) in sent {
                if !self.has_capacity(&link, bytes, is_answer)? {
                    let topic = format!("{LINK_TOPIC_PREFIX}{link}");
                    end_at(returned, at, Ending::NotYet(topic.into()));
                    return Ok(());
                }
                *self.last.entry(link).or_default() += bytes;
            }
        }
        Ok(())
    }

    /// Adds the last call's sends to the totals.
    pub(super) fn keep(&mut self) {
        for (link, bytes) in std::mem::take(&mut self.last) {
            *self.kept.entry(link).or_default() += bytes;
        }
    }

    /// Validates the messages in `effects`, and returns their total size per link.
    fn sent_by(
        &self,
        effects: &[Effect],
        schema: Option<&Schema>,
    ) -> Result<BytesByLink, SendError> {
        let has_links = self.host_state.links().is_some();
        let mut sent = BytesByLink::new();
        for effect in effects {
            match effect {
                Effect::Send(message) => {
                    let link = message.check(schema)?.to_owned();
                    *sent.entry(link).or_default() += MESSAGE_OVERHEAD + message.size() as u64;
                }
                Effect::Set { command, .. }
                | Effect::Add { command, .. }
                | Effect::Cancel { command }
                    if has_links && answered_link(command).is_some() =>
                {
                    return Err(SendError::ForgedAnswer);
                }
                _ => {}
            }
        }
        Ok(sent)
    }

    /// Finds a message without a callback whose link could not keep it after a failure.
    fn link_with_too_many_failed<'e>(&self, effects: &'e [Effect]) -> Option<&'e str> {
        let links = self.host_state.links()?;
        effects.iter().find_map(|effect| match effect {
            Effect::Send(message) if message.callback.is_none() => {
                let link = str::from_utf8(&message.link).ok()?;
                links.has_too_many_failed(link).then_some(link)
            }
            _ => None,
        })
    }

    fn has_capacity(&self, link: &str, bytes: u64, is_answer: bool) -> Result<bool, SendError> {
        let queue = self.host_state.queue(link);
        let queue = queue.ok_or_else(|| SendError::NoLink(link.to_owned()))?;
        let limit = queue.queue_bytes;
        if bytes > limit {
            let link = link.to_owned();
            return Err(SendError::LargerThanQueue { link, bytes, limit });
        }
        if self.host_state.is_sealed(link) {
            return Ok(false);
        }
        let earlier = [&self.kept, &self.last].map(|sent| sent.get(link).copied().unwrap_or(0));
        let queued = queue.bytes() + earlier[0] + earlier[1] + bytes;
        if is_answer || (self.has_reserve && earlier == [0, 0]) {
            return Ok(queued <= limit.saturating_mul(ANSWER_RESERVE));
        }
        // These timers fire just before the entry's callbacks, whose answers would otherwise occupy the freed space.
        if self.has_reserve {
            return Ok(queued <= limit);
        }
        let answers = self.host_state.timers().answers().get(link);
        let may_overfill = self.has_priority && queue.policy.defers_incoming;
        let counted = if may_overfill { queued - bytes } else { queued };
        Ok(counted + answers.map_or(0, |pending| pending.bytes) <= limit)
    }
}

/// Replaces the results from the command `at` on with an ending that undoes this command.
fn end_at(returned: &mut Vec<Returned>, at: usize, ending: Ending) {
    returned.truncate(at);
    returned.push(Returned {
        ending,
        needs_undo: true,
        effects: Vec::new(),
    });
}
