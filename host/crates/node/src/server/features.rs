//! Enables features on first use, and reports the release of each node (docs/internals/formats.md).
//!
//! A *feature* is a capability whose data older releases cannot read. All nodes must support it before it is enabled,
//! and afterwards no node can be downgraded to a release without it. *Founders* are a cluster's initial nodes.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, FeatureInfo, NodeRelease, Releases};
use coracle_driver::Disk;
use coracle_driver::directory::{DirectoryState, Refusal};
use coracle_driver::features::{Feature, FeatureSupport};
use coracle_driver::version::ClusterVersion;
use coracle_proto::{GroupId, NodeId};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};

/// The timeout of a liveness probe.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for the nodes of a newly started cluster to connect.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(5);
const STARTUP_PAUSE: Duration = Duration::from_millis(50);

/// The features that an operator can enable with `coracle feature use`. A new cluster enables them automatically. An
/// upgraded cluster does not, because they would prevent a downgrade.
const OPT_IN_FEATURES: [Feature; 7] = [
    Feature::Operations,
    Feature::Progress,
    Feature::TimerOrder,
    Feature::VerifiedBackups,
    Feature::Corrections,
    Feature::Safeguards,
    Feature::Contention,
];

/// The features that are enabled along with a backup schedule, so that its backups can be verified and restored. All of
/// them were released before the feature `operations`.
const BACKUP_FEATURES: [Feature; 3] = [
    Feature::IndexAbove,
    Feature::Restores,
    Feature::VerifiedBackups,
];

/// A marker file in a founder's data directory. It exists until the new cluster has enabled the on-demand features.
const NEW_CLUSTER: &str = "new-cluster";

/// The interval between checks that all founders are connected.
const FOUNDERS_PAUSE: Duration = Duration::from_millis(200);

/// Enables features once all nodes support them.
#[derive(Debug)]
pub(crate) struct Features {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    disk: Arc<dyn Disk>,
}

impl Features {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            disk: Arc::clone(&parts.artifacts.room.disk),
        })
    }

    /// Enables a feature, or fails with the names of the nodes that lack it. Call this before sending or writing any
    /// data of the feature. The call is cheap once the feature is in use.
    pub(crate) async fn use_feature(
        &self,
        feature: Feature,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.use_feature_without(feature, &BTreeSet::new(), deadline)
            .await
    }

    /// Refuses `change`, such as "pausing an fsm", until the cluster has adopted the newest version.
    pub(crate) async fn require_version(
        &self,
        change: &str,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let is_adopted = || self.cluster.directory().uses(Feature::Version5);
        if !is_adopted() {
            self.router.catch_up(deadline).await?;
        }
        if is_adopted() {
            return Ok(());
        }
        if self.cluster.directory().members.nodes.is_empty() {
            return Err(FailureKind::Directory(Refusal::NotFounded).into());
        }
        let message = format!(
            "{change} needs cluster version {}, which this cluster has not adopted: upgrade all nodes, and then \
             wait or run `coracle cluster-version adopt`",
            ClusterVersion::NEWEST
        );
        Err(Failure::not_applied(Code::Conflict, message))
    }

    /// Like [`use_feature`](Self::use_feature), but ignores permanently lost nodes.
    pub(crate) async fn use_feature_without(
        &self,
        feature: Feature,
        lost: &BTreeSet<NodeId>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if self.cluster.directory().uses(feature) {
            return Ok(());
        }
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        if directory.uses(feature) {
            return Ok(());
        }
        if directory.members.nodes.is_empty() {
            return Err(FailureKind::Directory(Refusal::NotFounded).into());
        }
        let unresponsive = match Feature::guaranteed(&directory).contains(&feature) {
            true => Vec::new(),
            false => {
                self.unresponsive_nodes(&self.census(&directory, &[]), deadline)
                    .await
            }
        };
        let command = self
            .census(&directory, &unresponsive)
            .without(lost)
            .first_use(feature);
        // Use `Conflict`, because retrying does not help and every client knows this code.
        let command =
            command.map_err(|error| Failure::not_applied(Code::Conflict, error.to_string()))?;
        self.router.prepare(command, deadline).await?;
        info!(%feature, "a feature is in use: nodes can no longer be downgraded to a release without it");
        Ok(())
    }

    /// Like [`use_feature`](Self::use_feature), but first waits briefly for the nodes of a starting cluster to connect.
    pub(crate) async fn use_feature_soon(
        &self,
        feature: Feature,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let until = deadline.min(Instant::now() + STARTUP_TIMEOUT);
        while !self.may_decide(feature) && Instant::now() < until {
            tokio::time::sleep(STARTUP_PAUSE).await;
        }
        self.use_feature(feature, deadline).await
    }

    /// Enables the features for restores and trial restores in advance, because a node may be down when they are
    /// needed. Failure only causes a warning, so that backups work while a node is down or older.
    pub(crate) async fn prepare_restores(&self, deadline: Instant) {
        self.try_to_use(&BACKUP_FEATURES, deadline).await;
        self.try_to_use(&[Feature::Operations, Feature::Progress], deadline)
            .await;
    }

    async fn try_to_use(&self, features: &[Feature], deadline: Instant) {
        for &feature in features {
            if let Err(failure) = self.use_feature(feature, deadline).await {
                warn!(
                    %feature, %failure,
                    "restores need this feature: set the backup schedule again when all nodes are up and upgraded"
                );
                return;
            }
        }
    }

    /// Enables restore features at the start of a scheduled backup. No operator has requested this, so every downgrade
    /// that is possible now must remain possible.
    pub(crate) async fn prepare_scheduled_backup(&self, deadline: Instant) {
        if self.cluster.directory().uses(Feature::VerifiedBackups) {
            return self.try_to_use(&BACKUP_FEATURES, deadline).await;
        }
        // Every release with backup schedules supports this feature. On failure, the next backup retries.
        let _best_effort = self.use_feature(Feature::IndexAbove, deadline).await;
    }

    /// Enables a feature that an operator has named.
    pub(crate) async fn use_on_demand(&self, name: &str, deadline: Instant) -> Result<(), Failure> {
        let Some(feature) = OPT_IN_FEATURES
            .into_iter()
            .find(|feature| feature.name() == name)
        else {
            let names = OPT_IN_FEATURES.map(Feature::name).join(", ");
            let message = format!(
                "{name:.80?} is not a feature that can be enabled manually: expected {names}"
            );
            return Err(Failure::not_applied(Code::NotFound, message));
        };
        self.use_feature_soon(feature, deadline)
            .await
            .map_err(|failure| match failure.why {
                // The entry may be committed even though this node has not applied it.
                FailureKind::Behind { .. } => failure.in_doubt(),
                _ => failure,
            })
    }

    /// Records that this node is founding a new cluster.
    pub(crate) fn mark_new_cluster(&self) -> io::Result<()> {
        self.disk.open(Path::new(NEW_CLUSTER), true)?;
        self.disk.sync_dir(Path::new(""))
    }

    /// Enables the on-demand features in a cluster that this node founded, once all founders are connected.
    pub(crate) async fn enable_new_cluster_features(self: Arc<Self>) {
        if self.disk.open(Path::new(NEW_CLUSTER), false).is_err() {
            return;
        }
        for feature in OPT_IN_FEATURES {
            // If a founder runs an earlier release, the cluster is being upgraded and may still need a downgrade.
            while !self.cluster.directory().uses(feature) && !self.is_known_to_lack(feature) {
                let leads = self.cluster.leaders.get(GroupId::SYSTEM) == Some(self.node);
                let deadline = Instant::now() + STARTUP_TIMEOUT;
                let may_try = leads && self.may_decide(feature);
                if !may_try || self.use_feature(feature, deadline).await.is_err() {
                    tokio::time::sleep(FOUNDERS_PAUSE).await;
                }
            }
        }
        // A leftover marker is harmless: the next start finds nothing to do.
        let _ignored = self.disk.remove(Path::new(NEW_CLUSTER));
    }

    /// Whether a node that is connected runs a release without this feature.
    pub(crate) fn is_known_to_lack(&self, feature: Feature) -> bool {
        let nodes = self.cluster.nodes.fsm_hosts().into_iter();
        let mut introductions = nodes.filter_map(|node| self.peers.introduction(node));
        introductions.any(|peer| !peer.features.contains(feature.name()))
    }

    /// Returns true if the feature is in use or guaranteed, or if all nodes have reported their features.
    fn may_decide(&self, feature: Feature) -> bool {
        let directory = self.cluster.directory();
        let nodes = &directory.members.nodes;
        let has_reported_features = |node: &NodeId| self.peers.introduction(*node).is_some();
        directory.uses(feature)
            || Feature::guaranteed(&directory).contains(&feature)
            || (!nodes.is_empty() && nodes.keys().all(has_reported_features))
    }

    /// Returns the locally known releases and features of the nodes. Works without a leader.
    pub(crate) fn releases(&self, tokenless: bool) -> Releases {
        let directory = self.cluster.directory();
        let census = self.census(&directory, &[]);
        let nodes = census.nodes().map(|node| {
            NodeRelease::new(
                node.0,
                self.peers.introduction(node).map(|peer| peer.release),
            )
        });
        let names: BTreeSet<String> = &census.features() | &directory.features;
        let features = names.into_iter().map(|name| {
            let in_use = directory.features.contains(&name);
            let lacking = census.lacking(&name).filter(|_| !in_use);
            let lacking = lacking.map(|node| node.0).collect();
            FeatureInfo::new(name, in_use, lacking)
        });
        let mut releases = Releases::default();
        releases.nodes = nodes.collect();
        releases.features = features.collect();
        releases.tokenless = tokenless;
        releases
    }

    pub(crate) fn census(
        &self,
        directory: &DirectoryState,
        unresponsive: &[NodeId],
    ) -> FeatureSupport {
        let system = self.cluster.workers.get(GroupId::SYSTEM);
        let system = system
            .iter()
            .flat_map(|status| status.configuration.members());
        let features_of = |node| {
            let introduction = self.peers.introduction(node);
            introduction
                .filter(|_| !unresponsive.contains(&node))
                .map(|peer| peer.features)
        };
        FeatureSupport::take(
            directory,
            system.map(|member| member.node).chain([self.node]),
            features_of,
        )
    }

    /// Returns the nodes that fail a probe. A connection alone proves nothing, because it briefly outlives its process.
    /// The request `Draining` serves as the ping, and the content of its reply is ignored.
    async fn unresponsive_nodes(&self, census: &FeatureSupport, deadline: Instant) -> Vec<NodeId> {
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        let mut probes = JoinSet::new();
        for node in census.nodes().filter(|node| *node != self.node) {
            let peers = Arc::clone(&self.peers);
            probes.spawn(async move {
                let answer = peers.request(node, request::Draining, deadline).await;
                answer.is_err().then_some(node)
            });
        }
        probes.join_all().await.into_iter().flatten().collect()
    }
}
