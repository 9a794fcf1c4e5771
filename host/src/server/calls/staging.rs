//! How far the nodes are with a plugin: compiling an interpreter takes each of them many seconds.

use std::sync::Arc;

use coracle_client::{NodeStaging, Stage, Staging};
use coracle_contract::Digest;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant};

use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};

/// For a node to say how far it is. Whoever asks wants to show it now.
const PATIENCE: Duration = Duration::from_secs(1);

impl Calls {
    pub(crate) async fn staging_everywhere(self: &Arc<Self>, plugin: Digest) -> Staging {
        let deadline = Instant::now() + PATIENCE;
        let mut asked = JoinSet::new();
        for node in self.known.all_nodes() {
            let calls = Arc::clone(self);
            asked.spawn(async move {
                let (stage, seconds) = if node == calls.node {
                    calls.library.plugins.stage(&plugin)
                } else {
                    let call = Call::Staging { plugin };
                    match calls.peers.ask(node, &call, deadline).await {
                        Ok(CallReply::Staging { stage, seconds }) => (stage, seconds),
                        _ => (Stage::Unknown, 0),
                    }
                };
                NodeStaging {
                    node: node.0,
                    stage,
                    seconds,
                }
            });
        }
        let mut nodes: Vec<_> = asked.join_all().await;
        nodes.sort_by_key(|its| its.node);
        Staging { nodes }
    }
}
