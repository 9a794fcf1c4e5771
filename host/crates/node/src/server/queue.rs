//! The queue between two threads of a node.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A blocking queue whose readers take items in batches.
///
/// Use `push` for items that are already bounded, such as completions and writes within the core's in-flight limits.
/// Use `offer` for external input, which is rejected above a limit.
#[derive(Debug)]
pub(super) struct Queue<T> {
    state: Mutex<State<T>>,
    filled: Condvar,
}

#[derive(Debug)]
struct State<T> {
    items: VecDeque<T>,
    closed: bool,
    /// A reader was woken, and has not taken anything since.
    woken: bool,
    /// When the current [`wait`](Queue::wait) times out.
    waits_until: Option<Instant>,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self {
            state: Mutex::new(State {
                items: VecDeque::new(),
                closed: false,
                woken: false,
                waits_until: None,
            }),
            filled: Condvar::new(),
        }
    }

    /// Adds an item. After `close` it is dropped.
    pub(super) fn push(&self, item: T) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.closed {
            return;
        }
        state.items.push_back(item);
        self.wake(state);
    }

    /// Like `push`, but a reader whose [`wait`](Self::wait) ends within `delay` anyway is not woken.
    pub(super) fn push_within(&self, item: T, delay: Duration) {
        let latest = Instant::now() + delay;
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.closed {
            return;
        }
        state.items.push_back(item);
        if state.waits_until.is_none_or(|deadline| deadline > latest) {
            self.wake(state);
        }
    }

    /// Adds many items, see `push`.
    pub(super) fn push_all(&self, items: impl IntoIterator<Item = T>) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.closed {
            return;
        }
        state.items.extend(items);
        self.wake(state);
    }

    /// Adds an item unless `limit` or more are waiting; gives it back if so.
    pub(super) fn offer(&self, item: T, limit: usize) -> Result<(), T> {
        self.enqueue_quietly(item, limit).map(|()| self.notify())
    }

    /// Wakes a reader if any items are queued.
    pub(super) fn notify(&self) {
        self.wake(self.state.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Like `offer`, but no reader is woken for it.
    pub(super) fn enqueue_quietly(&self, item: T, limit: usize) -> Result<(), T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.closed || state.items.len() >= limit {
            return Err(item);
        }
        state.items.push_back(item);
        Ok(())
    }

    /// Like `push_all`, but no reader is woken for them.
    pub(super) fn enqueue_all_quietly(&self, items: impl IntoIterator<Item = T>) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if !state.closed {
            state.items.extend(items);
        }
    }

    /// Interrupts the current or next [`wait`](Self::wait), even if the queue is empty.
    pub(super) fn interrupt(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if !std::mem::replace(&mut state.woken, true) {
            drop(state);
            self.filled.notify_one();
        }
    }

    /// Waits for a wakeup or for `timeout`. Returns false if the queue is closed.
    pub(super) fn wait(&self, timeout: Duration) -> bool {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.waits_until = Instant::now().checked_add(timeout);
        let idle = |state: &mut State<T>| !state.woken && !state.closed;
        let waited = self.filled.wait_timeout_while(state, timeout, idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        (state.woken, state.waits_until) = (false, None);
        !state.closed
    }

    /// Moves up to `max_items(items)` items to `into` without blocking. Wakes a reader if any remain.
    pub(super) fn take_now(
        &self,
        into: &mut Vec<T>,
        max_items: impl FnOnce(&VecDeque<T>) -> usize,
    ) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let count = max_items(&state.items).min(state.items.len());
        into.extend(state.items.drain(..count));
        self.wake(state);
    }

    /// Wakes a reader if needed. Unlocks first, so that the reader does not immediately block on the mutex.
    fn wake(&self, mut state: MutexGuard<'_, State<T>>) {
        if state.items.is_empty() || std::mem::replace(&mut state.woken, true) {
            return;
        }
        drop(state);
        self.filled.notify_one();
    }

    /// Waits for an item, closure or the timeout, then moves up to `max_items` items to `into`. Returns false once the
    /// queue is closed and empty.
    pub(super) fn take(
        &self,
        into: &mut Vec<T>,
        max_items: usize,
        patience: Option<Duration>,
    ) -> bool {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = |state: &mut State<T>| state.items.is_empty() && !state.closed;
        let mut state = match patience {
            None => self
                .filled
                .wait_while(state, idle)
                .unwrap_or_else(PoisonError::into_inner),
            Some(patience) => {
                let waited = self.filled.wait_timeout_while(state, patience, idle);
                waited.unwrap_or_else(PoisonError::into_inner).0
            }
        };
        state.woken = false;
        let count = state.items.len().min(max_items);
        into.extend(state.items.drain(..count));
        if !state.items.is_empty() {
            // The producer woke only one reader.
            self.filled.notify_one();
        }
        !(state.closed && into.is_empty() && state.items.is_empty())
    }

    /// Closes the queue. Readers still receive the remaining items.
    pub(super) fn close(&self) {
        self.state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .closed = true;
        self.filled.notify_all();
    }

    /// Closes the queue and drops the remaining items.
    pub(super) fn abandon(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.closed = true;
        state.items.clear();
        self.filled.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier, mpsc};
    use std::thread;

    use super::*;

    #[test]
    fn an_item_that_may_wait_wakes_only_a_reader_that_would_sleep_for_longer() {
        let hours = Duration::from_hours;
        for (sleep, is_woken) in [(Some(1), false), (Some(3), true), (None, true)] {
            let queue = Queue::new();
            queue.state.lock().unwrap().waits_until =
                sleep.map(|count| Instant::now() + hours(count));
            queue.push_within(1, hours(2));
            let state = queue.state.lock().unwrap();
            assert_eq!((state.items.len(), state.woken), (1, is_woken), "{sleep:?}");
        }
    }

    #[test]
    fn items_come_out_in_order_and_at_most_as_many_as_asked_for() {
        let queue = Queue::new();
        queue.push_all([1, 2, 3]);

        let mut out = Vec::new();
        assert!(queue.take(&mut out, 2, None));
        assert_eq!(out, [1, 2]);
    }

    #[test]
    fn what_another_thread_does_not_take_wakes_the_reader() {
        let (queue, mut out) = (Queue::new(), Vec::new());
        let is_woken = |queue: &Queue<u8>| queue.state.lock().unwrap().woken;
        queue.enqueue_all_quietly([1, 2]);
        queue.take_now(&mut out, VecDeque::len);
        assert!(!is_woken(&queue));

        queue.enqueue_all_quietly([3]);
        queue.take_now(&mut out, |_| 0);
        assert!(is_woken(&queue));
        assert_eq!(out, [1, 2]);
        assert!(queue.wait(Duration::ZERO) && !is_woken(&queue));

        queue.abandon();
        assert!(!queue.wait(Duration::ZERO));
    }

    #[test]
    fn an_offer_above_the_limit_is_given_back() {
        let queue = Queue::new();
        queue.push(1);
        assert_eq!(queue.offer(2, 1), Err(2));
        assert_eq!(queue.offer(2, 2), Ok(()));
    }

    #[test]
    fn a_closed_queue_is_drained_and_then_ends() {
        let queue = Queue::new();
        queue.push(1);
        queue.close();
        queue.push(2);

        let mut out = Vec::new();
        assert!(queue.take(&mut out, 10, None));
        assert_eq!(out, [1]);
        out.clear();
        assert!(!queue.take(&mut out, 10, None));
    }

    #[test]
    fn patience_runs_out_however_often_nothing_is_added() {
        let queue = Arc::new(Queue::<u32>::new());
        let pushing = {
            let queue = Arc::clone(&queue);
            thread::spawn(move || {
                while Arc::strong_count(&queue) > 1 {
                    queue.push_all([]);
                    queue.filled.notify_one();
                }
            })
        };

        let mut out = Vec::new();
        assert!(queue.take(&mut out, 10, Some(Duration::from_millis(20))));

        assert!(out.is_empty());
        drop(queue);
        pushing.join().unwrap();
    }

    #[test]
    fn what_one_reader_leaves_wakes_another() {
        let queue = Arc::new(Queue::new());
        let (took, taken) = mpsc::channel();
        let (begin, done) = (Arc::new(Barrier::new(3)), Arc::new(Barrier::new(3)));
        for _ in 0..2 {
            let (queue, took) = (Arc::clone(&queue), took.clone());
            let (begin, done) = (Arc::clone(&begin), Arc::clone(&done));
            thread::spawn(move || {
                let mut out = Vec::new();
                begin.wait();
                queue.take(&mut out, 1, None);
                took.send(out).unwrap();
                // Simulates a slow guest: the other reader must receive its item meanwhile.
                done.wait();
            });
        }

        begin.wait();
        // Only readers that wait already can be woken; nothing tells when they do.
        (0..1000).for_each(|_| thread::yield_now());
        queue.push_all([1, 2]);

        let mut seen = [(); 2].map(|()| taken.recv_timeout(Duration::from_secs(20)).unwrap());
        seen.sort();
        assert_eq!(seen, [[1], [2]]);
        done.wait();
    }
}
