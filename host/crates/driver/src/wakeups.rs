//! Schedules the retries of commands that wait for an fsm's events on one node.
//!
//! An event usually lets only one waiter succeed, and each retry is a write. An event therefore wakes the oldest waiter
//! of its topic immediately, and the others in doubling waves: two after one [`WAVE`], four more after two, and so on,
//! regardless of the earlier waiters' outcomes. With 4,096 waiters, the last is woken after twelve waves.

mod wait_queue;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::{Index, Instant};

pub use self::wait_queue::{Read, WaitQueue};
use crate::task::WaiterId;

/// The time between two waves.
pub const WAVE: Duration = Duration::from_millis(40);

/// The waiters of one fsm. Waiter ids increase in order of arrival.
#[derive(Debug, Default)]
pub struct Wakeups {
    topics: BTreeMap<String, Queue>,
    waiters: BTreeMap<WaiterId, Waiter>,
    /// The scheduled wakeups, ordered by time.
    due: BTreeSet<(Instant, WaiterId)>,
}

/// The waiters of one topic that are not woken yet.
#[derive(Debug, Default)]
struct Queue {
    /// The waiters that an event has scheduled for a wakeup.
    called: BTreeSet<WaiterId>,
    /// The waiters without a new event.
    idle: BTreeSet<WaiterId>,
}

#[derive(Debug)]
struct Waiter {
    topic: String,
    /// The entry at which its command was told to wait.
    since: Index,
    due: Option<Instant>,
}

impl Wakeups {
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Adds a waiter whose command has been waiting for `topic` since the entry `since`.
    pub fn add(&mut self, id: WaiterId, topic: &str, since: Index) {
        let (topic, due) = (topic.to_owned(), None);
        self.topics
            .entry(topic.clone())
            .or_default()
            .idle
            .insert(id);
        self.waiters.insert(id, Waiter { topic, since, due });
    }

    /// Schedules a waiter that missed an event before it was added.
    pub fn missed(&mut self, now: Instant, id: WaiterId) {
        let topic = self.waiters.get(&id).map(|waiter| &waiter.topic);
        let Some(queue) = topic.and_then(|topic| self.topics.get_mut(topic)) else {
            return;
        };
        let before = queue.called.len() + queue.idle.range(..id).take(1).count();
        if queue.idle.remove(&id) {
            queue.called.insert(id);
            self.schedule(id, now + wave_delay(before));
        }
    }

    /// Schedules the waiters of `topic` for an event at `index`. This includes waiters from the same entry, because the
    /// event may have followed their commands.
    pub fn event(&mut self, now: Instant, topic: &str, index: Index) {
        let Some(queue) = self.topics.get_mut(topic) else {
            return;
        };
        let is_news = |id: &WaiterId| {
            self.waiters
                .get(id)
                .is_some_and(|waiter| waiter.since <= index)
        };
        let news: Vec<_> = queue.idle.extract_if(.., is_news).collect();
        let before = queue.called.len();
        queue.called.extend(&news);
        let oldest = queue.called.pop_first();
        for (at, id) in news.into_iter().enumerate() {
            self.schedule(id, now + wave_delay(before + at));
        }
        if let Some(oldest) = oldest {
            self.schedule(oldest, now);
        }
    }

    /// Schedules all waiters from `index` or earlier, after an upgrade, a reset or the eviction of unread events.
    pub fn stir(&mut self, now: Instant, index: Index) {
        let topics: Vec<_> = self.topics.keys().cloned().collect();
        topics
            .iter()
            .for_each(|topic| self.event(now, topic, index));
    }

    /// When to [`poll`](Self::poll) at the latest.
    pub fn deadline(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Removes and returns the waiters that are due for a retry.
    pub fn poll(&mut self, now: Instant) -> Vec<WaiterId> {
        let due = self.due.iter().take_while(|(at, _)| *at <= now);
        let due: Vec<_> = due.map(|(_, id)| *id).collect();
        due.iter().for_each(|id| self.remove(*id));
        due
    }

    /// Removes a waiter.
    pub fn remove(&mut self, id: WaiterId) {
        let Some(waiter) = self.waiters.remove(&id) else {
            return;
        };
        if let Some(at) = waiter.due {
            self.due.remove(&(at, id));
        }
        if let Some(queue) = self.topics.get_mut(&waiter.topic) {
            queue.called.remove(&id);
            queue.idle.remove(&id);
            if queue.called.is_empty() && queue.idle.is_empty() {
                self.topics.remove(&waiter.topic);
            }
        }
    }

    fn schedule(&mut self, id: WaiterId, at: Instant) {
        if let Some(waiter) = self.waiters.get_mut(&id) {
            if let Some(before) = waiter.due.replace(at) {
                self.due.remove(&(before, id));
            }
            self.due.insert((at, id));
        }
    }
}

/// Returns the delay of a waiter that has `before` waiters ahead of it.
fn wave_delay(before: usize) -> Duration {
    WAVE * (before + 1).ilog2()
}

/// The former name of `WaitQueue`.
#[deprecated(note = "renamed to `WaitQueue`")]
pub use WaitQueue as Room;

#[cfg(test)]
mod tests {
    use super::*;

    fn after(waves: u32) -> Instant {
        Instant::default() + WAVE * waves
    }

    fn waiting(count: u64) -> Wakeups {
        let mut wakeups = Wakeups::default();
        (0..count).for_each(|id| wakeups.add(WaiterId(id), "free", 10));
        wakeups
    }

    fn woken(wakeups: &mut Wakeups, waves: u32) -> Vec<u64> {
        wakeups
            .poll(after(waves))
            .iter()
            .map(|waiter| waiter.0)
            .collect()
    }

    #[test]
    fn one_event_wakes_everybody_in_waves_whatever_becomes_of_the_first() {
        let mut wakeups = waiting(7);
        wakeups.event(after(0), "free", 10);
        wakeups.remove(WaiterId(1));
        let waves = [0, 1, 2].map(|wave| woken(&mut wakeups, wave));
        assert_eq!(waves, [vec![0], vec![2], vec![3, 4, 5, 6]]);
        assert!(wakeups.is_empty() && wakeups.topics.is_empty());
    }

    #[test]
    fn each_event_wakes_one_more_at_once() {
        let mut wakeups = waiting(7);
        (0..3).for_each(|_| wakeups.event(after(0), "free", 11));
        assert_eq!(woken(&mut wakeups, 0), [0, 1, 2]);
    }

    #[test]
    fn older_events_and_other_topics_wake_nobody() {
        let mut wakeups = waiting(2);
        wakeups.event(after(0), "free", 9);
        wakeups.event(after(0), "freed", 11);
        wakeups.stir(after(0), 9);
        assert_eq!(wakeups.deadline(), None);
        wakeups.stir(after(0), 11);
        assert_eq!(woken(&mut wakeups, 1), [0, 1]);
    }

    #[test]
    fn who_has_missed_an_event_does_not_overtake() {
        let mut wakeups = waiting(2);
        wakeups.missed(after(0), WaiterId(1));
        assert_eq!(wakeups.deadline(), Some(after(1)));
        wakeups.missed(after(0), WaiterId(0));
        assert_eq!(woken(&mut wakeups, 1), [0, 1]);
    }
}
