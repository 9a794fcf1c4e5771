//! Selects a node's time: its own wall clock, unless that clock is suspect (docs/operators/clocks.md).
//!
//! Every clock is stored as an *offset* from this node's monotonic clock. A jump of the local wall clock therefore
//! shows in the first reading after it, and the peers' samples stay valid. No entry is stamped before the jump is
//! evaluated.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::quorum::majority;
use coracle_proto::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use crate::fsm::Clocks;

/// The interval between time requests to each voter.
pub const INTERVAL: Duration = Duration::from_secs(1);

/// The age at which a peer's sample expires.
const SAMPLE_TTL: Duration = Duration::from_secs(5);

/// How long a node that knows a leader waits for the first sample.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum change in a clock's offset between two readings, unless the clock was set.
const JITTER: Duration = Duration::from_millis(10);

/// A time this far before the directory's last entry is not worth holding: the machine booted without a valid time.
const MAX_PLAUSIBLE_LAG: Duration = Duration::from_secs(24 * 3600);

/// Nanoseconds since the Unix epoch, minus the monotonic clock.
type Offset = i128;

/// The status of a node's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockStatus {
    /// The node has no sample of another clock yet, and stamps no entries.
    Comparing,
    /// There is no evidence that the clock is wrong.
    Trusted,
    /// A majority of the voters agrees on another time. The node uses that time, and must not lead.
    Wrong,
    /// The clock is far from the time that the node trusted, and no majority can decide. The node keeps using that
    /// time.
    Held,
}

/// A node's reply to a time request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeResponse {
    /// The node's wall clock, or `None` after a jump, so that clocks that jump together form no majority.
    pub clock: Option<u64>,
    /// The time that the node uses.
    pub time: u64,
    /// Whether a majority or an operator has confirmed `time` since the node started.
    pub confirmed: bool,
}

/// The view of the cluster that clock comparison needs.
#[derive(Debug, Clone, Default)]
pub struct ClockPeers {
    /// The voters of group 0.
    pub voters: BTreeSet<NodeId>,
    /// The nodes that are connected. They compare clocks, unless they are `older`.
    pub connected: BTreeSet<NodeId>,
    pub older: BTreeSet<NodeId>,
    pub has_leader: bool,
    /// The time of the directory's last entry.
    pub logged: u64,
}

/// The latest reading of a peer's clock.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    clock: Option<Offset>,
    time: Offset,
    confirmed: bool,
    /// The maximum error of the offsets: half the round-trip time.
    error: u128,
}

/// A sans-I/O state machine that selects a node's time. `Clocks::monotonic` must advance while the machine is
/// suspended.
#[derive(Debug)]
pub struct Timekeeper {
    node: NodeId,
    /// The maximum difference between clocks that agree.
    max_offset: Duration,
    peers: ClockPeers,
    samples: BTreeMap<NodeId, Sample>,
    led_since: Option<Instant>,
    /// The local wall clock at the last evaluation.
    clock: Offset,
    /// The local wall clock, without any unresolved jump.
    clock_before_jump: Offset,
    /// The time that the node uses.
    time: Offset,
    confirmed: bool,
    standing: ClockStatus,
}

impl Timekeeper {
    /// Creates a timekeeper for a node that has just started.
    pub fn new(node: NodeId, max_offset: Duration) -> Self {
        Self {
            node,
            max_offset,
            peers: ClockPeers::default(),
            samples: BTreeMap::new(),
            led_since: None,
            clock: 0,
            clock_before_jump: 0,
            time: 0,
            confirmed: false,
            standing: ClockStatus::Comparing,
        }
    }

    /// Returns the time to use, in nanoseconds since the Unix epoch. Cheap unless the clock was set.
    pub fn time(&mut self, now: Clocks) -> u64 {
        if offset(now.wall, now.monotonic).abs_diff(self.clock) > JITTER.as_nanos() {
            self.evaluate(now);
        }
        match self.standing {
            ClockStatus::Comparing | ClockStatus::Trusted => now.wall,
            ClockStatus::Wrong | ClockStatus::Held => {
                let time = self.time + Offset::from(now.monotonic.0);
                u64::try_from(time.max(0)).unwrap_or(u64::MAX)
            }
        }
    }

    /// Returns the clock's status at the last evaluation.
    pub fn standing(&self) -> ClockStatus {
        debug_assert!(
            self.standing != ClockStatus::Trusted || self.time == self.clock,
            "a node that trusts its clock must use that clock"
        );
        self.standing
    }

    /// Returns the reply to a peer's time request.
    pub fn tell(&mut self, now: Clocks) -> TimeResponse {
        TimeResponse {
            time: self.time(now),
            clock: (!self.has_jumped()).then_some(now.wall),
            confirmed: self.confirmed,
        }
    }

    /// Updates the cluster view, and returns the nodes to ask for their time. Call at least every [`INTERVAL`].
    pub fn poll(&mut self, now: Clocks, peers: ClockPeers) -> Vec<NodeId> {
        let voters = peers.voters.intersection(&peers.connected);
        let requested = voters.filter(|voter| **voter != self.node && !peers.older.contains(voter));
        let requested: Vec<NodeId> = requested.copied().collect();
        self.samples.retain(|node, _| requested.contains(node));
        if peers.has_leader {
            self.led_since.get_or_insert(now.monotonic);
        }
        self.peers = peers;
        self.evaluate(now);
        requested
    }

    /// Records a peer's reply to the request sent at `requested`.
    pub fn heard(&mut self, now: Clocks, from: NodeId, requested: Instant, response: TimeResponse) {
        let half = now.monotonic.since(requested) / 2;
        let at = requested + half;
        // A slower reply has such a large error that it would agree with clocks that are far apart.
        if half <= self.max_offset {
            let sample = Sample {
                at,
                clock: response.clock.map(|clock| offset(clock, at)),
                time: offset(response.time, at),
                confirmed: response.confirmed,
                error: half.as_nanos(),
            };
            self.samples.insert(from, sample);
        }
        self.evaluate(now);
    }

    /// Trusts a held clock at an operator's request, and returns true if it was held. Cannot override a majority.
    pub fn accept(&mut self, now: Clocks) -> bool {
        self.evaluate(now);
        let was_held = self.standing == ClockStatus::Held;
        if was_held {
            self.follow_clock();
            (self.confirmed, self.standing) = (true, ClockStatus::Trusted);
        }
        was_held
    }

    fn evaluate(&mut self, now: Clocks) {
        self.clock = offset(now.wall, now.monotonic);
        self.samples
            .retain(|_, sample| now.monotonic.since(sample.at) <= SAMPLE_TTL);
        let is_first = self.standing == ClockStatus::Comparing;
        if is_first || self.is_near(self.clock, self.time, 0) {
            self.follow_clock();
        } else if self.is_near(self.clock, self.clock_before_jump, 0) {
            self.clock_before_jump = self.clock;
        }
        if is_first && !self.has_compared(now.monotonic) {
            return;
        }
        self.standing = if self.agrees_with_majority() {
            self.follow_clock();
            self.confirmed = true;
            ClockStatus::Trusted
        } else if let Some(time) = self.time_of_majority() {
            (self.time, self.confirmed) = (time, true);
            ClockStatus::Wrong
        } else {
            self.evaluate_without_majority(now.monotonic)
        };
    }

    /// Returns true if the initial comparison is over. One sample suffices to guard against one wrong clock. If no
    /// sample can arrive, the node must serve without one.
    fn has_compared(&self, now: Instant) -> bool {
        let ClockPeers { voters, older, .. } = &self.peers;
        let unsampled = voters
            .iter()
            .filter(|voter| **voter == self.node || older.contains(voter));
        !self.samples.is_empty()
            || unsampled.count() >= majority(voters.len())
            || self
                .led_since
                .is_some_and(|at| now.since(at) >= FIRST_ANSWER_TIMEOUT)
    }

    fn agrees_with_majority(&self) -> bool {
        // Hysteresis: a clock at the limit must not flap between wrong and trusted.
        let limit = match self.standing {
            ClockStatus::Wrong => self.max_offset * 9 / 10,
            _ => self.max_offset,
        };
        let near = |(clock, error): &(Offset, u128)| {
            self.clock.abs_diff(*clock) <= limit.as_nanos() + error
        };
        let others = self.votes().filter(near).count();
        // Otherwise, the first node to restart would form a majority with a node that is holding back the same jump.
        let abstains = self.confirmed && self.has_jumped();
        let own = usize::from(self.peers.voters.contains(&self.node) && !abstains);
        // A sole voter cannot confirm its own jump.
        others + own >= majority(self.peers.voters.len()) && (others > 0 || self.clock == self.time)
    }

    /// The median of a majority of clocks that are near each other.
    fn time_of_majority(&self) -> Option<Offset> {
        let mut votes: Vec<_> = self.votes().collect();
        votes.sort_unstable();
        let needed = majority(self.peers.voters.len());
        votes.windows(needed).find_map(|votes| {
            let (first, last) = (votes[0], votes[needed - 1]);
            let agree = self.is_near(first.0, last.0, first.1 + last.1);
            agree.then_some(votes[(needed - 1) / 2].0)
        })
    }

    /// Evaluates the clock when no majority agrees on a time.
    fn evaluate_without_majority(&mut self, now: Instant) -> ClockStatus {
        let logged = offset(self.peers.logged, now);
        let is_possible = |time: &Offset| *time >= logged || self.is_near(*time, logged, 0);
        if !self.confirmed {
            // Time that stands still for a while does less harm than time that has run ahead.
            let all = self.samples.values().map(|sample| sample.time);
            let earliest = all
                .chain([self.time, self.clock_before_jump])
                .filter(is_possible);
            let confirmed = self.samples.values().filter(|sample| sample.confirmed);
            let better = confirmed.map(|sample| sample.time).min().or(earliest.min());
            let error = self.samples.values().map(|sample| sample.error).max();
            if let Some(time) =
                better.filter(|time| !self.is_near(*time, self.time, error.unwrap_or(0)))
            {
                self.time = time;
            }
            // The jump preceded this node's restart, so rejoin a hold that other nodes still keep.
            let holds = |sample: &Sample| sample.confirmed && sample.clock.is_none();
            if self.samples.values().any(holds) && !self.is_near(self.clock, self.time, 0) {
                (self.clock_before_jump, self.confirmed) = (self.time, true);
            }
        }
        let earliest_plausible = logged - MAX_PLAUSIBLE_LAG.as_nanos().cast_signed();
        let was_set =
            self.has_jumped() && self.time < earliest_plausible && self.clock >= earliest_plausible;
        if was_set || self.is_near(self.clock, self.time, 0) {
            self.follow_clock();
            return ClockStatus::Trusted;
        }
        ClockStatus::Held
    }

    fn votes(&self) -> impl Iterator<Item = (Offset, u128)> {
        let voters = self.samples.iter();
        let voters = voters.filter(|(node, _)| self.peers.voters.contains(node));
        voters.filter_map(|(_, sample)| Some((sample.clock?, sample.error)))
    }

    fn follow_clock(&mut self) {
        (self.clock_before_jump, self.time) = (self.clock, self.clock);
    }

    fn has_jumped(&self) -> bool {
        self.clock_before_jump != self.clock
    }

    fn is_near(&self, one: Offset, other: Offset, error: u128) -> bool {
        one.abs_diff(other) <= self.max_offset.as_nanos() + error
    }
}

fn offset(time: u64, at: Instant) -> Offset {
    Offset::from(time) - Offset::from(at.0)
}

#[cfg(test)]
mod tests;

/// The former name of `ClockPeers`.
#[deprecated(note = "renamed to `ClockPeers`")]
pub use ClockPeers as Company;
/// The former name of `ClockStatus`.
#[deprecated(note = "renamed to `ClockStatus`")]
pub use ClockStatus as Standing;
/// The former name of `TimeResponse`.
#[deprecated(note = "renamed to `TimeResponse`")]
pub use TimeResponse as Told;
