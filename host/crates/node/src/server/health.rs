//! Node and cluster health: `/readyz`, the reports that nodes exchange, and `coracle health`.
//!
//! A *survey* is the set of health reports from all nodes that respond. A *finding* is a problem with its remedy. A
//! timer is *dormant* if its method failed and it waits for a fix.

pub(super) mod availability;
mod backups;
mod disks;
mod halted;
mod limits;
mod links;
mod lost;
mod operations;
mod paused;
mod placement;
mod progress;
pub(super) mod scrape;
pub(super) mod status;
mod stuck;
mod verdict;
pub(super) mod watch;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Check, Condition, Finding, FsmState, Health};
use coracle_driver::Unfit;
use coracle_driver::directory::{DEFAULT_TENANT, DirectoryState, Fsm, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::timekeeper::ClockStatus;
use coracle_proto::{GroupId, NodeId};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use self::limits::LimitFindings;
use self::progress::Samples;
use self::stuck::Stuck;
use self::work::{WorkProblems, WorkReport};
use crate::server::alarm::Alarm;
use crate::server::artifacts::disk_space::SpaceChecker;
use crate::server::artifacts::plugins::Plugins;
use crate::server::clocks::Clocks;
use crate::server::cluster::ClusterView;
use crate::server::cluster::work_list::WorkList;
use crate::server::cluster::workers::{Subscriber, is_stuck_replica};
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::consensus::log_writer::Backlog;
use crate::server::fsms::Fsms;
use crate::server::membership::recoveries::Recoveries;
use crate::server::peers::Peers;
use crate::server::placement::mover::Mover;
use crate::server::relays::RelayManager;
use crate::server::replicas::{describe, state_of};
use crate::server::rpc::reply::{HealthJson, Unwilling};
use crate::server::rpc::request;
use crate::server::settings::Settings;

/// The timeout for a peer's health report.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval between checks for a stalled log and for stuck replicas.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The duration of a log write after which the node gives up its leaderships and disconnects its watchers.
const LOG_STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The duration of a log write after which the node should be restarted.
const LOG_HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// The period after startup in which a stuck replica counts as a local fault, unless a survey shows otherwise.
const START_GRACE: Duration = Duration::from_secs(10);

/// A node's health report. It is sent as JSON so that fields can be added, and contains no text from guests.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// The node is draining or unfit to lead.
    pub(super) unwilling: bool,
    /// The failing `/readyz` checks, excluding those of fsms.
    failing: Vec<Check>,
    /// The replicas that are not serving, by group, for all tenants.
    troubles: BTreeMap<u64, ReplicaProblem>,
    /// See [`Monitor::halted_here`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    halted: BTreeMap<u64, u64>,
    /// The groups whose snapshot was recently found to be corrupt when another node needed it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    damaged: BTreeSet<GroupId>,
    /// The groups without a known leader.
    leaderless: BTreeSet<u64>,
    unexportable: BTreeSet<u64>,
    /// The groups that the node leads and that are waiting for their first restore.
    unfilled: BTreeSet<u64>,
    /// The groups that the node leads and that have dormant timers.
    dormant: BTreeSet<u64>,
    /// See [`Monitor::reports_pause`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    paused: BTreeSet<u64>,
    at_limits: LimitFindings,
    /// The link problems of the fsms that the node leads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    links: Vec<Finding>,
    /// The node has too little disk space to lead an fsm. With `is_full`, it cannot follow one either.
    is_short: bool,
    is_full: bool,
    refuses_uploads: bool,
    /// The setting `storage.use_reserve` is on.
    uses_reserve: bool,
    /// The node refuses clients, because it has lost contact with the leader of the directory.
    is_isolated: bool,
    /// The report may omit fsms that have problems.
    is_incomplete: bool,
    work: WorkReport,
    zone: Option<String>,
    commit_zones: usize,
    /// A time problem that does not affect readiness.
    time: Option<ClockProblem>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ClockProblem {
    Held,
    #[serde(other)]
    Ahead,
}

/// Why a replica does not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ReplicaProblem {
    Starting,
    Behind,
    Suspended,
    Quarantined,
    Diverged,
    NoPlugin,
    NoSnapshot,
    #[serde(other)]
    Stuck,
}

/// The reports of the nodes that responded.
pub(super) type Survey = BTreeMap<NodeId, Report>;

impl Report {
    /// Returns true if the node's replica of `group` could serve as the leader.
    pub(super) fn could_lead(&self, group: GroupId) -> bool {
        !self.unwilling && !self.troubles.contains_key(&group.0)
    }

    /// Describes the missing file that the node's replica of `group` needs from a peer, if any.
    pub(super) fn lost_file(&self, group: GroupId) -> Option<&'static str> {
        match self.troubles.get(&group.0)? {
            ReplicaProblem::NoPlugin => Some("its plugin"),
            ReplicaProblem::NoSnapshot => Some("its snapshot"),
            _ => None,
        }
    }
}

/// The fsms that may have a problem on this node. All others are healthy here.
struct SuspectFsms {
    directory: Arc<DirectoryState>,
    groups: BTreeSet<GroupId>,
}

impl SuspectFsms {
    /// Returns the suspect fsms by name.
    fn fsms(&self) -> BTreeMap<&str, &Fsm> {
        let groups = self.groups.iter();
        groups
            .filter_map(|group| self.directory.fsm_of(*group))
            .collect()
    }
}

/// Reports this node's health, and collects the reports of its peers.
#[derive(Debug)]
pub(crate) struct Monitor {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    fsms: Arc<Fsms>,
    relays: Arc<RelayManager>,
    plugins: Arc<Plugins>,
    space: SpaceChecker,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    alarm: Alarm,
    clocks: Arc<Clocks>,
    backlog: Arc<Backlog>,
    mover: Arc<Mover>,
    recoveries: Arc<Recoveries>,
    stuck: Mutex<Stuck>,
    samples: Mutex<Samples>,
    /// The groups to examine. A group remains while it [is suspect](Self::is_suspect).
    work_list: Mutex<WorkList>,
    started: Instant,
}

impl Monitor {
    pub(crate) fn new(
        parts: &Components,
        clocks: &Arc<Clocks>,
        relays: &Arc<RelayManager>,
        mover: &Arc<Mover>,
        recoveries: &Arc<Recoveries>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            fsms: Arc::clone(&parts.fsms),
            relays: Arc::clone(relays),
            plugins: Arc::clone(&parts.artifacts.plugins),
            space: parts.artifacts.room.clone(),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
            alarm: parts.alarm.clone(),
            clocks: Arc::clone(clocks),
            backlog: Arc::clone(&parts.backlog),
            mover: Arc::clone(mover),
            recoveries: Arc::clone(recoveries),
            stuck: Mutex::default(),
            samples: Mutex::default(),
            work_list: Mutex::new(WorkList::new(Subscriber::Health)),
            started: Instant::now(),
        })
    }

    /// Returns the liveness checks.
    pub(crate) fn live(&self) -> Vec<Check> {
        let stall = self.backlog.stall();
        let wrong = match self.alarm.is_raised() {
            true => Some("the log failed: the node is stopping".into()),
            false => (stall >= LOG_HANG_TIMEOUT)
                .then(|| format!("a log write has been blocked for {} s", stall.as_secs())),
        };
        vec![check("log", wrong)]
    }

    /// Returns the readiness checks, which decide whether this node should receive requests.
    pub(crate) fn readiness(&self) -> Vec<Check> {
        let mut checks = self.own_checks();
        let suspects = self.suspects();
        for (name, fsm, status) in self.own_replicas(&suspects) {
            // Requests go to the other replicas of an fsm that moves.
            if fsm
                .replica_set()
                .is_some_and(|set| !set.nodes.contains(&self.node))
                || fsm.coming().contains(&self.node)
            {
                continue;
            }
            // Fetching a plugin is normally quick, so it counts only if the replica lags.
            let reason = match status.state {
                WorkerState::WaitingForPlugin { .. } => self.behind(&status),
                _ if is_stuck_replica(&status) => Some(describe(&status.state)),
                _ => self.behind(&status),
            };
            let is_own_fault = !is_stuck_replica(&status) || {
                let verdict = self.stuck().is_own_fault(status.group);
                verdict.unwrap_or_else(|| self.started.elapsed() < START_GRACE)
            };
            checks.extend(reason.map(|reason| Check {
                ok: !is_own_fault,
                ..check(&format!("fsm {name}"), Some(reason))
            }));
        }
        checks
    }

    /// Returns the suspect fsms, examining only those that were suspect before or have changed.
    fn suspects(&self) -> SuspectFsms {
        let mut work_list = self
            .work_list
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        work_list.groups.extend(self.cluster.lag.take_updated());
        let directory = work_list.update(&self.cluster);
        work_list
            .groups
            .retain(|group| self.is_suspect(&directory, *group));
        SuspectFsms {
            directory,
            groups: work_list.groups.clone(),
        }
    }

    /// Returns true if `/readyz` or a report may mention the fsm before its next change notification. They see only
    /// suspect fsms, so every problem that they report needs a condition here.
    fn is_suspect(&self, directory: &DirectoryState, group: GroupId) -> bool {
        let Some((name, fsm)) = directory.fsm_of(group).filter(|(_, fsm)| !fsm.retiring) else {
            return false;
        };
        let Some(status) = self.cluster.workers.get(group) else {
            return !self.cluster.is_elsewhere(directory, fsm);
        };
        state_of(&self.cluster, &status) != FsmState::Running
            || self.cluster.lag.has_unmet_target(group, status.applied)
            || self.cluster.leaders.get(group).is_none()
            || self.fsms.export_problem(group).is_some()
            || self.leads_with_dormant_timers(group)
            || status.is_frozen()
            || status.pause.is_paused()
            || self.leads_with_failed_work(&status)
            || self.has_discarded_work(&status)
            || self.leads_misplaced(directory, fsm)
            || !LimitFindings::among([(name, fsm)], &self.cluster, &self.fsms).is_empty()
    }

    /// Returns the default tenant's suspect replicas. Other tenants do not affect readiness.
    fn own_replicas<'a>(
        &self,
        suspects: &'a SuspectFsms,
    ) -> Vec<(&'a str, &'a Fsm, Arc<WorkerStatus>)> {
        let own = suspects.fsms().into_iter();
        let own = own.filter(|(name, _)| tenant_of(name) == DEFAULT_TENANT);
        own.filter_map(|(name, fsm)| Some((name, fsm, self.cluster.workers.get(fsm.group)?)))
            .collect()
    }

    /// Watches for a stalled log until the node stops.
    pub(crate) async fn watch_log(self: Arc<Self>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let is_stalled = self.backlog.stall() >= LOG_STALL_TIMEOUT;
            let message = "a log write is blocked; check the node's disk";
            self.eligibility
                .set(Unfit::Stall, is_stalled.then(|| message.into()));
            self.cluster.lag.set_stalled(is_stalled);
            let system = self.cluster.workers.get(GroupId::SYSTEM);
            let lags = system.and_then(|status| self.cluster.lag.lags(&status, Instant::now()));
            self.cluster.contact.set_behind(lags.is_some());
        }
    }

    /// Asks peers about the replicas that are stuck here, until the node stops.
    pub(crate) async fn watch_stuck(self: Arc<Self>) {
        let mut changes = self.cluster.changes.subscribe();
        loop {
            // This also drains the change notifications on a node that gets no health requests.
            let suspects = self.suspects();
            let mut stuck = self.own_replicas(&suspects);
            stuck.retain(|(.., status)| is_stuck_replica(status));
            let survey = match stuck.is_empty() {
                true => Survey::new(),
                false => self.survey(Instant::now() + SURVEY_TIMEOUT).await,
            };
            let runs_elsewhere = |fsm: &Fsm| {
                let wanted = suspects.directory.wanted(fsm);
                let nodes = wanted.voters.iter().chain(&wanted.learners);
                let mut reports = nodes.filter_map(|node| survey.get(node));
                reports.any(|report| !report.troubles.contains_key(&fsm.group.0))
            };
            let found = stuck
                .iter()
                .map(|(_, fsm, _)| (fsm.group, runs_elsewhere(fsm)));
            self.stuck().record_survey(found);
            sleep(CHECK_INTERVAL).await;
            if stuck.is_empty() && changes.changed().await.is_err() {
                return;
            }
        }
    }

    fn stuck(&self) -> MutexGuard<'_, Stuck> {
        self.stuck.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn own_checks(&self) -> Vec<Check> {
        let unless = |ok: bool, reason: &str| (!ok).then(|| reason.to_owned());
        let draining = self.eligibility.is_draining() || self.alarm.is_stopping();
        let has_leader = self.cluster.leaders.get(GroupId::SYSTEM).is_some();
        let directory = match self.cluster.workers.get(GroupId::SYSTEM) {
            None => Some("the cluster directory has not started".to_owned()),
            Some(_) if !self.cluster.lag.has_begun() => {
                Some("the cluster directory has not caught up since the node started".to_owned())
            }
            Some(status) if status.state != WorkerState::Running => Some(describe(&status.state)),
            Some(status) => self.behind(&status),
        };
        let mut checks = vec![
            check("draining", unless(!draining, "the node is being drained")),
            check(
                "leader",
                unless(has_leader, "no leader of the cluster directory is known"),
            ),
            check("directory", directory),
        ];
        checks.extend(self.live());
        checks.extend(self.eligibility.checks());
        checks.extend(self.clocks.clock_check());
        checks
    }

    fn behind(&self, status: &WorkerStatus) -> Option<String> {
        let (lag, now) = (&self.cluster.lag, Instant::now());
        let behind = match self.cluster.awaits_restore(status) {
            true => lag.lags(status, now)?,
            false => lag.behind(status, now)?,
        };
        Some(behind.to_string())
    }

    fn trouble(&self, group: GroupId) -> Option<ReplicaProblem> {
        let Some(status) = self.cluster.workers.get(group) else {
            return Some(ReplicaProblem::Starting);
        };
        match state_of(&self.cluster, &status) {
            _ if self.cluster.awaits_restore(&status) => Some(ReplicaProblem::Starting),
            FsmState::Running => self.behind(&status).map(|_| ReplicaProblem::Behind),
            FsmState::Retired | FsmState::Elsewhere => None,
            // The replica cannot store the next entry, so it does not count toward a majority.
            FsmState::Starting if self.cluster.lag.lacks_snapshot(&status) => {
                Some(ReplicaProblem::Behind)
            }
            // A replica that has run before is only being rebuilt after a failed command, which is quick.
            FsmState::Starting if status.applied > 0 && status.spec.is_some() => {
                self.behind(&status).map(|_| ReplicaProblem::Starting)
            }
            FsmState::Starting => Some(ReplicaProblem::Starting),
            FsmState::AwaitingPlugin => match status.state {
                WorkerState::WaitingForPlugin { plugin } if self.plugins.is_missing(&plugin) => {
                    Some(ReplicaProblem::NoPlugin)
                }
                _ => Some(ReplicaProblem::Starting),
            },
            FsmState::Waiting if matches!(status.state, WorkerState::WaitingForSnapshot { .. }) => {
                Some(ReplicaProblem::NoSnapshot)
            }
            FsmState::Suspended => Some(ReplicaProblem::Suspended),
            FsmState::Quarantined => Some(ReplicaProblem::Quarantined),
            FsmState::Diverged => Some(ReplicaProblem::Diverged),
            FsmState::Waiting | FsmState::Halted => Some(ReplicaProblem::Stuck),
        }
    }

    /// Returns true if this node leads the group and it has dormant timers. A follower may not have applied the upgrade
    /// that woke them.
    fn leads_with_dormant_timers(&self, group: GroupId) -> bool {
        let status = self.cluster.workers.get(group);
        let tables = status.as_ref().and_then(|status| status.tables.as_ref());
        tables.is_some_and(|tables| tables.timers.dormant > 0)
            && self.cluster.leaders.get(group) == Some(self.node)
    }

    fn report(&self) -> Report {
        // Run these checks first, so that a node that reports having caught up also lists its lagging replicas.
        let failing: Vec<Check> = self
            .own_checks()
            .into_iter()
            .filter(|check| !check.ok)
            .collect();
        let suspects = self.suspects();
        let fsms = suspects.fsms().into_values();
        let here = fsms.filter(|fsm| self.cluster.is_placed_here(&suspects.directory, fsm));
        let groups: Vec<_> = here.map(|fsm| fsm.group).chain([GroupId::SYSTEM]).collect();
        let those = |is: &dyn Fn(GroupId) -> bool| {
            groups
                .iter()
                .filter(|group| is(**group))
                .map(|group| group.0)
                .collect()
        };
        let troubles = groups
            .iter()
            .filter_map(|group| Some((group.0, self.trouble(*group)?)));
        // A backlog ages without any change notification, so the work list would miss it.
        let (mut work, mut linked) = (self.work_report(&suspects), Vec::new());
        for group in self.relays.led_groups() {
            if let Some(links) = self.relays.links_here(group) {
                work.messages.extend(
                    links
                        .outgoing
                        .iter()
                        .any(links::is_stuck)
                        .then_some(group.0),
                );
                linked.push(links);
            }
        }
        let members = suspects
            .directory
            .active_operations()
            .flat_map(|operation| &operation.members);
        let locked: BTreeSet<&str> = members.map(|member| member.fsm.as_str()).collect();
        Report {
            is_isolated: !self.cluster.contact.is_recent(),
            is_incomplete: failing.iter().any(|check| check.name == "directory"),
            work,
            unwilling: self.eligibility.is_unwilling(),
            failing,
            troubles: troubles.collect(),
            leaderless: those(&|group| self.cluster.leaders.get(group).is_none()),
            unexportable: those(&|group| self.fsms.export_problem(group).is_some()),
            unfilled: those(&|group| {
                let status = self.cluster.workers.get(group);
                self.cluster.leaders.get(group) == Some(self.node)
                    && status.is_some_and(|status| self.cluster.awaits_restore(&status))
            }),
            dormant: those(&|group| self.leads_with_dormant_timers(group)),
            paused: those(&|group| self.reports_pause(group)),
            at_limits: LimitFindings::among(suspects.fsms(), &self.cluster, &self.fsms),
            links: links::findings(linked.into_iter(), &locked),
            is_short: self.eligibility.has(Unfit::Disk),
            is_full: self.inbox.is_full(),
            refuses_uploads: self.space.check(0, 0).is_err(),
            uses_reserve: self.settings.get().storage.use_reserve,
            halted: self.halted_here(),
            damaged: self.cluster.damaged_snapshots.groups(),
            zone: self.settings.file.zone.clone(),
            commit_zones: self.settings.get().raft.commit_zones as usize,
            time: match self.cluster.time.read().standing {
                ClockStatus::Held => Some(ClockProblem::Held),
                _ => self
                    .clocks
                    .clock_info()
                    .and_then(|clock| clock.ahead.first().map(|_| ClockProblem::Ahead)),
            },
        }
    }

    /// Returns this node's health report for a peer.
    pub(crate) fn report_for_peer(&self) -> HealthJson {
        let json =
            serde_json::to_string(&self.report()).expect("invariant: the value is serializable");
        HealthJson(json)
    }

    /// Collects the health reports of all nodes.
    pub(crate) async fn survey(&self, deadline: Instant) -> Survey {
        let deadline = deadline.min(Instant::now() + SURVEY_TIMEOUT);
        let nodes = self.cluster.nodes.serving().into_iter();
        let asked =
            nodes.map(|node| async move { Some((node, self.report_of(node, deadline).await?)) });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn report_of(&self, node: NodeId, deadline: Instant) -> Option<Report> {
        if node == self.node {
            return Some(self.report());
        }
        // Reports are not persisted, so the feature need not be in use and a downgrade remains possible.
        let named = self.peers.introduction(node)?.features;
        if named.contains(Feature::Monitor.name()) {
            let HealthJson(json) = self
                .peers
                .request(node, request::Health, deadline)
                .await
                .ok()?;
            return serde_json::from_str(&json).ok();
        }
        let Unwilling(unwilling) = self
            .peers
            .request(node, request::Draining, deadline)
            .await
            .ok()?;
        Some(Report {
            unwilling,
            is_incomplete: true,
            ..Report::default()
        })
    }

    pub(crate) async fn cluster_health(&self, deadline: Instant) -> Health {
        let survey = self.survey(deadline).await;
        let nodes = self.cluster.nodes.serving();
        let (directory, now) = (self.cluster.directory(), self.cluster.time.seconds());
        let lost = lost::findings(&directory, &nodes, &survey, &self.recoveries, deadline).await;
        let mut health = verdict::evaluate(&directory, &nodes, &survey, lost);
        operations::add(&mut health, &directory);
        limits::add(&mut health, &survey);
        links::add(&mut health, &survey);
        WorkProblems::of(&directory, &survey).add_to(&mut health);
        paused::add(&mut health, &directory, &survey);
        placement::add(&mut health, &directory, &survey);
        backups::add(&mut health, &directory, now);
        health.findings.extend(self.advice(&directory, &nodes));
        health
            .findings
            .sort_by_key(|finding| std::cmp::Reverse(finding.condition));
        health.fsms = Some(availability::list(directory.fsms.iter(), &survey).counts());
        health.node = self.node.0;
        health
    }

    /// Suggests features that an upgraded cluster can now enable. The cluster is healthy without them.
    fn advice(&self, directory: &DirectoryState, nodes: &[NodeId]) -> Vec<Finding> {
        let can_enable = |feature: Feature| {
            let mut introductions = nodes.iter().map(|node| self.peers.introduction(*node));
            !directory.uses(feature)
                && introductions
                    .all(|peer| peer.is_some_and(|peer| peer.features.contains(feature.name())))
        };
        let wanted = [
            directory.uses(Feature::Methods).then_some((
                Feature::TimerOrder,
                "after an outage, timers may fire out of the order of their due times",
            )),
            (directory.uses(Feature::Messages) && directory.uses(Feature::Progress)).then_some((
                Feature::Corrections,
                "clients that keep a queue full can hold up incoming messages",
            )),
            directory.uses(Feature::Messages).then_some((
                Feature::Safeguards,
                "clients that keep a queue full can hold up timers",
            )),
            directory.uses(Feature::Messages).then_some((
                Feature::Contention,
                "messages and timers that keep a queue full can hold up waiting commands",
            )),
            directory.fsms.values().next().map(|_| {
                (
                    Feature::Operations,
                    "while a node is down, restores and removals are not atomic",
                )
            }),
        ];
        let possible = wanted
            .into_iter()
            .flatten()
            .filter(|(feature, _)| can_enable(*feature));
        let findings = possible.map(|(feature, problem)| {
            let remedy = format!(
                "when you no longer need to downgrade any node, run `coracle feature use {feature}`"
            );
            Finding::new(Condition::Healthy, problem, remedy)
        });
        let adoption = (!directory.uses(Feature::Version5) && !nodes.is_empty()).then(|| {
            Finding::new(
                Condition::Healthy,
                "the cluster has not adopted version 0.5, so it follows the rules of 0.4 and refuses what is new",
                "run `coracle cluster-version` to see what the adoption waits for",
            )
        });
        findings.chain(adoption).collect()
    }
}

fn check(name: &str, wrong: Option<String>) -> Check {
    Check {
        name: name.to_owned(),
        ok: wrong.is_none(),
        detail: wrong,
    }
}
