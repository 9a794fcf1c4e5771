//! The interface to the driver's `Node`, which runs consensus for all groups.
//!
//! A *turn* is one step of the consensus state machine: it consumes the queued events, and produces log writes,
//! messages and other actions for this crate to perform.

pub(super) mod eligibility;
pub(super) mod event_trace;
mod log_batches;
pub(super) mod log_writer;
pub(super) mod metered_disk;
pub(super) mod turns;
pub(super) mod waiters;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use coracle_driver::payload::{self, Body};
use coracle_driver::task::{Answer, NotApplied, WaiterId};
use coracle_driver::{Event, GroupStatus, Node};
use coracle_proto::{Envelope, GroupId, Message, NodeId};
use coracle_transport::codec;

use self::turns::{MAX_INLINE_ITEMS, Polled, TurnRunner};
use self::waiters::Waiters;
use crate::server::queue::Queue;
use crate::server::rpc::reply::from_answer;
use crate::server::rpc::{Failure, FailureKind, Reply};

/// The maximum number of queued events from peers and clients. Beyond it, peers must retry and clients get an error.
const MAX_EXTERNAL_EVENTS: usize = 16_384;

/// Above this many waiting clients, requests that have already arrived are queued first and share one wakeup.
const BATCHING_THRESHOLD: usize = 24;

/// How long a completion may wait for a timer to trigger a turn. The commit notice timer fires within this time.
const MAX_DELAY: Duration = Duration::from_millis(2);

/// The maximum size of the queued peer messages. One batch is always accepted.
const MAX_WAITING_BYTES: usize = 64 << 20;

/// An event for the node, or a closure that inspects the node.
#[expect(clippy::large_enum_variant, reason = "nearly every item is an event")]
enum Item {
    Event(Event),
    /// Messages from a peer, and their size in bytes.
    Received(Vec<Envelope>, usize),
    Inspect(Box<dyn FnOnce(&Node) + Send>),
}

/// A handle that queues events for the node and routes answers to the waiting callers.
#[derive(Clone)]
pub(super) struct Inbox {
    node: NodeId,
    items: Arc<Queue<Item>>,
    turns: Arc<TurnRunner>,
    received: Arc<Received>,
    waiters: Arc<Waiters>,
    /// True while a task is about to wake the consensus thread.
    is_turn_scheduled: Arc<AtomicBool>,
    /// True if the disk is too full to accept commands from other leaders.
    is_full: Arc<AtomicBool>,
}

/// The total size of the queued peer messages, in bytes.
#[derive(Debug, Default)]
struct Received(AtomicUsize);

impl Received {
    /// Reserves `bytes`. Returns false if that would exceed the limit.
    fn add(&self, bytes: usize) -> bool {
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        let fits = before == 0 || before + bytes <= MAX_WAITING_BYTES;
        if !fits {
            self.remove(bytes);
        }
        fits
    }

    fn remove(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Inbox {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            items: Arc::new(Queue::new()),
            turns: Arc::default(),
            received: Arc::default(),
            waiters: Arc::default(),
            is_turn_scheduled: Arc::default(),
            is_full: Arc::default(),
        }
    }

    /// Queues the completion of an action that the node requested.
    pub(super) fn push(&self, event: Event) {
        self.items.push(Item::Event(event));
    }

    /// Queues a completion for the next turn. Wakes the consensus thread only if the queue is long.
    pub(super) fn enqueue_quietly(&self, event: Event) {
        if let Err(item) = self
            .items
            .enqueue_quietly(Item::Event(event), MAX_INLINE_ITEMS)
        {
            self.items.push(item);
        }
    }

    /// Queues a completion that is urgent only if clients are waiting. Otherwise it may wait for an imminent turn.
    pub(super) fn push_soon(&self, event: Event) {
        match self.waiters.len() {
            0 => self.items.push_within(Item::Event(event), MAX_DELAY),
            _ => self.push(event),
        }
    }

    /// Queues completions, and runs the turn on the calling thread if possible.
    ///
    /// Threads that run guests must not call this: they would hold the node's lock at low priority.
    pub(super) fn push_and_run(&self, events: impl IntoIterator<Item = Event>) {
        self.items
            .enqueue_all_quietly(events.into_iter().map(Item::Event));
        self.turn_and_send();
    }

    /// Runs a turn if possible, and sends its messages after releasing the node's lock.
    fn turn_and_send(&self) {
        coracle_transport::carry(|| self.turns.run_inline_or_wake(self));
    }

    /// Queues an external event. Returns false if the queue is full.
    pub(super) fn offer(&self, event: Event) -> bool {
        let offered = self.items.offer(Item::Event(event), MAX_EXTERNAL_EVENTS);
        offered.is_ok()
    }

    /// Queues an event and waits for its answer.
    pub(super) async fn request<T: Reply>(
        &self,
        deadline: tokio::time::Instant,
        event: impl FnOnce(WaiterId) -> Event,
    ) -> Result<T, Failure> {
        T::from_wire(from_answer(self.request_raw(deadline, event).await?)?)
    }

    /// Queues an event and returns the driver's answer unconverted.
    pub(super) async fn request_raw(
        &self,
        deadline: tokio::time::Instant,
        event: impl FnOnce(WaiterId) -> Event,
    ) -> Result<Answer, Failure> {
        let leave = |waiter| {
            let left = self
                .items
                .enqueue_quietly(Item::Event(event(waiter)), MAX_EXTERNAL_EVENTS);
            left.map(|()| self.trigger_turn()).is_ok()
        };
        self.wait_for_driver(deadline, leave).await
    }

    /// Waits for an answer from the node or a worker. `ask` submits the request and returns true if it was accepted.
    pub(super) async fn wait_for<T: Reply>(
        &self,
        deadline: tokio::time::Instant,
        ask: impl FnOnce(WaiterId) -> bool,
    ) -> Result<T, Failure> {
        T::from_wire(from_answer(self.wait_for_driver(deadline, ask).await?)?)
    }

    async fn wait_for_driver(
        &self,
        deadline: tokio::time::Instant,
        ask: impl FnOnce(WaiterId) -> bool,
    ) -> Result<Answer, Failure> {
        let Some(waiter) = self.waiters.register().ok().filter(|waiter| ask(waiter.id)) else {
            return Err(FailureKind::Busy.into());
        };
        match tokio::time::timeout_at(deadline, waiter.wait()).await {
            Ok(Some(Answer::NotApplied(NotApplied::DiskFull))) => {
                Err(Failure::disk_full(self.node))
            }
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => Err(FailureKind::Stopped.into()),
            Err(_) => Err(FailureKind::Late.into()),
        }
    }

    /// Triggers a turn. A single client runs the turn inline, while several share one on the consensus thread. Above
    /// `BATCHING_THRESHOLD` clients, the wakeup is deferred until the runnable tasks have queued their requests.
    fn trigger_turn(&self) {
        match self.waiters.len() {
            0 | 1 => return self.turn_and_send(),
            2..=BATCHING_THRESHOLD => return self.items.notify(),
            _ => {}
        }
        if !self.is_turn_scheduled.swap(true, Ordering::SeqCst) {
            let inbox = self.clone();
            tokio::spawn(async move {
                tokio::task::yield_now().await;
                inbox.is_turn_scheduled.store(false, Ordering::SeqCst);
                inbox.items.notify();
            });
        }
    }

    /// Delivers an answer to its waiter.
    pub(super) fn answer(&self, waiter: WaiterId, answer: Answer) {
        self.waiters.answer(waiter, answer);
    }

    /// Fails all waiters because the node has stopped.
    pub(super) fn abandon(&self) {
        self.waiters.abandon();
    }

    /// Returns the number of callers waiting for an answer.
    pub(super) fn waiting(&self) -> usize {
        self.waiters.len()
    }

    /// Sets whether commands from other leaders are accepted. If not, they are dropped and the leader resends them. A
    /// lagging node still votes and learns of removals, whereas a failed log write would stop the node.
    pub(super) fn set_accepts_commands(&self, has_room: bool) {
        let is_full = !has_room;
        if self.is_full.swap(is_full, Ordering::Relaxed) != is_full {
            self.push(Event::Unfit(coracle_driver::Unfit::DiskExhausted, is_full));
        }
    }

    /// Returns true if commands from other leaders are dropped for lack of disk space.
    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Queues messages from a peer. Returns false if the queue's count or size limit is reached.
    pub(super) fn receive(&self, mut envelopes: Vec<Envelope>) -> bool {
        if self.is_full() {
            envelopes.retain(|envelope| !contains_commands(envelope));
        }
        let bytes = envelopes.iter().map(codec::weight).sum();
        if !self.received.add(bytes) {
            return false;
        }
        let item = Item::Received(envelopes, bytes);
        let is_taken = self
            .items
            .enqueue_quietly(item, MAX_EXTERNAL_EVENTS)
            .is_ok();
        if is_taken {
            self.turns.run_inline_or_wake(self);
        } else {
            self.received.remove(bytes);
        }
        is_taken
    }

    /// Inspects the node between turns. Returns `None` if the node has stopped or is overloaded.
    pub(super) async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let item = Item::Inspect(Box::new(move |node| {
            // The caller may have been cancelled.
            let _ = sender.send(look(node));
        }));
        self.items.offer(item, MAX_EXTERNAL_EVENTS).ok()?;
        receiver.await.ok()
    }

    /// Returns the status of the local replica, or `None` if there is none or the node is unavailable.
    pub(super) async fn status(&self, group: GroupId) -> Option<GroupStatus> {
        self.inspect(move |node| node.status(group)).await.flatten()
    }

    /// Returns the status of group 0, if it is hosted here. The outer `None` means that the node is stopping or
    /// overloaded.
    pub(super) async fn system_status(&self) -> Option<Option<GroupStatus>> {
        self.inspect(|node| node.status(GroupId::SYSTEM)).await
    }
}

fn contains_commands(envelope: &Envelope) -> bool {
    let Message::Append { entries, .. } = &envelope.message else {
        return false;
    };
    let bodies = || {
        let payloads = entries.iter().map(|entry| payload::decode(&entry.payload));
        payloads.flatten().map(|payload| payload.body)
    };
    // Commands that were in flight when the disks filled up must not block the entries that free space.
    envelope.group != GroupId::SYSTEM
        && bodies().any(|body| matches!(body, Body::Commands(_)))
        && !bodies().any(|body| matches!(body, Body::Checkpoint | Body::Retire))
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Inbox")
    }
}

/// A handle to the consensus thread.
#[derive(Debug)]
pub(super) struct Consensus {
    inbox: Inbox,
    thread: Option<JoinHandle<()>>,
}

impl Consensus {
    pub(super) fn start(polled: Polled, inbox: Inbox) -> std::io::Result<Self> {
        let events = inbox.clone();
        let thread = std::thread::Builder::new()
            .name("consensus".to_owned())
            .spawn(move || events.turns.run(polled, &events))?;
        Ok(Self {
            inbox,
            thread: Some(thread),
        })
    }

    /// Stops the thread before its next turn.
    pub(super) fn stop(&mut self) {
        self.inbox.items.abandon();
        if let Some(thread) = self.thread.take() {
            // A panic in the thread was reported when it happened.
            let _ = thread.join();
        }
        self.inbox.turns.end();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use coracle_proto::{Entry, EntryKind, LogId, ReplicaId};

    use super::*;

    fn append(bytes: usize) -> Envelope {
        let replica = |node| ReplicaId {
            node: NodeId(node),
            born: 0,
        };
        Envelope {
            group: GroupId(1),
            from: replica(1),
            to: replica(2),
            term: 1,
            message: Message::Append {
                prev: LogId { term: 0, index: 0 },
                entries: vec![Entry {
                    term: 1,
                    index: 1,
                    kind: EntryKind::Normal,
                    payload: Bytes::from(vec![0; bytes]),
                }],
                commit: 0,
            },
        }
    }

    #[test]
    fn messages_are_refused_by_their_bytes_long_before_their_number_is_too_large() {
        let inbox = Inbox::new(NodeId(2));
        let batch = || vec![append(MAX_WAITING_BYTES / 4)];

        let taken = (0..10).filter(|_| inbox.receive(batch())).count();

        assert_eq!(
            taken, 3,
            "the fourth would be above the limit by its framing"
        );
        let mut items = Vec::new();
        assert!(inbox.items.take(&mut items, 1, None));
        for item in items {
            let Item::Received(_, bytes) = item else {
                panic!("only messages were put in");
            };
            inbox.received.remove(bytes);
        }
        assert!(inbox.receive(batch()), "there is room again");
    }

    #[test]
    fn a_full_disk_takes_commands_only_with_what_makes_room() {
        let command = coracle_driver::task::Command {
            body: Bytes::from_static(b"put a 1"),
            key: None,
            caller: None,
        };
        let commands = payload::encode_commands(1, [0; 32], &[command]);
        for (behind, is_dropped) in [
            (Body::Export, true),
            (Body::Checkpoint, false),
            (Body::Retire, false),
        ] {
            let mut envelope = append(0);
            let Message::Append { entries, .. } = &mut envelope.message else {
                unreachable!("it is one");
            };
            entries.push(entries[0].clone());
            entries[0].payload = commands.clone();
            entries[1].payload = payload::encode_host(1, [0; 32], &behind);
            assert_eq!(contains_commands(&envelope), is_dropped, "{behind:?}");
        }
    }

    #[test]
    fn one_batch_is_taken_however_large() {
        let inbox = Inbox::new(NodeId(2));
        assert!(inbox.receive(vec![append(MAX_WAITING_BYTES)]));
        assert!(!inbox.receive(vec![append(1)]));
    }
}
