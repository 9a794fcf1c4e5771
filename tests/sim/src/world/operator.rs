//! Submits the directory commands of operators and reconcilers. Each command is retried on successive nodes until its
//! outcome is known, so any command may be repeated.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryCommand, NodeRole, Refusal};
use coracle_driver::operations::{MemberReport, OperationStep};
use coracle_driver::task::{Answer, Command, NotApplied, Outcome, WaiterId};
use coracle_proto::{GroupId, NodeId};

use super::plugins::Plan;
use super::waiters::Purpose;
use super::{Action, World};
use crate::client::ClientRequest;
use crate::invariants::Check;
use crate::plan::MS;

/// The number of timeouts after which a request's timeout grows.
const TIMEOUTS_PER_BACKOFF: u64 = 3;

/// The directory requests in progress.
#[derive(Debug, Default)]
pub(super) struct DirectoryRequests {
    given: u64,
    waiting: BTreeMap<u64, Order>,
}

/// A sequence of directory commands that are submitted in order.
#[derive(Debug)]
struct Order {
    steps: VecDeque<DirectoryCommand>,
    asker: Requester,
    /// The node for the next attempt.
    target: NodeId,
    /// The attempt in flight, if any.
    waiter: Option<WaiterId>,
    /// The number of attempts that have timed out since the faults ended.
    timeouts: u64,
}

/// The origin of a directory request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Requester {
    /// An operator, who reaches every node that runs.
    Operator,
    /// An operator who joins a machine, optionally to replace a node.
    Newcomer { replaces: Option<NodeId> },
    /// An operator who stages a plugin, which is used once a majority has stored it.
    Stager(Plan),
    /// The reconciler of this node, for the task `number`.
    Steward { node: NodeId, number: u64 },
}

impl DirectoryRequests {
    /// Returns whether all operator requests have finished.
    pub(super) fn are_done(&self) -> bool {
        let mut waiting = self.waiting.values();
        waiting.all(|order| matches!(order.asker, Requester::Steward { .. }))
    }

    /// Returns true if an fsm with this plugin is about to be created.
    pub(super) fn is_creating_with(&self, plugin: Digest) -> bool {
        let mut next = self
            .waiting
            .values()
            .filter_map(|request| request.steps.front());
        next.any(|command| match command {
            DirectoryCommand::CreateFsm(fsm)
            | DirectoryCommand::CreateFsmAbove { fsm, .. }
            | DirectoryCommand::CreatePlacedFsm { fsm, .. } => fsm.plugin == plugin,
            _ => false,
        })
    }

    /// Returns the number of fsms that pending requests may still retire.
    pub(super) fn retirements(&self) -> usize {
        let next = self
            .waiting
            .values()
            .filter_map(|request| request.steps.front());
        next.filter(|command| matches!(command, DirectoryCommand::RetireFsm { .. }))
            .count()
    }
}

impl World {
    pub(super) fn order(&mut self, steps: VecDeque<DirectoryCommand>, asker: Requester) {
        let known = match asker {
            Requester::Steward { node, .. } => self.system_leader(node).or(Some(node)),
            _ => None,
        };
        self.orders.given += 1;
        let number = self.orders.given;
        let order = Order {
            steps,
            asker,
            target: known.unwrap_or(NodeId(1)),
            waiter: None,
            timeouts: 0,
        };
        self.orders.waiting.insert(number, order);
        let unanswered = None;
        self.after(0, Action::Order { number, unanswered });
    }

    /// Returns the leader of group 0 according to `node`.
    fn system_leader(&self, node: NodeId) -> Option<NodeId> {
        let running = self.processes.get(&node)?.running.as_ref()?;
        let leader = running.node.status(GroupId::SYSTEM)?.raft.leader?;
        Some(leader.node)
    }

    /// Returns a random node of the cluster.
    fn any_node(&mut self) -> NodeId {
        let nodes = self.invariants.nodes();
        *self.random.pick(&nodes)
    }

    /// Submits the next command of a request, unless another attempt is in flight.
    pub(super) fn go_on_ordering(&mut self, number: u64, unanswered: Option<WaiterId>) {
        let Some(order) = self.orders.waiting.get(&number) else {
            return;
        };
        let (asker, target) = (order.asker, order.target);
        let Some(command) = order.steps.front().cloned() else {
            self.end_order(number, true);
            return;
        };
        if let Requester::Steward { number: errand, .. } = asker
            && !self.is_wanted(errand)
        {
            self.orders.waiting.remove(&number);
            return;
        }
        if order.waiter != unanswered {
            return;
        }
        let timeouts = order.timeouts + u64::from(self.healed && unanswered.is_some());
        let to = match unanswered {
            Some(_) => self.any_node(),
            None => target,
        };
        let waiter = self.waiter(Purpose::Order(number));
        if let Some(order) = self.orders.waiting.get_mut(&number) {
            order.target = to;
            order.waiter = Some(waiter);
            order.timeouts = timeouts;
        }
        // Without backoff, the retries alone can keep a slow directory's queueing delay above any timeout.
        let timeout = self.random.between(300, 1500) * MS * (1 + timeouts / TIMEOUTS_PER_BACKOFF);
        let unanswered = Some(waiter);
        self.after(timeout, Action::Order { number, unanswered });
        let text = || format!("{asker:?} asks {to} for {command:?}");
        self.trace.note(self.now, (17, to, waiter), text);
        if self.gets_through(asker, to, &command) {
            let latency = self.network.latency();
            let body = Bytes::from(command.encode());
            let request = Action::Request {
                to,
                group: GroupId::SYSTEM,
                waiter,
                ask: ClientRequest::Command(Command {
                    body,
                    key: None,
                    caller: None,
                }),
            };
            self.after(latency, request);
        }
    }

    /// Returns whether a command can reach the node `to` and be handled there.
    fn gets_through(&self, asker: Requester, to: NodeId, command: &DirectoryCommand) -> bool {
        match asker {
            Requester::Steward { node, .. } => node == to || self.reaches(node, to),
            // A node that admits a machine needs the certificate authority's key to issue the certificate.
            _ if matches!(command, DirectoryCommand::AddNode(_)) => self
                .processes
                .get(&to)
                .is_some_and(|process| process.authority),
            _ => true,
        }
    }

    /// Handles the response to an attempt.
    pub(super) fn order_answered(
        &mut self,
        number: u64,
        waiter: WaiterId,
        answer: &Answer,
    ) -> Check {
        if let Answer::Applied {
            position, outcome, ..
        } = answer
        {
            self.invariants.directed(position.index, outcome)?;
        }
        let Some(order) = self.orders.waiting.get_mut(&number) else {
            return Ok(());
        };
        if order.waiter.take_if(|waits| *waits == waiter).is_none() {
            return Ok(());
        }
        let (mut target, mut pause) = (order.target, 0);
        match answer {
            Answer::Applied { outcome, .. } if self.ordered(number, outcome) => {}
            Answer::Applied { .. } => return Ok(()),
            Answer::NotApplied(NotApplied::NotLeader {
                leader: Some(leader),
            }) if leader.node != target => target = leader.node,
            _ => {
                target = self.any_node();
                pause = self.random.between(5, 80) * MS;
            }
        }
        if let Some(order) = self.orders.waiting.get_mut(&number) {
            order.target = target;
        }
        let unanswered = None;
        self.after(pause, Action::Order { number, unanswered });
        Ok(())
    }

    /// Handles the outcome of a directory command. Returns whether the request continues.
    fn ordered(&mut self, number: u64, outcome: &Outcome) -> bool {
        let Some(order) = self.orders.waiting.get_mut(&number) else {
            return false;
        };
        let reply = match outcome {
            Outcome::Ok(reply) => reply,
            Outcome::Refused(refusal) => {
                let again = match (Refusal::decode(refusal), order.steps.front_mut()) {
                    // Two fsms created by the same entry would get the same group id.
                    (Some(Refusal::SameEntry { .. } | Refusal::NotFounded), _) => true,
                    // A node was removed after the request was made.
                    (
                        Some(Refusal::BadPlacement { .. }),
                        Some(
                            DirectoryCommand::CreateFsm(new)
                            | DirectoryCommand::CreateFsmAbove { fsm: new, .. }
                            | DirectoryCommand::CreatePlacedFsm { fsm: new, .. },
                        ),
                    ) => {
                        let members = &self.invariants.directory().members;
                        new.nodes = members.with_role(NodeRole::Voter).into_iter().collect();
                        true
                    }
                    _ => false,
                };
                if !again {
                    self.count("directory refuses");
                    self.end_order(number, false);
                }
                return again;
            }
            _ => {
                self.end_order(number, false);
                return false;
            }
        };
        let (done, asker) = (order.steps.pop_front(), order.asker);
        let Some(done) = done else {
            return true;
        };
        if let DirectoryCommand::Operation(OperationStep::Report {
            report: MemberReport::Done(_),
            ..
        }) = done
        {
            self.count("states restored");
            self.count("states restored by operations");
        }
        if let Some(what) = counted(&done) {
            self.count(what);
        }
        if let (DirectoryCommand::AddNode(_), Requester::Newcomer { replaces }) = (&done, asker)
            && let Some(new) = node_of(reply)
        {
            self.admit(new);
            if let (Some(old), Some(order)) = (replaces, self.orders.waiting.get_mut(&number)) {
                order.steps.push_back(DirectoryCommand::ReplaceNode {
                    old,
                    new,
                    expected: None,
                });
            }
        }
        true
    }

    fn end_order(&mut self, number: u64, done: bool) {
        let order = self.orders.waiting.remove(&number);
        match order.map(|order| order.asker) {
            Some(Requester::Steward { number, .. }) => self.end_errand(number, done),
            Some(Requester::Stager(plan)) if done => self.prepared(plan),
            _ => {}
        }
    }
}

fn node_of(reply: &[u8]) -> Option<NodeId> {
    let id = reply.try_into().map(u64::from_le_bytes);
    id.ok().map(NodeId)
}

/// Returns the name of an applied command in the statistics.
fn counted(command: &DirectoryCommand) -> Option<&'static str> {
    Some(match command {
        DirectoryCommand::AddNode(_) => "nodes joined",
        DirectoryCommand::CompleteStaging { .. } => "learners that got their role",
        DirectoryCommand::ReplaceNode { .. } => "nodes replaced",
        DirectoryCommand::DropNode { .. } => "nodes removed",
        DirectoryCommand::CreateFsm(_) | DirectoryCommand::CreateFsmAbove { .. } => "fsms created",
        DirectoryCommand::CreatePlacedFsm { .. } => "fsms created with a number",
        DirectoryCommand::PlaceFsm { .. } => "fsms placed",
        DirectoryCommand::DropFsm { .. } => "fsms removed",
        _ => return None,
    })
}
