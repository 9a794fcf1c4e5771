//! Runs whose fsms have methods. Beside the clients of every run there are callers, whose commands set timers, emit
//! events, are refused and wait, and watchers. Nothing here happens or draws a number in any other run.

mod callers;
mod rooms;
mod watchers;

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_driver::Event;
use coracle_driver::events::{FeedError, Page, Start};
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::task::{Task, WaiterId};
use coracle_proto::{GroupId, Index, NodeId};

use super::{Action, World};
use crate::invariants::methods::Meanings;
use crate::invariants::{Check, Violation};
use crate::plan::{MS, Plan};
use crate::process::EPOCH;
use crate::random::Random;
use callers::Callers;
use rooms::Room;
use watchers::Watcher;

/// Between two looks of the watchers and of those who wait, nanoseconds.
const INTERVAL: u64 = 10 * MS;

/// No command sets a timer for later than so many nanoseconds.
const LONGEST_TIMER: u64 = 1500 * MS;

/// When timers begin to keep their places, by the seed: in a new cluster, in the middle of the run, or never.
const TIMER_ORDER_FROM: [u64; 4] = [0, 0, 5000 * MS, u64::MAX];

/// All that a run has for methods.
#[derive(Debug)]
pub(super) struct Methods {
    random: Random,
    meanings: Meanings,
    callers: Callers,
    rooms: BTreeMap<(NodeId, GroupId), Room>,
    watchers: Vec<Watcher>,
    /// When the feature `timer-order` comes into use, and the life of each node that has heard of it.
    timer_order: (u64, BTreeMap<NodeId, u64>),
}

/// Something that is going to happen to them.
#[derive(Debug)]
pub(super) enum Step {
    /// Callers begin some commands.
    Call,
    /// This try may have had no answer.
    Remind(WaiterId),
    Look,
}

/// What a replica gives a reader of its events, and how far it has applied.
type Read = (Result<Page, FeedError>, Index);

impl Methods {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            random: Random::new(plan.seed ^ 0x0000_3e74_0d50_0000),
            meanings: Meanings::default(),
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
            }
        }
    }

    /// A worker has run.
    pub(super) fn check_tables(&mut self, node: NodeId, status: &WorkerStatus) -> Check {
        let is_fsm = status.group != GroupId::SYSTEM;
        if !self.plan.settings.methods || !is_fsm || status.state != WorkerState::Running {
            return Ok(());
        }
        if status
            .tables
            .as_ref()
            .is_some_and(|it| it.timers.dormant > 0)
        {
            self.count("replica with a dormant timer");
        }
        if status.rows.is_some() {
            self.count("replica with rows");
        }
        let meaning = self.methods.meanings.of(&self.invariants, status.group);
        meaning.shown(node, status)
    }

    /// A user has a snapshot of this group up to `last`.
    pub(super) fn export_tables(&mut self, group: GroupId, image: Digest, last: Index) {
        if self.plan.settings.methods {
            (self.methods.meanings).exported(&self.invariants, group, (image, last));
        }
    }

    /// A timer that has still to come: in the end all do, but for those that a wrong calendar has put off for long.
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
        let worker = self.running(node).and_then(|it| it.workers.get(&group));
        let Some(worker) = worker.filter(|it| it.status().state == WorkerState::Running) else {
            return Ok(None);
        };
        let published = worker.published();
        let (read, applied) = (published.feed().read(start, topics), published.applied());
        let meaning = self.methods.meanings.of(&self.invariants, group);
        // Its events may be those of an entry that is skipped, and a cursor from there would rightly be reset elsewhere.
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
