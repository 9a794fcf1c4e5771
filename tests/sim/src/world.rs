//! The simulator's event loop, with one thread, one clock and one event queue.

mod addresses;
mod attacks;
mod calendars;
mod cluster;
mod disks;
mod divergence;
mod errands;
mod fetches;
mod images;
mod imports;
mod liveness;
mod members;
mod methods;
mod nodes;
mod notable;
mod operations;
mod operator;
mod pipelines;
mod placers;
#[cfg(test)]
mod planted;
mod plugins;
mod poison;
mod queries;
mod replicas;
mod settled;
mod skip_holds;
mod stewards;
mod transfer;
mod waiters;
mod zones;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_driver::divergence::ChainVerdict;
use coracle_driver::task::{Answer, NotApplied, Outcome, Task, WaiterId};
use coracle_driver::{Event, Proposal};
use coracle_history::History;
use coracle_proto::{Envelope, GroupId, NodeId, ReadMode};

use crate::attack::Attack;
use crate::client::{Client, ClientAction, ClientRequest, Found};
use crate::invariants::{Check, Invariants, Violation, violated};
use crate::nemesis::Nemesis;
use crate::network::Network;
use crate::plan::Plan;
use crate::process::Process;
use crate::random::Random;
use crate::survive::{set_harmed, without_panic};
use crate::tape::Tape;
use crate::trace::Trace;
use crate::witness::Witness;
use addresses::NodeAddresses;
use cluster::Cluster;
use divergence::Divergence;
use errands::PendingTasks;
use imports::Imports;
use nodes::Retain;
use operator::DirectoryRequests;
use pipelines::Pipeline;
use poison::Poisoned;
pub(crate) use skip_holds::SkipHold;
use stewards::Part;
use transfer::Transfer;
use waiters::{Waiters, is_administrator};

/// The maximum number of events in a run. Exceeding it is a liveness violation.
const MAX_EVENTS: u64 = 5_000_000;

/// The maximum number of queued actions, which bounds memory use. It is over a hundred times what the busiest runs
/// need. All other state is bounded by the number of events.
const MAX_QUEUED: usize = 500_000;

/// The statistics of a completed run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The hash of all events. Identical runs have the same hash.
    pub digest: u64,
    /// How many events there were.
    pub events: u64,
    /// Simulated nanoseconds.
    pub time: u64,
    /// Entries committed, over all groups.
    pub committed: u64,
    /// Operations that clients completed.
    pub operations: u64,
    /// Event counts by name, such as faults, elections and snapshots.
    pub counts: BTreeMap<&'static str, u64>,
    /// Faults by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// Messages that arrived.
    pub delivered: u64,
    /// Commits of all logs.
    pub commits: u64,
}

/// A scheduled event.
#[derive(Debug)]
enum Action {
    /// Messages arrive.
    Deliver {
        to: NodeId,
        /// How often the connection had been lost when it was sent.
        losses: u64,
        /// The receiver's incarnation number at the time of sending.
        life: u64,
        envelope: Envelope,
    },
    /// A node processes its pending events and timers.
    Turn { node: NodeId, life: u64 },
    /// The disk of a node has done its writes.
    Written { node: NodeId, life: u64 },
    /// A worker applies committed entries.
    Work {
        node: NodeId,
        life: u64,
        group: GroupId,
    },
    /// A saver writes an image.
    Save {
        node: NodeId,
        life: u64,
        group: GroupId,
    },
    /// A node runs its oldest pending cleanup of snapshot files.
    Retain { node: NodeId },
    /// A client's request arrives.
    Request {
        to: NodeId,
        group: GroupId,
        waiter: WaiterId,
        ask: ClientRequest,
    },
    /// A client gets an answer.
    Answer { waiter: WaiterId, answer: Answer },
    /// A client gets an answer to a query.
    Found { waiter: WaiterId, found: Found },
    /// A client wakes up to begin an operation, or because a request timed out.
    Wake {
        client: usize,
        unanswered: Option<WaiterId>,
    },
    /// A client that pipelines sends something.
    Pipe { pipeline: usize },
    /// Callers of methods, watchers or waiters do something.
    Methods(methods::Step),
    /// A snapshot transfer advances by one step.
    Transfer { id: u64 },
    /// The nemesis injects the next fault.
    Strike,
    /// A newly elected leader is killed.
    Kill { node: NodeId, life: u64 },
    /// Partitions are healed.
    Mend,
    /// An intermittent partition begins again.
    Flap {
        side: BTreeSet<u64>,
        period: u64,
        times: u64,
    },
    /// Space is freed on a full disk.
    MakeRoom { node: NodeId },
    /// The power fails on a disk that has been ignoring syncs.
    LieEnds { node: NodeId },
    /// A reconciler starts or continues a pass.
    Look { node: NodeId, life: u64, part: Part },
    /// A reconciler's task runs.
    CarryOut { number: u64 },
    /// A reconciler's task times out.
    GiveUp { number: u64 },
    /// The next directory command is sent, or one that timed out is retried.
    Order {
        number: u64,
        unanswered: Option<WaiterId>,
    },
    /// An operator checks for halted fsms.
    Inspect,
    /// Leaders compare the chains of their replicas.
    Compare,
    /// Nodes compare their wall clocks.
    CompareCalendars,
    /// A replica receives the verdict of an outcome chain comparison.
    Rule {
        node: NodeId,
        group: GroupId,
        ruling: ChainVerdict,
    },
    /// The placers have a turn.
    Place,
    /// A node may lead again.
    Undrain { node: NodeId },
    /// An event for a node, if it runs.
    Tell { node: NodeId, event: Event },
    /// A process starts or restarts.
    Start { node: NodeId },
}

/// The complete state of one simulated run.
#[derive(Debug)]
pub(crate) struct World {
    plan: Plan,
    now: u64,
    sequence: u64,
    queue: BTreeMap<(u64, u64), Action>,
    random: Random,
    network: Network,
    nemesis: Nemesis,
    processes: BTreeMap<NodeId, Process>,
    clients: Vec<Client>,
    pipelines: Vec<Pipeline>,
    methods: methods::Methods,
    transfers: BTreeMap<u64, Transfer>,
    invariants: Invariants,
    trace: Trace,
    /// Records the nodes' events, if a trace was requested.
    witness: Option<Witness>,
    counts: BTreeMap<&'static str, u64>,
    /// Faults by kind.
    faults: BTreeMap<&'static str, u64>,
    /// The remaining faults, when a tape is being replayed.
    script: Option<VecDeque<(u64, Attack)>>,
    /// The faults generated so far.
    taped: Vec<(u64, Attack)>,
    /// The number of client requests during the fault phase.
    requests: u64,
    /// The numbers of the requests to deliver. `None` delivers all of them.
    heard: Option<BTreeSet<u64>>,
    /// Messages that arrived.
    delivered: u64,
    /// Commits of all logs.
    commits: u64,
    /// The pending snapshot cleanups of each node, oldest first.
    retains: BTreeMap<NodeId, VecDeque<Retain>>,
    waiters: Waiters,
    orders: DirectoryRequests,
    errands: PendingTasks,
    cluster: Cluster,
    places: NodeAddresses,
    placers: placers::Placers,
    imports: Imports,
    poisoned: Poisoned,
    divergence: Divergence,
    calendars: calendars::ClockFaults,
    /// The time until which new leaders are killed.
    hunt_until: u64,
    /// The time until which each disk is reported as nearly full.
    short_until: BTreeMap<NodeId, u64>,
    /// Whether the fault phase has ended.
    healed: bool,
    /// Whether the clients have stopped sending requests.
    resting: bool,
}

/// Runs a plan to its end, or to its first violation.
pub fn run(plan: Plan, print: bool) -> Result<Summary, Violation> {
    record(plan, print).0
}

/// Runs a plan and records it as a tape.
pub fn record(plan: Plan, print: bool) -> (Result<Summary, Violation>, Tape) {
    let mut world = World::new(plan, print);
    let outcome = world.play();
    let violates = outcome.as_ref().err();
    let tape = Tape {
        violates: violates.map(|violation| violation.invariant.to_owned()),
        requests: None,
        attacks: std::mem::take(&mut world.taped),
        reaches: BTreeSet::new(),
        plan: world.plan,
    };
    (outcome, tape)
}

/// Runs a plan and also returns the client history.
pub fn recorded(plan: Plan) -> (Result<Summary, Violation>, History) {
    let mut world = World::new(plan, false);
    let outcome = world.play();
    (outcome, world.history())
}

/// Runs a plan and also returns its trace: one line of JSON per event of [`Tracer`](coracle_driver::Tracer), in
/// chronological order.
pub fn witness(plan: Plan) -> (Result<Summary, Violation>, String) {
    let mut world = World::new(plan, false);
    world.witness = Some(Witness::default());
    let outcome = world.play();
    let lines = world.witness.map(|witness| witness.lines);
    (outcome, lines.unwrap_or_default())
}

/// Replays a tape.
pub fn replay(tape: &Tape, print: bool) -> Result<Summary, Violation> {
    let summary = World::scripted(tape, print).play()?;
    tape.reached(&summary)?;
    Ok(summary)
}

/// Returns how many requests the clients make on a tape before the faults are over.
pub fn count_requests(tape: &Tape) -> u64 {
    let mut world = World::scripted(tape, false);
    // Only the count matters, so a violation is ignored.
    let _ = world.play();
    world.requests
}

impl World {
    fn new(plan: Plan, print: bool) -> Self {
        set_harmed(false);
        let mut random = Random::new(plan.seed);
        let network = Network::new(&plan, random.fork());
        let nemesis = Nemesis::new(&plan, random.fork());
        let ids = (1..=plan.all_nodes()).map(NodeId);
        let processes = ids.map(|id| (id, Process::new(id, &plan, random.fork())));
        let processes = processes.collect();
        let clients = (1..=plan.clients).map(|id| Client::new(id, &plan, random.fork()));
        let clients = clients.collect();
        let pipelines = (0..plan.pipelines)
            .map(|number| Pipeline::new(number, random.fork()))
            .collect();
        Self {
            now: 0,
            sequence: 0,
            queue: BTreeMap::new(),
            network,
            nemesis,
            processes,
            clients,
            pipelines,
            methods: methods::Methods::new(&plan),
            transfers: BTreeMap::new(),
            invariants: Invariants::new(plan.nodes, plan.spares, &plan.settings),
            trace: Trace::new(print),
            witness: None,
            counts: BTreeMap::new(),
            faults: BTreeMap::new(),
            script: None,
            taped: Vec::new(),
            requests: 0,
            heard: None,
            delivered: 0,
            commits: 0,
            retains: BTreeMap::new(),
            waiters: Waiters::default(),
            orders: DirectoryRequests::default(),
            errands: PendingTasks::default(),
            cluster: Cluster::default(),
            places: NodeAddresses::new(&plan),
            placers: placers::Placers::default(),
            imports: Imports::default(),
            poisoned: Poisoned::default(),
            divergence: Divergence::default(),
            calendars: calendars::ClockFaults::default(),
            hunt_until: 0,
            short_until: BTreeMap::new(),
            healed: false,
            resting: false,
            random,
            plan,
        }
    }

    fn scripted(tape: &Tape, print: bool) -> Self {
        Self {
            script: Some(tape.attacks.iter().cloned().collect()),
            heard: tape.requests.clone(),
            ..Self::new(tape.plan.clone(), print)
        }
    }

    /// Runs to the end or the first violation. A panic is a violation too.
    fn play(&mut self) -> Result<Summary, Violation> {
        let outcome = without_panic(|| self.run());
        if let Err(violation) = &outcome {
            let now = self.now;
            self.trace.remark(now, || format!("VIOLATION {violation}"));
        }
        outcome.map(|()| self.summary())
    }

    fn run(&mut self) -> Check {
        for node in self.node_ids() {
            self.start(node)?;
        }
        self.found_cluster();
        for client in 0..self.clients.len() {
            let unanswered = None;
            self.after(0, Action::Wake { client, unanswered });
        }
        for pipeline in 0..self.pipelines.len() {
            self.after(0, Action::Pipe { pipeline });
        }
        self.begin_methods();
        self.after(divergence::INTERVAL, Action::Compare);
        if self.plan.faults.calendars {
            self.after(0, Action::CompareCalendars);
        }
        if self.plan.faults.replicas {
            self.after(0, Action::Place);
        }
        self.strike_later();
        self.run_until(self.plan.safety)?;
        self.heal()?;
        self.converge()?;
        self.check_history()
    }

    fn run_until(&mut self, end: u64) -> Check {
        while let Some((&(at, _), _)) = self.queue.first_key_value()
            && at <= end
        {
            self.next()?;
        }
        self.now = end;
        Ok(())
    }

    fn next(&mut self) -> Check {
        let Some(((at, _), action)) = self.queue.pop_first() else {
            return violated("liveness", "nothing happens any more");
        };
        self.now = at;
        if self.trace.events() > MAX_EVENTS {
            return violated("liveness", "too many events");
        }
        if self.queue.len() > MAX_QUEUED {
            return violated(
                "bounded memory",
                format!("{} actions wait", self.queue.len()),
            );
        }
        self.perform(action)
    }

    fn perform(&mut self, action: Action) -> Check {
        match action {
            Action::Deliver {
                to,
                losses,
                life,
                envelope,
            } => self.deliver(to, losses, life, envelope),
            Action::Turn { node, life } => self.turn(node, life)?,
            Action::Written { node, life } => self.written(node, life)?,
            Action::Work { node, life, group } => self.work(node, life, group)?,
            Action::Save { node, life, group } => self.save(node, life, group),
            Action::Retain { node } => self.retain_next(node)?,
            Action::Request {
                to,
                group,
                waiter,
                ask,
            } => self.request(to, group, waiter, ask)?,
            Action::Answer { waiter, answer } => self.answer(waiter, &answer)?,
            Action::Found { waiter, found } => self.hears(waiter, &found)?,
            Action::Wake { client, unanswered } => {
                let wish = self.clients[client].wake(self.now, &self.invariants, unanswered);
                self.grant(client, wish);
            }
            Action::Pipe { pipeline } => self.pipe(pipeline),
            Action::Methods(step) => self.step_methods(step)?,
            Action::Transfer { id } => self.transfer(id)?,
            Action::Strike => self.strike()?,
            Action::Kill { node, life } => self.kill(node, life),
            Action::Mend => self.mend(),
            Action::Flap {
                side,
                period,
                times,
            } => self.flap(side, period, times),
            Action::MakeRoom { node } => self.make_room(node),
            Action::LieEnds { node } => self.lie_ends(node),
            Action::Look { node, life, part } => self.look(node, life, part)?,
            Action::CarryOut { number } => self.carry_out_errand(number),
            Action::GiveUp { number } => self.end_errand(number, false),
            Action::Order { number, unanswered } => self.go_on_ordering(number, unanswered),
            Action::Inspect => self.inspect(),
            Action::Compare => self.compare()?,
            Action::CompareCalendars => self.compare_calendars()?,
            Action::Rule {
                node,
                group,
                ruling,
            } => self.push(node, group, Task::Rule(ruling)),
            Action::Place => self.poll_placers()?,
            Action::Undrain { node } => self.undrain(node),
            Action::Tell { node, event } => self.tell(node, event),
            Action::Start { node } => self.start(node)?,
        }
        Ok(())
    }

    /// Schedules an action `time` nanoseconds from now.
    fn after(&mut self, time: u64, action: Action) {
        self.at(self.now + time, action);
    }

    fn at(&mut self, time: u64, action: Action) {
        self.sequence += 1;
        self.queue.insert((time, self.sequence), action);
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn node_ids(&self) -> Vec<NodeId> {
        self.processes.keys().copied().collect()
    }

    fn request(
        &mut self,
        to: NodeId,
        group: GroupId,
        waiter: WaiterId,
        ask: ClientRequest,
    ) -> Check {
        if let ClientRequest::Read { mode, .. } = ask
            && mode == ReadMode::Lease
        {
            self.count("lease reads");
        }
        let event = match ask {
            ClientRequest::Query(query) => return self.query(to, group, waiter, query),
            ClientRequest::Read { mode, .. } => Event::Read {
                group,
                mode,
                waiter,
            },
            ClientRequest::Command(command) => Event::Propose {
                group,
                proposal: Proposal::Command(command),
                waiter,
            },
        };
        self.tell(to, event);
        Ok(())
    }

    fn answer(&mut self, waiter: WaiterId, answer: &Answer) -> Check {
        if is_administrator(waiter) {
            return self.administered(waiter, answer);
        }
        if Self::is_caller(waiter) {
            return self.called(waiter, answer);
        }
        let Some(client) = self.clients.iter().position(|client| client.owns(waiter)) else {
            return self.piped(waiter, answer);
        };
        match answer {
            Answer::Applied { replayed: true, .. } => {
                self.count("command replayed from the sessions");
            }
            Answer::Applied {
                outcome: Outcome::Failed(_),
                ..
            } => self.count("trap of a command"),
            Answer::Unknown { .. } => self.count("outcome unknown to a client"),
            Answer::NotApplied(NotApplied::Overwritten) => {
                self.count("entry overwritten by another leader");
            }
            _ => {}
        }
        let text = || format!("client {} gets {answer:?}", client + 1);
        self.trace.note(self.now, (1, waiter), text);
        let now = self.now;
        let wish = self.clients[client].answered(now, &mut self.invariants, waiter, answer)?;
        self.grant(client, wish);
        Ok(())
    }

    fn grant(&mut self, client: usize, wish: Option<ClientAction>) {
        match wish {
            None => {}
            Some(_) if self.resting => {}
            Some(ClientAction::Sleep(time)) => {
                let unanswered = None;
                self.after(time, Action::Wake { client, unanswered });
            }
            Some(ClientAction::Send {
                to,
                group,
                waiter,
                ask,
                timeout,
            }) => {
                let text = || format!("client {} asks {to} {group} {ask:?}", client + 1);
                self.trace.note(self.now, (2, to, waiter), text);
                if let ClientRequest::Read { at, .. } = ask
                    && let Some(process) = self.processes.get(&at)
                {
                    self.clients[client].asked_at(process.clock.at(self.now));
                }
                let unanswered = Some(waiter);
                self.after(timeout, Action::Wake { client, unanswered });
                if !self.is_heard() {
                    return;
                }
                let latency = self.network.latency();
                let request = Action::Request {
                    to,
                    group,
                    waiter,
                    ask,
                };
                self.after(latency, request);
            }
        }
    }

    /// Returns whether the next request of a client arrives.
    fn is_heard(&mut self) -> bool {
        if self.healed {
            return true;
        }
        self.requests += 1;
        let heard = self.heard.as_ref();
        heard.is_none_or(|heard| heard.contains(&self.requests))
    }

    /// Returns the event counts, including those of message faults.
    fn counts_with_messages(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = self.counts.clone();
        let harmed = self.network.harmed;
        for (what, count) in [
            ("messages lost", harmed.lost),
            ("messages doubled", harmed.doubled),
            ("messages late", harmed.late),
        ] {
            if count > 0 {
                counts.insert(what, count);
            }
        }
        counts
    }

    fn summary(&self) -> Summary {
        let groups = self.invariants.groups().into_iter();
        let committed = groups.map(|id| self.invariants.history_length(id));
        Summary {
            digest: self.trace.digest(),
            events: self.trace.events(),
            time: self.now,
            committed: committed.sum(),
            operations: self.clients.iter().map(|client| client.done).sum(),
            counts: self.counts_with_messages(),
            faults: self.faults.clone(),
            delivered: self.delivered,
            commits: self.commits,
        }
    }
}
