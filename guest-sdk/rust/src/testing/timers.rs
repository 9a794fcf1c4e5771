//! The timers of a machine, in the order in which a node fires them.

use super::{Value, parsed};

/// After this many timers have set each other with no delay, the next is postponed by a second. Otherwise the chain
/// might never end, because simulated time does not advance by itself.
const MAX_CHAIN_LENGTH: u32 = 100;

const SECOND: u64 = 1_000_000_000;

/// A timer that the machine has set.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timer {
    /// The method that the timer calls.
    pub method: String,
    /// The arguments, as an object keyed by parameter name.
    pub arguments: Value,
    /// The due time, in nanoseconds since the Unix epoch.
    pub due: u64,
    /// Whether the timer is suspended, because its method panicked, refused an answer or found a queue full.
    pub dormant: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Firing {
    /// The due time, or when the timer was set if that is later.
    pub(super) ready: u64,
    pub(super) due: u64,
    /// The number of timers that led to this timer by setting each other with no delay.
    chain_length: u32,
    is_dormant: bool,
}

impl Firing {
    pub(super) fn at(time: u64) -> Self {
        Self {
            ready: time,
            due: time,
            chain_length: 0,
            is_dormant: false,
        }
    }
}

pub(super) fn method_of(command: &str) -> &str {
    command.split(' ').next().unwrap_or(command)
}

/// The timers with their commands, sorted by their times, and then in the order in which they were set.
#[derive(Debug, Clone, Default)]
pub(super) struct Timers(Vec<(String, Firing)>);

impl Timers {
    pub(super) fn add(&mut self, command: String, due: u64, now: u64, by: Option<Firing>) {
        let mut timer = Firing::at(due);
        (timer.ready, timer.chain_length) = match by
            .filter(|_| due <= now)
            .map_or(0, |by| by.chain_length + 1)
        {
            MAX_CHAIN_LENGTH => (now.saturating_add(SECOND), 0),
            chain_length => (due.max(now), chain_length),
        };
        self.insert(command, timer);
    }

    pub(super) fn keep_dormant(&mut self, command: String, mut timer: Firing) {
        timer.is_dormant = true;
        self.insert(command, timer);
    }

    /// Makes the dormant timers due again.
    pub(super) fn revive(&mut self) {
        self.revive_if(|_| true);
    }

    pub(super) fn revive_if(&mut self, matches: impl Fn(&str) -> bool) {
        for (command, timer) in &mut self.0 {
            timer.is_dormant &= !matches(command);
        }
    }

    fn insert(&mut self, command: String, timer: Firing) {
        let is_before =
            |(_, other): &(String, Firing)| (other.ready, other.due) <= (timer.ready, timer.due);
        let at = self.0.partition_point(is_before);
        self.0.insert(at, (command, timer));
    }

    pub(super) fn cancel(&mut self, command: &str) {
        self.0.retain(|(other, _)| other != command);
    }

    pub(super) fn cancel_method(&mut self, method: &str) {
        self.0.retain(|(command, _)| method_of(command) != method);
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = &String> {
        self.0.iter().map(|(command, _)| command)
    }

    /// Returns the commands of the timers that are not dormant.
    pub(super) fn pending(&self) -> impl Iterator<Item = &str> {
        let pending = self.0.iter().filter(|(_, timer)| !timer.is_dormant);
        pending.map(|(command, _)| command.as_str())
    }

    /// Removes and returns the earliest active timer, if it is due by `until`.
    pub(super) fn pop(&mut self, until: u64) -> Option<(String, Firing)> {
        let at = self.0.iter().position(|(_, timer)| !timer.is_dormant)?;
        (self.0[at].1.ready <= until).then(|| self.0.remove(at))
    }

    pub(super) fn listed(&self) -> Vec<Timer> {
        let listed = self.0.iter().map(|(command, timer)| {
            let (method, arguments) = command.split_once(' ').unwrap_or((command, "{}"));
            Timer {
                method: method.to_owned(),
                arguments: parsed(arguments),
                due: timer.due,
                dormant: timer.is_dormant,
            }
        });
        listed.collect()
    }
}
