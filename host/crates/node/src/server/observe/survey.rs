//! Collects diagnostics from all nodes. Nothing is stored, so no leader or enabled feature is required.

use std::sync::Arc;
use std::time::Duration;

use coracle_driver::directory::{DirectoryState, Fsm, Scope, tenant_of};
use coracle_driver::features::Feature;
use coracle_proto::NodeId;
use futures_util::Stream;
use futures_util::stream::FuturesUnordered;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, FailureKind, Request};

/// How long a node may take to answer.
pub(super) const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Survey {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
}

impl Survey {
    pub(super) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
        }
    }

    /// Sends `request` to all other nodes. Yields their answers in completion order, with `None` for a failure.
    pub(super) fn broadcast<T: DeserializeOwned, R: Request<Reply = JsonReply>>(
        &self,
        request: &R,
        deadline: Instant,
    ) -> impl Stream<Item = (NodeId, Option<T>)> + Unpin + use<T, R> {
        // Reserve time to return the other answers if a node is unresponsive.
        let now = Instant::now();
        let deadline = now + SURVEY_TIMEOUT.min((deadline - now) / 2);
        let asked = FuturesUnordered::new();
        for node in self.cluster.nodes.serving() {
            if node != self.cluster.node {
                let (peers, request) = (Arc::clone(&self.peers), request.clone());
                asked.push(
                    async move { (node, request_one(&peers, node, request, deadline).await) },
                );
            }
        }
        asked
    }

    /// Refuses the name of an fsm that this node does not know.
    pub(super) fn check(&self, scope: &Scope) -> Result<(), Failure> {
        match scope {
            Scope::Fsm(name) if !self.cluster.directory().fsms.contains_key(name) => {
                Err(FailureKind::NoFsm { name: name.clone() }.into())
            }
            _ => Ok(()),
        }
    }
}

async fn request_one<T: DeserializeOwned>(
    peers: &Peers,
    node: NodeId,
    request: impl Request<Reply = JsonReply>,
    deadline: Instant,
) -> Option<T> {
    peers
        .introduction(node)
        .filter(|peer| peer.features.contains(Feature::Observe.name()))?;
    let JsonReply(json) = peers.request(node, request, deadline).await.ok()?;
    serde_json::from_str(&json).ok()
}

/// Encodes this node's answer to a survey.
pub(crate) fn json_reply(seen: &impl Serialize) -> JsonReply {
    JsonReply(serde_json::to_string(seen).expect("invariant: the value is serializable"))
}

/// The fsms in a scope, by name.
pub(super) fn fsms_in_scope<'a>(
    directory: &'a DirectoryState,
    scope: &'a Scope,
) -> impl Iterator<Item = (&'a String, &'a Fsm)> {
    directory.fsms.iter().filter(move |(name, _)| match scope {
        Scope::Cluster => true,
        Scope::Tenant(tenant) => tenant_of(name) == tenant,
        Scope::Fsm(fsm) => *name == fsm,
    })
}
