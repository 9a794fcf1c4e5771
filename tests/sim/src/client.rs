//! Simulated clients. Each runs one operation at a time, and retries on other nodes until the outcome is known.
//!
//! Clients record their requests and responses. The combined history is checked at the end of the run.

mod load;
mod outcome;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_contract::Reply;
use coracle_driver::task::{Answer, Command, NotApplied, WaiterId};
use coracle_history::{Action, Operation as Recorded, Recorder, Session};
use coracle_proto::{GroupId, Index, Instant, NodeId, ReadMode};

use crate::invariants::{Check, Invariants};
use crate::plan::{MS, Plan};
use crate::random::Random;
use load::{Kind, Operation};
pub(crate) use outcome::{of_outcome, unversioned};

/// The number of earlier attempts whose late responses are still recorded.
const LATE_ATTEMPTS: usize = 200;

/// A request from a client to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClientRequest {
    /// Applies a command.
    Command(Command),
    /// Requests a read index for a query on another node.
    Read {
        /// How the leader confirms its leadership.
        mode: ReadMode,
        /// The node that will run the query.
        at: NodeId,
    },
    /// Queries the applied state.
    Query(Query),
}

/// A query with its freshness requirements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Query {
    /// The input for the state machine.
    pub(crate) body: String,
    /// The minimum index that the replica must have applied.
    pub(crate) min_index: Index,
    /// The maximum age of the state, in nanoseconds.
    pub(crate) max_staleness: Option<u64>,
    /// A read index that was granted to the node, and the time at which it was requested.
    pub(crate) confirmed: Option<(Index, Instant)>,
}

/// The result of a query.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Found {
    /// The applied index at the time of the query, and the reply.
    Reply(Index, Reply),
    /// The replica's state may be older than the client allows.
    TooStale,
    /// The node cannot serve the query at present.
    Nothing,
}

/// A client.
#[derive(Debug)]
pub(crate) struct Client {
    id: u64,
    random: Random,
    /// The cluster's nodes, as last known to the client.
    nodes: Vec<NodeId>,
    traps: u64,
    leases: u64,
    target: NodeId,
    operation: Option<Operation>,
    /// Number of the operation.
    number: u64,
    /// Number of the attempt, over all operations.
    attempt: u64,
    /// The request in flight, with its waiter.
    waiting: Option<(WaiterId, ClientRequest)>,
    recorder: Recorder,
    /// The operations that earlier attempts belong to.
    late: BTreeMap<WaiterId, u64>,
    /// The highest index that the client has seen in each group.
    seen: BTreeMap<GroupId, Index>,
    /// The operations that the client must run next to show that each group is live.
    owed: VecDeque<(GroupId, Kind)>,
    /// The last value that the client saw for each key.
    values: BTreeMap<(GroupId, String), String>,
    /// The number of operations that succeeded.
    pub(crate) done: u64,
}

/// An action that the simulator performs for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClientAction {
    /// Sends a request, and wakes the client if the request times out.
    Send {
        /// The destination node.
        to: NodeId,
        /// The destination group.
        group: GroupId,
        /// The id that matches the response to this request.
        waiter: WaiterId,
        /// The request.
        ask: ClientRequest,
        /// How long to wait for an answer.
        timeout: u64,
    },
    /// Wakes the client after this many nanoseconds.
    Sleep(u64),
}

impl Client {
    /// Creates an idle client.
    pub(crate) fn new(id: u64, plan: &Plan, random: Random) -> Self {
        Self {
            id,
            random,
            nodes: (1..=plan.nodes).map(NodeId).collect(),
            traps: plan.traps,
            leases: plan.leases,
            target: NodeId(1),
            operation: None,
            number: 0,
            attempt: 0,
            waiting: None,
            recorder: Recorder::new(id),
            late: BTreeMap::new(),
            seen: BTreeMap::new(),
            owed: VecDeque::new(),
            values: BTreeMap::new(),
            done: 0,
        }
    }

    /// Returns whether `waiter` belongs to this client.
    pub(crate) fn owns(&self, waiter: WaiterId) -> bool {
        waiter.0 >> 40 == self.id
    }

    /// Returns the operations recorded so far.
    pub(crate) fn recorded(&self) -> &[Recorded] {
        self.recorder.operations()
    }

    /// Wakes the client, either to begin an operation or because a request timed out.
    pub(crate) fn wake(
        &mut self,
        now: u64,
        invariants: &Invariants,
        unanswered: Option<WaiterId>,
    ) -> Option<ClientAction> {
        let waiting = self.waiting.as_ref().map(|(waiter, _)| *waiter);
        if waiting != unanswered {
            return None;
        }
        if self.waiting.take().is_some() {
            self.elsewhere();
            self.give_up_unless_keyed();
        }
        Some(self.ask(now, invariants))
    }

    fn ask(&mut self, now: u64, invariants: &Invariants) -> ClientAction {
        self.nodes = invariants.nodes();
        // A removed fsm never responds, so abandon its operation.
        let operation = self.operation.take();
        let operation = operation.filter(|operation| invariants.is_wanted(operation.group));
        let Some(operation) = operation.or_else(|| self.begin(now, invariants)) else {
            return ClientAction::Sleep(self.random.between(5, 80) * MS);
        };
        self.attempt += 1;
        let waiter = WaiterId(self.id << 40 | self.attempt);
        let (to, ask) = self.request(&operation);
        if let (ClientRequest::Command(_), Some(id)) = (&ask, operation.id) {
            self.late.insert(waiter, id);
            if self.late.len() > LATE_ATTEMPTS {
                self.late.pop_first();
            }
        }
        let group = operation.group;
        self.operation = Some(operation);
        self.waiting = Some((waiter, ask.clone()));
        ClientAction::Send {
            to,
            group,
            waiter,
            ask,
            timeout: self.random.between(300, 1500) * MS,
        }
    }

    /// Returns the next request of an operation and the node to send it to.
    fn request(&self, operation: &Operation) -> (NodeId, ClientRequest) {
        let query = |max_staleness, confirmed: Option<(Index, Instant)>| {
            let point = confirmed.map_or(0, |(index, _)| index);
            let query = Query {
                body: operation.action.body(&operation.key),
                min_index: point.max(operation.min_index),
                max_staleness,
                confirmed,
            };
            (operation.node, ClientRequest::Query(query))
        };
        let at = operation.node;
        let read = |mode| (self.target, ClientRequest::Read { mode, at });
        let command = |body: String, key| {
            let body = Bytes::from(body);
            (
                self.target,
                ClientRequest::Command(Command {
                    body,
                    key,
                    caller: None,
                }),
            )
        };
        match (operation.kind, operation.point) {
            (Kind::Trap, _) => command("trap".into(), None),
            (Kind::Bare, _) => command(operation.action.body(&operation.key), None),
            (Kind::Keyed, _) => {
                let key = session_key(self.id, self.number);
                command(operation.action.body(&operation.key), Some(key))
            }
            (Kind::Read(mode), None) => read(mode),
            (Kind::Read(_), point) => query(None, point),
            (Kind::Stale { .. }, None) if operation.confirm => read(ReadMode::Index),
            (Kind::Stale { bound }, point) => query(bound, point),
        }
    }

    /// Records when a read index was requested, by the clock of the node that will be queried.
    pub(crate) fn asked_at(&mut self, clock: Instant) {
        if let Some(operation) = &mut self.operation {
            operation.asked = clock;
        }
    }

    /// Handles the response to the current attempt or to an earlier one.
    pub(crate) fn answered(
        &mut self,
        now: u64,
        invariants: &mut Invariants,
        waiter: WaiterId,
        answer: &Answer,
    ) -> Result<Option<ClientAction>, crate::Violation> {
        self.record(now, waiter, answer);
        let Some((_, ask)) = self.waiting.take_if(|(waiting, _)| *waiting == waiter) else {
            return Ok(None);
        };
        let Some(operation) = &self.operation else {
            return Ok(None);
        };
        check(invariants, operation, &ask, answer)?;
        Ok(Some(self.go_on(now, invariants, answer)))
    }

    fn go_on(&mut self, now: u64, invariants: &Invariants, answer: &Answer) -> ClientAction {
        match answer {
            Answer::ReadAt { index } => {
                if let Some(operation) = &mut self.operation {
                    operation.point = Some((*index, operation.asked));
                }
                self.ask(now, invariants)
            }
            Answer::Applied { .. } if self.wants_it_again() => self.ask(now, invariants),
            Answer::Applied { .. } | Answer::Changed { .. } | Answer::Transferred { .. } => {
                self.finish(now, invariants)
            }
            Answer::NotApplied(NotApplied::NotLeader {
                leader: Some(leader),
            }) if leader.node != self.target => {
                self.target = leader.node;
                self.give_up_unless_keyed();
                self.ask(now, invariants)
            }
            Answer::NotApplied(_)
            | Answer::Unknown { .. }
            | Answer::Run { .. }
            | Answer::Forgotten { .. } => {
                self.elsewhere();
                self.give_up_unless_keyed();
                ClientAction::Sleep(self.random.between(5, 80) * MS)
            }
        }
    }

    /// Handles the response to a query.
    pub(crate) fn queried(
        &mut self,
        now: u64,
        invariants: &mut Invariants,
        waiter: WaiterId,
        found: &Found,
    ) -> Result<Option<ClientAction>, crate::Violation> {
        let waited = self.waiting.take_if(|(waiting, _)| *waiting == waiter);
        let (Some(_), Some(operation)) = (waited, &mut self.operation) else {
            return Ok(None);
        };
        Ok(Some(match found {
            Found::Reply(index, reply) => {
                if let Kind::Read(_) = operation.kind {
                    invariants.read(operation.group, operation.floor, *index)?;
                }
                let heard = outcome::of_reply(&operation.action, reply);
                self.heard(now, *index, heard);
                self.finish(now, invariants)
            }
            Found::TooStale if !operation.confirm => {
                operation.confirm = true;
                self.ask(now, invariants)
            }
            Found::TooStale => {
                // The network latency exceeds the staleness bound.
                self.operation = None;
                ClientAction::Sleep(self.random.between(5, 80) * MS)
            }
            Found::Nothing => {
                self.elsewhere();
                ClientAction::Sleep(self.random.between(5, 80) * MS)
            }
        }))
    }

    /// Completes the current operation and schedules the next one.
    fn finish(&mut self, now: u64, invariants: &Invariants) -> ClientAction {
        self.done += 1;
        self.operation = None;
        if self.random.chance(500) {
            return self.ask(now, invariants);
        }
        ClientAction::Sleep(self.random.below(20 * MS))
    }

    /// Decides whether to resend a command with an idempotency key after it was answered.
    fn wants_it_again(&mut self) -> bool {
        let again = self.random.chance(80);
        match &mut self.operation {
            Some(operation) if operation.kind == Kind::Keyed && !operation.again => {
                operation.again = again;
                again
            }
            _ => false,
        }
    }

    /// Picks a new target node after a failed attempt.
    fn elsewhere(&mut self) {
        self.target = *self.random.pick(&self.nodes);
        let node = match self.random.chance(500) {
            true => self.target,
            false => *self.random.pick(&self.nodes),
        };
        if let Some(operation) = &mut self.operation {
            // A read index is valid only for the node that requested it, because its time refers to that node's clock.
            if node != operation.node {
                operation.point = None;
            }
            operation.node = node;
        }
    }

    /// Abandons the operation if it has no idempotency key or was already answered.
    fn give_up_unless_keyed(&mut self) {
        self.operation
            .take_if(|operation| operation.kind == Kind::Bare || operation.again);
    }
}

/// Returns the idempotency key of a client's operation.
pub(crate) fn session_key(client: u64, number: u64) -> [u8; 16] {
    (u128::from(client) << 64 | u128::from(number)).to_le_bytes()
}

/// Decodes the client and sequence number from an idempotency key.
pub(crate) fn session_of(key: [u8; 16]) -> Session {
    let key = u128::from_le_bytes(key);
    Session {
        client: (key >> 64) as u64,
        sequence: key as u64,
    }
}

fn check(
    invariants: &mut Invariants,
    operation: &Operation,
    ask: &ClientRequest,
    answer: &Answer,
) -> Check {
    let Operation { group, floor, .. } = *operation;
    match (answer, ask) {
        (
            Answer::Applied {
                position, outcome, ..
            },
            ClientRequest::Command(command),
        ) => invariants.acknowledged(group, command, floor, position.index, outcome),
        (Answer::ReadAt { index }, ClientRequest::Read { .. }) => {
            invariants.read(group, floor, *index)
        }
        (Answer::NotApplied(why), ClientRequest::Command(command))
            if operation.kind == Kind::Bare && outcome::has_no_entry(why) =>
        {
            invariants.refused(group, command)
        }
        _ => Ok(()),
    }
}

impl Client {
    /// Records the response to a command, including a late response.
    fn record(&mut self, now: u64, waiter: WaiterId, answer: &Answer) {
        let Some(id) = self.late.get(&waiter).copied() else {
            return;
        };
        let Some(recorded) = self.recorder.operation(id) else {
            return;
        };
        let action = recorded.action.clone();
        match answer {
            Answer::Applied {
                position, outcome, ..
            } => {
                let waits = self
                    .operation
                    .as_ref()
                    .is_some_and(|operation| operation.id == Some(id));
                match of_outcome(&action, outcome) {
                    Some(heard) if waits => self.heard(now, position.index, Some(heard)),
                    Some(heard) => self.recorder.answered(id, now, position.index, heard),
                    None => {}
                }
            }
            Answer::NotApplied(why) if recorded.session.is_none() && outcome::has_no_entry(why) => {
                self.recorder.not_applied(id);
            }
            _ => {}
        }
    }

    /// Records the outcome of the current operation.
    fn heard(&mut self, now: u64, index: Index, heard: Option<coracle_history::Outcome>) {
        let Some(operation) = &self.operation else {
            return;
        };
        let seen = self.seen.entry(operation.group).or_default();
        *seen = index.max(*seen);
        let (Some(id), Some(heard)) = (operation.id, heard) else {
            return;
        };
        let place = (operation.group, operation.key.clone());
        match outcome::value_after(&operation.action, &heard) {
            Some(value) => self.values.insert(place, value),
            None => self.values.remove(&place),
        };
        self.recorder.answered(id, now, index, heard);
    }

    /// Records the start of an operation.
    fn invoke(&mut self, now: u64, group: GroupId, key: &str, action: Action, keyed: bool) -> u64 {
        let session = keyed.then_some(Session {
            client: self.id,
            sequence: self.number,
        });
        let group = group.0.to_string();
        self.recorder.invoke(now, group, key, action, session)
    }
}
