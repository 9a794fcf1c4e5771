//! The sender's end of a link: the queue of its unsettled messages.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation*
//! increases each time it is set up again, so that stale traffic can be ignored. A *route* is the cluster directory's
//! record of a link. A message is *settled* once the sender has logged its result, the *receipt*. A message is *in
//! doubt* if it may have been delivered without a recorded result.

use std::fmt;
use std::sync::Arc;

use coracle_contract::{Callback, Environment, Message, MessageAnswer, MessageOutcome};
use coracle_proto::{Index, Term};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::entry::Span;
use super::failed::FailedMessage;
use super::policy::{DeliveryPolicy, MAX_DOUBTFUL, PolicyChange, WindowChange};
use super::route::{Resumption, Route};
use crate::Hasher;
use crate::events::mix_digest;

/// The default capacity of a queue.
pub const DEFAULT_QUEUE_BYTES: u64 = 16 << 20;

/// The minimum capacity of a queue.
pub const MIN_QUEUE_BYTES: u64 = 1 << 10;

/// The maximum capacity of a queue. A queue is kept in memory, and saved in full in each snapshot.
pub const MAX_QUEUE_BYTES: u64 = 256 << 20;

/// The bytes charged per message in addition to its command and callback. Changing this changes replicated behaviour.
pub const MESSAGE_OVERHEAD: u64 = 256;

/// The number of oldest unsettled messages that may be sent to an fsm. Changing this changes replicated behaviour.
pub const DELIVERY_WINDOW: usize = 1024;

/// The maximum number of characters in `last_reason`. Changing this changes replicated behaviour.
const REASON_CHARS: usize = 200;

/// The permanent id of a message, unique even across copies of its fsm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MessageId([u8; 16]);

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "msg_{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A message in a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queued {
    pub id: MessageId,
    /// The time at which the message was sent, in nanoseconds since the Unix epoch.
    pub time: u64,
    #[serde(with = "serde_bytes")]
    pub command: Vec<u8>,
    pub callback: Option<Callback>,
    /// The link's running digest before this message.
    before: u64,
}

impl Queued {
    /// Returns the link's running digest after this message.
    pub fn digest(&self) -> u64 {
        let callback = self
            .callback
            .as_ref()
            .map_or(&[][..], |callback| &callback.command);
        mix_digest(self.before, &[&self.id.0, &self.command, callback])
    }

    fn size(&self) -> u64 {
        let callback = self
            .callback
            .as_ref()
            .map_or(0, |callback| callback.command.len());
        MESSAGE_OVERHEAD + (self.command.len() + callback) as u64
    }
}

/// The effect of settling a message. A success without a matching callback has none.
#[derive(Debug)]
pub(crate) enum Settlement {
    /// The command of the timer that runs the callback.
    Answer(Vec<u8>),
    /// The message has not succeeded, and has no callback.
    Failed(FailedMessage),
}

/// The state of a queue. Commands can add messages in every state, but messages are delivered only while it is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// The receiver has yet to accept this generation.
    Opening {
        is_forced: bool,
    },
    Open,
    /// The link is paused until an operator acts. The hold began at the entry `since`.
    Held {
        since: Index,
        reason: HoldReason,
    },
}

/// Why a link is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldReason {
    /// The sender was restored, copied or recovered, or has had an entry skipped.
    Restored,
    /// The receiver holds the link, or remembers another history of it.
    Rejected,
}

/// The sender's state of a link. Cheap to clone. Snapshots store the messages in separate records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outgoing {
    /// The generation of its route, or 0 after a restore.
    pub generation: u64,
    pub state: LinkState,
    pub is_hook: bool,
    pub queue_bytes: u64,
    /// The number of the next message.
    pub sent: u64,
    /// The number of messages settled with each of [`MessageOutcome::ALL`].
    pub outcomes: [u64; 4],
    /// The truncated reason of the last answer that was not `ok`.
    pub last_reason: String,
    /// Whether a command or timer is waiting for queue space.
    pub is_full: bool,
    /// The number of requested retries.
    pub(super) retries: u64,
    digest: u64,
    /// The messages below this number may have arrived without the relay's knowledge.
    doubtful_below: u64,
    /// The first message that was queued while the link was held. It and later messages were never delivered.
    held_from: u64,
    #[serde(skip)]
    queue: RedBlackTreeMapSync<u64, Arc<Queued>>,
    /// The index of the last entry that sent on this link, and its message count.
    last_entry: (Index, u64),
    #[serde(skip)]
    bytes: u64,
    #[serde(skip)]
    pub policy: DeliveryPolicy,
}

impl Outgoing {
    pub(super) fn new(is_hook: bool, queue_bytes: u64) -> Self {
        Self {
            generation: 0,
            state: LinkState::Opening { is_forced: true },
            is_hook,
            queue_bytes,
            sent: 0,
            outcomes: [0; 4],
            last_reason: String::new(),
            is_full: false,
            retries: 0,
            digest: 0,
            doubtful_below: 0,
            held_from: 0,
            queue: RedBlackTreeMapSync::default(),
            last_entry: (0, 0),
            bytes: 0,
            policy: DeliveryPolicy::default(),
        }
    }

    /// Returns the number of unsettled messages.
    pub fn backlog(&self) -> usize {
        self.queue.size()
    }

    /// Returns the size of the unsettled messages, as counted towards [`queue_bytes`](Self::queue_bytes).
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number below which all messages are settled.
    pub fn settled(&self) -> u64 {
        self.queue.first().map_or(self.sent, |(number, _)| *number)
    }

    /// The unsettled messages from a number on, each with its number.
    pub fn messages(&self, from: u64) -> impl Iterator<Item = (u64, &Arc<Queued>)> {
        self.queue
            .range(from..)
            .map(|(number, message)| (*number, message))
    }

    pub(super) fn message(&self, number: u64) -> Option<&Arc<Queued>> {
        self.queue.get(&number)
    }

    /// All unsettled messages that an fsm may have applied.
    pub fn window(&self) -> Span {
        self.span(self.settled(), DELIVERY_WINDOW)
    }

    pub(super) fn span(&self, first: u64, max_messages: usize) -> Span {
        let digests = self.messages(first).map(|(_, message)| message.before);
        let mut digests = digests.chain([self.digest]);
        Span {
            first,
            before: digests.next().unwrap_or(self.digest),
            digests: digests.take(max_messages).collect(),
        }
    }

    /// Queues a message, and returns the new running digest.
    pub(super) fn push(&mut self, entry: &Environment, message: &Message) -> u64 {
        let (index, number) = (
            entry.index.to_le_bytes(),
            self.next_ordinal(entry.index).to_le_bytes(),
        );
        let hash = Hasher::digest(&[&entry.seed, &index, &number, &message.link]);
        let id = MessageId(std::array::from_fn(|at| hash.0[at]));
        self.append(Queued {
            id,
            time: entry.time,
            command: message.command.to_vec(),
            callback: message.callback.clone(),
            before: self.digest,
        })
    }

    /// Queues a failed message again, and returns false if the queue cannot take it. The id and the time stay, so that
    /// a hook's server gets the same request as before.
    pub(super) fn push_again(&mut self, message: &FailedMessage) -> bool {
        // The retry of a message that may have arrived can never be refused for certain.
        let is_in_doubt = message.outcome == MessageOutcome::Unknown;
        // The sender of a held link may have been restored, and may have forgotten an earlier retry.
        if matches!(self.state, LinkState::Held { .. })
            || self.bytes + message.size() > self.queue_bytes
            || (is_in_doubt && self.policy.doubtful.len() >= MAX_DOUBTFUL)
        {
            return false;
        }
        if is_in_doubt {
            self.policy.doubtful.insert(self.sent);
        }
        self.append(Queued {
            id: message.id,
            time: message.time,
            command: message.command.clone(),
            callback: None,
            before: self.digest,
        });
        true
    }

    fn append(&mut self, queued: Queued) -> u64 {
        self.digest = queued.digest();
        self.insert(self.sent, queued);
        self.sent = self.sent.saturating_add(1);
        self.digest
    }

    /// Returns a new message's position within its entry, which unlike its number is unaffected by earlier skips.
    fn next_ordinal(&mut self, index: Index) -> u64 {
        let (last, count) = self.last_entry;
        self.last_entry = (
            index,
            if last == index {
                count.wrapping_add(1)
            } else {
                1
            },
        );
        self.last_entry.1
    }

    pub(super) fn insert(&mut self, number: u64, message: Queued) {
        self.bytes -= self.message(number).map_or(0, |old| old.size());
        self.bytes += message.size();
        self.queue.insert_mut(number, Arc::new(message));
    }

    /// Settles and removes a message, if it is still queued.
    pub(super) fn settle(
        &mut self,
        link: &str,
        number: u64,
        answer: &MessageAnswer,
    ) -> Option<Settlement> {
        let message = Arc::clone(self.message(number)?);
        self.queue.remove_mut(&number);
        self.bytes -= message.size();
        let is_doubtful = self.policy.doubtful.remove(&number) || number < self.doubtful_below;
        let doubted = is_doubtful.then(|| answer.clone().in_doubt());
        let answer = doubted.as_ref().unwrap_or(answer);
        let count = &mut self.outcomes[answer.outcome as usize];
        *count = count.saturating_add(1);
        if answer.outcome != MessageOutcome::Ok {
            self.last_reason = answer.reason.chars().take(REASON_CHARS).collect();
        }
        let (id, outcome) = (message.id, answer.outcome);
        match &message.callback {
            Some(callback) if callback.takes(outcome) => Some(Settlement::Answer(callback.timer(
                link,
                &id.to_string(),
                answer,
            ))),
            _ if outcome == MessageOutcome::Ok => None,
            _ => Some(Settlement::Failed(FailedMessage {
                link: link.to_owned(),
                id,
                time: message.time,
                command: message.command.clone(),
                outcome,
                reason: self.last_reason.clone(),
            })),
        }
    }

    /// Applies a policy change from a log entry of `term`.
    pub(super) fn change_policy(&mut self, term: Term, change: &PolicyChange) {
        match change {
            PolicyChange::RetryNotFound { millis } => self.policy.retry_not_found_ms = *millis,
            PolicyChange::DeferIncoming(defers) => self.policy.defers_incoming = *defers,
            PolicyChange::Window(window) => self.resize_window(term, window),
        }
    }

    fn resize_window(&mut self, term: Term, change: &WindowChange) {
        let policy = &mut self.policy;
        if (change.term, change.version) != (term, policy.window_version) {
            return;
        }
        policy.window = change.size;
        policy.window_version = change.version.saturating_add(1);
        policy.doubtful.extend(&change.doubtful);
        while policy.doubtful.len() > MAX_DOUBTFUL
            && let Some(oldest) = policy.doubtful.pop_first()
        {
            self.doubtful_below = self.doubtful_below.max(oldest.saturating_add(1));
        }
        policy
            .doubtful
            .retain(|number| self.queue.contains_key(number));
    }

    /// Settles all messages as `unknown`.
    pub(super) fn give_up(&mut self, link: &str, reason: &str) -> Vec<Settlement> {
        let answer = MessageAnswer::because(MessageOutcome::Unknown, reason);
        let numbers: Vec<_> = self.queue.keys().copied().collect();
        let numbers = numbers.into_iter();
        numbers
            .filter_map(|number| self.settle(link, number, &answer))
            .collect()
    }

    /// Returns true if `route` is newer than the queue's generation, and was chosen after any current hold began.
    pub fn follows(&self, route: &Route) -> bool {
        let is_later_hold =
            matches!(self.state, LinkState::Held { since, .. } if since > route.seen);
        route.generation > self.generation && !is_later_hold
    }

    /// Returns true if the receiver may be told to discard a conflicting history for this route's generation.
    ///
    /// This requires the operator's consent in `route`, unless the queue has never delivered a message. The flag in
    /// [`LinkState::Opening`] is not enough: it carries over to later generations so that old logs replay unchanged,
    /// whereas the consent covers only one.
    pub(super) fn may_force(&self, route: &Route) -> bool {
        route.resumption != Resumption::Exact || self.held_from == 0
    }

    /// Enters the generation of `route` at the entry `index`. For `GiveUp`, the caller has already emptied the queue.
    pub(super) fn open(&mut self, route: &Route, index: Index) {
        (self.generation, self.queue_bytes) = (route.generation, route.queue_bytes);
        let is_forced = route.resumption != Resumption::Exact
            || self.state == LinkState::Opening { is_forced: true };
        self.mark_in_doubt_if_forced();
        let is_held = matches!(self.state, LinkState::Held { .. });
        let is_hook = route.receiver.is_hook();
        // Pause the link if it cannot resume safely. A backlog cannot move between a hook and an fsm, because hooks
        // leave gaps that an fsm cannot accept. A paused hook cannot be asked what it has already received.
        if (is_hook != self.is_hook && self.backlog() > 0) || (is_hook && is_held && !is_forced) {
            return self.hold(index, HoldReason::Rejected);
        }
        if self.state == LinkState::Open {
            self.held_from = self.sent;
            self.mark_window_in_doubt();
        }
        self.is_hook = is_hook;
        match is_hook {
            true => self.resume(!is_held),
            false => self.state = LinkState::Opening { is_forced },
        }
    }

    /// Opens the queue. Unless `is_exact`, the messages queued before the pause are marked as in doubt.
    pub(super) fn resume(&mut self, is_exact: bool) {
        self.state = LinkState::Open;
        if !is_exact {
            self.doubtful_below = self.doubtful_below.max(self.held_from);
        }
    }

    pub(super) fn hold(&mut self, since: Index, reason: HoldReason) {
        self.mark_in_doubt_if_forced();
        match self.state {
            _ if reason == HoldReason::Restored => {
                (self.generation, self.held_from) = (0, self.sent);
                // Resuming a hook marks its whole backlog as in doubt, so the window no longer matters.
                self.policy.reset();
            }
            LinkState::Open => self.held_from = self.sent,
            LinkState::Opening { .. } => {}
            LinkState::Held { .. } => return,
        }
        self.state = LinkState::Held { since, reason };
    }

    /// Marks messages as in doubt if a forced opening ends unanswered. The receiver may have dropped its history, and
    /// would report the next opening as exact.
    fn mark_in_doubt_if_forced(&mut self) {
        if self.state == (LinkState::Opening { is_forced: true }) {
            self.doubtful_below = self.doubtful_below.max(self.held_from);
        }
    }

    /// Marks a hook's window as in doubt, because the previous relay's record of its attempts is lost.
    pub(super) fn mark_window_in_doubt(&mut self) {
        let was_tried = self.is_hook && self.state == LinkState::Open;
        if was_tried && let Some((last, _)) = self.messages(0).take(self.policy.window).last() {
            self.doubtful_below = self.doubtful_below.max(last.saturating_add(1));
        }
    }

    /// Returns true if the queue's invariants hold. An uploaded file may violate them.
    pub(super) fn is_sound(&self) -> bool {
        let is_below = self.queue.last().is_none_or(|(last, _)| *last < self.sent);
        let is_small =
            |message: &Queued| message.command.len() <= coracle_contract::MAX_MESSAGE_BYTES;
        is_below
            && self.policy.doubtful.len() <= MAX_DOUBTFUL
            && self.sent < u64::MAX / 2
            && self.last_reason.chars().count() <= REASON_CHARS
            && (self.is_hook || self.sent - self.settled() == self.backlog() as u64)
            && self.queue.values().all(|message| is_small(message))
    }
}
