//! Runs the node's turns, and chooses the thread for each.
//!
//! Waking a thread costs more than a short turn. A thread that submits an event and finds the node idle therefore runs
//! the turn inline. The consensus thread runs the turns that involve timers, log reads, many events, or an event for
//! all groups. Items are dequeued only under the node's lock, which preserves their order.
//!
//! A *turn* is one step of the consensus state machine: it consumes the queued events, and produces log writes,
//! messages and other actions for this crate to perform.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use coracle_driver::{Event, Node, Outbox};

use super::event_trace::EventTrace;
use super::{Inbox, Item};
use crate::metrics::Metrics;
use crate::server::alarm::Alarm;
use crate::server::clock::Clock;
use crate::server::time::Time;

/// The maximum number of events and messages in an inline turn. The calling thread has other work, such as peer I/O.
pub(super) const MAX_INLINE_ITEMS: usize = 8;

/// The shortest sleep of the consensus thread before a timer.
const MIN_SLEEP: Duration = Duration::from_micros(100);
/// The longest sleep of the consensus thread. This bounds the delay of an event queued without a wakeup.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// The node and the resources needed to run a turn.
pub(in crate::server) struct Polled {
    pub(in crate::server) node: Node,
    pub(in crate::server) clock: Clock,
    pub(in crate::server) time: Arc<Time>,
    pub(in crate::server) metrics: Arc<Metrics>,
    pub(in crate::server) alarm: Alarm,
    pub(in crate::server) trace: Option<EventTrace>,
    /// Performs the actions that a turn produces. It must not block.
    pub(in crate::server) dispatch: Box<dyn FnMut(&mut Outbox) + Send>,
}

/// The lock around the node. It holds `None` before startup and after shutdown. No turn runs once it is poisoned.
#[derive(Default)]
pub(super) struct TurnRunner(Mutex<Option<Running>>);

struct Running {
    polled: Polled,
    /// The next scheduled wakeup of the consensus thread.
    wakes_at: coracle_proto::Instant,
    items: Vec<Item>,
    events: Vec<Event>,
    out: Outbox,
}

#[derive(Clone, Copy)]
enum TurnThread {
    ConsensusThread,
    Caller,
}

impl TurnRunner {
    /// Runs the main loop of the consensus thread.
    pub(super) fn run(&self, polled: Polled, inbox: &Inbox) {
        let _guard = polled.alarm.guard();
        self.set(Some(Running {
            polled,
            wakes_at: coracle_proto::Instant::default(),
            items: Vec::new(),
            events: Vec::new(),
            out: Outbox::default(),
        }));
        while self
            .run_turn(inbox)
            .is_some_and(|sleep| inbox.items.wait(sleep))
        {}
    }

    /// Drops the node, after waiting for any inline turn to finish.
    pub(super) fn end(&self) {
        self.set(None);
    }

    fn set(&self, running: Option<Running>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = running;
    }

    /// Runs a turn on the consensus thread, and returns how long the thread may sleep.
    fn run_turn(&self, inbox: &Inbox) -> Option<Duration> {
        let mut running = self.0.lock().ok()?;
        let running = running.as_mut()?;
        inbox
            .items
            .take_now(&mut running.items, |_| Node::MAX_EVENTS);
        running.turn(inbox, TurnThread::ConsensusThread);
        let now = running.polled.clock.now();
        let sleep = running
            .polled
            .node
            .deadline()
            .map_or(MAX_SLEEP, |deadline| deadline.since(now));
        let sleep = sleep.clamp(MIN_SLEEP, MAX_SLEEP);
        running.wakes_at = now + sleep;
        Some(sleep)
    }

    /// Runs a turn on the calling thread if possible, or else wakes the consensus thread. Never waits for the node's
    /// lock.
    pub(super) fn run_inline_or_wake(&self, inbox: &Inbox) {
        if self.try_run_inline(inbox).is_none() {
            inbox.items.interrupt();
        }
    }

    /// Takes a short turn if the node is free. Returns `None` if something is left for the consensus thread.
    fn try_run_inline(&self, inbox: &Inbox) -> Option<()> {
        let mut running = self.0.try_lock().ok()?;
        let running = running.as_mut()?;
        if running.is_due_before(running.polled.clock.now()) {
            return None;
        }
        inbox.items.take_now(&mut running.items, inline_item_count);
        if !running.items.is_empty() {
            let _guard = running.polled.alarm.guard();
            running.turn(inbox, TurnThread::Caller);
        }
        (!running.is_due_before(running.wakes_at)).then_some(())
    }
}

impl Running {
    fn is_due_before(&self, time: coracle_proto::Instant) -> bool {
        self.polled
            .node
            .deadline()
            .is_some_and(|deadline| deadline < time)
    }

    fn turn(&mut self, inbox: &Inbox, turn_thread: TurnThread) {
        let (began, polled) = (Instant::now(), &mut self.polled);
        let mut inspections = Vec::new();
        for item in self.items.drain(..) {
            match item {
                Item::Event(event) => self.events.push(event),
                Item::Received(envelopes, bytes) => {
                    inbox.received.remove(bytes);
                    self.events.push(Event::Received(envelopes));
                }
                Item::Inspect(inspect) => inspections.push(inspect),
            }
        }
        if let Some(trace) = &mut polled.trace {
            trace.record_input(&self.events);
        }
        let (now, wall, events) = (polled.clock.now(), polled.time.now(), self.events.drain(..));
        match turn_thread {
            TurnThread::ConsensusThread => polled.node.turn(now, wall, events, &mut self.out),
            TurnThread::Caller => polled.node.turn_in_memory(now, wall, events, &mut self.out),
        }
        if let Some(trace) = &mut polled.trace {
            trace.record_output(&self.out);
        }
        (polled.dispatch)(&mut self.out);
        // Inspect after the turn, so that the closures see the effect of events queued without a wakeup.
        for inspect in inspections {
            inspect(&polled.node);
        }
        polled.metrics.raft.consensus_thread().since(began);
    }
}

/// Returns the number of items to process inline: all if they make a short turn, otherwise none.
fn inline_item_count(items: &VecDeque<Item>) -> usize {
    let left = items
        .iter()
        .try_fold(MAX_INLINE_ITEMS, |left, item| match item {
            Item::Received(envelopes, _) => left.checked_sub(envelopes.len().max(1)),
            Item::Event(
                Event::Propose { .. }
                | Event::Read { .. }
                | Event::Persisted { .. }
                | Event::Worker { .. },
            ) => left.checked_sub(1),
            Item::Event(_) | Item::Inspect(_) => None,
        });
    left.map_or(0, |_| items.len())
}

#[cfg(test)]
mod tests {
    use coracle_driver::task::Progress;
    use coracle_proto::{GroupId, NodeId};

    use super::*;

    fn applied(count: usize) -> VecDeque<Item> {
        let event = |_| Event::Worker {
            group: GroupId(1),
            progress: Progress::Applied(1),
        };
        (0..count).map(event).map(Item::Event).collect()
    }

    #[test]
    fn a_long_turn_is_left_to_the_consensus_thread_as_a_whole() {
        assert_eq!(
            inline_item_count(&applied(MAX_INLINE_ITEMS)),
            MAX_INLINE_ITEMS
        );
        assert_eq!(inline_item_count(&applied(MAX_INLINE_ITEMS + 1)), 0);
        for long in [
            Item::Inspect(Box::new(|_| {})),
            Item::Event(Event::PeerDown(NodeId(2))),
        ] {
            let mut items = applied(2);
            items.insert(1, long);
            assert_eq!(inline_item_count(&items), 0);
        }
    }
}
