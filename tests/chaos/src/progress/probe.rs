//! Gives each fsm some work in every sample, and observes whether the earlier work has had its effect.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use coracle_client::{Client, Fsm, FsmState, QueryOptions};
use futures_util::future::{join, join_all};
use serde_json::{Value, json};

use super::alerts::series_of;
use super::check::Tracker;
use super::record::{self, INTERVAL, Observation, Report, Sample, Work};
use crate::cluster::client_of;
use crate::failure::Failure;
use crate::run::Run;
use crate::scrape::Scrape;

/// The link of a sender to its receiver, and its webhook.
pub(crate) const LINK: &str = "next";
pub(crate) const HOOK: &str = "billing";

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(15);

/// What an fsm does besides commands.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Role {
    /// A `tests/plugins/teller` that pays another one and a webhook.
    Sender { receiver: &'static str },
    /// A `tests/plugins/probe` that sets a timer for this method whenever the previous timer has fired.
    Clock { method: &'static str },
}

/// One probed fsm.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    pub(crate) role: Role,
    /// The number of replicas that the scenario has asked for.
    pub(crate) replicas: usize,
    /// The highest count of completed work so far.
    completed: BTreeMap<Work, u64>,
    has_timer: bool,
}

impl Subject {
    pub(crate) fn new(name: &'static str, role: Role, replicas: usize) -> Self {
        Self {
            name,
            role,
            replicas,
            completed: BTreeMap::new(),
            has_timer: false,
        }
    }

    /// Sets timers for another method, beginning with the next sample.
    pub(crate) fn set_timer_method(&mut self, method: &'static str) {
        (self.role, self.has_timer) = (Role::Clock { method }, false);
    }

    /// Other work is not observed while commands fail, because the probe can then neither add nor see any.
    async fn exercise(&mut self, client: &Client) -> Vec<Observation> {
        let fsm = client.fsm(self.name);
        let (method, arguments) = match self.role {
            Role::Sender { .. } => ("mark", json!({})),
            Role::Clock { .. } => ("add", json!({"n": 1})),
        };
        let is_applied = call(&fsm, method, arguments).await;
        let mut seen = vec![self.observation(Work::Commands, is_applied)];
        match self.role {
            _ if !is_applied => {}
            Role::Sender { receiver } => seen.extend(self.send(&fsm, &client.fsm(receiver)).await),
            Role::Clock { method } => seen.extend(self.set_timer(&fsm, method).await),
        }
        seen
    }

    async fn send(&mut self, fsm: &Fsm, receiver: &Fsm) -> [Observation; 2] {
        // Reading first counts only the messages of earlier samples, which have had time to arrive.
        let (received, spent) = join(
            counter(receiver, "books", "received"),
            counter(fsm, "books", "spent"),
        )
        .await;
        call(
            fsm,
            "transfer",
            json!({"link": LINK, "source": "ann", "target": "ann", "amount": 1}),
        )
        .await;
        call(
            fsm,
            "charge",
            json!({"link": HOOK, "source": "ann", "amount": 1}),
        )
        .await;
        [
            self.count(Work::Messages, received),
            self.count(Work::Webhooks, spent),
        ]
    }

    /// Observes nothing if no timer was pending, as after the scenario has cancelled it.
    async fn set_timer(&mut self, fsm: &Fsm, method: &str) -> Option<Observation> {
        let had_timer = self.has_timer;
        let fired = counter(fsm, "state", "fired").await;
        let seen = self.count(Work::Timers, fired);
        if seen.has_advanced || !self.has_timer {
            self.has_timer = call(
                fsm,
                "schedule",
                json!({"method": method, "id": 0, "ms": 100}),
            )
            .await;
        }
        had_timer.then_some(seen)
    }

    /// Observes a move that adds replicas, by the number of nodes on which the fsm has run at once.
    fn count_replicas(&mut self, running: usize) -> Option<Observation> {
        let seen = self.count(Work::Moves, Some(running as u64));
        (self.completed[&Work::Moves] < self.replicas as u64).then_some(seen)
    }

    fn count(&mut self, work: Work, completed: Option<u64>) -> Observation {
        let highest = self.completed.entry(work).or_default();
        let has_advanced = completed > Some(*highest);
        *highest = completed.unwrap_or(0).max(*highest);
        self.observation(work, has_advanced)
    }

    fn observation(&self, work: Work, has_advanced: bool) -> Observation {
        Observation {
            fsm: self.name.to_owned(),
            work,
            has_advanced,
        }
    }
}

async fn call(fsm: &Fsm, method: &str, arguments: Value) -> bool {
    fsm.command::<Value>(method, arguments).await.is_ok()
}

async fn counter(fsm: &Fsm, query: &str, field: &str) -> Option<u64> {
    let answer = fsm
        .query::<Value>(query, (), QueryOptions::default())
        .await
        .ok()?;
    answer.value[field].as_u64()
}

/// Takes the samples of one run.
#[derive(Debug)]
pub(crate) struct Probe {
    pub(crate) subjects: Vec<Subject>,
    pub(crate) has_fault: bool,
    begun: Instant,
    tracker: Tracker,
}

impl Probe {
    pub(crate) fn new(subjects: Vec<Subject>) -> Self {
        Self {
            subjects,
            has_fault: false,
            begun: Instant::now(),
            tracker: Tracker::default(),
        }
    }

    /// Takes samples until the condition holds, within the time of the scenario.
    pub(crate) fn until(
        &mut self,
        run: &mut Run,
        what: &str,
        holds: impl Fn(&Tracker) -> bool,
    ) -> Result<(), Failure> {
        run.eventually(what, |run| match self.sample(run) {
            Ok(()) if !holds(&self.tracker) => Err(format!("{:?}", self.tracker)),
            ended => Ok(ended),
        })?
    }

    fn sample(&mut self, run: &mut Run) -> Result<(), Failure> {
        let second = (self.begun.elapsed().as_secs() + 1).next_multiple_of(INTERVAL);
        run.stay(Duration::from_secs(second).saturating_sub(self.begun.elapsed()))?;
        let mut sample = Sample {
            second,
            has_fault: self.has_fault,
            ..Sample::default()
        };
        // The claims come first. Work that is still stuck afterwards was therefore stuck when they were made.
        for node in run.cluster.ids() {
            let scrape = Scrape::of(node).ok();
            sample
                .metrics
                .extend(series_of(node, scrape.as_ref().map(Scrape::text)));
        }
        let nodes = run.cluster.running();
        let reports = run
            .runtime
            .block_on(join_all(nodes.iter().copied().map(health)));
        sample.health = nodes.iter().copied().zip(reports).collect();
        let client = client_of(&nodes, CALL_TIMEOUT, true)?;
        let work = join_all(
            self.subjects
                .iter_mut()
                .map(|subject| subject.exercise(&client)),
        );
        sample.work = run.runtime.block_on(work).concat();
        for subject in &mut self.subjects {
            sample
                .work
                .extend(subject.count_replicas(hosts(run, subject.name).len()));
        }
        self.tracker.add(&sample);
        *run.manifest.samples.get_or_insert(0) += 1;
        record::append(&run.folder, &sample)
    }
}

/// Returns the nodes that run a replica of an fsm, each by its own account.
pub(crate) fn hosts(run: &Run, fsm: &str) -> Vec<u64> {
    let mut nodes = run.cluster.running();
    nodes.retain(|node| {
        run.status_of(*node, fsm)
            .is_ok_and(|status| status.state == FsmState::Running)
    });
    nodes
}

async fn health(node: u64) -> Result<Report, String> {
    let client = client_of(&[node], HEALTH_TIMEOUT, true).map_err(|error| error.to_string())?;
    let health = client.health().await.map_err(|error| error.to_string())?;
    Ok(Report {
        condition: health.condition,
        findings: health.findings,
    })
}
