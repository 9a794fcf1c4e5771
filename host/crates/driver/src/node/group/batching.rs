//! Batches commands while others are in flight, because an entry costs as much as dozens of commands.
//!
//! A few commands are faster individually, since the disks, the network and the guest then work in parallel. The first
//! [`BATCH_THRESHOLD`] are therefore proposed immediately. Further commands wait until some are applied, the entry is
//! full, or [`NodeConfig::gather_time`] has passed.
//!
//! In a burst from many clients that each send one command, most commands are still in the sockets by then. After a
//! burst's entry, batching therefore continues while commands keep arriving. If that entry took 2 ms, batching lasts at
//! most 8 ms, and a gap of 1 ms ends it. Both limits scale with the entry's latency, so cheap entries cause short
//! waits.

use std::collections::VecDeque;
use std::time::Duration;

use coracle_proto::{Index, Instant};

use super::super::NodeConfig;
use super::super::queue::CommandQueue;

/// The number of commands in flight at which batching starts, and the number of proposals per entry that make a burst.
const BATCH_THRESHOLD: usize = 24;
/// The maximum batching time for a burst, as a multiple of its last entry's latency.
const MAX_WAIT_FACTOR: u32 = 4;

/// A leader's commands in flight, and the batching deadline of its queued commands.
#[derive(Debug, Default)]
pub(super) struct Batching {
    entries: VecDeque<Proposed>,
    commands: usize,
    /// The start and end of the current wait.
    waiting: Option<(Instant, Instant)>,
    /// The arrival time of the last command.
    last_arrival: Instant,
    /// When the last entry was applied, and its latency. `None` unless it had at least `BATCH_THRESHOLD` proposals.
    last_burst: Option<(Instant, Duration)>,
}

/// An entry in flight.
#[derive(Debug)]
struct Proposed {
    index: Index,
    at: Instant,
    commands: usize,
    proposals: usize,
}

impl Batching {
    /// Returns the time at which the queued commands are proposed, unless more arrive.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.map(|(_, until)| until)
    }

    pub(super) fn on_arrival(&mut self, now: Instant) {
        self.last_arrival = now;
    }

    /// Returns true if the queued commands should wait for a larger batch.
    pub(super) fn should_wait(
        &mut self,
        now: Instant,
        config: &NodeConfig,
        queue: &CommandQueue,
    ) -> bool {
        let since = self.waiting.map_or(now, |(since, _)| since);
        let latest = since + config.gather_time;
        let until = match self.last_burst {
            _ if queue.fills_an_entry(config) => now,
            _ if self.commands >= BATCH_THRESHOLD => latest,
            Some((applied, latency)) => latest
                .min(applied + latency * MAX_WAIT_FACTOR)
                .min(self.last_arrival.max(applied) + latency / 2),
            None => now,
        };
        self.waiting = (now < until).then_some((since, until));
        now < until
    }

    pub(super) fn proposed(
        &mut self,
        at: Instant,
        index: Index,
        commands: usize,
        proposals: usize,
    ) {
        self.entries.push_back(Proposed {
            index,
            at,
            commands,
            proposals,
        });
        self.commands += commands;
    }

    pub(super) fn applied(&mut self, now: Instant, through: Index) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.index <= through) {
            self.commands -= entry.commands;
            self.last_burst =
                (entry.proposals >= BATCH_THRESHOLD).then(|| (now, now.since(entry.at)));
        }
    }
}
