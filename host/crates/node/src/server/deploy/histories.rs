//! Reports an fsm's history, and which rollback options are known to be unavailable without testing them.
//!
//! The *history* lists an fsm's upgrades, restores and rollbacks. There are two rollback options (`Way`): *code* gives
//! the current state to the old plugin, and *replay* reapplies the commands since the upgrade to the earlier state. An
//! option is *open* if it is available, and *closed* otherwise.

use std::sync::Arc;

use coracle_client::{
    Code, FsmChange, FsmHistory, KeptState, PluginName, ProbationInfo, Way, WayBack,
};
use coracle_contract::Digest;
use coracle_driver::directory::{
    Author, DirectoryState, Dropped, Probation, ProbationEnd, Revision, RevisionKind, Role, Scope,
};
use coracle_driver::rollback::{self, RollbackUnavailable, undoable};
use coracle_proto::{GroupId, Index};
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant};

use crate::api::Caller;
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::replicas::halfway;
use crate::server::router::Router;
use crate::server::rpc::{Failure, request};
use crate::server::settings::Settings;
use crate::server::time::NANOS_PER_MILLI;

/// The timeout for asking peers whether they retain a state. The history is shown even if they do not reply.
const HOLDERS_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason shown for a rollback option that has not been tested.
const UNTRIED: &str = "the dry run timed out or no node could run it; `coracle fsm rollback` performs its own dry \
     run";

impl From<RollbackUnavailable> for Failure {
    fn from(closed: RollbackUnavailable) -> Self {
        Self::not_applied(Code::Conflict, format!("this way back is closed: {closed}"))
    }
}

/// Reads the histories of fsms.
#[derive(Debug)]
pub(crate) struct Histories {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    settings: Arc<Settings>,
    peers: Arc<Peers>,
}

impl Histories {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            settings: Arc::clone(&parts.settings),
            peers: Arc::clone(&parts.peers),
        })
    }

    /// Returns the history from the local directory. Rollback options are not tested, so none is reported as open.
    pub(crate) async fn show_stale(
        &self,
        caller: &Caller,
        fsm: String,
        deadline: Instant,
    ) -> Result<FsmHistory, Failure> {
        let group = self.router.group_of(&fsm, deadline).await?;
        let directory = self.cluster.directory();
        let history = directory.histories.get(group).cloned().unwrap_or_default();
        let may_deploy = caller.access.allows(Role::Deploy, &Scope::Fsm(fsm.clone()));
        let mut shown = FsmHistory::default();
        shown.fsm = fsm;
        shown.changes = history
            .revisions
            .iter()
            .map(|revision| change(&directory, revision, may_deploy))
            .collect();
        let [code, mut replay] = [Way::Code, Way::Replay]
            .map(|way| undoable(&directory, group, way_of(way), None).err());
        if let Some((upgrade, kept)) = history.upgrade().zip(history.kept) {
            let (state, limits) = (
                shown.kept.insert(KeptState::default()),
                &self.settings.file.snapshot,
            );
            (state.upgrade, state.plugin) = (upgrade.index, plugin_name(&directory, upgrade.from));
            state.until_ms = (upgrade.time / NANOS_PER_MILLI).saturating_add(limits.rollback_ms);
            (state.bytes, state.max_bytes) = (kept.bytes, limits.rollback_bytes);
            if replay.is_none() {
                state.nodes = self.holders(group, upgrade.index, deadline).await;
                replay = state
                    .nodes
                    .is_empty()
                    .then_some(RollbackUnavailable::Nowhere);
            }
        }
        let ways = [(Way::Code, code), (Way::Replay, replay)];
        shown.ways = ways
            .map(|(way, closed)| match closed {
                Some(closed) => WayBack::new(way, Some(closed.to_string())),
                None => WayBack::untried(way, UNTRIED.into()),
            })
            .into();
        Ok(shown)
    }

    /// Returns the nodes that can replay from this upgrade, in ascending order.
    pub(super) async fn holders(
        &self,
        group: GroupId,
        upgrade: Index,
        deadline: Instant,
    ) -> Vec<u64> {
        let (local_node, deadline, mut requests) =
            (self.cluster.node, short_deadline(deadline), JoinSet::new());
        for node in self.cluster.nodes.fsm_hosts() {
            if node != local_node && self.peers.reaches(node) {
                let peers = Arc::clone(&self.peers);
                requests.spawn(async move {
                    let answer = peers
                        .request(node, request::Keeps { group, upgrade }, deadline)
                        .await;
                    answer.ok().flatten().map(|_| node.0)
                });
            }
        }
        let mut nodes: Vec<_> = requests.join_all().await.into_iter().flatten().collect();
        nodes.extend(
            self.artifacts
                .kept
                .get(group, upgrade)
                .map(|_| local_node.0),
        );
        nodes.sort_unstable();
        nodes
    }
}

fn short_deadline(deadline: Instant) -> Instant {
    halfway(deadline).min(Instant::now() + HOLDERS_TIMEOUT)
}

/// Converts a rollback option to the driver's type.
pub(super) fn way_of(way: Way) -> rollback::RollbackOption {
    match way {
        Way::Replay => rollback::RollbackOption::Replay,
        _ => rollback::RollbackOption::Code,
    }
}

pub(super) fn plugin_name(directory: &DirectoryState, digest: Digest) -> PluginName {
    let mut named = PluginName::default();
    named.digest = digest.to_string();
    if let Some(plugin) = directory.plugins.get(&digest) {
        (named.name, named.version) = (plugin.name.clone(), plugin.version.clone());
    }
    named
}

fn change(directory: &DirectoryState, revision: &Revision, may_deploy: bool) -> FsmChange {
    let mut shown = FsmChange::default();
    (shown.index, shown.time_ms) = (revision.index, revision.time / NANOS_PER_MILLI);
    shown.by = match &revision.by {
        Author::Unknown => String::new(),
        Author::Principal(name) => name.clone(),
        Author::Probation => "(probation)".into(),
    };
    shown.kind = String::from(match revision.kind {
        RevisionKind::Upgrade => "upgrade",
        RevisionKind::Restore => "restore",
        RevisionKind::RollbackCode => "rollback_code",
        RevisionKind::RollbackReplay => "rollback_replay",
    });
    shown.from = plugin_name(directory, revision.from);
    shown.to = plugin_name(directory, revision.to);
    shown
        .dropped
        .extend(revision.dropped.iter().map(|dropped| match dropped {
            Dropped::Field(path) => format!("field {path}"),
            Dropped::Timers(method) => format!("timers of {method}"),
        }));
    shown.probation = revision
        .probation
        .as_ref()
        .map(|record| probation(record, may_deploy));
    shown
}

fn probation(probation: &Probation, may_deploy: bool) -> ProbationInfo {
    let mut shown = ProbationInfo::default();
    (shown.percent, shown.min_calls) = (probation.percent, probation.min_calls);
    shown.duration_ms = probation.duration_ms;
    shown.state = String::from(match &probation.end {
        None => "running",
        Some(ProbationEnd::Passed) => "passed",
        Some(ProbationEnd::RolledBack) => "rolled_back",
        Some(ProbationEnd::Superseded) => "ended",
        Some(ProbationEnd::Failed(reason)) => {
            shown.reason = may_deploy.then(|| reason.clone());
            "failed"
        }
    });
    shown
}
