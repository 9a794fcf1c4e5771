//! A node: consensus for all groups of one process. Polled by one thread.
//!
//! A *turn* is one iteration of the node's event loop.

mod config;
mod event;
mod fitness;
mod group;
mod groups;
mod hosting;
mod outbox;
mod queue;
mod random;
mod running_time;
mod status;
mod strangers;
mod tail;
#[cfg(test)]
mod tests;
mod timers;
mod turn;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_proto::{GroupId, Index, Instant, NodeId, ReplicaId, Zones};

use crate::{LogReader, Recovered};

use group::Group;
use groups::Groups;
use hosting::Hosting;
use strangers::ReportedGroups;
use timers::Timers;
use turn::{Shared, Turn};

pub use config::NodeConfig;
pub use event::Event;
pub use fitness::Unfit;
pub use group::ReplicaKind;
pub use outbox::{LeaderChange, Outbox, SendSnapshot, Stranger};
pub use queue::MAX_KEYED_QUEUE_TIME;
pub use random::Entropy;
pub use status::{GroupStatus, SnapshotCondition};

/// Consensus for all groups of one process.
#[derive(Debug)]
pub struct Node {
    config: NodeConfig,
    log: Arc<dyn LogReader>,
    shared: Shared,
    /// The hosted groups. Boxed, because a group is large and ascending keys leave a map's nodes half empty.
    groups: BTreeMap<GroupId, Box<Group>>,
    hosting: Hosting,
    timers: Timers,
    /// Groups in which something waits to be proposed.
    proposing: BTreeSet<GroupId>,
    /// Groups whose peers wait for entries from the log.
    reading: BTreeSet<GroupId>,
    /// The replicas found to be evicted at startup, which the first turn reports.
    evicted: Vec<(GroupId, ReplicaId)>,
}

impl Node {
    /// The maximum number of events to pass to one turn, so that timers are not delayed.
    pub const MAX_EVENTS: usize = 1024;

    /// The maximum number of timers fired per turn. The rest fire in the next turn, which is due immediately. This
    /// keeps messages flowing while thousands of groups campaign after losing their leader's node.
    pub const MAX_TIMERS: usize = 256;

    /// Creates a node with the groups in `recovered`. `seed` seeds the timer jitter.
    ///
    /// The caller starts a worker for each recovered group that is [`ReplicaKind::Full`], and later for each group in
    /// [`Outbox::started`].
    pub fn new(
        config: NodeConfig,
        recovered: &Recovered,
        log: Arc<dyn LogReader>,
        entropy: Box<dyn Entropy>,
        now: Instant,
        seed: u64,
    ) -> Self {
        let mut node = Self {
            shared: Shared::new(entropy, seed, &config),
            config,
            log,
            groups: BTreeMap::new(),
            hosting: Hosting::new(&recovered.removed),
            timers: Timers::default(),
            proposing: BTreeSet::new(),
            reading: BTreeSet::new(),
            evicted: Vec::new(),
        };
        let mut nothing = Outbox::default();
        for (id, found) in &recovered.groups {
            let group = Group::recovered(&mut node.begin(now, 0, &mut nothing).1, *id, found);
            node.timers.arm(*id, group.deadline());
            if group.replica.is_evicted() {
                node.evicted.push((*id, group.replica.id));
            }
            node.groups.insert(*id, Box::new(group));
        }
        node
    }

    /// Handles `events`, fires due timers, proposes queued commands, and appends the resulting actions to `out`.
    ///
    /// `wall` is the time for stamping entries, in nanoseconds since the Unix epoch.
    pub fn turn(
        &mut self,
        now: Instant,
        wall: u64,
        events: impl IntoIterator<Item = Event>,
        out: &mut Outbox,
    ) {
        self.turn_reading(self.config.max_log_reads, now, wall, events, out);
    }

    /// Like `turn`, but never blocks on the disk. If peers need entries from the log, the next turn is due immediately.
    pub fn turn_in_memory(
        &mut self,
        now: Instant,
        wall: u64,
        events: impl IntoIterator<Item = Event>,
        out: &mut Outbox,
    ) {
        self.turn_reading(0, now, wall, events, out);
    }

    fn turn_reading(
        &mut self,
        log_reads: usize,
        now: Instant,
        wall: u64,
        events: impl IntoIterator<Item = Event>,
        out: &mut Outbox,
    ) {
        out.evicted.append(&mut self.evicted);
        self.shared.running_time.on_turn(now);
        let (mut groups, mut turn) = self.begin(now, wall, out);
        turn.log_reads = log_reads;
        for event in events {
            groups.handle_event(&mut turn, event);
        }
        for id in groups.timers.due(now, Self::MAX_TIMERS) {
            groups.with(&mut turn, id, Group::on_timeout);
        }
        for id in groups.reading.clone() {
            groups.with(&mut turn, id, Group::read_log);
        }
        for id in groups.proposing.clone() {
            groups.with(&mut turn, id, Group::propose_waiting);
        }
    }

    /// Returns the latest time for the next call of `turn`, or `None` if only an event requires one.
    pub fn deadline(&self) -> Option<Instant> {
        if self.reading.is_empty() {
            self.timers.next()
        } else {
            Some(Instant::default())
        }
    }

    /// Returns a group's status, or `None` if this node does not host it.
    pub fn status(&self, group: GroupId) -> Option<GroupStatus> {
        self.groups.get(&group).map(|hosted| hosted.status())
    }

    /// Returns the status of all hosted groups, in order of id.
    pub fn statuses(&self) -> Vec<GroupStatus> {
        self.groups.values().map(|hosted| hosted.status()).collect()
    }

    /// Returns the groups that this node leads and that have unapplied commands, each with its applied index.
    pub fn groups_with_pending_commands(&self) -> Vec<(GroupId, Index)> {
        let groups = self.groups.iter();
        groups
            .filter_map(|(id, group)| Some((*id, group.proposals.pending_after(&group.replica)?)))
            .collect()
    }

    /// Returns the groups whose leadership transfer waits for [`Event::HooksDrained`].
    pub fn groups_awaiting_drain(&self) -> Vec<GroupId> {
        let waiting = self
            .groups
            .iter()
            .filter(|(_, group)| group.hand_over.is_draining());
        waiting.map(|(id, _)| *id).collect()
    }

    /// Returns the groups that this node leads and that have a timer due at the wall-clock time `time`.
    pub fn groups_with_due_timers(&self, time: u64) -> Vec<GroupId> {
        let due = self
            .groups
            .iter()
            .filter(|(_, group)| group.proposals.has_due_timer(&group.replica, time));
        due.map(|(id, _)| *id).collect()
    }

    /// The zones that this node knows of, and how many of them its commits wait for.
    pub fn zones(&self) -> &Zones {
        &self.shared.zones
    }

    /// Returns the last entry of `group` that may have been applied before this node restarted, or 0. The node does not
    /// remember what it applied and answered then.
    pub fn inherited(&self, group: GroupId) -> Option<Index> {
        self.groups
            .get(&group)
            .map(|hosted| hosted.replica.inherited())
    }

    /// Returns the peers that any group needs to contact, in ascending order.
    pub fn contacts(&self) -> Vec<NodeId> {
        let contacts: BTreeSet<_> = self
            .groups
            .values()
            .flat_map(|hosted| hosted.replica.contacts())
            .collect();
        let others = contacts.into_iter().filter(|id| *id != self.config.id);
        others.collect()
    }

    fn begin<'a>(
        &'a mut self,
        now: Instant,
        wall: u64,
        out: &'a mut Outbox,
    ) -> (Groups<'a>, Turn<'a>) {
        let groups = Groups {
            all: &mut self.groups,
            hosting: &mut self.hosting,
            timers: &mut self.timers,
            proposing: &mut self.proposing,
            reading: &mut self.reading,
        };
        let log_reads = self.config.max_log_reads;
        let log_read_bytes = self.config.max_log_read_bytes;
        let turn = Turn {
            now,
            wall,
            config: &mut self.config,
            strangers: ReportedGroups::default(),
            log: &*self.log,
            shared: &mut self.shared,
            out,
            log_reads,
            log_read_bytes,
        };
        (groups, turn)
    }
}
