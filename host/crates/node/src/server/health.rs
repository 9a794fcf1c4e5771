//! How this node and the cluster are: `/readyz`, what a node tells another of itself, and `coracle health`.

mod backups;
pub(super) mod scrape;
pub(super) mod status;
mod verdict;
pub(super) mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Check, FsmState, Health};
use coracle_driver::Unfit;
use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::timekeeper::Standing;
use coracle_proto::{GroupId, NodeId};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::server::alarm::Alarm;
use crate::server::clocks::Clocks;
use crate::server::consensus::Inbox;
use crate::server::consensus::fitness::Fitness;
use crate::server::fsms::Fsms;
use crate::server::known::Known;
use crate::server::parts::Parts;
use crate::server::peers::Peers;
use crate::server::replicas::{describe, state_of};
use crate::server::rpc::reply::{HealthJson, Unwilling};
use crate::server::rpc::request;
use crate::server::settings::Settings;

/// For another node to say how it is.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a node says of itself. It travels as JSON, so that it can grow, and has no text of any guest.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// It wants no leadership.
    pub(super) unwilling: bool,
    /// The checks of `/readyz` that fail, but for those of fsms.
    failing: Vec<Check>,
    /// By group, also those of tenants.
    troubles: BTreeMap<u64, Trouble>,
    /// The groups of which it knows no leader.
    leaderless: BTreeSet<u64>,
    unexportable: BTreeSet<u64>,
    /// Its disk has too little room to lead an fsm, or even to follow one.
    is_short: bool,
    is_full: bool,
    zone: Option<String>,
    commit_zones: usize,
    /// What is wrong with its time, though it is ready.
    time: Option<TimeTrouble>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum TimeTrouble {
    Held,
    #[serde(other)]
    Ahead,
}

/// Why a replica does not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Trouble {
    Starting,
    Behind,
    Suspended,
    Quarantined,
    Diverged,
    #[serde(other)]
    Stuck,
}

/// The nodes that have answered.
pub(super) type Survey = BTreeMap<NodeId, Report>;

impl Report {
    /// Whether its replica of a group would serve as the leader.
    pub(super) fn could_lead(&self, group: GroupId) -> bool {
        !self.unwilling && !self.troubles.contains_key(&group.0)
    }
}

/// Says how this node is, and asks the others.
#[derive(Debug)]
pub(crate) struct Monitor {
    node: NodeId,
    known: Arc<Known>,
    inbox: Inbox,
    peers: Arc<Peers>,
    fsms: Arc<Fsms>,
    fitness: Arc<Fitness>,
    settings: Arc<Settings>,
    alarm: Alarm,
    clocks: Arc<Clocks>,
}

impl Monitor {
    pub(crate) fn new(parts: &Parts, clocks: &Arc<Clocks>) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            known: Arc::clone(&parts.known),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            fsms: Arc::clone(&parts.fsms),
            fitness: Arc::clone(&parts.fitness),
            settings: Arc::clone(&parts.settings),
            alarm: parts.alarm.clone(),
            clocks: Arc::clone(clocks),
        })
    }

    /// Whether the process works at all.
    pub(crate) fn live(&self) -> Vec<Check> {
        let failed = self.alarm.is_raised();
        vec![check(
            "log",
            failed.then(|| "the log failed: the node stops".into()),
        )]
    }

    /// Whether this node should get requests.
    pub(crate) fn readiness(&self) -> Vec<Check> {
        let mut checks = self.own_checks();
        let directory = self.known.directory();
        // No tenant decides whether others reach this node.
        let own = directory.fsms.iter();
        let own = own.filter(|(name, fsm)| tenant_of(name) == DEFAULT_TENANT && !fsm.retiring);
        for (name, fsm) in own {
            let Some(status) = self.known.worker(fsm.group) else {
                continue;
            };
            let why = match status.state {
                WorkerState::Halted { .. }
                | WorkerState::Quarantined(_)
                | WorkerState::WaitingForSnapshot { .. }
                | WorkerState::WaitingForRoom { .. }
                | WorkerState::WaitingForUpgrade { .. } => Some(describe(&status.state)),
                _ => self.behind(&status),
            };
            checks.extend(why.map(|why| check(&format!("fsm {name}"), Some(why))));
        }
        checks
    }

    fn own_checks(&self) -> Vec<Check> {
        let unless = |ok: bool, why: &str| (!ok).then(|| why.to_owned());
        let draining = self.fitness.is_draining() || self.alarm.is_stopping();
        let has_leader = self.known.leader(GroupId::SYSTEM).is_some();
        let directory = match self.known.worker(GroupId::SYSTEM) {
            None => Some("the directory has not started".to_owned()),
            Some(_) if !self.known.lag.has_begun() => {
                Some("the directory has not caught up since the start".to_owned())
            }
            Some(status) if status.state != WorkerState::Running => Some(describe(&status.state)),
            Some(status) => self.behind(&status),
        };
        let mut checks = vec![
            check(
                "draining",
                unless(!draining, "the node hands its work over"),
            ),
            check(
                "leader",
                unless(has_leader, "no leader of group 0 is known"),
            ),
            check("directory", directory),
        ];
        checks.extend(self.live());
        checks.extend(self.fitness.checks());
        checks.extend(self.clocks.clock_check());
        checks
    }

    fn behind(&self, status: &WorkerStatus) -> Option<String> {
        let behind = self.known.lag.behind(status, Instant::now())?;
        Some(behind.to_string())
    }

    fn trouble(&self, group: GroupId) -> Option<Trouble> {
        let Some(status) = self.known.worker(group) else {
            return Some(Trouble::Starting);
        };
        match state_of(&status) {
            FsmState::Running => self.behind(&status).map(|_| Trouble::Behind),
            FsmState::Retired | FsmState::Elsewhere => None,
            // One that ran before is rebuilt after a failed command, in a moment.
            FsmState::Starting if status.applied > 0 => {
                self.behind(&status).map(|_| Trouble::Starting)
            }
            FsmState::Starting | FsmState::AwaitingPlugin => Some(Trouble::Starting),
            FsmState::Suspended => Some(Trouble::Suspended),
            FsmState::Quarantined => Some(Trouble::Quarantined),
            FsmState::Diverged => Some(Trouble::Diverged),
            FsmState::Waiting | FsmState::Halted => Some(Trouble::Stuck),
        }
    }

    fn report(&self) -> Report {
        let directory = self.known.directory();
        let fsms = directory.fsms.values();
        let here = fsms.filter(|fsm| !fsm.retiring && !self.known.is_elsewhere(&directory, fsm));
        let groups: Vec<_> = here.map(|fsm| fsm.group).chain([GroupId::SYSTEM]).collect();
        let those = |is: &dyn Fn(GroupId) -> bool| {
            groups.iter().filter(|it| is(**it)).map(|it| it.0).collect()
        };
        let troubles = groups
            .iter()
            .filter_map(|it| Some((it.0, self.trouble(*it)?)));
        Report {
            unwilling: self.fitness.is_unwilling(),
            failing: self.own_checks().into_iter().filter(|it| !it.ok).collect(),
            troubles: troubles.collect(),
            leaderless: those(&|group| self.known.leader(group).is_none()),
            unexportable: those(&|group| self.fsms.flaw(group).is_some()),
            is_short: self.fitness.has(Unfit::Disk),
            is_full: self.inbox.is_full(),
            zone: self.settings.file.zone.clone(),
            commit_zones: self.settings.get().raft.commit_zones as usize,
            time: match self.known.time.read().standing {
                Standing::Held => Some(TimeTrouble::Held),
                _ => self
                    .clocks
                    .clock_info()
                    .and_then(|it| it.ahead.first().map(|_| TimeTrouble::Ahead)),
            },
        }
    }

    /// What this node tells another of itself.
    pub(crate) fn tell_health(&self) -> HealthJson {
        let json = serde_json::to_string(&self.report()).expect("invariant: plain data encodes");
        HealthJson(json)
    }

    /// Asks all nodes how they are.
    pub(crate) async fn survey(&self, deadline: Instant) -> Survey {
        let deadline = deadline.min(Instant::now() + PATIENCE);
        let nodes = self.known.staying_nodes().into_iter();
        let asked =
            nodes.map(|node| async move { Some((node, self.report_of(node, deadline).await?)) });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn report_of(&self, node: NodeId, deadline: Instant) -> Option<Report> {
        if node == self.node {
            return Some(self.report());
        }
        // Nothing of this stays, so the feature need not be in use, and the node can still go back to an earlier release.
        let named = self.peers.introduction(node)?.features;
        if named.contains(Feature::Monitor.name()) {
            let HealthJson(json) = self.peers.ask(node, request::Health, deadline).await.ok()?;
            return serde_json::from_str(&json).ok();
        }
        let Unwilling(unwilling) = self
            .peers
            .ask(node, request::Draining, deadline)
            .await
            .ok()?;
        Some(Report {
            unwilling,
            ..Report::default()
        })
    }

    pub(crate) async fn cluster_health(&self, deadline: Instant) -> Health {
        let survey = self.survey(deadline).await;
        let nodes = self.known.staying_nodes();
        let (directory, now) = (self.known.directory(), self.known.time.seconds());
        let mut health = verdict::judge(&directory, &nodes, &survey);
        if let Some(finding) = directory
            .backups
            .as_ref()
            .and_then(|it| backups::finding(it, now))
        {
            health.condition = health.condition.max(finding.condition);
            health.findings.push(finding);
        }
        health.node = self.node.0;
        health
    }
}

fn check(name: &str, wrong: Option<String>) -> Check {
    Check {
        name: name.to_owned(),
        ok: wrong.is_none(),
        detail: wrong,
    }
}
