//! The state of a run in progress, through which scenarios control the cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use coracle_client::{FsmState, FsmStatus, Status};
use tokio::runtime::Runtime;

use crate::bank::{BANK, Staff, WITH_TABLES};
use crate::cluster::{Around, Cluster, client_of};
use crate::ends::{self, End};
use crate::failure::Failure;
use crate::load::{FSM, Load};
use crate::manifest::Manifest;
use crate::network::Network;
use crate::relay::Relay;
use crate::rng::Rng;
use crate::timeline::Timeline;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(25);

/// The timeout of a status request.
const STATUS: Duration = Duration::from_secs(1);

/// The cluster, network and clients of a running scenario.
#[derive(Debug)]
pub struct Run {
    /// The processes.
    pub cluster: Cluster,
    /// The network partitions.
    pub network: Network,
    /// The packet relay, if the scenario uses one.
    pub relay: Option<Relay>,
    /// The scenario's random number generator.
    pub rng: Rng,
    /// The record of injected faults.
    pub timeline: Timeline,
    /// The clients.
    pub load: Option<Load>,
    /// The clients of the bank.
    pub(crate) bank: Option<Staff>,
    /// Whether the bank keeps its accounts in a table.
    pub(crate) has_tables: bool,
    /// Background CLI commands.
    pub(crate) errands: Vec<Child>,
    /// What has to be unmounted in the end.
    pub(crate) mounts: Vec<PathBuf>,
    /// Totals of the clients' operations, filled in when they stop.
    pub(crate) totals: BTreeMap<&'static str, u64>,
    /// The counts of the records written so far.
    pub(crate) manifest: Manifest,
    /// The run directory.
    pub folder: PathBuf,
    /// The directory of built plugins.
    pub plugins: PathBuf,
    /// Whether the long form is wanted.
    pub all: bool,
    /// The failpoints to test. Empty means all.
    pub only: Vec<String>,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) deadline: Instant,
    pub(crate) bound: Duration,
    /// Nodes that may end by themselves, and how.
    pub(crate) may_end: BTreeMap<u64, End>,
    pub(crate) interrupted: Arc<AtomicBool>,
}

impl Run {
    /// `few` in the short form of a scenario, `many` in the long one.
    pub fn times(&self, few: u64, many: u64) -> u64 {
        if self.all { many } else { few }
    }

    /// Polls `look` until it succeeds.
    ///
    /// # Errors
    /// If the scenario times out, or a node exits unexpectedly.
    pub fn eventually<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, Failure> {
        loop {
            let last = match look(self) {
                Ok(found) => return Ok(found),
                Err(last) => last,
            };
            self.check()?;
            if Instant::now() >= self.deadline {
                return Err(Failure::TooLong {
                    what: what.to_owned(),
                    seconds: self.bound.as_secs(),
                    last,
                });
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Checks whether any node has exited.
    ///
    /// # Errors
    /// If a node exited in a way that the scenario does not permit.
    pub fn check(&mut self) -> Result<(), Failure> {
        if self.interrupted.load(Ordering::Relaxed) {
            return Err(Failure::Interrupted);
        }
        for id in self.cluster.running() {
            let Some(status) = self.cluster.ended(id)? else {
                continue;
            };
            self.judge_end(id, status)?;
        }
        Ok(())
    }

    fn judge_end(&self, id: u64, status: ExitStatus) -> Result<(), Failure> {
        self.timeline.note("ended", &format!("n{id}: {status}"));
        let log = self.cluster.log(id);
        let last = log.lines().last().unwrap_or_default();
        ends::judge(id, status, self.may_end.get(&id).copied(), last)
    }

    /// Waits for `time` to let a fault take effect.
    ///
    /// # Errors
    /// If a node exits unexpectedly.
    pub fn stay(&mut self, time: Duration) -> Result<(), Failure> {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.check()?;
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Requests the status of the workload's fsm from a node.
    ///
    /// # Errors
    /// If the request fails.
    pub fn status(&self, id: u64) -> Result<FsmStatus, String> {
        self.status_of(id, FSM)
    }

    /// Requests the status of an fsm from a node.
    ///
    /// # Errors
    /// If the request fails.
    pub fn status_of(&self, id: u64, name: &str) -> Result<FsmStatus, String> {
        let mut fsms = self.node_status(id)?.fsms.into_iter();
        fsms.find(|fsm| fsm.name == name)
            .ok_or_else(|| format!("n{id} has no fsm {name}"))
    }

    /// Requests a node's status.
    ///
    /// # Errors
    /// If the request fails.
    pub fn node_status(&self, id: u64) -> Result<Status, String> {
        let client = client_of(&[id], STATUS, false).map_err(|error| error.to_string())?;
        let status = self.runtime.block_on(client.status());
        status.map_err(|error| error.to_string())
    }

    /// Waits until a running node leads the workload's fsm, and returns its id.
    ///
    /// # Errors
    /// If the scenario times out.
    pub fn leader(&mut self) -> Result<u64, Failure> {
        self.leader_among(None)
    }

    /// Waits until one of these nodes leads.
    ///
    /// # Errors
    /// If time runs out.
    pub fn leader_among(&mut self, among: Option<&[u64]>) -> Result<u64, Failure> {
        self.eventually("a leader", |run| match run.leader_now() {
            Some(leader) if among.is_none_or(|among| among.contains(&leader)) => Ok(leader),
            Some(leader) => Err(format!("n{leader} leads")),
            None => Err("nobody leads".to_owned()),
        })
    }

    /// Waits until one of these nodes says that it leads an fsm, and returns that node.
    pub(crate) fn leader_of(&mut self, fsm: &str, among: &[u64]) -> Result<u64, Failure> {
        self.eventually(&format!("a leader of {fsm}"), |run| {
            let leads = |id: &u64| {
                run.status_of(*id, fsm)
                    .is_ok_and(|status| status.leader == Some(*id))
            };
            let leader = among.iter().copied().find(leads);
            leader.ok_or_else(|| "nobody leads".to_owned())
        })
    }

    /// Returns the running nodes that are not suspended.
    pub fn awake(&self) -> Vec<u64> {
        let paused = self.cluster.paused();
        let mut ids = self.cluster.running();
        ids.retain(|id| !paused.contains(id));
        ids
    }

    /// Picks a running node other than `one`.
    ///
    /// # Errors
    /// If there is none.
    pub fn other_than(&mut self, one: u64) -> Result<u64, Failure> {
        let mut ids = self.cluster.running();
        ids.retain(|id| *id != one);
        let picked = self.rng.pick(&ids).copied();
        picked.ok_or_else(|| Failure::harness("pick a node", "there is no other"))
    }

    /// Waits until `more` further writes are acknowledged.
    ///
    /// # Errors
    /// If the scenario times out.
    pub fn writes(&mut self, more: u64) -> Result<(), Failure> {
        let done = |run: &Self| run.load.as_ref().map_or(0, Load::done);
        let goal = done(self) + more;
        self.eventually("writes to be acknowledged", |run| match done(run) {
            count if count >= goal => Ok(()),
            count => Err(format!("{} of {more} were", more - (goal - count))),
        })
    }

    /// Waits until a node runs the fsm and has applied what the others have now.
    ///
    /// # Errors
    /// If time runs out.
    pub fn caught_up(&mut self, id: u64) -> Result<(), Failure> {
        let others = self.awake();
        let statuses = others.iter().filter_map(|other| self.status(*other).ok());
        let goal = statuses
            .map(|status| status.applied_index)
            .max()
            .unwrap_or(0);
        self.eventually(&format!("n{id} to catch up"), |run| {
            let status = run.status(id)?;
            match status.state {
                FsmState::Running if status.applied_index >= goal => Ok(()),
                state => Err(format!(
                    "it is {state} at index {}, the goal is {goal}",
                    status.applied_index
                )),
            }
        })
    }

    /// Kills a node.
    ///
    /// # Errors
    /// If the node cannot be killed, or has just exited unexpectedly.
    pub fn kill(&mut self, id: u64) -> Result<(), Failure> {
        match self.cluster.kill(id)? {
            Some(status) if ends::is_kill(status) => {
                self.timeline.note("kill", &format!("n{id}"));
                Ok(())
            }
            Some(status) => self.judge_end(id, status),
            None => Ok(()),
        }
    }

    /// Starts a node.
    ///
    /// # Errors
    /// If the program cannot be run.
    pub fn start(&mut self, id: u64) -> Result<(), Failure> {
        self.start_in(id, &Around::default())
    }

    /// Starts a node with a wrapper command and environment.
    ///
    /// # Errors
    /// If the binary cannot be executed.
    pub fn start_in(&mut self, id: u64, around: &Around) -> Result<(), Failure> {
        self.timeline.note("start", &format!("n{id}"));
        self.cluster.start_in(id, around)
    }

    /// Returns the path of the named plugin.
    pub fn plugin(&self, name: &str) -> PathBuf {
        match self.has_tables && name.starts_with(BANK) {
            true => plugin(&self.plugins, &format!("{name}{WITH_TABLES}")),
            false => plugin(&self.plugins, name),
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        for errand in &mut self.errands {
            // The process may already have exited.
            let _ended = errand.kill().and_then(|()| errand.wait());
        }
    }
}

/// Returns the path of the plugin `name` in `folder`.
fn plugin(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("{name}.wasm"))
}
