//! The backup source through which a scheduled backup reads the cluster from within a node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_backup::{Hash, Inventory};
use coracle_client::{BackupOf, Code};
use coracle_contract::Digest;
use coracle_driver::directory::AccessToken;
use coracle_driver::payload::Attachment;
use futures_util::stream::BoxStream;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::api::ApiError;
use crate::backup::take::Source;
use crate::server::artifacts::ArtifactStore;
use crate::server::backups::inventory::InventoryBuilder;
use crate::server::backups::states::States;

const INVENTORY_TIMEOUT: Duration = Duration::from_secs(30);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) struct NodeSource {
    pub(super) artifacts: Arc<ArtifactStore>,
    pub(super) inventories: Arc<InventoryBuilder>,
    pub(super) states: Arc<States>,
}

impl Source for NodeSource {
    type Error = ApiError;

    async fn inventory(&self) -> Result<Inventory, ApiError> {
        let (admin, deadline) = (AccessToken::first(), Instant::now() + INVENTORY_TIMEOUT);
        self.inventories
            .of(&admin, BackupOf::default(), deadline)
            .await
    }

    async fn plugin(&self, digest: Hash) -> Result<Bytes, ApiError> {
        let _held = self
            .artifacts
            .uses
            .hold(Attachment::Plugin(Digest(digest.0)))
            .await;
        Ok(self.artifacts.plugin_file(Digest(digest.0)).await?)
    }

    async fn state(&self, fsm: &str) -> Result<BoxStream<'static, Bytes>, ApiError> {
        self.states
            .pieces(fsm, Instant::now() + SNAPSHOT_TIMEOUT)
            .await
    }

    async fn cut(
        &self,
        fsm: &str,
        linked: &[String],
    ) -> Result<BoxStream<'static, Bytes>, ApiError> {
        let fsms = [&[fsm.to_owned()], linked].concat();
        self.states
            .cut(fsms, Instant::now() + SNAPSHOT_TIMEOUT)
            .await
    }

    fn is_lost(error: &ApiError) -> bool {
        error.problem().code == Code::NotFound
    }

    async fn found_plugin(&self, digest: Hash, file: Bytes) {
        match self
            .artifacts
            .add_plugin(Digest(digest.0), file, None)
            .await
        {
            Ok(_) => info!(%digest, "recovered a missing plugin from an earlier backup"),
            Err(error) => {
                warn!(%digest, %error, "cannot store a plugin from an earlier backup on this node")
            }
        }
    }
}
