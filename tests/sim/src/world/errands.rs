//! Runs the reconcilers' asynchronous tasks. A task may fail, be delayed, or succeed but be reported as failed.

use std::collections::BTreeMap;

use coracle_driver::Event;
use coracle_driver::payload::Body;
use coracle_driver::steward::{ReconcileTask, TaskOutcome};
use coracle_driver::task::{Answer, Outcome};
use coracle_proto::NodeId;

use super::operator::Requester;
use super::waiters::Purpose;
use super::{Action, World};
use crate::plan::{MS, VERSION_FROM};
use crate::watch::without_version;

/// The timeout of one step, as on a real host, in nanoseconds.
const STEP_TIMEOUT: u64 = 10_000 * MS;

/// The maximum duration of a fetch, in nanoseconds.
const MAX_FETCH_TIME: u64 = 500 * MS;

/// The share of tasks that fail during the fault phase, and also of successful tasks whose result is lost.
const FAIL_PER_MILLE: u64 = 50;

/// The reconciler tasks in progress.
#[derive(Debug, Default)]
pub(super) struct PendingTasks {
    begun: u64,
    under_way: BTreeMap<u64, PendingTask>,
}

/// A task and the node that requested it.
#[derive(Debug, Clone)]
struct PendingTask {
    node: NodeId,
    /// The incarnation number of the requesting process.
    life: u64,
    errand: ReconcileTask,
}

impl World {
    pub(super) fn begin_errand(&mut self, node: NodeId, errand: ReconcileTask) {
        let time = match &errand {
            ReconcileTask::Fetch { .. } => MAX_FETCH_TIME,
            _ => self.plan.errand_time,
        };
        let time = self.random.below(time);
        let life = self.life(node);
        self.errands.begun += 1;
        let number = self.errands.begun;
        let duty = PendingTask { node, life, errand };
        self.errands.under_way.insert(number, duty);
        self.after(time, Action::CarryOut { number });
    }

    /// Runs a scheduled task.
    pub(super) fn carry_out_errand(&mut self, number: u64) {
        let Some(duty) = self.errands.under_way.get(&number) else {
            return;
        };
        let PendingTask { node, errand, .. } = duty.clone();
        if !self.is_wanted(number) {
            self.errands.under_way.remove(&number);
            return;
        }
        if !self.healed && self.random.chance(FAIL_PER_MILLE) {
            self.count("errands that fail");
            self.end_errand(number, false);
            return;
        }
        let mut waiter = |group| self.waiter(Purpose::Errand(number, group));
        let event = match errand {
            ReconcileTask::ChangeMembers { group, change } => Event::ChangeMembers {
                group,
                change,
                waiter: waiter(group),
            },
            ReconcileTask::HandOver { group, to } => Event::Transfer {
                group,
                to: Some(to),
                waiter: waiter(group),
            },
            ReconcileTask::Retire(group) => Event::ProposeHost {
                group,
                entry: Body::Retire,
                waiter: Some(waiter(group)),
            },
            ReconcileTask::Epoch { group, epoch } => Event::ProposeHost {
                group,
                entry: Body::Epoch(epoch),
                waiter: Some(waiter(group)),
            },
            ReconcileTask::Operation { group, entry } => Event::ProposeHost {
                group,
                entry: Body::Operation(entry),
                waiter: Some(waiter(group)),
            },
            ReconcileTask::Command(command) => {
                let command = match self.plan.seed < VERSION_FROM {
                    true => without_version(command, self.plan.nodes),
                    false => command,
                };
                self.order([command].into(), Requester::Steward { node, number });
                self.after(STEP_TIMEOUT, Action::GiveUp { number });
                return;
            }
            ReconcileTask::Fetch { what, from } => {
                let done = self.fetch(node, what, &from);
                self.end_errand(number, done);
                return;
            }
            ReconcileTask::TellAddress { to, quic } => {
                self.tell_address(node, &to, &quic);
                self.end_errand(number, true);
                return;
            }
        };
        self.tell(node, event);
        self.after(STEP_TIMEOUT, Action::GiveUp { number });
    }

    /// Returns whether the process that requested a task is still running.
    pub(super) fn is_wanted(&self, number: u64) -> bool {
        let duty = self.errands.under_way.get(&number);
        duty.is_some_and(|duty| {
            let process = self.processes.get(&duty.node);
            process.is_some_and(|process| process.running.is_some() && process.life == duty.life)
        })
    }

    /// Handles a node's response to a task.
    pub(super) fn errand_answered(&mut self, number: u64, answer: &Answer) {
        let done = matches!(
            answer,
            Answer::Changed { .. }
                | Answer::Transferred { .. }
                | Answer::Applied {
                    outcome: Outcome::Done,
                    ..
                }
        );
        self.end_errand(number, done);
    }

    /// Reports the result of a task to the reconciler, unless it was already reported.
    pub(super) fn end_errand(&mut self, number: u64, done: bool) {
        let wanted = self.is_wanted(number);
        let Some(duty) = self.errands.under_way.remove(&number) else {
            return;
        };
        if !wanted {
            return;
        }
        let doubted = !self.healed && self.random.chance(FAIL_PER_MILLE);
        if done && doubted {
            self.count("errand done and not known to be");
        }
        let done = done && !doubted;
        let PendingTask { node, errand, .. } = duty;
        if let Some(running) = self.running(node) {
            running.watch.view.ended.push(TaskOutcome { errand, done });
        }
        self.look_soon(node);
    }
}
