//! A thread pool that runs state machines as actors.
//!
//! One thread at a time handles an actor's messages, in order. A *turn* is one call of the actor's handler. The pool
//! starts a thread whenever an actor has work and none is idle. A long-running guest therefore blocks no other fsm,
//! because the operating system time-slices the threads.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_proto::GroupId;
use coracle_runtime::Urgency;
use rustix::time::{ClockId, clock_gettime};
use tracing::warn;

use crate::server::alarm::Alarm;

/// The idle time after which a thread exits and frees its stack.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// An actor whose turn uses more processor time than this runs at a lower priority, until it has had
/// `SHORT_TURNS_TO_RECOVER` short turns in a row.
const LONG_TURN: Duration = Duration::from_millis(10);
const SHORT_TURNS_TO_RECOVER: u8 = 32;

/// How long shutdown waits for the threads. A guest that runs longer ends with the process.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// An object that handles its messages one batch at a time.
pub(crate) trait Actor: Send + 'static {
    /// The type of the actor's messages.
    type Message: Send;
    /// Returns true if the message can stay in the mailbox until another message schedules the actor.
    fn can_wait(_: &Self::Message) -> bool {
        false
    }

    /// Handles some of the queued messages. Returns true to run again even without new messages.
    fn handle(&mut self, messages: &mut VecDeque<Self::Message>) -> bool;
    /// Called after the actor is removed from the pool, before it is dropped. It must notify all remaining waiters.
    fn end(&mut self, messages: VecDeque<Self::Message>);
}

/// A pool of threads over actors, one actor per group.
pub(crate) struct Pool<A: Actor> {
    actors: Mutex<BTreeMap<GroupId, Arc<Slot<A>>>>,
    scheduler: Arc<Scheduler<A>>,
}

/// The configuration of a pool's threads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Threads {
    pub(crate) name: &'static str,
    /// The maximum number of threads.
    pub(crate) limit: usize,
    /// The stack size of each thread, in bytes.
    pub(crate) stack: usize,
    pub(crate) urgency: Urgency,
}

/// The threads of a pool and their run queue.
struct Scheduler<A: Actor> {
    ready: Mutex<Ready<A>>,
    changed: Condvar,
    threads: Threads,
    alarm: Alarm,
    /// The number of actors currently running.
    working: AtomicUsize,
}

struct Ready<A: Actor> {
    slots: VecDeque<Arc<Slot<A>>>,
    threads: usize,
    /// The number of threads waiting for work.
    idle: usize,
    stopped: bool,
}

struct Slot<A: Actor> {
    mailbox: Mutex<Mailbox<A::Message>>,
    actor: Mutex<PrioritizedActor<A>>,
}

/// An actor, and the number of short turns that it needs to regain its normal priority.
struct PrioritizedActor<A> {
    actor: A,
    short_turns_needed: u8,
}

struct Mailbox<M> {
    messages: VecDeque<M>,
    /// True while the actor is in the run queue or running.
    scheduled: bool,
    removed: bool,
}

impl<A: Actor> Scheduler<A> {
    fn ready(&self) -> MutexGuard<'_, Ready<A>> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Schedules an actor on an idle thread or a new one.
    fn push(self: &Arc<Self>, slot: Arc<Slot<A>>) {
        let mut ready = self.ready();
        ready.slots.push_back(slot);
        let needs_thread = ready.slots.len() > ready.idle && ready.threads < self.threads.limit;
        if !needs_thread || ready.stopped {
            drop(ready);
            self.changed.notify_one();
            return;
        }
        ready.threads += 1;
        drop(ready);
        if let Err(error) = self.spawn() {
            // The existing threads will run the actor.
            warn!(%error, "cannot start a thread for state machines");
            self.ready().threads -= 1;
            self.changed.notify_one();
        }
    }

    fn spawn(self: &Arc<Self>) -> std::io::Result<()> {
        let scheduler = Arc::clone(self);
        let guard = self.alarm.guard();
        let thread = std::thread::Builder::new()
            .name(self.threads.name.into())
            .stack_size(self.threads.stack);
        let spawned = thread.spawn(move || {
            let _guard = guard;
            let mut urgency = None;
            while let Some(slot) = scheduler.next() {
                run_once(&scheduler, slot, &mut urgency);
            }
        });
        spawned.map(drop)
    }

    /// Waits for the next actor to run. Returns `None` if the thread should exit.
    fn next(&self) -> Option<Arc<Slot<A>>> {
        let mut ready = self.ready();
        ready.idle += 1;
        let is_waiting = |ready: &mut Ready<A>| ready.slots.is_empty() && !ready.stopped;
        let waited = self
            .changed
            .wait_timeout_while(ready, IDLE_TIMEOUT, is_waiting);
        let (mut ready, _) = waited.unwrap_or_else(PoisonError::into_inner);
        ready.idle -= 1;
        let slot = match ready.stopped {
            true => None,
            false => ready.slots.pop_front(),
        };
        if slot.is_none() {
            ready.threads -= 1;
            // Only `stop` waits for this. After a burst, hundreds of idle threads would each wake all the others.
            if ready.threads == 0 {
                self.changed.notify_all();
            }
        }
        slot
    }

    /// Tells the threads to exit after their current work, and waits up to `STOP_TIMEOUT`.
    fn stop(&self) {
        let mut ready = self.ready();
        ready.stopped = true;
        ready.slots.clear();
        self.changed.notify_all();
        let has_threads = |ready: &mut Ready<A>| ready.threads > 0;
        let _ended = self
            .changed
            .wait_timeout_while(ready, STOP_TIMEOUT, has_threads);
    }
}

impl<A: Actor> Pool<A> {
    /// Creates an empty pool. Threads are started on demand.
    pub(crate) fn new(threads: Threads, alarm: &Alarm) -> Self {
        let ready = Ready {
            slots: VecDeque::new(),
            threads: 0,
            idle: 0,
            stopped: false,
        };
        Self {
            actors: Mutex::default(),
            scheduler: Arc::new(Scheduler {
                ready: Mutex::new(ready),
                changed: Condvar::new(),
                threads,
                alarm: alarm.clone(),
                working: AtomicUsize::new(0),
            }),
        }
    }

    /// Adds a group's actor and lets it run once.
    pub(crate) fn add(&self, group: GroupId, actor: A) {
        let mailbox = Mailbox {
            messages: VecDeque::new(),
            scheduled: true,
            removed: false,
        };
        let slot = Arc::new(Slot {
            mailbox: Mutex::new(mailbox),
            actor: Mutex::new(PrioritizedActor {
                actor,
                short_turns_needed: 0,
            }),
        });
        self.actors
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(group, Arc::clone(&slot));
        self.scheduler.push(slot);
    }

    /// Removes a group's actor. Its `end` method runs on a pool thread, after its current work.
    pub(crate) fn remove(&self, group: GroupId) {
        let slot = self
            .actors
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&group);
        if let Some(slot) = slot {
            let mut mailbox = slot.mailbox.lock().unwrap_or_else(PoisonError::into_inner);
            mailbox.removed = true;
            if !mailbox.scheduled {
                mailbox.scheduled = true;
                drop(mailbox);
                self.scheduler.push(slot);
            }
        }
    }

    /// Sends a message to a group's actor. Returns the message if the actor does not exist or has `limit` messages
    /// queued.
    pub(crate) fn send(
        &self,
        group: GroupId,
        message: A::Message,
        limit: usize,
    ) -> Result<(), A::Message> {
        let slot = self
            .actors
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&group)
            .cloned();
        let Some(slot) = slot else {
            return Err(message);
        };
        let mut mailbox = slot.mailbox.lock().unwrap_or_else(PoisonError::into_inner);
        if mailbox.removed || mailbox.messages.len() >= limit {
            return Err(message);
        }
        let can_wait = A::can_wait(&message);
        mailbox.messages.push_back(message);
        if !mailbox.scheduled && !can_wait {
            mailbox.scheduled = true;
            drop(mailbox);
            self.scheduler.push(slot);
        }
        Ok(())
    }

    /// The groups that have an actor here.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.actors
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .keys()
            .copied()
            .collect()
    }

    /// Returns the number of actors currently running.
    pub(crate) fn working(&self) -> usize {
        self.scheduler.working.load(Ordering::Relaxed)
    }

    /// Stops the threads after their current work, and drops the actors.
    pub(crate) fn stop(&self) {
        self.scheduler.stop();
        self.actors
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }
}

impl<A: Actor> fmt::Debug for Pool<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool")
            .field("groups", &self.groups())
            .finish_non_exhaustive()
    }
}

/// Runs one turn of an actor. `urgency` tracks this thread's current priority.
fn run_once<A: Actor>(
    scheduler: &Arc<Scheduler<A>>,
    slot: Arc<Slot<A>>,
    urgency: &mut Option<Urgency>,
) {
    let (mut messages, removed) = {
        let mut mailbox = slot.mailbox.lock().unwrap_or_else(PoisonError::into_inner);
        (std::mem::take(&mut mailbox.messages), mailbox.removed)
    };
    let mut prioritized = slot.actor.lock().unwrap_or_else(PoisonError::into_inner);
    if removed {
        prioritized.actor.end(messages);
        return;
    }
    scheduler.working.fetch_add(1, Ordering::Relaxed);
    let again = prioritized.take(&mut messages, scheduler.threads.urgency, urgency);
    scheduler.working.fetch_sub(1, Ordering::Relaxed);
    drop(prioritized);
    let mut mailbox = slot.mailbox.lock().unwrap_or_else(PoisonError::into_inner);
    // Put unhandled messages back in front of those that arrived meanwhile.
    for message in messages.into_iter().rev() {
        mailbox.messages.push_front(message);
    }
    if again || mailbox.removed || !mailbox.messages.iter().all(A::can_wait) {
        drop(mailbox);
        // This thread is about to look for work, so no other has to be woken.
        let mut ready = scheduler.ready();
        if !ready.stopped {
            ready.slots.push_back(slot);
        }
    } else {
        mailbox.scheduled = false;
    }
}

impl<A: Actor> PrioritizedActor<A> {
    /// Runs the actor at the appropriate priority. Returns true if it should run again immediately.
    fn take(
        &mut self,
        messages: &mut VecDeque<A::Message>,
        pool_urgency: Urgency,
        current: &mut Option<Urgency>,
    ) -> bool {
        let urgency = match (pool_urgency, self.short_turns_needed) {
            (Urgency::Node | Urgency::Background, _) | (_, 0) => pool_urgency,
            _ => Urgency::Patient,
        };
        if *current != Some(urgency) {
            if let Err(error) = urgency.apply() {
                warn!(%error, ?urgency, "cannot change the thread priority");
            }
            *current = Some(urgency);
        }
        let began = processor_time();
        let again = self.actor.handle(messages);
        self.short_turns_needed = match processor_time().saturating_sub(began) > LONG_TURN {
            true => SHORT_TURNS_TO_RECOVER,
            false => self.short_turns_needed.saturating_sub(1),
        };
        again
    }
}

/// Returns the processor time that this thread has used.
pub(in crate::server) fn processor_time() -> Duration {
    let used = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(used.tv_sec as u64, used.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::sync::mpsc::RecvTimeoutError::Disconnected;
    use std::time::Duration;

    use super::*;

    const RECEIVE_TIMEOUT: Duration = Duration::from_secs(20);

    fn threads(limit: usize) -> Threads {
        Threads {
            name: "test",
            limit,
            stack: 1 << 20,
            urgency: Urgency::Guest,
        }
    }

    struct Echo(mpsc::Sender<u32>);

    impl Actor for Echo {
        type Message = u32;

        fn handle(&mut self, messages: &mut VecDeque<u32>) -> bool {
            if let Some(message) = messages.pop_front() {
                self.0.send(message).unwrap();
            }
            false
        }

        fn end(&mut self, messages: VecDeque<u32>) {
            for message in messages {
                self.0.send(1000 + message).unwrap();
            }
        }
    }

    #[test]
    fn messages_are_handled_in_order_even_when_an_actor_leaves_some() {
        let pool = Pool::new(threads(2), &Alarm::new());
        let (sender, receiver) = mpsc::channel();
        pool.add(GroupId(7), Echo(sender));

        for number in 0..100 {
            pool.send(GroupId(7), number, 1000).unwrap();
        }

        let seen: Vec<u32> = receiver.iter().take(100).collect();
        assert_eq!(seen, (0..100).collect::<Vec<_>>());
        pool.stop();
    }

    #[test]
    fn a_message_for_a_group_that_is_not_here_is_given_back() {
        let pool: Pool<Echo> = Pool::new(threads(1), &Alarm::new());
        assert_eq!(pool.send(GroupId(1), 5, 10), Err(5));
        pool.stop();
    }

    /// An actor that blocks until the test releases it.
    struct Held {
        go: mpsc::Receiver<()>,
        seen: mpsc::Sender<(&'static str, Vec<u32>)>,
    }

    impl Actor for Held {
        type Message = u32;

        fn handle(&mut self, messages: &mut VecDeque<u32>) -> bool {
            self.seen
                .send(("handles", messages.drain(..).collect()))
                .unwrap();
            // The test may have ended.
            let _ignored = self.go.recv();
            false
        }

        fn end(&mut self, messages: VecDeque<u32>) {
            self.seen.send(("ends", messages.into())).unwrap();
        }
    }

    #[test]
    fn an_actor_that_is_removed_while_it_works_ends_with_what_it_missed() {
        for missed in [vec![], vec![1, 2]] {
            let pool = Pool::new(threads(1), &Alarm::new());
            let ((let_go, go), (seen, saw)) = (mpsc::channel(), mpsc::channel());
            pool.add(GroupId(7), Held { go, seen });
            assert_eq!(saw.recv_timeout(RECEIVE_TIMEOUT), Ok(("handles", vec![])));

            for message in &missed {
                pool.send(GroupId(7), *message, 10).unwrap();
            }
            pool.remove(GroupId(7));
            assert_eq!(pool.send(GroupId(7), 9, 10), Err(9));
            let_go.send(()).unwrap();

            assert_eq!(saw.recv_timeout(RECEIVE_TIMEOUT), Ok(("ends", missed)));
            assert_eq!(
                saw.recv_timeout(RECEIVE_TIMEOUT),
                Err(Disconnected),
                "and dropped"
            );
            pool.stop();
        }
    }

    #[test]
    fn an_idle_actor_that_is_removed_ends_as_well() {
        let pool = Pool::new(threads(1), &Alarm::new());
        let (sender, receiver) = mpsc::channel();
        pool.add(GroupId(7), Echo(sender));

        pool.remove(GroupId(7));

        assert_eq!(
            receiver.recv_timeout(RECEIVE_TIMEOUT).unwrap_err(),
            Disconnected,
            "it is dropped"
        );
        pool.stop();
    }

    #[test]
    fn actors_that_work_for_long_keep_no_other_waiting() {
        const BUSY: u64 = 40;
        let pool = Pool::new(threads(100), &Alarm::new());
        let (seen, saw) = mpsc::channel();
        let busy = (1..=BUSY).map(|group| {
            let (let_go, go) = mpsc::channel();
            let seen = seen.clone();
            pool.add(GroupId(group), Held { go, seen });
            let_go
        });
        let busy: Vec<_> = busy.collect();
        for _ in 0..BUSY {
            saw.recv_timeout(RECEIVE_TIMEOUT)
                .expect("all of them work at once");
        }
        drop(busy);
        pool.stop();
    }

    /// An actor that takes a long turn on request.
    struct Computes;

    impl Actor for Computes {
        type Message = bool;

        fn handle(&mut self, messages: &mut VecDeque<bool>) -> bool {
            let until = processor_time() + 2 * LONG_TURN;
            while messages.pop_front() == Some(true) && processor_time() < until {
                messages.push_front(true);
            }
            false
        }

        fn end(&mut self, _: VecDeque<bool>) {}
    }

    #[test]
    fn who_computes_for_long_stands_behind_until_it_is_quick_again() {
        let mut prioritized = PrioritizedActor {
            actor: Computes,
            short_turns_needed: 0,
        };
        let mut take = |long| {
            let mut urgency = None;
            prioritized.take(&mut VecDeque::from([long]), Urgency::Guest, &mut urgency);
            urgency
        };
        assert_eq!(take(true), Some(Urgency::Guest), "nobody knew");
        for _ in 0..SHORT_TURNS_TO_RECOVER {
            assert_eq!(take(false), Some(Urgency::Patient));
        }
        assert_eq!(take(false), Some(Urgency::Guest));
    }
}
