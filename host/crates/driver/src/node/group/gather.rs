//! Commands gather for their entry while others are on their way, because an entry costs as much as dozens of commands.
//!
//! A few commands are faster one by one: the disks, the network and the guest then work at the same time. So the first
//! [`FEW`] go at once. Whoever comes while so many are on their way waits until some of those are applied, the entry is
//! full, or [`NodeConfig::gather_time`] has passed.
//!
//! A *crowd* of clients that each send one command is mostly still in the sockets by then. So behind a crowd's entry
//! commands gather on for as long as they keep coming. If that entry took 2 ms, they do so for 8 ms at most, and a lull of
//! 1 ms ends it. Both follow the machine: where entries are cheap, nobody waits long for a larger one.

use std::collections::VecDeque;
use std::time::Duration;

use coracle_proto::{Index, Instant};

use super::super::NodeConfig;
use super::super::queue::CommandQueue;

/// With fewer commands on their way, the next ones go at once. So many proposals in one entry are a crowd.
const FEW: usize = 24;
/// A crowd gathers for so many times as long as its last entry took.
const CROWD_TIMES: u32 = 4;

/// The commands of a leader that are on their way, and when those that wait have gathered for long enough.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    entries: VecDeque<Proposed>,
    commands: usize,
    /// Since when commands wait, and until when.
    waiting: Option<(Instant, Instant)>,
    /// When the last one came.
    came: Instant,
    /// When the last entry was applied and how long it took, if it was a crowd's.
    crowd: Option<(Instant, Duration)>,
}

/// An entry on its way.
#[derive(Debug)]
struct Proposed {
    index: Index,
    at: Instant,
    commands: usize,
    proposals: usize,
}

impl Gathering {
    /// When the commands that wait go, unless more come.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.map(|(_, until)| until)
    }

    pub(super) fn came(&mut self, now: Instant) {
        self.came = now;
    }

    /// Whether the commands that wait should do so for others to come.
    pub(super) fn waits(
        &mut self,
        now: Instant,
        config: &NodeConfig,
        queue: &CommandQueue,
    ) -> bool {
        let since = self.waiting.map_or(now, |(since, _)| since);
        let latest = since + config.gather_time;
        let until = match self.crowd {
            _ if queue.fills_an_entry(config) => now,
            _ if self.commands >= FEW => latest,
            Some((applied, took)) => latest
                .min(applied + took * CROWD_TIMES)
                .min(self.came.max(applied) + took / 2),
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
        while let Some(entry) = self.entries.pop_front_if(|it| it.index <= through) {
            self.commands -= entry.commands;
            self.crowd = (entry.proposals >= FEW).then(|| (now, now.since(entry.at)));
        }
    }
}
