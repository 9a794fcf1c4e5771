//! The replicated state of an fsm's links.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. A *link* is a
//! queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation* increases each time
//! it is set up again, so that stale traffic can be ignored. A *route* is the cluster directory's record of a link. A
//! message is *in doubt* if it may have been delivered without a recorded result.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Environment, Message, is_link_name};
use coracle_proto::{Index, LogId, Term};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::entry::{Accept, DeliveryHeader, LinkEntry, Receipt, Sender};
use super::failed::{FailedMessage, FailedMessages};
use super::fences::{End, Fences};
use super::incoming::{Admission, Incoming, Rejection};
use super::outgoing::{
    DEFAULT_QUEUE_BYTES, DELIVERY_WINDOW, HoldReason, LinkState, Outgoing, Queued, Settlement,
};
use super::policy::DeliveryPolicy;
use super::route::{Resumption, Route};
use crate::task::Outcome;

/// The maximum number of outgoing links per fsm.
pub const MAX_OUTGOING_LINKS: usize = 256;

/// The maximum number of incoming links per fsm.
pub const MAX_INCOMING_LINKS: usize = 1024;

/// The size of retained outcomes above which an fsm accepts one message at a time per link. Changing this changes
/// replicated behaviour.
const MAX_KEPT_BYTES: u64 = 16 << 20;

/// The links of an fsm that has ever had one. It is cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Links {
    /// The term of the last entry.
    term: Term,
    outgoing: RedBlackTreeMapSync<String, Outgoing>,
    incoming: RedBlackTreeMapSync<Sender, Incoming>,
    fences: Fences,
    /// See [`LinkEntry::PrepareRewind`].
    is_rewind_prepared: bool,
    failed: FailedMessages,
}

/// The link state that a replica publishes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkView {
    /// The last entry that is applied.
    pub index: Index,
    pub links: Links,
    /// The pending answers by the name of their link, which may be closed by now.
    pub answers: BTreeMap<String, PendingAnswers>,
    /// Whether the fsm is paused, and must send no message.
    pub is_paused: bool,
}

impl LinkView {
    /// Returns the position of the last applied entry.
    pub fn position(&self) -> LogId {
        LogId {
            term: self.links.term(),
            index: self.index,
        }
    }

    /// The bytes by which the pending answers of all links exceed the sizes of their queues.
    pub(super) fn answer_overflow(&self) -> u64 {
        let overflows = self.answers.iter().map(|(link, answers)| {
            let size = self
                .links
                .outgoing(link)
                .map_or(0, |queue| queue.queue_bytes);
            answers.bytes.saturating_sub(size)
        });
        overflows.sum()
    }

    /// Returns the entry that must follow an unprepared time rewind, if anything is waiting for queue space.
    ///
    /// Freed space does not wake a timer that a rewind has moved. Existing logs must replay that way, so a retry
    /// compensates. A retry of any link revives all dormant timers.
    pub fn entry_after_rewind(&self) -> Option<LinkEntry> {
        let (link, _) = self.links.all_outgoing().find(|entry| entry.1.is_full)?;
        Some(LinkEntry::Retry { link: link.clone() })
    }
}

/// The answers of one link whose method has not succeeded yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PendingAnswers {
    pub count: u64,
    pub bytes: u64,
    /// How many of the answers have fired without success.
    pub dormant: u64,
}

/// A part of the links in a snapshot. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LinkRecord {
    /// The first record.
    Head {
        term: Term,
    },
    Outgoing(String, Outgoing),
    Message(String, u64, Queued),
    Incoming(Sender, Incoming),
    Kept(Sender, u64, Outcome),
    Fence(End, u64),
    /// This record and the next need the feature `progress`.
    Policy(String, DeliveryPolicy),
    RewindPrepared,
    /// A failed message with its number. Requires the cluster version 0.5.
    Failed(u64, FailedMessage),
}

/// The result of applying a link entry.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) outcome: Outcome,
    pub(crate) answers: Vec<Settlement>,
}

impl Links {
    /// Returns the outgoing queues with their link names.
    pub fn all_outgoing(&self) -> impl Iterator<Item = (&String, &Outgoing)> {
        self.outgoing.iter()
    }

    /// Returns the incoming links.
    pub fn all_incoming(&self) -> impl Iterator<Item = (&Sender, &Incoming)> {
        self.incoming.iter()
    }

    pub fn outgoing(&self, link: &str) -> Option<&Outgoing> {
        self.outgoing.get(link)
    }

    pub fn incoming(&self, sender: &Sender) -> Option<&Incoming> {
        self.incoming.get(sender)
    }

    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty() && self.incoming.is_empty()
    }

    pub fn failed(&self) -> &FailedMessages {
        &self.failed
    }

    pub(crate) fn failed_mut(&mut self) -> &mut FailedMessages {
        &mut self.failed
    }

    /// Returns true if the failed messages of `link` have reached their limit, which is the capacity of its queue.
    /// Changing this changes replicated behaviour.
    pub(crate) fn has_too_many_failed(&self, link: &str) -> bool {
        let bytes = self.failed.on_link(link).bytes;
        bytes > 0
            && self
                .outgoing(link)
                .is_some_and(|queue| bytes >= queue.queue_bytes)
    }

    /// Moves a failed message to the end of its link's queue. Returns false if no such queue can take it.
    pub(crate) fn send_again(&mut self, number: u64) -> bool {
        let is_queued = self.failed.get(number).is_some_and(|message| {
            let queue = self.outgoing.get_mut(&message.link);
            queue.is_some_and(|queue| queue.push_again(message))
        });
        if is_queued {
            self.failed.remove(number);
        }
        is_queued
    }

    /// Returns the highest generation of any link, including removed links.
    pub fn highest_generation(&self) -> u64 {
        let outgoing = self.outgoing.values().map(|queue| queue.generation);
        let incoming = self.incoming.values().map(|end| end.generation);
        let fenced = self.fences.all().map(|fence| *fence.1);
        outgoing.chain(incoming).chain(fenced).max().unwrap_or(0)
    }

    /// Returns the last generation that has ended on the outgoing link of this name.
    pub fn ended_outgoing(&self, link: &str) -> Option<u64> {
        self.fences.all().find_map(|(end, generation)| {
            matches!(end, End::Outgoing(name) if name == link).then_some(*generation)
        })
    }

    /// Returns the last generation that has ended on each incoming link of this name, by the sender's name.
    pub fn ended_incoming(&self, link: &str) -> BTreeMap<String, u64> {
        let ended = self.fences.all().filter_map(|(end, generation)| match end {
            End::Incoming(sender) if sender.link == link => Some((sender.fsm.clone(), *generation)),
            _ => None,
        });
        ended.collect()
    }

    /// The memory that the queues, the failed messages and the kept outcomes take.
    pub fn bytes(&self) -> u64 {
        self.outgoing.values().map(Outgoing::bytes).sum::<u64>()
            + self.failed.bytes()
            + self.kept_bytes()
    }

    fn kept_bytes(&self) -> u64 {
        self.incoming.values().map(Incoming::bytes).sum()
    }

    /// Returns true if a snapshot of these links has records of the feature `progress`.
    pub fn needs_progress(&self) -> bool {
        self.is_rewind_prepared
            || self
                .outgoing
                .values()
                .any(|queue| !queue.policy.is_default())
    }

    /// Returns true if a [`LinkEntry::PrepareRewind`] was applied since the last call.
    pub(crate) fn take_rewind_preparation(&mut self) -> bool {
        std::mem::take(&mut self.is_rewind_prepared)
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    /// Records the next entry's term. A new term marks the hooks' windows as in doubt.
    pub(crate) fn enter_term(&mut self, term: Term) {
        if std::mem::replace(&mut self.term, term) != term {
            self.change_outgoing(|_, queue| queue.mark_window_in_doubt());
        }
    }

    /// Queues a message, and returns its link's running digest. The link must exist.
    pub(crate) fn send(&mut self, entry: &Environment, message: &Message) -> u64 {
        let name = str::from_utf8(&message.link).ok();
        let queue = name.and_then(|name| self.outgoing.get_mut(name));
        queue
            .expect("invariant: a call that sends on an unknown link is never recorded")
            .push(entry, message)
    }

    /// Records that a command or timer is waiting for queue space on `link`.
    pub(crate) fn mark_full(&mut self, link: &str) {
        if let Some(queue) = self.outgoing.get_mut(link) {
            queue.is_full = true;
        }
    }

    /// Returns true, once, if `link` has drained enough for its waiters to retry.
    pub(crate) fn release(&mut self, link: &str) -> bool {
        let has_capacity = |queue: &&mut Outgoing| queue.bytes() <= queue.queue_bytes / 4 * 3;
        let queue = self.outgoing.get_mut(link).filter(has_capacity);
        queue.is_some_and(|queue| std::mem::take(&mut queue.is_full))
    }

    /// Decides which messages of a delivery the machine gets.
    pub(crate) fn admit(&self, header: &DeliveryHeader) -> Result<Admission, Rejection> {
        let end = self.incoming(&header.sender).ok_or(Rejection)?;
        end.admit(header, self.kept_bytes() > MAX_KEPT_BYTES)
    }

    /// Stores the outcomes of the leading messages of an admitted delivery.
    pub(crate) fn receive(
        &mut self,
        header: &DeliveryHeader,
        outcomes: impl Iterator<Item = Outcome>,
    ) {
        let end = self.incoming.get_mut(&header.sender);
        let end = end.expect("invariant: an admitted delivery has an incoming link");
        let repeated = (end.applied() - header.span.first) as usize;
        end.acknowledge(header.acknowledged);
        for (digest, outcome) in header.span.digests.iter().zip(outcomes).skip(repeated) {
            if outcome == Outcome::Skipped {
                end.record_skip();
            }
            end.push(*digest, outcome);
        }
    }

    /// Applies an entry.
    pub(crate) fn apply(&mut self, position: LogId, entry: &LinkEntry) -> Settled {
        self.enter_term(position.term);
        let (mut outcome, mut answers) = (Outcome::Done, Vec::new());
        match entry {
            LinkEntry::Open { link, route } => answers = self.open(link, route, position.index),
            LinkEntry::Accept(accept) => outcome = self.accept(accept),
            LinkEntry::Accepted {
                link,
                generation,
                is_exact,
            } => {
                if let Some(queue) = self.queue_of(link, *generation)
                    && matches!(queue.state, LinkState::Opening { .. })
                {
                    queue.resume(*is_exact);
                }
            }
            LinkEntry::Receipts {
                link,
                generation,
                term,
                receipts,
            }
            | LinkEntry::PriorityReceipts {
                link,
                generation,
                term,
                receipts,
                ..
            } if *term == position.term => {
                answers = self.settle(link, *generation, receipts);
            }
            LinkEntry::Acknowledge {
                sender,
                generation,
                below,
            } => {
                if let Some(end) = self
                    .incoming
                    .get_mut(sender)
                    .filter(|end| end.accepts(*generation))
                {
                    end.acknowledge(*below);
                }
            }
            LinkEntry::Hold {
                link,
                generation,
                first,
            } => {
                if let Some(queue) = self
                    .queue_of(link, *generation)
                    .filter(|queue| queue.settled() <= *first)
                {
                    queue.hold(position.index, HoldReason::Rejected);
                }
            }
            LinkEntry::HoldAll => self.hold_all(position.index, &self.clone()),
            LinkEntry::Close { link, generation } => {
                if let Some(queue) = self.queue_of(link, *generation) {
                    answers = queue.give_up(link, "its link or its receiver was removed");
                    self.remove_queue(link);
                    self.fences.raise(End::Outgoing(link.clone()), *generation);
                }
            }
            LinkEntry::CloseIfEmpty { link, generation } => {
                outcome = self.close_if_empty(link, *generation)
            }
            LinkEntry::End { sender, generation } => {
                if self
                    .incoming(sender)
                    .is_some_and(|end| end.generation == *generation)
                {
                    self.incoming.remove_mut(sender);
                    self.fences
                        .raise(End::Incoming(sender.clone()), *generation);
                }
            }
            LinkEntry::Retry { link } => {
                if let Some(queue) = self.outgoing.get_mut(link) {
                    queue.retries = queue.retries.wrapping_add(1);
                }
            }
            LinkEntry::OpenHook {
                link,
                route,
                retry_not_found_ms,
            } => {
                let is_new = self.outgoing(link).is_none();
                answers = self.open(link, route, position.index);
                if is_new && let Some(queue) = self.outgoing.get_mut(link) {
                    queue.policy.retry_not_found_ms = *retry_not_found_ms;
                }
            }
            LinkEntry::SetPolicy {
                link,
                generation,
                change,
            } => match self.queue_of(link, *generation) {
                Some(queue) => queue.change_policy(position.term, change),
                None => outcome = Outcome::Refused(Vec::new()),
            },
            LinkEntry::PrepareRewind => self.is_rewind_prepared = true,
            LinkEntry::Receipts { .. }
            | LinkEntry::PriorityReceipts { .. }
            | LinkEntry::WakeCommands { .. }
            | LinkEntry::DropAnswers { .. } => {}
        }
        Settled { outcome, answers }
    }

    fn queue_of(&mut self, link: &str, generation: u64) -> Option<&mut Outgoing> {
        self.outgoing
            .get_mut(link)
            .filter(|queue| queue.generation == generation)
    }

    fn open(&mut self, link: &str, route: &Route, index: Index) -> Vec<Settlement> {
        let new = || Outgoing::new(route.receiver.is_hook(), route.queue_bytes);
        let mut queue = self.outgoing(link).cloned().unwrap_or_else(new);
        let mut answers = Vec::new();
        let is_current = self
            .fences
            .admits(&End::Outgoing(link.to_owned()), route.generation);
        if is_link_name(link) && is_current && queue.follows(route) {
            let is_held = matches!(queue.state, LinkState::Held { .. });
            if is_held && route.resumption != Resumption::Exact {
                self.failed.mark_in_doubt(link);
            }
            if route.resumption == Resumption::GiveUp {
                answers = queue.give_up(link, "an operator has given it up");
            }
            queue.open(route, index);
            self.outgoing.insert_mut(link.to_owned(), queue);
        }
        answers
    }

    fn close_if_empty(&mut self, link: &str, generation: u64) -> Outcome {
        let stays = |queue: &Outgoing| queue.backlog() > 0 || queue.generation > generation;
        if self.outgoing(link).is_some_and(stays) {
            return Outcome::Refused(Vec::new());
        }
        self.remove_queue(link);
        self.fences.raise(End::Outgoing(link.into()), generation);
        Outcome::Done
    }

    /// Removes a queue. If it is held, its receiver can no longer confirm that no failed message was retried.
    fn remove_queue(&mut self, link: &str) {
        let state = self.outgoing(link).map(|queue| queue.state);
        if matches!(state, Some(LinkState::Held { .. })) {
            self.failed.mark_in_doubt(link);
        }
        self.outgoing.remove_mut(link);
    }

    /// Returns true if the queue was removed, and `generation` cannot recreate it.
    pub(super) fn has_closed(&self, link: &str, generation: u64) -> bool {
        self.outgoing(link).is_none()
            && !self.fences.admits(&End::Outgoing(link.into()), generation)
    }

    fn accept(&mut self, accept: &Accept) -> Outcome {
        let is_current = self
            .fences
            .admits(&End::Incoming(accept.sender.clone()), accept.generation);
        match Incoming::accept(self.incoming(&accept.sender), accept) {
            Ok((end, is_exact)) if is_current => {
                self.incoming.insert_mut(accept.sender.clone(), end);
                Outcome::Ok(vec![is_exact.into()])
            }
            _ => Outcome::Refused(Vec::new()),
        }
    }

    fn settle(&mut self, link: &str, generation: u64, receipts: &[Receipt]) -> Vec<Settlement> {
        let mut answers = Vec::new();
        if let Some(queue) = self
            .queue_of(link, generation)
            .filter(|queue| queue.state == LinkState::Open)
        {
            for receipt in receipts {
                let digest_matches = queue
                    .message(receipt.number)
                    .is_some_and(|message| message.digest() == receipt.digest);
                // Messages to an fsm settle in order. A hook may answer in any order.
                if digest_matches && (queue.is_hook || receipt.number == queue.settled()) {
                    answers.extend(queue.settle(link, receipt.number, &receipt.answer));
                }
            }
        }
        answers
    }

    /// Holds the links of a restored state that replaces `live` at `position`.
    ///
    /// Links that exist only in `live` are kept as empty held links, so that they are not recreated automatically.
    pub(crate) fn replace(&mut self, position: LogId, live: &Self) {
        // A failed message may have been retried since the snapshot. Only a linked fsm can rule that out.
        for (link, _) in self.failed.clone().totals() {
            if self.outgoing(link).is_none_or(|queue| queue.is_hook) {
                self.failed.mark_in_doubt(link);
            }
        }
        let share = self.max_restored_queue_bytes();
        self.change_outgoing(|link, queue| {
            let granted = live.outgoing(link).map(|live_queue| live_queue.queue_bytes);
            queue.queue_bytes = granted.unwrap_or(queue.queue_bytes.min(share));
        });
        for (link, live_queue) in live.all_outgoing() {
            if self.outgoing(link).is_none() {
                self.outgoing.insert_mut(
                    link.clone(),
                    Outgoing::new(live_queue.is_hook, live_queue.queue_bytes),
                );
            }
            if let Some(queue) = self.outgoing.get_mut(link) {
                queue.policy.retry_not_found_ms = live_queue.policy.retry_not_found_ms;
            }
        }
        for sender in live.incoming.keys() {
            if self.incoming(sender).is_none() {
                self.incoming
                    .insert_mut(sender.clone(), Incoming::default());
            }
        }
        self.term = position.term;
        self.hold_all(position.index, live);
    }

    /// Returns the maximum capacity of a queue that is restored from a file, so that an uploaded file cannot claim
    /// arbitrary memory.
    pub(crate) fn max_restored_queue_bytes(&self) -> u64 {
        DEFAULT_QUEUE_BYTES / self.outgoing.size().max(1) as u64
    }

    /// Sets the capacity of the restored queues in `links` to zero. They keep their messages, but accept no new ones
    /// until they are linked again.
    pub(crate) fn withhold_space(&mut self, links: &BTreeSet<String>) {
        for link in links {
            if let Some(queue) = self.outgoing.get_mut(link) {
                queue.queue_bytes = 0;
            }
        }
    }

    /// Pauses all links from the entry `index` on.
    ///
    /// The generations are taken from `live`, the state before any restore, so that delayed entries of those
    /// generations cannot resume a link. A restored file's generations may come from another cluster.
    fn hold_all(&mut self, index: Index, live: &Self) {
        self.fences = live.fences.clone();
        for (link, live_queue) in live.all_outgoing() {
            self.fences
                .raise(End::Outgoing(link.clone()), live_queue.generation);
        }
        self.change_outgoing(|_, queue| queue.hold(index, HoldReason::Restored));
        for sender in self.incoming.clone().keys() {
            if let Some(end) = self.incoming.get_mut(sender) {
                end.is_held = true;
                end.generation = live
                    .incoming(sender)
                    .map_or(0, |live_end| live_end.generation);
            }
        }
    }

    fn change_outgoing(&mut self, mut change: impl FnMut(&str, &mut Outgoing)) {
        for link in self.outgoing.clone().keys() {
            if let Some(queue) = self.outgoing.get_mut(link) {
                change(link, queue);
            }
        }
    }

    /// Returns true if the links' invariants hold. Held links need no route, so twice the route limits are allowed.
    pub(crate) fn is_sound(&self) -> bool {
        let is_named = |sender: &Sender| is_link_name(&sender.fsm) && is_link_name(&sender.link);
        self.outgoing.size() <= 2 * MAX_OUTGOING_LINKS
            && self.incoming.size() <= 2 * MAX_INCOMING_LINKS
            && self.failed.is_sound()
            && self
                .all_outgoing()
                .all(|(link, queue)| is_link_name(link) && queue.is_sound())
            && self
                .all_incoming()
                .all(|(sender, end)| is_named(sender) && end.kept().len() <= DELIVERY_WINDOW)
    }

    /// Returns the records that represent the links in a snapshot.
    pub(crate) fn records(&self) -> impl Iterator<Item = LinkRecord> {
        let outgoing = self.all_outgoing().flat_map(|(link, queue)| {
            let messages = queue.messages(0);
            let messages = messages.map(|(number, message)| {
                LinkRecord::Message(link.clone(), number, (**message).clone())
            });
            let policy = (!queue.policy.is_default())
                .then(|| LinkRecord::Policy(link.clone(), queue.policy.clone()));
            std::iter::once(LinkRecord::Outgoing(link.clone(), queue.clone()))
                .chain(policy)
                .chain(messages)
        });
        let incoming = self.all_incoming().flat_map(|(sender, end)| {
            let kept = end
                .kept()
                .map(|(digest, outcome)| LinkRecord::Kept(sender.clone(), digest, outcome.clone()));
            std::iter::once(LinkRecord::Incoming(sender.clone(), end.clone())).chain(kept)
        });
        let head = LinkRecord::Head { term: self.term };
        let fences = self
            .fences
            .all()
            .map(|(end, generation)| LinkRecord::Fence(end.clone(), *generation));
        let failed = self.failed.all();
        let failed = failed.map(|(number, message)| LinkRecord::Failed(number, message.clone()));
        std::iter::once(head)
            .chain(outgoing)
            .chain(incoming)
            .chain(fences)
            .chain(
                self.is_rewind_prepared
                    .then_some(LinkRecord::RewindPrepared),
            )
            .chain(failed)
    }

    /// Loads the next record of a snapshot.
    pub(crate) fn restore(&mut self, record: LinkRecord) {
        match record {
            LinkRecord::Head { term } => self.term = term,
            LinkRecord::Fence(end, generation) => self.fences.raise(end, generation),
            LinkRecord::Outgoing(link, queue) => self.outgoing.insert_mut(link, queue),
            LinkRecord::Incoming(sender, end) => self.incoming.insert_mut(sender, end),
            LinkRecord::Message(link, number, message) => {
                if let Some(queue) = self.outgoing.get_mut(&link) {
                    queue.insert(number, message);
                }
            }
            LinkRecord::Policy(link, policy) => {
                if let Some(queue) = self.outgoing.get_mut(&link) {
                    queue.policy = policy;
                }
            }
            LinkRecord::RewindPrepared => self.is_rewind_prepared = true,
            LinkRecord::Failed(number, message) => self.failed.insert(number, message),
            LinkRecord::Kept(sender, digest, outcome) => {
                if let Some(end) = self.incoming.get_mut(&sender) {
                    end.push(digest, outcome);
                }
            }
        }
    }
}
