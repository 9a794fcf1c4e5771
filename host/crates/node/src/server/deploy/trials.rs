//! Tests rollback options for history requests. All nodes ask the same node, which caches the results.
//!
//! A *trial* is a dry run of a rollback on a copy of the fsm. There are two rollback options (`Way`): *code* gives the
//! current state to the old plugin, and *replay* reapplies the commands since the upgrade to the earlier state.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_client::{Code, FsmHistory, Rollback, Way, WayBack};
use coracle_driver::directory::{Role, Scope, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::rollback;
use coracle_driver::rollback::trials::{self, Trial, TrialResult};
use coracle_proto::NodeId;
use tokio::time::{Duration, Instant, timeout_at};

use crate::api::Caller;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::group_locks::GroupLocks;
use crate::server::deploy::histories::{Histories, way_of};
use crate::server::deploy::plans::Plans;
use crate::server::deploy::rollbacks::{Purpose, Rollbacks};
use crate::server::peers::Peers;
use crate::server::replicas::halfway;
use crate::server::router::Router;
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, request};

/// The timeout for testing one option. It also bounds how long a trial can delay a rollback of the same fsm.
const TRIAL_TIME: Duration = Duration::from_secs(5);

/// The text that replaces the guest's error message for callers with only read access.
const REDACTED_REASON: &str = "the dry run failed; viewing the reason requires the role `deploy`";

const SAMPLED: &str = "a sample of the rows passed, but only the rollback itself checks all rows";

#[derive(Debug)]
pub(crate) struct Trials {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    peers: Arc<Peers>,
    histories: Arc<Histories>,
    plans: Arc<Plans>,
    rollbacks: Arc<Rollbacks>,
    /// Serializes the trials of a group, so that a concurrent request reuses the first result.
    locks: GroupLocks,
    cache: Mutex<trials::Trials>,
    started: Instant,
}

impl Trials {
    pub(crate) fn new(
        parts: &Components,
        histories: &Arc<Histories>,
        plans: &Arc<Plans>,
        rollbacks: &Arc<Rollbacks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            peers: Arc::clone(&parts.peers),
            histories: Arc::clone(histories),
            plans: Arc::clone(plans),
            rollbacks: Arc::clone(rollbacks),
            locks: GroupLocks::default(),
            cache: Mutex::default(),
            started: Instant::now(),
        })
    }

    /// Returns an fsm's current history, after testing each rollback option that the history allows.
    pub(crate) async fn history(
        &self,
        caller: &Caller,
        fsm: String,
        deadline: Instant,
    ) -> Result<FsmHistory, Failure> {
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(&fsm, deadline).await?;
        let may_deploy = caller.access.allows(Role::Deploy, &Scope::Fsm(fsm.clone()));
        let mut history = self.histories.show_stale(caller, fsm, deadline).await?;
        let Some(kept) = &history.kept else {
            return Ok(history);
        };
        // Prefer the leader for the trial. A node without a replica does not know the leader, so fall back to a node
        // with the rollback data, and then to any reachable voter.
        let leader = self.cluster.leaders.get(group);
        let node_with_state = kept.nodes.first().copied().map(NodeId);
        let directory = self.cluster.directory();
        let wanted = directory
            .fsm_of(group)
            .map(|entry| directory.wanted(entry.1).voters);
        let voter = wanted
            .into_iter()
            .flatten()
            .find(|node| self.peers.reaches(*node));
        for shown in history.ways.iter_mut().filter(|option| option.untried) {
            let can_run_trial =
                |node: &NodeId| shown.way == Way::Code || kept.nodes.contains(&node.0);
            let Some(node) = leader.filter(can_run_trial).or(node_with_state).or(voter) else {
                continue;
            };
            let until = halfway(deadline).min(Instant::now() + TRIAL_TIME);
            let trial_request = request::TryWay {
                group,
                upgrade: kept.upgrade,
                way: way_of(shown.way),
                wait_ms: (until - Instant::now()).as_millis() as u32,
            };
            *shown = match self.request_trial(node, trial_request, until).await {
                None | Some(TrialResult::Untried) => continue,
                Some(TrialResult::Open) => WayBack::new(shown.way, None),
                Some(TrialResult::OpenUntil(events)) => {
                    let mut open = WayBack::new(shown.way, None);
                    open.closes_when = events;
                    open
                }
                Some(TrialResult::Sampled) => WayBack::untried(shown.way, SAMPLED.to_owned()),
                Some(TrialResult::Closed(cause)) if may_deploy => {
                    WayBack::new(shown.way, Some(cause))
                }
                Some(TrialResult::Closed(_)) => {
                    WayBack::new(shown.way, Some(REDACTED_REASON.to_owned()))
                }
            };
        }
        Ok(history)
    }

    async fn request_trial(
        &self,
        node: NodeId,
        trial_request: request::TryWay,
        deadline: Instant,
    ) -> Option<TrialResult> {
        if node == self.cluster.node {
            return self.trial(trial_request).await;
        }
        let JsonReply(json) = self
            .peers
            .request(node, trial_request, deadline)
            .await
            .ok()?;
        serde_json::from_str(&json).ok()?
    }

    pub(crate) async fn try_here(&self, from: NodeId, trial_request: request::TryWay) -> JsonReply {
        let peer = self.peers.introduction(from);
        let is_older =
            peer.is_none_or(|peer| !peer.features.contains(Feature::SchemaChanges.name()));
        let tried = self.trial(trial_request).await.map(|tried| match tried {
            TrialResult::OpenUntil(_) if is_older => TrialResult::Open,
            TrialResult::Sampled if is_older => TrialResult::Untried,
            tried => tried,
        });
        let json = serde_json::to_string(&tried);
        JsonReply(json.expect("invariant: the value is serializable"))
    }

    /// Tests one rollback option, or returns a cached result. Returns `None` if the trial cannot start.
    async fn trial(&self, trial_request: request::TryWay) -> Option<TrialResult> {
        let request::TryWay {
            group,
            upgrade,
            way,
            wait_ms,
        } = trial_request;
        let deadline = Instant::now() + Duration::from_millis(wait_ms.into()).min(TRIAL_TIME);
        let _group_guard = self.locks.acquire(group, deadline).await.ok()?;
        let name = self.cluster.directory().fsm_of(group)?.0.to_owned();
        self.plans.current(&name, deadline).await.ok()?;
        let applied = self.cluster.workers.get(group)?.applied;
        let trial = Trial {
            group,
            way,
            upgrade,
            applied,
        };
        let (began, directory) = (self.started.elapsed(), self.cluster.directory());
        let cached = self.cache().poll(began, &directory, trial);
        // Recheck the file behind a cached result, because it can become corrupt without any new entry.
        let depends_on_file = way == rollback::RollbackOption::Replay
            && matches!(cached, Some(TrialResult::Open | TrialResult::OpenUntil(_)));
        if cached.is_some() && !(depends_on_file && self.rollbacks.detect_damage(group).await) {
            return cached;
        }
        self.cluster.usage.check(tenant_of(&name)).ok()?;
        let mut order = match way {
            rollback::RollbackOption::Code => Rollback::new(Way::Code, true),
            rollback::RollbackOption::Replay => Rollback::new(Way::Replay, true),
        };
        order.upgrade = Some(upgrade);
        let prepared = self
            .rollbacks
            .prepare(&name, &order, Purpose::Trial, deadline);
        let tried = match timeout_at(deadline, prepared).await {
            Ok(Ok((_, plan, ..))) if plan.sampled => TrialResult::Sampled,
            Ok(Ok((_, plan, ..))) if !plan.closes_when.is_empty() => {
                TrialResult::OpenUntil(plan.closes_when)
            }
            Ok(Ok(_)) => TrialResult::Open,
            Ok(Err(error)) if error.problem().code == Code::Conflict => {
                TrialResult::Closed(error.problem().detail.clone())
            }
            _ => TrialResult::Untried,
        };
        let now = self.started.elapsed();
        self.cache().ended(now, now - began, trial, tried.clone());
        Some(tried)
    }

    fn cache(&self) -> MutexGuard<'_, trials::Trials> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
