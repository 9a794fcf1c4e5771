//! The first use of a feature, and what each node runs (docs/formats.md).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, FeatureInfo, NodeRelease, Releases};
use coracle_driver::directory::{DirectoryState, Refusal};
use coracle_driver::features::{Census, Feature};
use coracle_proto::{GroupId, NodeId};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::info;

use crate::server::known::Known;
use crate::server::parts::Parts;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::{Failure, Why, request};

/// For a node to show that it is still there.
const ANSWER: Duration = Duration::from_secs(2);

/// For the nodes of a cluster to meet when they have started together.
const STARTING: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Brings features into use once all nodes have them.
#[derive(Debug)]
pub(crate) struct Features {
    node: NodeId,
    known: Arc<Known>,
    peers: Arc<Peers>,
    router: Arc<Router>,
}

impl Features {
    pub(crate) fn new(parts: &Parts) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            known: Arc::clone(&parts.known),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
        })
    }

    /// Call this before anything of a feature is sent or written. It costs nothing once the feature is in use. Before, it
    /// records the feature as in use, or refuses with the names of the nodes that lack it.
    pub(crate) async fn use_feature(
        &self,
        feature: Feature,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if self.known.directory().uses(feature) {
            return Ok(());
        }
        self.router.catch_up(deadline).await?;
        let directory = self.known.directory();
        if directory.uses(feature) {
            return Ok(());
        }
        if directory.members.nodes.is_empty() {
            return Err(Why::Directory(Refusal::NotFounded).into());
        }
        let silent = self.silent(&self.census(&directory, &[]), deadline).await;
        let command = self.census(&directory, &silent).first_use(feature);
        // Trying again does not help, and every client knows this code.
        let command = command.map_err(|it| Failure::not_applied(Code::Conflict, it.to_string()))?;
        self.router.record(command, deadline).await?;
        info!(%feature, "a feature is in use: no node can go back to a release without it");
        Ok(())
    }

    /// Like [`use_feature`](Self::use_feature), for what is often the first request to a cluster that has just started.
    pub(crate) async fn use_feature_soon(
        &self,
        feature: Feature,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let until = deadline.min(Instant::now() + STARTING);
        while !self.may_decide(feature) && Instant::now() < until {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        self.use_feature(feature, deadline).await
    }

    /// Whether the feature is in use, or all nodes have said what they know.
    fn may_decide(&self, feature: Feature) -> bool {
        let directory = self.known.directory();
        let nodes = &directory.members.nodes;
        let has_said = |node: &NodeId| self.peers.introduction(*node).is_some();
        directory.uses(feature) || (!nodes.is_empty() && nodes.keys().all(has_said))
    }

    /// What the nodes run, as far as this one knows. Needs no leader.
    pub(crate) fn releases(&self, tokenless: bool) -> Releases {
        let directory = self.known.directory();
        let census = self.census(&directory, &[]);
        let nodes = census.nodes().map(|node| {
            NodeRelease::new(node.0, self.peers.introduction(node).map(|it| it.release))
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

    fn census(&self, directory: &DirectoryState, silent: &[NodeId]) -> Census {
        let system = self.known.worker(GroupId::SYSTEM);
        let system = system.iter().flat_map(|it| it.configuration.members());
        let named = |node| {
            let introduction = self.peers.introduction(node);
            introduction
                .filter(|_| !silent.contains(&node))
                .map(|it| it.features)
        };
        Census::take(
            directory,
            system.map(|it| it.node).chain([self.node]),
            named,
        )
    }

    /// The nodes that do not answer now. A connection stands for a while after its process has gone.
    async fn silent(&self, census: &Census, deadline: Instant) -> Vec<NodeId> {
        let deadline = deadline.min(Instant::now() + ANSWER);
        let mut asked = JoinSet::new();
        for node in census.nodes().filter(|node| *node != self.node) {
            let peers = Arc::clone(&self.peers);
            asked.spawn(async move {
                let answer = peers.ask(node, request::Draining, deadline).await;
                answer.is_err().then_some(node)
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }
}
