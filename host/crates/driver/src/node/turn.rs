//! The context of one turn of a node.
//!
//! A *turn* is one iteration of the node's event loop.

use std::collections::BTreeSet;

use coracle_proto::{GroupId, Instant, NodeId, PersistId, Zones};

use crate::LogReader;
use crate::task::{Answer, NotApplied, Task, WaiterId};
use crate::version::ClusterVersion;

use super::fitness::Fitness;
use super::random::Jitter;
use super::running_time::RunningTime;
use super::strangers::ReportedGroups;
use super::{Entropy, NodeConfig, Outbox};

/// The term that marks the ids of the node's own writes. No Raft core reaches it.
const NODE_WRITE_TERM: u64 = u64::MAX;

/// The state shared by a node's groups.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) entropy: Box<dyn Entropy>,
    pub(super) jitter: Jitter,
    pub(super) fitness: Fitness,
    /// Whether the node's clock is still unverified.
    pub(super) is_comparing: bool,
    /// The cluster version, as far as this node knows.
    pub(super) version: ClusterVersion,
    pub(super) running_time: RunningTime,
    /// The feature `timer-order` is in use.
    pub(super) orders_timers: bool,
    /// See [`Event::StoreKnownIn`](super::Event::StoreKnownIn).
    pub(super) stores_known_in: bool,
    /// Nodes that are reported down.
    pub(super) down: BTreeSet<NodeId>,
    pub(super) zones: Zones,
    last_id: u64,
}

impl Shared {
    pub(super) fn new(entropy: Box<dyn Entropy>, seed: u64, config: &NodeConfig) -> Self {
        Self {
            entropy,
            jitter: Jitter::new(seed),
            fitness: Fitness::new(config.raft.priority),
            is_comparing: false,
            version: ClusterVersion::default(),
            running_time: RunningTime::default(),
            orders_timers: false,
            stores_known_in: false,
            down: BTreeSet::new(),
            zones: Zones::new(config.commit_zones, []),
            last_id: 0,
        }
    }

    /// Returns a new unique id.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns a new id for a write that no core requested.
    pub(super) fn next_write_id(&mut self) -> PersistId {
        PersistId {
            term: NODE_WRITE_TERM,
            sequence: self.next_id(),
        }
    }
}

/// The time, settings and outbox of one turn.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    pub(super) now: Instant,
    pub(super) wall: u64,
    pub(super) config: &'a mut NodeConfig,
    pub(super) strangers: ReportedGroups,
    pub(super) log: &'a dyn LogReader,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox,
    /// Reads of the log that are left in this turn.
    pub(super) log_reads: usize,
    /// Bytes that may still be read in this turn.
    pub(super) log_read_bytes: usize,
}

impl Turn<'_> {
    pub(super) fn task(&mut self, group: GroupId, task: Task) {
        self.out.tasks.push((group, task));
    }

    pub(super) fn answer(&mut self, waiter: WaiterId, answer: Answer) {
        self.out.answers.push((waiter, answer));
    }

    pub(super) fn refuse(&mut self, waiter: WaiterId, refusal: NotApplied) {
        self.answer(waiter, Answer::NotApplied(refusal));
    }
}

/// Whether a write is the node's own, not a core's.
pub(super) fn is_node_write(id: PersistId) -> bool {
    id.term == NODE_WRITE_TERM
}
