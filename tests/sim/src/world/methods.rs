//! The workload for fsms with methods. It adds event watchers, and callers whose commands set timers, emit events, are
//! rejected or wait.
//!
//! In other runs this module does nothing and draws no random numbers.

mod callers;
mod rooms;
mod watchers;

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_driver::Event;
use coracle_driver::events::{FeedError, Page, Start};
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::task::{Task, WaiterId};
use coracle_driver::version::ClusterVersion;
use coracle_proto::{GroupId, Index, NodeId};

use super::{Action, World};
use crate::invariants::methods::MethodModels;
use crate::invariants::{Check, Violation};
use crate::plan::{MS, Plan};
use crate::process::EPOCH;
use crate::random::Random;
use callers::Callers;
use rooms::Room;
use watchers::Watcher;

/// The polling interval of watchers and waiting commands, in nanoseconds.
const INTERVAL: u64 = 10 * MS;

/// The maximum delay of a timer, in nanoseconds.
const LONGEST_TIMER: u64 = 1500 * MS;

/// The times at which a seed can enable the feature `timer-order`: at the start, during the run, or never.
const TIMER_ORDER_FROM: [u64; 4] = [0, 0, 5000 * MS, u64::MAX];

/// The state of the methods workload.
#[derive(Debug)]
pub(super) struct Methods {
    random: Random,
    meanings: MethodModels,
    callers: Callers,
    rooms: BTreeMap<(NodeId, GroupId), Room>,
    watchers: Vec<Watcher>,
    /// When the feature `timer-order` is enabled, and the incarnation of each node that has learned of it.
    timer_order: (u64, BTreeMap<NodeId, u64>),
}

/// A scheduled event of the methods workload.
#[derive(Debug)]
pub(super) enum Step {
    /// Callers begin some commands.
    Call,
    /// The retry timeout of this attempt expires.
    Remind(WaiterId),
    Look,
}

/// The result of reading a replica's events, with the replica's applied index.
type Read = (Result<Page, FeedError>, Index);

impl Methods {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            random: Random::new(plan.seed ^ 0x0000_3e74_0d50_0000),
            meanings: MethodModels::default(),
            callers: Callers::default(),
            rooms: BTreeMap::new(),
            watchers: Watcher::all(),
            timer_order: (
                TIMER_ORDER_FROM[plan.seed as usize / 2 % 4],
                BTreeMap::new(),
            ),
        }
    }
}

impl World {
    pub(super) fn begin_methods(&mut self) {
        if self.plan.settings.methods {
            self.after(0, Action::Methods(Step::Call));
            self.after(0, Action::Methods(Step::Look));
        }
    }

    pub(super) fn step_methods(&mut self, step: Step) -> Check {
        match step {
            Step::Call => self.begin_calls(),
            Step::Remind(waiter) => self.remind(waiter),
            Step::Look => {
                self.after(INTERVAL, Action::Methods(Step::Look));
                self.enable_features();
                self.look_into_rooms()?;
                self.watch()?;
            }
        }
        Ok(())
    }

    fn enable_features(&mut self) {
        if self.now < self.methods.timer_order.0 {
            return;
        }
        for node in self.node_ids() {
            let life = self.life(node);
            if self.running(node).is_some()
                && self.methods.timer_order.1.insert(node, life) != Some(life)
            {
                self.tell(node, Event::OrderTimers);
                self.tell(node, Event::StoreKnownIn);
                self.tell(node, Event::Adopted(ClusterVersion::NEWEST));
            }
        }
    }

    /// Compares a worker's status with the model after the worker has run.
    pub(super) fn check_tables(&mut self, node: NodeId, status: &WorkerStatus) -> Check {
        let is_fsm = status.group != GroupId::SYSTEM;
        if !self.plan.settings.methods || !is_fsm || status.state != WorkerState::Running {
            return Ok(());
        }
        if status
            .tables
            .as_ref()
            .is_some_and(|tables| tables.timers.dormant > 0)
        {
            self.count("replica with a dormant timer");
        }
        if status
            .tables
            .as_ref()
            .is_some_and(|tables| tables.timers.refused > 0)
        {
            self.count("replica with a refused timer");
        }
        if status.rows.is_some() {
            self.count("replica with rows");
        }
        let meaning = self.methods.meanings.of(&self.invariants, status.group);
        meaning.shown(node, status)
    }

    /// Records an exported snapshot of this group at `last`.
    pub(super) fn export_tables(&mut self, group: GroupId, image: Digest, last: Index) {
        if self.plan.settings.methods {
            (self.methods.meanings).exported(&self.invariants, group, (image, last));
        }
    }

    /// Describes a timer that has yet to fire. All timers must fire, except those that a wrong wall clock set far
    /// ahead.
    pub(super) fn timer_to_come(&self) -> Option<String> {
        let soon = EPOCH + self.now + LONGEST_TIMER;
        self.invariants.fsms().into_iter().find_map(|group| {
            let command = self.methods.meanings.due_at(group, soon)?;
            Some(format!("the timer `{command}` of {group} has not come"))
        })
    }

    /// Reads events as a host does, and checks what comes. None if no replica runs there.
    fn read_events(
        &mut self,
        (node, group): (NodeId, GroupId),
        start: Start,
        topics: &[String],
    ) -> Result<Option<Read>, Violation> {
        let worker = self
            .running(node)
            .and_then(|running| running.workers.get(&group));
        let Some(worker) = worker.filter(|worker| worker.status().state == WorkerState::Running)
        else {
            return Ok(None);
        };
        let published = worker.published();
        let (read, applied) = (published.feed().read(start, topics), published.applied());
        let meaning = self.methods.meanings.of(&self.invariants, group);
        // The events may belong to an entry that is later skipped. Other replicas would correctly reset such a cursor.
        if meaning.is_disputed(applied) {
            return Ok(None);
        }
        meaning.read(applied, (start, topics), &read)?;
        if read == Err(FeedError::Asleep) {
            self.count("fsm woken for its events");
            self.push(node, group, Task::Wake);
        }
        Ok(Some((read, applied)))
    }

    fn pick_node(&mut self) -> NodeId {
        *self.methods.random.pick(&self.invariants.nodes())
    }

    fn pick_fsm(&mut self) -> Option<GroupId> {
        let number = self.methods.random.next();
        self.fsm(number)
    }
}
