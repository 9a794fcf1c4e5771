//! An exhaustive search of replicated operations: every order in which the steps of concurrent requests can commit.
//!
//! The directory, workers, reconcilers and relays are the production ones. Consensus is a model: each group has one
//! committed log. Most faults need no branch of their own, because every step suffers them:
//!
//! - Each entry is applied by a worker or directory that has just restarted from its snapshot.
//! - Each decision is made by a new reconciler or relay, as after a change of leader.
//! - Whatever a leader has proposed can commit at any later time, any number of times, or never.
//! - The cluster must come to rest from every state without its clients, so any client may be killed.

mod client;
mod cluster;
mod couriers;
mod invariants;
mod logs;
mod model;
mod request;
mod setup;
mod stewards;

use std::collections::{BTreeMap, BTreeSet};

use self::client::Client;
pub use self::client::Verdict;
use self::cluster::{Cluster, DirectoryId, Engine, ProposalId};
pub use self::request::Request;
use self::setup::Setup;
use crate::invariants::{Check, Violation, violated};
use crate::survive::without_panic;

/// A longer sequence of steps means that the cluster never comes to rest.
const MAX_STEPS: usize = 100;

/// Searches from one initial cluster. Its searches share the results of applying entries.
#[derive(Debug)]
pub struct Explorer {
    engine: Engine,
    setup: Setup,
}

/// What one search has covered.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The number of distinct states.
    pub states: usize,
    /// Each combination of verdicts that the requests can get.
    pub verdicts: BTreeSet<Vec<Verdict>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    cluster: Cluster,
    clients: Vec<Client>,
    /// How many more operations may expire.
    timeouts: u8,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Client(usize),
    Steward(ProposalId),
    Couriers,
    Late(ProposalId),
    Timeout(ProposalId),
}

struct Search<'a> {
    engine: &'a mut Engine,
    setup: &'a Setup,
    /// Each visited state, with the proposals that were in flight on any path to it.
    visited: BTreeMap<State, BTreeSet<ProposalId>>,
    /// The steps that lead to the current state, each with the directory before it.
    path: Vec<(Step, DirectoryId)>,
    verdicts: BTreeSet<Vec<Verdict>>,
}

impl Explorer {
    /// Creates the initial cluster. `is_imaged`: snapshots are memory images instead of states that the guest writes.
    ///
    /// # Errors
    /// The first invariant that is violated.
    pub fn new(is_imaged: bool) -> Result<Self, Violation> {
        let mut engine = Engine::new(is_imaged);
        let setup = Setup::new(&mut engine)?;
        Ok(Self { engine, setup })
    }

    /// Visits every interleaving of the requests in which at most `timeouts` operations expire.
    ///
    /// # Errors
    /// The first invariant that is violated, with the steps that lead there.
    pub fn explore(&mut self, requests: &[Request], timeouts: u8) -> Result<Coverage, Violation> {
        let clients = requests.iter().zip(1..);
        let start = State {
            cluster: self.setup.cluster.clone(),
            clients: clients
                .map(|(request, key)| Client::new(*request, key))
                .collect(),
            timeouts,
        };
        let mut search = Search {
            engine: &mut self.engine,
            setup: &self.setup,
            visited: BTreeMap::new(),
            path: Vec::new(),
            verdicts: BTreeSet::new(),
        };
        match without_panic(|| search.visit(&start, BTreeSet::new())) {
            Ok(()) => Ok(Coverage {
                states: search.visited.len(),
                verdicts: search.verdicts,
            }),
            Err(Violation { invariant, detail }) => Err(Violation {
                invariant,
                detail: format!(
                    "{detail}\n{requests:?}, after these steps:\n{}",
                    search.describe_path()
                ),
            }),
        }
    }
}

impl Search<'_> {
    fn visit(&mut self, state: &State, mut in_flight: BTreeSet<ProposalId>) -> Check {
        if self.path.len() > MAX_STEPS {
            return violated("operations end", format!("no rest after {MAX_STEPS} steps"));
        }
        let wishes = self.engine.wishes(&state.cluster)?;
        in_flight.extend(&wishes.immediate);
        let is_new = !self.visited.contains_key(state);
        let known = self.visited.entry(state.clone()).or_default();
        if !is_new && in_flight.is_subset(known) {
            return Ok(());
        }
        known.extend(&in_flight);
        invariants::check_always(self.engine, state)?;

        let mut is_at_rest = !self.follow(state, &in_flight, Step::Couriers)?;
        for proposal in &wishes.immediate {
            is_at_rest &= !self.follow(state, &in_flight, Step::Steward(*proposal))?;
        }
        if is_at_rest && is_new {
            invariants::check_rest(self.engine, &state.cluster)?;
            if let Some(verdicts) = state.clients.iter().map(|client| client.verdict).collect() {
                invariants::check_result(self.engine, &self.setup.cluster, state)?;
                self.verdicts.insert(verdicts);
            }
        }

        let mut late = in_flight.clone();
        for directory in BTreeSet::from_iter(self.path.iter().map(|(_, directory)| *directory)) {
            late.extend(self.engine.stale_wishes(&state.cluster, directory));
        }
        late.retain(|proposal| !wishes.immediate.contains(proposal));
        let timeouts = wishes.after_timeout.iter().filter(|_| state.timeouts > 0);
        let clients = (0..state.clients.len())
            .filter(|client| state.clients[*client].is_ready(&state.clients));
        let faults = late
            .into_iter()
            .map(Step::Late)
            .chain(timeouts.copied().map(Step::Timeout));
        for step in clients.map(Step::Client).chain(faults) {
            self.follow(state, &in_flight, step)?;
        }
        Ok(())
    }

    /// Takes a step and visits the resulting state. Returns false if the step changes nothing.
    fn follow(
        &mut self,
        state: &State,
        in_flight: &BTreeSet<ProposalId>,
        step: Step,
    ) -> Result<bool, Violation> {
        self.path.push((step, state.cluster.directory));
        let mut next = state.clone();
        let mut sent = Vec::new();
        match step {
            Step::Client(client) => sent.extend(next.clients[client].step(
                self.engine,
                self.setup,
                &mut next.cluster,
            )?),
            Step::Couriers => sent = self.engine.run_couriers(&mut next.cluster)?,
            Step::Steward(proposal) | Step::Late(proposal) | Step::Timeout(proposal) => {
                self.engine.commit(&mut next.cluster, proposal)?;
            }
        }
        let has_changed = next != *state;
        if has_changed {
            next.timeouts -= u8::from(matches!(step, Step::Timeout(_)));
            for client in &mut next.clients {
                client.watch(self.engine.directory(&next.cluster));
            }
            let mut in_flight = in_flight.clone();
            in_flight.extend(sent);
            self.visit(&next, in_flight)?;
        }
        self.path.pop();
        Ok(has_changed)
    }

    fn describe_path(&self) -> String {
        let lines = self.path.iter().map(|(step, _)| match *step {
            Step::Client(client) => format!("  client {client}"),
            Step::Couriers => "  couriers and timers".to_owned(),
            Step::Steward(proposal) => format!("  steward: {:?}", self.engine.proposal(proposal)),
            Step::Late(proposal) => format!("  late: {:?}", self.engine.proposal(proposal)),
            Step::Timeout(proposal) => format!("  timeout: {:?}", self.engine.proposal(proposal)),
        });
        Vec::from_iter(lines).join("\n")
    }
}
