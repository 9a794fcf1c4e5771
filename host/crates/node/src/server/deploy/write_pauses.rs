//! Keeps the writes of an fsm paused at its leader while a change of plugin finishes, such as a rollback by replay.
//!
//! A rollback *by replay* starts from the state before the upgrade, and reapplies the later commands with the old
//! plugin.

use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::features::Feature;
use coracle_proto::{GroupId, Index};
use tokio::sync::oneshot;
use tokio::time::{Duration, Instant, timeout};
use tracing::debug;

use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, request};
use crate::server::storage::fill_random;

/// Writes resume after this time, even if that makes the rollback fail.
const MAX_WRITE_PAUSE: Duration = Duration::from_secs(60);

const RENEW_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Writes resume when this guard is dropped.
#[derive(Debug)]
#[must_use]
pub(super) struct WritePause {
    _sender: oneshot::Sender<()>,
}

#[derive(Debug, Clone)]
pub(super) struct WritePauses {
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
}

impl WritePauses {
    pub(super) fn new(parts: &Components, features: &Arc<Features>) -> Self {
        Self {
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
        }
    }

    /// Pauses the writes, and waits until this node has applied the leader's whole log.
    pub(super) async fn begin(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<WritePause, Failure> {
        if self.features.is_known_to_lack(Feature::Operations) {
            self.replicas.check_leads(group)?;
        }
        let mut id = [0; 8];
        fill_random(&mut id)
            .map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))?;
        let id = u64::from_le_bytes(id);
        let last = self.set_paused(group, id, true).await?;
        let (sender, dropped) = oneshot::channel();
        tokio::spawn(self.clone().renew(group, id, dropped));
        self.replicas
            .wait_while_active(group, last, deadline)
            .await?;
        Ok(WritePause { _sender: sender })
    }

    async fn renew(self, group: GroupId, id: u64, mut dropped: oneshot::Receiver<()>) {
        let (end, mut is_paused) = (Instant::now() + MAX_WRITE_PAUSE, true);
        while is_paused {
            is_paused =
                timeout(RENEW_INTERVAL, &mut dropped).await.is_err() && Instant::now() < end;
            if let Err(failure) = self.set_paused(group, id, is_paused).await {
                debug!(%group, %failure, "cannot extend or end the pause of writes for a rollback");
            }
        }
    }

    async fn set_paused(&self, group: GroupId, id: u64, is_paused: bool) -> Result<Index, Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let here = |asked| self.replicas.pause_writes_here(asked, deadline);
        let asked = request::PauseWrites {
            group,
            id,
            is_paused,
        };
        self.router.at_leader(asked, deadline, here).await
    }
}
